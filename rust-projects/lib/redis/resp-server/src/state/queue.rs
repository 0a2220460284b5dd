//! The queue of a transaction between MULTI and EXEC.

use bytes::Bytes;
use executor::Budget;
use resp::Reply;

/// Approximate memory that a queued argument takes in addition to its content, in bytes.
const ARGUMENT_OVERHEAD_BYTES: usize = 64;

/// The requests that a client has queued since MULTI.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) requests: Vec<Vec<Bytes>>,
    pub(crate) queued_bytes: usize,
    pub(crate) has_failed: bool,
    /// The reason for a failure between two requests, until the client has been told.
    pub(crate) unreported_error: Option<Box<Reply>>,
}

impl Transaction {
    /// Returns the number of queued requests.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Queues a request for EXEC. Marks the transaction as failed if it would take more memory than
    /// `budget` allows for its changes.
    pub(crate) fn queue(&mut self, args: &[Bytes], budget: &Budget) -> Reply {
        if let Some(error) = self.unreported_error.take() {
            return *error;
        }

        let bytes: usize = args
            .iter()
            .map(|arg| arg.len() + ARGUMENT_OVERHEAD_BYTES)
            .sum();
        if self.queued_bytes + bytes > budget.limits.batch_bytes {
            self.fail();
            return too_large(budget);
        }

        // EXEC never runs a failed transaction, so its requests need not be kept.
        if !self.has_failed {
            self.queued_bytes += bytes;
            // Copy the arguments, because they may keep a large read buffer alive.
            let copies = args.iter().map(|arg| Bytes::copy_from_slice(arg));
            self.requests.push(copies.collect());
        }
        Reply::Simple("QUEUED".into())
    }

    /// Fails the transaction between two requests. Its next command or EXEC gets `error`.
    pub(crate) fn evict(&mut self, error: Reply) {
        self.fail();
        self.unreported_error = Some(Box::new(error));
    }

    /// Marks the transaction as failed, so that EXEC refuses it.
    pub(crate) fn fail(&mut self) {
        self.has_failed = true;
        self.requests = Vec::new();
        self.queued_bytes = 0;
    }
}

fn too_large(budget: &Budget) -> Reply {
    Reply::error(format!(
        "ERR the transaction takes more than {} bytes: send fewer commands at a time{}",
        budget.limits.batch_bytes, budget.advice
    ))
}
