use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

static CALLS: AtomicU64 = AtomicU64::new(0);

/// Takes so long that the other threads ask for the key in the meantime.
fn compute() -> u64 {
    thread::sleep(Duration::from_millis(100));
    CALLS.fetch_add(1, SeqCst) + 1
}

fn check() {
    let cache = exercise::Cache::default();
    for (key, value) in [("a", 1), ("b", 2), ("c", 3), ("a", 1)] {
        let before = CALLS.load(SeqCst);
        let handles = [(); 8].map(|()| cache.clone());
        let threads =
            handles.map(|cache| thread::spawn(move || cache.get_or_compute(key, compute)));
        let values = threads.map(|thread| thread.join().unwrap());

        let subject = format!("the number of computations when 8 threads ask for {key:?}");
        expect(
            &subject,
            CALLS.load(SeqCst) - before,
            u64::from(value > before),
        );
        expect(&format!("what they get for {key:?}"), values, [value; 8]);
    }
}
