//! Tests of transactions whose client has crashed, or that have lost a message. Other transactions
//! must be able to continue.

use proto::tikv::kvrpcpb::prewrite_request::PessimisticAction;
use proto::tikv::kvrpcpb::{self, Context, Op};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tikv_client::{TimestampExt, TransactionClient};
use tonic::transport::Channel;

use crate::support::requests::{channel, context, leader, whole};
use crate::support::{Cluster, until};

/// A transaction whose client crashes before the end. Its requests are sent without the client
/// library.
pub(crate) struct Lost {
    store: TikvClient<Channel>,
    context: Context,
    start_version: u64,
}

impl Lost {
    pub(crate) async fn begin(cluster: &Cluster, client: &TransactionClient) -> Self {
        let leads = leader(cluster, 1).await;
        Self {
            store: TikvClient::new(channel(cluster, leads).await),
            context: context(cluster, leads).await,
            start_version: client.current_timestamp().await.unwrap().version(),
        }
    }

    fn mutations(keys: &[&str], op: Op) -> Vec<kvrpcpb::Mutation> {
        let mutation = |key: &&str| kvrpcpb::Mutation {
            op: op.into(),
            key: whole(key),
            value: "lost".into(),
            ..kvrpcpb::Mutation::default()
        };
        keys.iter().map(mutation).collect()
    }

    pub(crate) async fn lock(&mut self, primary: &str, keys: &[&str], lock_ttl: u64) {
        let locked = self
            .store
            .kv_pessimistic_lock(kvrpcpb::PessimisticLockRequest {
                context: Some(self.context.clone()),
                mutations: Self::mutations(keys, Op::PessimisticLock),
                primary_lock: whole(primary),
                start_version: self.start_version,
                for_update_ts: self.start_version,
                lock_ttl,
                ..kvrpcpb::PessimisticLockRequest::default()
            });
        assert!(locked.await.unwrap().into_inner().errors.is_empty());
    }

