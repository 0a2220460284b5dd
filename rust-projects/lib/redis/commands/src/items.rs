//! Replies with many items, limited in size.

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

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Array(self.items)
    }
}
