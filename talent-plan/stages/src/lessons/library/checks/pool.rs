use std::collections::HashSet;
use std::sync::{Arc, RwLock, mpsc};
use std::time::Duration;
use std::{iter, panic, thread};

use kvs::ThreadPool;

const LIMIT: Duration = Duration::from_secs(10);
const CLOSURES: usize = 100;

fn check() {
    for (threads, panics) in [(1, 0), (4, 0), (3, 10)] {
        let pool = ThreadPool::new(threads);
        for _ in 0..panics {
            // Unlike `panic!`, this prints nothing.
            pool.spawn(|| panic::resume_unwind(Box::new(())));
        }
        check_pool(
            &format!("with {threads} threads and after {panics} panics"),
            pool,
            threads,
        );
    }

    // One long closure must not delay others while a thread is free.
    let pool = ThreadPool::new(2);
    let (release, released) = mpsc::channel::<()>();
    pool.spawn(move || drop(released.recv()));
    for _ in 0..4 {
        let (finish, finished) = mpsc::channel();
        pool.spawn(move || finish.send(()).unwrap());
        expect(
            "the wait for a closure while one of two threads is free",
            finished.recv_timeout(LIMIT),
            Ok(()),
        );
    }
    drop(release);
}

fn check_pool(case: &str, pool: ThreadPool, threads: usize) {
    let (start, started) = mpsc::channel();
    let (finish, finished) = mpsc::channel();
    let gate = Arc::new(RwLock::new(()));

    // Each closure waits until the gate opens.
    let closed = gate.write().unwrap();
    for _ in 0..CLOSURES {
        let start = start.clone();
        let finish = finish.clone();
        let gate = Arc::clone(&gate);

        pool.spawn(move || {
            start.send(()).unwrap();
            drop(gate.read());

            // The work takes time, so that a `drop` that does not wait returns too early.
            thread::sleep(Duration::from_millis(1));
            finish.send(thread::current().id()).unwrap();
        });
    }

    let running = iter::from_fn(|| started.recv_timeout(LIMIT).ok()).take(threads);
    expect(
        &format!("{case}, the number of running closures"),
        running.count(),
        threads,
    );

    drop(closed);
    drop(pool);
    let workers = Vec::from_iter(finished.try_iter());
    expect(
        &format!("{case}, the number of finished closures after `drop`"),
        workers.len(),
        CLOSURES,
    );

    let workers: HashSet<_> = workers.into_iter().collect();
    expect(
        &format!("{case}, the number of threads that ran them"),
        workers.len(),
        threads,
    );
}