    pub(crate) async fn prewrite(
        &mut self,
        primary: &str,
        keys: &[&str],
        lock_ttl: u64,
        is_locked: bool,
    ) {
        let action = if is_locked {
            PessimisticAction::DoPessimisticCheck
        } else {
            PessimisticAction::SkipPessimisticCheck
        };
        let prewritten = self.store.kv_prewrite(kvrpcpb::PrewriteRequest {
            context: Some(self.context.clone()),
            mutations: Self::mutations(keys, Op::Put),
            primary_lock: whole(primary),
            start_version: self.start_version,
            for_update_ts: if is_locked { self.start_version } else { 0 },
            pessimistic_actions: vec![action.into(); keys.len()],
            lock_ttl,
            ..kvrpcpb::PrewriteRequest::default()
        });
        assert!(prewritten.await.unwrap().into_inner().errors.is_empty());
    }
}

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
    let cluster = Cluster::start(3);
    let client = cluster.transactions().await;
    let mut lost = Lost::begin(&cluster, &client).await;
    lost.prewrite("primary", &["secondary"], 1000, false).await;
    assert_eq!(get(&client, "secondary").await, None);
    // The reader has rolled back the transaction, so the transaction cannot lock its primary key
    // any more.
    let again = lost.store.kv_prewrite(kvrpcpb::PrewriteRequest {
        context: Some(lost.context.clone()),
        mutations: Lost::mutations(&["primary"], Op::Put),
        primary_lock: whole("primary"),
        start_version: lost.start_version,
        ..kvrpcpb::PrewriteRequest::default()
    });
    assert!(!again.await.unwrap().into_inner().errors.is_empty());

    let mut lost = Lost::begin(&cluster, &client).await;
    lost.lock("primary", &["locked"], 1).await;
    until("another client writes the key", async || {
        put(&client, "locked").await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn resolving_expired_locks_keeps_a_committed_transaction() {
    let cluster = Cluster::start(3);
    let client = cluster.transactions().await;
    let mut lost = Lost::begin(&cluster, &client).await;
    lost.lock("orphan", &["orphan"], 1).await;
    lost.lock("first", &["first", "second"], 1).await;
    lost.prewrite("first", &["first", "second"], 1, true).await;
    let commit = lost.store.kv_commit(kvrpcpb::CommitRequest {
        context: Some(lost.context.clone()),
        keys: vec![whole("first")],
        start_version: lost.start_version,
        commit_version: client.current_timestamp().await.unwrap().version(),
    });
    assert!(commit.await.unwrap().into_inner().error.is_none());
    // A client that finds the expired lock resolves all locks of the transaction in the region.
    // This must not undo the commit.
    until("another client writes the key", async || {
        put(&client, "orphan").await.ok()
    })
    .await;
    for key in ["first", "second"] {
        assert_eq!(
            get(&client, key).await.as_deref(),
            Some(&b"lost"[..]),
            "{key}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn too_long_keys_and_values_are_refused() {
    let mut cluster = Cluster::start(3);
    let (client, raw) = (cluster.transactions().await, cluster.raw().await);
    for key_len in [9 << 10, 70 << 10] {
        let long = "k".repeat(key_len);
        let told = raw.put(long.clone(), "v").await.unwrap_err();
        assert!(
            format!("{told:?}").contains("the limit is 8192"),
            "{told:?}"
        );
        let told = put(&client, &long).await.unwrap_err();
        assert!(
            format!("{told:?}").contains("the limit is 8192"),
            "{told:?}"
        );
    }
    let told = raw.put("k".to_owned(), vec![0; 5 << 20]).await.unwrap_err();
    assert!(format!("{told:?}").contains("split the value"), "{told:?}");
    // A value with the maximum length must still be readable.
    let longest = vec![7; (4 << 20) - (80 << 10)];
    raw.put("k".to_owned(), longest.clone()).await.unwrap();
    assert!(raw.get("k".to_owned()).await.unwrap() == Some(longest));
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.run(id));
    until("they serve again", async || put(&client, "k").await.ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_lock_request_does_not_hide_a_newer_commit() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    let mut late = Lost::begin(&cluster, &client).await;
    let mut other = client.begin_optimistic().await.unwrap();
    other.put("k".to_owned(), "newer").await.unwrap();
    other.commit().await.unwrap();
    // The lock of an earlier copy of the request may have been removed: because it has expired, or
    // because its primary has.
    for (primary, lock_ttl) in [("k", 0), ("other", 60_000)] {
        let copy = late
            .store
            .kv_pessimistic_lock(kvrpcpb::PessimisticLockRequest {
                context: Some(late.context.clone()),
                mutations: Lost::mutations(&["k"], Op::PessimisticLock),
                primary_lock: whole(primary),
                start_version: late.start_version,
                for_update_ts: late.start_version,
                lock_ttl,
                return_values: true,
                ..kvrpcpb::PessimisticLockRequest::default()
            });
        let errors = copy.await.unwrap().into_inner().errors;
        assert!(
            errors.iter().any(|error| error.conflict.is_some()),
            "primary {primary}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn assertion_of_a_lock_applies_to_its_key_only() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    put(&client, "old").await.unwrap();
    let mut locker = Lost::begin(&cluster, &client).await;
    for (asserted, errors, not_founds) in [(0, 1, vec![]), (1, 0, vec![false, true, true])] {
        let mut mutations = Lost::mutations(&["old", "p", "q"], Op::PessimisticLock);
        mutations[asserted].set_assertion(kvrpcpb::Assertion::NotExist);
        let request = kvrpcpb::PessimisticLockRequest {
            context: Some(locker.context.clone()),
            mutations,
            primary_lock: whole("p"),
            start_version: locker.start_version,
            for_update_ts: locker.start_version,
            lock_ttl: 60_000,
            check_existence: true,
            ..kvrpcpb::PessimisticLockRequest::default()
        };
        let reply = locker
            .store
            .kv_pessimistic_lock(request)
            .await
            .unwrap()
            .into_inner();
        assert_eq!((reply.errors.len(), reply.not_founds), (errors, not_founds));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_stays_above_the_read_of_an_expired_lock() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    // The first such commit of a term raises the leader's highest read timestamp.
    let mut warm_up = Lost::begin(&cluster, &client).await;
    commit_in_one_phase(&mut warm_up).await;
    let mut writer = Lost::begin(&cluster, &client).await;
    let mut reader = Lost::begin(&cluster, &client).await;
    reader.lock("k", &["k"], 0).await;
    let removed = reader
        .store
        .kv_pessimistic_rollback(kvrpcpb::PessimisticRollbackRequest {
            context: Some(reader.context.clone()),
            start_version: reader.start_version,
            for_update_ts: reader.start_version,
            keys: vec![whole("k")],
        });
    removed.await.unwrap();
    assert!(commit_in_one_phase(&mut writer).await > reader.start_version);
}

/// Writes the key `k`, and returns the commit timestamp that the node has chosen.
async fn commit_in_one_phase(writer: &mut Lost) -> u64 {
    let reply = writer.store.kv_prewrite(kvrpcpb::PrewriteRequest {
        context: Some(writer.context.clone()),
        mutations: Lost::mutations(&["k"], Op::Put),
        primary_lock: whole("k"),
        start_version: writer.start_version,
        min_commit_ts: writer.start_version + 1,
        try_one_pc: true,
        ..kvrpcpb::PrewriteRequest::default()
    });
    reply.await.unwrap().into_inner().one_pc_commit_ts
}
