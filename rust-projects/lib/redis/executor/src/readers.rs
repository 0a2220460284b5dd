//! Execution of read-only requests outside of the [`Executor`](crate::Executor), on any thread.
//!
//! The cost of a read is not known in advance. So a backend first tries it within a
//! [short budget](Budget::shortened) on the thread that has received it. If the read exceeds that,
//! the backend restarts it on a snapshot, on one of a fixed number of threads.

use commands::{Database, Error, Result, Scripts};
use parking_lot::Mutex;
use resp::Reply;

use crate::scripting::{Interpreter, RunningScripts, caching_calls};
use crate::{Body, Budget, Effects, Request, View, execute, watch};

/// The state that the concurrent reads of one server share.
pub struct Readers {
    threads: usize,
    running: RunningScripts,
    idle_interpreters: Mutex<Vec<Interpreter>>,
    /// Held by the only read that may use more than its share of the memory.
    large_read: Mutex<()>,
}

impl Readers {
    /// Creates the state for up to `threads` concurrent long reads, whose scripts are listed in
    /// `running`.
    pub fn new(threads: usize, running: &RunningScripts) -> Self {
        Self {
            threads,
            running: running.for_reads(),
            idle_interpreters: Mutex::default(),
            large_read: Mutex::default(),
        }
    }

    /// Returns the number of long reads that a server should run at a time: one for each CPU, but
    /// at least two, so that one endless script does not block the others.
    pub fn default_threads() -> usize {
        std::thread::available_parallelism().map_or(2, |cpus| cpus.get().max(2))
    }

    /// Executes a [read-only](Request::is_read_only) request. Instead of committing `effects`, the
    /// backend must execute their [`FollowUp`] before it replies.
    ///
    /// # Errors
    /// As [`execute`].
    pub fn execute(
        &self,
        request: &Request,
        view: &View<'_>,
        budget: &Budget,
        effects: &mut Effects,
    ) -> Result<Reply> {
        let mut execute_with = |scripts: Option<&dyn Scripts>| {
            let view = View {
                scripts,
                watcher: Some(&watch::Unchanged),
                ..*view
            };
            execute(request, &view, budget, effects)
        };
        if !request.has_script() {
            return execute_with(None);
        }

        let idle = self.idle_interpreters.lock().pop();
        let interpreter =
            idle.unwrap_or_else(|| Interpreter::new(budget.clock).listed_in(self.running.clone()));

        let result = execute_with(Some(&interpreter));
        self.idle_interpreters.lock().push(interpreter);
        result
    }

    /// Works like [`Self::execute`], but keeps all concurrent calls within twice the memory of
    /// `budget`. Each thread gets an equal share of it. Reads that need more restart with the whole
    /// budget one at a time, so this call can block.
    ///
    /// # Errors
    /// As [`execute`].
    pub fn execute_long(
        &self,
        request: &Request,
        view: &View<'_>,
        budget: &Budget,
        effects: &mut Effects,
    ) -> Result<Reply> {
        let mut share = *budget;
        share.reply_bytes /= self.threads;
        share.scripts = share.scripts.within(view.local.memory());
        share.scripts.memory_bytes /= self.threads;

        match self.execute(request, view, &share, effects) {
            Err(Error::OverBudget(_) | Error::ScriptStopped(_) | Error::TooLittleMemory(_)) => {
                let _exclusive = self.large_read.lock();
                self.execute(request, view, budget, effects)
            }
            result => result,
        }
    }
}

/// The part of a read that only the writer can do: validating its watched keys, and caching the new
/// scripts of EVAL_RO.
///
/// Validating after the read is safe: keys that are still unchanged then were also unchanged in the
/// snapshot.
#[derive(Debug)]
pub struct FollowUp {
    /// The transaction that the backend must execute like a write.
    pub request: Request,
}

impl FollowUp {
    /// Returns the follow-up of `read`, which has produced `effects`; `None` if it needs none.
    #[inline]
    pub fn of(read: &Request, effects: &Effects) -> Option<Self> {
        if read.watched().is_empty() && effects.batch.is_empty() {
            return None;
        }

        let body = Body::Transaction(caching_calls(&effects.batch), read.watched().to_vec());
        Some(Self {
            request: Request::new(Database::default(), body),
        })
    }

    /// Turns the read's `reply` into an abort unless its watched keys are known to be unchanged.
    /// `outcome` is the reply to [`Self::request`], if there is one. A failure to cache a script is
    /// ignored, because clients must handle NOSCRIPT anyway.
    pub fn finish(&self, outcome: Option<&Reply>, reply: &mut Reply) {
        if !self.request.watched().is_empty() && !matches!(outcome, Some(Reply::Array(_))) {
            *reply = Reply::NullArray;
        }
    }
}
