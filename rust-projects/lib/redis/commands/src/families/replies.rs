//! Builds replies, and limits their size.

use bytes::Bytes;
use resp::Reply;

use crate::Context;
use crate::error::{CommandResult, Stop};

/// An item of a list, or the key and the value of an item of a map.
pub(crate) trait Item {
    fn memory_bytes(&self) -> usize;
}

impl Item for Reply {
    #[inline]
    fn memory_bytes(&self) -> usize {
        Reply::memory_bytes(self)
    }
}

impl Item for (Reply, Reply) {
    #[inline]
    fn memory_bytes(&self) -> usize {
        self.0.memory_bytes() + self.1.memory_bytes()
    }
}

/// The limit on the memory of a reply, or of a result from which a reply is built.
pub(crate) struct SizeLimit {
    max_bytes: usize,
    subject: &'static str,
    advice: &'static str,
}

impl SizeLimit {
    /// Creates the limit. Its error message says that `subject` is too large, and gives `advice`.
    pub(crate) fn new(context: &Context<'_>, subject: &'static str, advice: &'static str) -> Self {
        Self {
            max_bytes: context.max_reply_bytes,
            subject,
            advice,
        }
    }

    /// Refuses the command if `bytes` exceed the limit.
    #[inline]
    pub(crate) fn check_fits(&self, bytes: usize) -> CommandResult<()> {
        if bytes > self.max_bytes {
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
}

/// A list of reply items. Refuses the command if the items take more memory than a reply may take.
pub(crate) struct Items<T = Reply> {
    items: Vec<T>,
    bytes: usize,
    limit: SizeLimit,
}

impl<T: Item> Items<T> {
    /// Creates an empty list. The arguments are those of [`SizeLimit::new`].
    pub(crate) fn new(context: &Context<'_>, subject: &'static str, advice: &'static str) -> Self {
        Self {
            items: Vec::new(),
            bytes: 0,
            limit: SizeLimit::new(context, subject, advice),
        }
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, item: T) -> CommandResult<()> {
        let bytes = item.memory_bytes();
        self.check_fits(bytes)?;
        self.bytes += bytes;
        self.items.push(item);
        Ok(())
    }

    /// Refuses the command if `bytes` more bytes do not fit.
    #[inline]
    pub(crate) fn check_fits(&self, bytes: usize) -> CommandResult<()> {
        self.limit.check_fits(self.bytes.saturating_add(bytes))
    }

    /// Creates a list with one item for each of the `elements` of a collection.
    pub(crate) fn from_elements<E>(
        context: &Context<'_>,
        elements: impl IntoIterator<Item = crate::Result<E>>,
        to_item: impl Fn(E) -> T,
    ) -> CommandResult<Self> {
        let mut items = Self::new(context, "the reply", "ask for fewer elements at a time");
        for element in elements {
            items.push(to_item(element?))?;
        }
        Ok(items)
    }
}

impl Items<(Reply, Reply)> {
    pub(crate) fn into_pairs(self) -> Vec<(Reply, Reply)> {
        self.items
    }
}

impl Items {
    /// Creates a list of byte strings.
    pub(crate) fn from_strings(
        context: &Context<'_>,
        strings: impl IntoIterator<Item = crate::Result<Bytes>>,
    ) -> CommandResult<Self> {
        Self::from_elements(context, strings, Reply::Bulk)
    }

    pub(crate) fn into_set(self) -> Reply {
        Reply::Set(self.items)
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Array(self.items)
    }
}

/// Returns a length or a count as a reply.
pub(crate) fn count(number: impl TryInto<i64>) -> Reply {
    Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
