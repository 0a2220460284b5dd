//! Builds replies, and limits their size.

use bytes::Bytes;
use resp::Reply;

use crate::Context;
use crate::error::{CommandResult, Stop};

/// A list of reply items. Refuses the command if the items take more memory than a reply may take.
pub(crate) struct Items {
    items: Vec<Reply>,
    bytes: usize,
    max_bytes: usize,
    /// The name of the result in the error message.
    subject: &'static str,
    /// The advice for the client in the error message.
    advice: &'static str,
}

impl Items {
    /// Creates an empty list. If the list becomes too large, the error message says that `subject`
    /// is too large and gives `advice`.
    pub(crate) fn new(context: &Context<'_>, subject: &'static str, advice: &'static str) -> Self {
        Self {
            items: Vec::new(),
            bytes: 0,
            max_bytes: context.max_reply_bytes,
            subject,
            advice,
        }
    }

    #[inline]
    pub(crate) fn push(&mut self, item: Reply) -> CommandResult<()> {
        let bytes = item.memory_bytes();
        self.check_fits(bytes)?;
        self.bytes += bytes;
        self.items.push(item);
        Ok(())
    }

    /// Refuses the command if `bytes` more bytes do not fit.
    #[inline]
    pub(crate) fn check_fits(&self, bytes: usize) -> CommandResult<()> {
        if bytes > self.max_bytes - self.bytes {
            return Err(self.too_large());
        }
        Ok(())
    }

    #[cold]
    fn too_large(&self) -> Stop {
        Stop::Fail(crate::Error::OverBudget(format!(
            "{} would take more than {} bytes: {}",
            self.subject, self.max_bytes, self.advice
        )))
    }

    /// Creates a list of the `elements` of a collection, each of which gives some items.
    pub(crate) fn from_elements<T, I: IntoIterator<Item = Reply>>(
        context: &Context<'_>,
        elements: impl IntoIterator<Item = crate::Result<T>>,
        to_items: impl Fn(T) -> I,
    ) -> CommandResult<Self> {
        let mut items = Self::new(context, "the reply", "ask for fewer elements at a time");
        for element in elements {
            for item in to_items(element?) {
                items.push(item)?;
            }
        }
        Ok(items)
    }

    /// Creates a list of byte strings.
    pub(crate) fn from_strings(
        context: &Context<'_>,
        strings: impl IntoIterator<Item = crate::Result<Bytes>>,
    ) -> CommandResult<Self> {
        Self::from_elements(context, strings, |string| [Reply::Bulk(string)])
    }

    pub(crate) fn into_set(self) -> Reply {
        Reply::Set(self.items)
    }

    /// Returns each item at an even index together with the next one.
    pub(crate) fn into_pairs(self) -> Vec<(Reply, Reply)> {
        let mut pairs = Vec::with_capacity(self.items.len() / 2);
        let mut items = self.items.into_iter();
        while let Some(pair) = items.next().zip(items.next()) {
            pairs.push(pair);
        }
        pairs
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Array(self.items)
    }
}

/// Returns a length or a count as a reply.
pub(crate) fn count(number: impl TryInto<i64>) -> Reply {
    Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
