//! Functions that complete a request after its client has disconnected, and that keep long reads from blocking other tasks.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::store::Failure;

/// Maximum number of records that a request may read on an async thread. A longer read is started again as blocking work.
const GLANCE: usize = 256;

/// Runs a request to completion, even if the caller is cancelled.
pub(super) async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    match tokio::spawn(work).await {
        Ok(done) => done,
        Err(error) => Err(Failure::Broken(error.to_string())),
    }
}

/// Runs work that may read any number of records. Other tasks continue meanwhile, such as those that send heartbeats to the peers.
pub(super) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(work),
        // A runtime with a single thread is used only by tests.
        _ => work(),
    }
}

/// Runs `work` on this thread with a limit of 256 records. If it needs more, starts it again with [`run_blocking`], so that a long scan
/// does not hold up other tasks. The number of records is not known in advance: a scan for ten pairs may pass thousands of deleted ones.
pub(super) fn look<T, E>(
    view: &dyn Reader,
    work: impl Fn(&dyn Reader) -> Result<T, E>,
) -> Result<T, E> {
    let glance = LimitedReader {
        view,
        read: AtomicUsize::new(0),
    };
    let done = work(&glance);
    match glance.read.into_inner() > GLANCE {
        true => run_blocking(|| work(view)),
        false => done,
    }
}

/// A reader that fails after [`GLANCE`] records.
struct LimitedReader<'a> {
    view: &'a dyn Reader,
    read: AtomicUsize,
}

/// Counts records, and fails if there are more than [`GLANCE`].
fn read(so_far: &AtomicUsize, records: usize) -> storage::Result<()> {
    match so_far.fetch_add(records, Ordering::Relaxed) + records > GLANCE {
        // No client sees this error, because the work is started again.
        true => Err(Error::Backend {
            engine: EngineKind::Kvs,
            message: "the request reads too many records for a quick attempt and must be run again"
                .into(),
        }),
        false => Ok(()),
    }
}

impl Reader for LimitedReader<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        read(&self.read, 1)?;
        self.view.get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        read(&self.read, keys.len())?;
        self.view.multi_get(keys)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let (entries, so_far) = (self.view.scan(range, direction), &self.read);
        Box::new(entries.map(|entry| read(so_far, 1).and(entry)))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let (keys, so_far) = (self.view.scan_keys(range, direction), &self.read);
        Box::new(keys.map(|key| read(so_far, 1).and(key)))
    }

    fn approximate_size(&self, range: &KeyRange) -> storage::Result<u64> {
        self.view.approximate_size(range)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::mpsc;
    use std::time::Duration;

    use storage::{Batch, Engine, MemoryEngine};
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn blocking_work_does_not_stop_other_tasks() {
        let runtime = Builder::new_multi_thread().worker_threads(1).build();
        let (sender, receiver) = mpsc::channel();
        let work = async move {
            tokio::spawn(async move { sender.send("it went on") });
            run_blocking(|| receiver.recv_timeout(Duration::from_secs(30)))
        };
        let runtime = runtime.unwrap();
        let told = runtime.block_on(runtime.spawn(work)).unwrap();
        assert_eq!(told, Ok("it went on"));
    }

    #[test]
    fn only_long_reads_run_as_blocking_work() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        for key in 0..1000_u32 {
            batch.put(key.to_be_bytes().to_vec(), b"v".to_vec());
        }
        engine.write(&batch).unwrap();
        let runtime = Builder::new_current_thread().build().unwrap();
        let count = |most: usize| {
            let times = Cell::new(0);
            let counted = look(&engine, |view| {
                times.set(times.get() + 1);
                let entries = view.scan(&KeyRange::all(), Direction::Forward);
                let keys = entries.take(most).collect::<storage::Result<Vec<_>>>()?;
                Ok::<_, Error>(keys.len())
            });
            (counted.unwrap(), times.get())
        };
        runtime.block_on(async {
            assert_eq!(count(GLANCE), (GLANCE, 1));
            assert_eq!(count(GLANCE + 1), (GLANCE + 1, 2));
            assert_eq!(count(usize::MAX), (1000, 2));
        });
    }
}
