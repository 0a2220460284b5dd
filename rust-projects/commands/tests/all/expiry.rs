//! Tests of the search for expired keys.

use commands::clock::StoreTime;
use commands::keyspace;
use storage::{Batch, Engine};
use wire::Reply;

use crate::support::store::Store;

#[test]
fn search_skips_earlier_expiry_times_and_continues_where_it_stopped() {
    let mut store = Store::new();
    let start = store.now_ms;
    store.call("SET early 1 PX 10");
    store.call(&format!("SET absolute 1 PXAT {}", start + 30));
    store.call("SET last 1 PX 40");
    store.call("SELECT 15");
    store.call("SET first 1 PX 20");

    let (mut since, now) = (StoreTime::at(start + 15), StoreTime::at(start + 50));
    for (ms, has_more) in [(20, true), (30, true), (40, false)] {
        let mut batch = Batch::new();
        let swept =
            keyspace::expire_since(&store.data, (since, now), 1, usize::MAX, &mut batch).unwrap();
        store.data.write(&batch).unwrap();
        since = swept.reached.unwrap();
        assert_eq!(
            (swept.keys, since.steady_ms - start, swept.has_more),
            (1, ms, has_more)
        );
    }
    store.call("SELECT 0");
    assert_eq!(store.call("EXISTS early absolute last"), Reply::Integer(1));
}
