//! Tests of transactions and raw keys with the unchanged published TiKV client.

use tikv_client::{ColumnFamily, TransactionOptions};

use crate::support::TikvCluster;

#[tokio::test(flavor = "multi_thread")]
async fn client_commits_optimistic_and_pessimistic_transactions() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let all = [
        TransactionOptions::new_optimistic(),
        TransactionOptions::new_optimistic().use_async_commit(),
        TransactionOptions::new_optimistic().try_one_pc(),
        TransactionOptions::new_pessimistic(),
        TransactionOptions::new_pessimistic()
            .use_async_commit()
            .try_one_pc(),
    ];
    for (round, options) in all.into_iter().enumerate() {
        let mut transaction = client.begin_with_options(options).await.unwrap();
        let value = transaction.get("k".to_owned()).await.unwrap();
        let before = round.checked_sub(1).map(|round| vec![round as u8]);
        assert_eq!(value, before);
        transaction
            .put("k".to_owned(), vec![round as u8])
            .await
            .unwrap();
        transaction
            .put(format!("other {round}"), vec![1])
            .await
            .unwrap();
        assert!(transaction.commit().await.unwrap().is_some());
    }
}

/// The client splits a large transaction into requests of 16 KiB. All of its writes must take
/// effect together.
#[tokio::test(flavor = "multi_thread")]
async fn large_transaction_is_atomic() {
    const KEYS: usize = 5000;
    let cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    let key = |number: usize| format!("large {number:05}");
    let range = || key(0)..key(KEYS);
    let large = async |value: u8| {
        let mut transaction = client.begin_optimistic().await.unwrap();
        for number in 0..KEYS {
            let value = vec![value; 1024];
            transaction.put(key(number), value).await.unwrap();
        }
        transaction
    };
    let count = async || {
        let mut reader = client.begin_optimistic().await.unwrap();
        let keys = reader.scan_keys(range(), u32::MAX).await.unwrap();
        let count = keys.count();
        reader.rollback().await.unwrap();
        count
    };

    large(1).await.rollback().await.unwrap();
    assert_eq!(count().await, 0);

    let mut first = large(1).await;
    let mut second = large(2).await;
    first.commit().await.unwrap();
    assert_eq!(count().await, KEYS);
    assert!(second.commit().await.is_err(), "write conflict");
    second.rollback().await.unwrap();

    let mut reader = client.begin_optimistic().await.unwrap();
    let first_page = reader.scan(range(), 1000).await.unwrap();
    assert!(
        first_page
            .into_iter()
            .all(|pair| pair.value()[..] == [1; 1024])
    );
    reader.rollback().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_raw_batches_and_values_are_stored() {
    const MIB: usize = 1 << 20;
    let cluster = TikvCluster::start(3);
    let client = cluster.raw().await;
    let value = |number: u8| vec![number; MIB];
    let pairs = (0..12).map(|number| (vec![b'v', number], value(number)));
    client.batch_put(pairs).await.unwrap();
    for number in 0..12 {
        let found = client.get(vec![b'v', number]).await.unwrap();
        assert_eq!(found, Some(value(number)));
    }
    let long = || vec![7; 3 * MIB];
    client.put("long".to_owned(), long()).await.unwrap();
    assert_eq!(client.get("long".to_owned()).await.unwrap(), Some(long()));
    // A request can contain up to 16 MiB, so this value cannot be sent. The old value stays.
    let too_long = client.put("long".to_owned(), vec![8; 16 * MIB]).await;
    assert!(too_long.is_err());
    assert_eq!(client.get("long".to_owned()).await.unwrap(), Some(long()));
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_client_can_put_scan_swap_and_delete() {
    let cluster = TikvCluster::start(1);
    let client = cluster.raw().await;
    for key in ["a", "b", "c"] {
        client
            .put(key.to_owned(), format!("of {key}"))
            .await
            .unwrap();
    }
    assert_eq!(
        client.get("b".to_owned()).await.unwrap(),
        Some(b"of b".to_vec())
    );
    let pairs = client
        .scan("a".to_owned().."c".to_owned(), 10)
        .await
        .unwrap();
    assert_eq!(pairs.len(), 2);

    let swaps = client.with_atomic_for_cas();
    let swap = swaps.compare_and_swap("a".to_owned(), Some(b"of a".to_vec()), "new".to_owned());
    assert_eq!(swap.await.unwrap(), (Some(b"of a".to_vec()), true));
    let swap = swaps.compare_and_swap("a".to_owned(), None, "no".to_owned());
    assert_eq!(swap.await.unwrap(), (Some(b"new".to_vec()), false));

    client
        .delete_range("a".to_owned().."c".to_owned())
        .await
        .unwrap();
    assert_eq!(client.get("a".to_owned()).await.unwrap(), None);
    assert_eq!(
        client.get("c".to_owned()).await.unwrap(),
        Some(b"of c".to_vec())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn other_column_family_is_refused() {
    let cluster = TikvCluster::start(1);
    let client = cluster.raw().await.with_cf(ColumnFamily::Default);
    let other = client.with_cf(ColumnFamily::Write);
    let key = || "k".to_owned();
    client.put(key(), "kept").await.unwrap();
    let error = other.put(key(), "other").await.unwrap_err();
    assert!(error.to_string().contains("column family"), "{error}");
    assert!(other.get(key()).await.is_err());
    assert!(other.delete_range(key().."z".to_owned()).await.is_err());
    assert_eq!(client.get(key()).await.unwrap().unwrap(), b"kept");
}
