//! Tests of the tasks that a commit wakes, and of the connections that share a commit.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use storage::Batch;

use super::*;

/// A counter of a task's wake-ups.
#[derive(Default)]
struct Wakeups(AtomicUsize);

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A future that the test polls itself.
struct Task<F> {
    future: Pin<Box<F>>,
    wakeups: Arc<Wakeups>,
}

impl<F: Future> Task<F> {
    fn new(future: F) -> Self {
        Self {
            future: Box::pin(future),
            wakeups: Arc::default(),
        }
    }

    fn poll(&mut self) -> Poll<F::Output> {
        let waker = Waker::from(Arc::clone(&self.wakeups));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }

    /// Polls the future until it has not been woken again.
    fn run_until_idle(&mut self) {
        assert!(self.poll().is_pending());
        while self.wakeups.0.swap(0, Ordering::Relaxed) > 0 {
            assert!(self.poll().is_pending());
        }
    }

    fn wakeups(&self) -> usize {
        self.wakeups.0.load(Ordering::Relaxed)
    }
}

#[test]
fn committer_thread_wakes_waiting_tasks_through_one_relay_task() {
    const WAITING: usize = 10;
    let disk = FaultFs::new();
    let engine = Arc::new(open_engine(&disk, SyncPolicy::Always));
    let durability: Arc<dyn Durability> = Arc::clone(&engine) as _;
    let committer = Committer::start(durability).unwrap();
    let mut relay = Task::new(Arc::clone(&committer).relay());
    assert!(relay.poll().is_pending());
    let mut batch = Batch::new();
    batch.put("key", "value");
    let position = engine.submit(&batch).unwrap();

    disk.hold_syncs();
    let mut waiting: Vec<_> = (0..WAITING)
        .map(|_| Task::new(committer.wait(position, 1)))
        .collect();
    for task in &mut waiting {
        assert!(task.poll().is_pending());
    }
    let mut waits_longer = Task::new(committer.wait(position + 1, 1));
    assert!(waits_longer.poll().is_pending());
    relay.run_until_idle();
    test_support::wait_until("the sync begins", || disk.held_syncs() == 1);
    disk.release_syncs();
    // Wait for the threads, which end after the running commit.
    committer.stop();
    assert_eq!(relay.wakeups(), 1);
    assert!(waiting.iter().all(|task| task.wakeups() == 0));

    assert!(relay.poll().is_pending());
    for task in &mut waiting {
        assert_eq!(task.wakeups(), 1);
        assert!(matches!(task.poll(), Poll::Ready(Ok(()))));
    }
    assert_eq!(waits_longer.wakeups(), 0);
}

#[test]
fn pipelines_that_arrive_together_need_only_one_disk_write() {
    const ROUNDS: usize = 20;
    let server = TestServer::start(SyncPolicy::Never);
    let mut one = server.send("");
    let mut two = server.send("");
    let pipeline = b"SET a 1\r\nSET b 2\r\n";
    let before = server.disk.count(is_write);

    for _ in 0..ROUNDS {
        // Block the server's only thread until both pipelines are sent.
        let (sent, has_sent) = std::sync::mpsc::channel::<()>();
        let wait = move || assert!(has_sent.recv().is_err(), "only the end is sent");
        server.blocking.send(Box::new(wait)).unwrap();
        one.write_all(pipeline).unwrap();
        two.write_all(pipeline).unwrap();
        drop(sent);
        assert_receives(&mut one, "+OK\r\n+OK\r\n");
        assert_receives(&mut two, "+OK\r\n+OK\r\n");
    }

    // One commit covers both pipelines, so there is one write. Sometimes the system delivers the
    // second pipeline late.
    let writes = server.disk.count(is_write) - before;
    assert!(writes >= ROUNDS, "{writes} writes");
    assert!(
        writes <= ROUNDS * 3 / 2,
        "{writes} writes in {ROUNDS} rounds"
    );
}
