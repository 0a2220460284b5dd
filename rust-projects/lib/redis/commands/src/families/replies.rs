//! Builds replies, and limits their size.

use bytes::Bytes;
use resp::Reply;

use crate::Context;
use crate::error::{Outcome, Stop};

/// A list of reply items. Refuses the command if the items take more memory than a reply may take.
pub(crate) struct Items {
    items: Vec<Reply>,
    bytes: usize,
    max_bytes: usize,
    /// A name for the result and advice for the client, both for the error message.
    words: [&'static str; 2],
}

impl Items {
    /// Creates an empty list. If the list becomes too large, the error message says that `subject`
    /// is too large and gives `advice`.
    pub(crate) fn new(context: &Context<'_>, subject: &'static str, advice: &'static str) -> Self {
        Self {
            items: Vec::new(),
            bytes: 0,
            max_bytes: context.max_reply_bytes,
            words: [subject, advice],
        }
    }

    pub(crate) fn push(&mut self, item: Reply) -> Outcome<()> {
        let bytes = item.memory_bytes();
        self.check_fits(bytes)?;
        self.bytes += bytes;
        self.items.push(item);
        Ok(())
    }

    /// Refuses the command if `bytes` more bytes do not fit.
    pub(crate) fn check_fits(&self, bytes: usize) -> Outcome<()> {
        if bytes > self.max_bytes - self.bytes {
            let ([subject, advice], max) = (self.words, self.max_bytes);
            return Err(Stop::Fail(crate::Error::OverBudget(format!(
                "{subject} would take more than {max} bytes: {advice}"
            ))));
        }
        Ok(())
    }

    /// Creates a list of the `elements` of a collection, each of which gives some items.
    pub(crate) fn of<T, I: IntoIterator<Item = Reply>>(
        context: &Context<'_>,
        elements: impl IntoIterator<Item = crate::Result<T>>,
        to_items: impl Fn(T) -> I,
    ) -> Outcome<Self> {
        let mut items = Self::new(context, "the reply", "ask for fewer elements at a time");
        for element in elements {
            for item in to_items(element?) {
                items.push(item)?;
            }
        }
        Ok(items)
    }

    /// Creates a list of byte strings.
    pub(crate) fn of_strings(
        context: &Context<'_>,
        strings: impl IntoIterator<Item = crate::Result<Bytes>>,
    ) -> Outcome<Self> {
        Self::of(context, strings, |string| [Reply::Bulk(string)])
    }

    pub(crate) fn into_set(self) -> Reply {
        Reply::Set(self.items)
    }

    /// Returns each item at an even index together with the next one.
    pub(crate) fn into_pairs(self) -> Vec<(Reply, Reply)> {
        let mut items = self.items.into_iter();
        std::iter::from_fn(|| items.next().zip(items.next())).collect()
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Array(self.items)
    }
}

/// Returns a length or a count as a reply.
pub(crate) fn count(number: impl TryInto<i64>) -> Reply {
    Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
