//! Tests of transactions whose client has crashed, or that have lost a message. Other transactions
//! must be able to continue.

use proto::tikv::kvrpcpb::Assertion;
use proto::tikv::kvrpcpb::prewrite_request::PessimisticAction;
use tikv_client::{Config, TransactionClient};

use crate::support::requests::{ManualTransaction, now};
use crate::support::{TikvCluster, until};

async fn put(client: &TransactionClient, key: &str) -> Result<(), tikv_client::Error> {
    let mut transaction = client.begin_optimistic().await?;
    transaction.put(key.to_owned(), "new").await?;
    transaction.commit().await.map(drop)
}

async fn get(client: &TransactionClient, key: &str) -> Option<Vec<u8>> {
    let mut transaction = client.begin_optimistic().await.unwrap();
    let value = until("the key is read", async || {
        transaction.get(key.to_owned()).await.ok()
    });
    let value = value.await;
    transaction.rollback().await.unwrap();
    value
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_of_a_crashed_transaction_expires() {
    let cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    let lost = ManualTransaction::begin(&cluster).await;
    lost.prewrite("primary", &["secondary"], 1000).await;
    assert_eq!(get(&client, "secondary").await, None);
    // The reader has rolled back the transaction, so the transaction cannot lock its primary key
    // any more.
    let again = lost.prewrite_with("primary", &["primary"], |_| {}).await;
    assert!(!again.errors.is_empty());

    let lost = ManualTransaction::begin(&cluster).await;
    assert_eq!(lost.lock("primary", &["locked"], 1).await, []);
    until("another client writes the key", async || {
        put(&client, "locked").await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resolving_expired_locks_keeps_a_committed_transaction() {
    let cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    let lost = ManualTransaction::begin(&cluster).await;
    assert_eq!(lost.lock("orphan", &["orphan"], 1).await, []);
    assert_eq!(lost.lock("first", &["first", "second"], 1).await, []);
    let prewrite = lost.prewrite_with("first", &["first", "second"], |request| {
        request.lock_ttl = 1;
        request.for_update_ts = lost.start_version;
        request.pessimistic_actions = vec![PessimisticAction::DoPessimisticCheck.into(); 2];
    });
    assert_eq!(prewrite.await.errors, []);
    assert_eq!(lost.commit("first", now(&cluster).await).await, None);

    // A client that finds the expired lock resolves all locks of the transaction in the region.
    // This must not undo the commit.
    until("another client writes the key", async || {
        put(&client, "orphan").await.ok()
    })
    .await;
    for key in ["first", "second"] {
        assert_eq!(
            get(&client, key).await.as_deref(),
            Some(&b"manual"[..]),
            "{key}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn too_long_keys_and_values_are_refused() {
    let mut cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    // The default timeout of two seconds is within reach of these large values.
    let config = Config::default().with_timeout(test_support::DEADLINE);
    let raw = cluster.raw_with(config.with_default_keyspace()).await;
    for key_len in [9 << 10, 70 << 10] {
        let long = "k".repeat(key_len);
        let error = raw.put(long.clone(), "v").await.unwrap_err();
        assert!(
            format!("{error:?}").contains("the limit is 8192"),
            "{error:?}"
        );
        let error = put(&client, &long).await.unwrap_err();
        assert!(
            format!("{error:?}").contains("the limit is 8192"),
            "{error:?}"
        );
    }

    let error = raw.put("k".to_owned(), vec![0; 5 << 20]).await.unwrap_err();
    assert!(
        format!("{error:?}").contains("split the value"),
        "{error:?}"
    );

    // A value with the maximum length must still be readable.
    let longest = vec![7; (4 << 20) - (80 << 10)];
    raw.put("k".to_owned(), longest.clone()).await.unwrap();
    assert!(raw.get("k".to_owned()).await.unwrap() == Some(longest));

    (1..=3).for_each(|id| cluster.nodes.kill(id));
    (1..=3).for_each(|id| cluster.run(id));
    until("they serve again", async || put(&client, "k").await.ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_lock_request_does_not_hide_a_newer_commit() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let late = ManualTransaction::begin(&cluster).await;
    put(&client, "k").await.unwrap();
    // The lock of an earlier copy of the request may have been removed: because it has expired, or
    // because its primary has.
    for (primary, lock_ttl) in [("k", 0), ("other", 60_000)] {
        let copy = late.lock_with(primary, &["k"], |request| {
            request.lock_ttl = lock_ttl;
            request.return_values = true;
        });
        let errors = copy.await.errors;
        assert!(
            errors.iter().any(|error| error.conflict.is_some()),
            "primary {primary}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn assertion_of_a_lock_applies_to_its_key_only() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    put(&client, "old").await.unwrap();
    let locker = ManualTransaction::begin(&cluster).await;
    for (asserted, errors, not_founds) in [(0, 1, vec![]), (1, 0, vec![false, true, true])] {
        let reply = locker.lock_with("p", &["old", "p", "q"], |request| {
            request.mutations[asserted].set_assertion(Assertion::NotExist);
            request.lock_ttl = 60_000;
            request.check_existence = true;
        });
        let reply = reply.await;
        assert_eq!((reply.errors.len(), reply.not_founds), (errors, not_founds));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_stays_above_the_read_of_an_expired_lock() {
    let cluster = TikvCluster::start(1);
    // The first such commit of a term raises the leader's highest read timestamp.
    let warm_up = ManualTransaction::begin(&cluster).await;
    commit_in_one_phase(&warm_up).await;
    let writer = ManualTransaction::begin(&cluster).await;
    let reader = ManualTransaction::begin(&cluster).await;
    assert_eq!(reader.lock("k", &["k"], 0).await, []);
    reader.unlock("k").await;
    assert!(commit_in_one_phase(&writer).await > reader.start_version);
}

/// Writes the key `k`, and returns the commit timestamp that the node has chosen.
async fn commit_in_one_phase(writer: &ManualTransaction) -> u64 {
    let reply = writer.prewrite_with("k", &["k"], |request| {
        request.min_commit_ts = writer.start_version + 1;
        request.try_one_pc = true;
    });
    reply.await.one_pc_commit_ts
}
