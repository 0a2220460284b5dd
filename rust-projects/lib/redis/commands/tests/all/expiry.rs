//! Tests of the search for expired keys.

use commands::clock::StoreTime;
use commands::keyspace::{self, ExpiryList};
use resp::Reply;
use storage::{Batch, Direction, Engine, Reader};

use crate::support::store::Store;

#[test]
fn entries_are_found_by_age_and_removed_only_if_due() {
    let mut store = Store::new();
    let start = store.now_ms;
    store.call("SET early 1 PX 10");
    store.call(&format!("SET absolute 1 PXAT {}", start + 30));
    store.call("SET last 1 PX 40");
    store.call("SELECT 15");
    store.call("SET first 1 PX 20");

    let entries = |ages_ms: std::ops::Range<u64>| {
        let ranges =
            ExpiryList::all().map(|list| list.range(StoreTime::at(start + 50), ages_ms.clone()));
        let found = ranges.flat_map(|range| store.data.scan_keys(&range, Direction::Forward));
        Vec::from_iter(found.map(Result::unwrap))
    };
    assert_eq!(
        [0..30, 30..u64::MAX].map(|ages| entries(ages).len()),
        [3, 1]
    );

    // Of the three younger entries, `last` is not yet due at this time.
    let earlier = StoreTime::at(start + 35);
    let mut batch = Batch::new();
    let swept = keyspace::expire_entries(&store.data, earlier, entries(0..30).iter(), &mut batch);
    assert_eq!(swept.unwrap().keys, 2);

    store.data.write(&batch).unwrap();
    store.call("SELECT 0");
    assert_eq!(store.call("EXISTS early last"), Reply::Integer(2));
}
