use std::sync::{Condvar, Mutex};
use std::time::Duration;

fn check() {
    for count in [4, 0, 1, 7] {
        let items: Vec<_> = (0..count).map(Token).collect();
        let started = Mutex::new(0);
        let changed = Condvar::new();
        let results = exercise::parallel_map(&items, |item: &Token| {
            // Each call waits until all calls have started.
            let mut started = started.lock().unwrap();
            *started += 1;
            changed.notify_all();
            let limit = Duration::from_secs(5);
            let waited = changed.wait_timeout_while(started, limit, |started| *started < count);
            expect(
                "the number of calls that run at the same time",
                *waited.unwrap().0,
                count,
            );
            Token(item.0 * 10)
        });

        let products = (0..count).map(|number| Token(number * 10)).collect();
        expect(
            &format!("parallel_map({items:?}, times 10)"),
            results,
            products,
        );
    }
}
