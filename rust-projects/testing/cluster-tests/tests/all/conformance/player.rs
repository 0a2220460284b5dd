//! Interleaves the requests of three transactions on five keys. Some requests are late or repeated,
//! but none breaks the protocol: TiKV trusts its clients, and can panic if they do.

use std::collections::BTreeSet;

use bytes::Bytes;
use cluster_tests::Regions;
use proto::tikv::kvrpcpb::prewrite_request::PessimisticAction;
use proto::tikv::kvrpcpb::{self as pb, Action, Op};
use simulation::Random;
use storage_tikv::TikvEngine;
use test_support::DEADLINE;

use super::transcript::{self as show, Line, Transcript};
use crate::support::TikvCluster;

const STEPS: usize = 80;
const TTL_MS: u64 = 3000;

/// Plays a round in a new namespace.
pub(super) fn play(cluster: &TikvCluster, seed: u64) -> Vec<Line> {
    let namespace = format!("round-{seed}");
    let mut player = Player {
        engine: cluster.engine(&namespace),
        regions: Regions::connect(&cluster.address(&namespace), DEADLINE).unwrap(),
        random: Random::new(seed),
        transcript: Transcript::default(),
    };

    let mut transactions = [(); 3].map(|()| player.begin());
    for _ in 0..STEPS {
        let index = player.random.below(3) as usize;
        player.step(&mut transactions[index]);
    }
    player.transcript.lines
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Protocol {
    #[default]
    TwoPhase,
    Async,
    OnePhase,
}

/// A transaction, as its client knows it.
#[derive(Default)]
struct Transaction {
    start: u64,
    /// 0 in an optimistic transaction.
    for_update: u64,
    protocol: Protocol,
    /// The primary key, followed by the secondary keys.
    keys: Vec<Bytes>,
    mutations: Vec<pb::Mutation>,
    needs_locks: bool,
    /// True if a status check has removed the pessimistic lock on the primary key.
    lost_lock: bool,
    prewritten: BTreeSet<Bytes>,
    /// The timestamp for the next attempt to commit.
    commit: u64,
    /// The final commit timestamp, or 0 after a rollback.
    outcome: Option<u64>,
}

struct Player {
    engine: TikvEngine,
    regions: Regions,
    random: Random,
    transcript: Transcript,
}

/// Sends a request with these fields to the region of the namespace.
macro_rules! send {
    ($player:ident, $method:literal, $request:ident { $($fields:tt)* }) => {{
        #[allow(clippy::needless_update, reason = "some requests set all fields")]
        let request = |context| pb::$request { context, $($fields)* ..Default::default() };
        $player.regions.call($method, &$player.regions.key(b""), request).unwrap()
    }};
}

impl Player {
    fn step(&mut self, txn: &mut Transaction) {
        let is_prewritten = txn.prewritten.len() == txn.keys.len();
        let is_async = txn.protocol == Protocol::Async;
        match self.random.below(24) {
            0 => self.get(),
            1 => self.batch_get(),
            2 | 3 => self.scan(),
            4 => self.scan_locks(),
            5 => self.heartbeat(txn),
            6..9 => self.check_status(txn),
            // An async commit is decided once all its keys are prewritten.
            9 if !(is_async && is_prewritten) => self.rollback(txn, 1),
            10 | 11 if is_async && txn.keys.len() > 1 && txn.prewritten.contains(&txn.keys[0]) => {
                self.check_secondaries(txn);
            }
            12 if txn.for_update > 0 && txn.prewritten.is_empty() => {
                self.unlock(txn, txn.for_update);
                txn.needs_locks = true;
            }
            15.. if txn.outcome.is_some() => {
                self.finish(txn);
                *txn = self.begin();
            }
            _ if txn.needs_locks => self.lock(txn),
            14.. if is_prewritten => self.commit(txn, 1),
            _ => self.prewrite(txn),
        }
    }

    fn begin(&mut self) -> Transaction {
        let is_pessimistic = self.random.chance(400);
        let keys = self.some_keys();
        let insert = if is_pessimistic { Op::Put } else { Op::Insert };
        let mutations = Vec::from_iter(keys.iter().map(|key| {
            let op = self.pick(&[Op::Put, Op::Put, insert, Op::Del, Op::Lock]);
            // Values above 255 bytes are stored outside of the lock.
            let value = vec![self.random.number() as u8; self.pick(&[1, 300])];
            pb::Mutation {
                op: op.into(),
                key: key.clone(),
                value: value.into(),
                ..Default::default()
            }
        }));

        let start = self.now();
        Transaction {
            start,
            for_update: if is_pessimistic { start } else { 0 },
            protocol: self.pick(&[Protocol::TwoPhase, Protocol::Async, Protocol::OnePhase]),
            keys,
            mutations,
            needs_locks: is_pessimistic,
            ..Default::default()
        }
    }

    fn lock(&mut self, txn: &mut Transaction) {
        if self.random.chance(700) {
            txn.for_update = self.now();
        }
        let return_values = self.random.chance(500);
        let mutation = |key: &Bytes| pb::Mutation {
            op: Op::PessimisticLock.into(),
            key: key.clone(),
            ..Default::default()
        };
        let reply: pb::PessimisticLockResponse = send!(
            self,
            "KvPessimisticLock",
            PessimisticLockRequest {
                mutations: txn.keys.iter().map(mutation).collect(),
                primary_lock: txn.keys[0].clone(),
                start_version: txn.start,
                for_update_ts: txn.for_update,
                min_commit_ts: txn.for_update + 1,
                lock_ttl: TTL_MS,
                wait_timeout: -1,
                return_values,
            }
        );

        let request = format!(
            "lock {} start={} for_update={}",
            show::keys(&txn.keys),
            txn.start,
            txn.for_update
        );
        let values = format!(
            "ok {} {:?}",
            show::list(&reply.values, show::value),
            reply.not_founds
        );
        if self.transcript.record(&request, &reply.errors, &values) {
            txn.needs_locks = false;
            txn.lost_lock = false;
            // TiKV may reply before readers can see the locks. This stale request must not remove
            // them, but waits for their latches.
            self.unlock(txn, 1);
        }
    }

    fn unlock(&mut self, txn: &Transaction, for_update_ts: u64) {
        let reply: pb::PessimisticRollbackResponse = send!(
            self,
            "KVPessimisticRollback",
            PessimisticRollbackRequest {
                keys: txn.keys.clone(),
                start_version: txn.start,
                for_update_ts,
            }
        );
        let request = format!("unlock start={} for_update={for_update_ts}", txn.start);
        self.transcript.record(&request, &reply.errors, "ok");
    }

    fn prewrite(&mut self, txn: &mut Transaction) {
        let mut mutations = txn.mutations.clone();
        if txn.protocol != Protocol::OnePhase && self.random.chance(400) {
            let index = self.random.below(mutations.len() as u64) as usize;
            mutations = vec![mutations.swap_remove(index)];
        }
        let use_async_commit = txn.protocol == Protocol::Async;
        let checked_keys = if txn.for_update > 0 {
            mutations.len()
        } else {
            0
        };
        // With a fresh minimum, other clients' reads cannot change the commit timestamp's rank.
        let min_commit_ts = self.now() + 1;
        let reply: pb::PrewriteResponse = send!(
            self,
            "KvPrewrite",
            PrewriteRequest {
                mutations: mutations.clone(),
                primary_lock: txn.keys[0].clone(),
                secondaries: txn.keys[1..].to_vec(),
                start_version: txn.start,
                for_update_ts: txn.for_update,
                pessimistic_actions: vec![
                    PessimisticAction::DoPessimisticCheck.into();
                    checked_keys
                ],
                lock_ttl: TTL_MS,
                txn_size: txn.keys.len() as u64,
                try_one_pc: txn.protocol == Protocol::OnePhase,
                use_async_commit,
                min_commit_ts,
            }
        );

        let changes = show::list(&mutations, |it| {
            format!("{:?} {}", it.op(), show::key(&it.key))
        });
        let request = format!(
            "prewrite {changes} {:?} start={} lost_lock={}",
            txn.protocol, txn.start, txn.lost_lock
        );
        let result = format!(
            "ok min_commit={} commit={}",
            reply.min_commit_ts, reply.one_pc_commit_ts
        );
        if !self.transcript.record(&request, &reply.errors, &result) {
            if txn.outcome.is_none()
                && txn.prewritten.len() < txn.keys.len()
                && self.random.chance(600)
            {
                self.rollback(txn, txn.keys.len());
            }
            return;
        }

        txn.prewritten
            .extend(mutations.into_iter().map(|it| it.key));
        match txn.protocol {
            Protocol::TwoPhase => txn.commit = self.now(),
            Protocol::Async => txn.commit = txn.commit.max(reply.min_commit_ts),
            Protocol::OnePhase => txn.outcome = txn.outcome.or(Some(reply.one_pc_commit_ts)),
        }
    }

    /// Commits the first `count` keys.
    fn commit(&mut self, txn: &mut Transaction, count: usize) {
        let keys = &txn.keys[..count];
        let commit_version = txn.outcome.filter(|&ts| ts > 0).unwrap_or(txn.commit);
        let reply: pb::CommitResponse = send!(
            self,
            "KvCommit",
            CommitRequest {
                keys: keys.to_vec(),
                start_version: txn.start,
                commit_version,
            }
        );

        let request = format!(
            "commit {} start={} commit={commit_version}",
            show::keys(keys),
            txn.start
        );
        let result = format!("ok commit={}", reply.commit_version);
        if self
            .transcript
            .record(&request, reply.error.as_slice(), &result)
        {
            txn.outcome = Some(commit_version);
        } else {
            txn.commit = self.now();
        }
    }

    /// Rolls back the first `count` keys.
    fn rollback(&mut self, txn: &mut Transaction, count: usize) {
        let keys = &txn.keys[..count];
        let reply: pb::BatchRollbackResponse = send!(
            self,
            "KvBatchRollback",
            BatchRollbackRequest {
                keys: keys.to_vec(),
                start_version: txn.start,
            }
        );
        let request = format!("rollback {} start={}", show::keys(keys), txn.start);
        if self
            .transcript
            .record(&request, reply.error.as_slice(), "ok")
        {
            txn.outcome = Some(0);
        }
    }

    /// Removes the locks of a decided transaction, as its own client or as another one.
    fn finish(&mut self, txn: &mut Transaction) {
        let commit_version = txn.outcome.unwrap();
        let keys = match self.random.below(3) {
            0 if commit_version > 0 => return self.commit(txn, txn.keys.len()),
            0 => return self.rollback(txn, txn.keys.len()),
            1 => Vec::from_iter(txn.prewritten.clone()),
            _ => Vec::new(),
        };
        // Clients do not use `ResolveLock` for pessimistic locks.
        if txn.for_update > 0 {
            self.unlock(txn, txn.for_update);
        }

        let reply: pb::ResolveLockResponse = send!(
            self,
            "KvResolveLock",
            ResolveLockRequest {
                keys: keys.clone(),
                start_version: txn.start,
                commit_version,
            }
        );
        let request = format!(
            "resolve {} start={} commit={commit_version}",
            show::keys(&keys),
            txn.start
        );
        self.transcript
            .record(&request, reply.error.as_slice(), "ok");
    }

    fn check_status(&mut self, txn: &mut Transaction) {
        // The request states the current time, so expiry does not depend on the test's speed.
        let expired = self.random.chance(250);
        let pessimistic = txn.for_update > 0 && self.random.chance(500);
        let caller = self.read_timestamp();
        let reply: pb::CheckTxnStatusResponse = send!(
            self,
            "KvCheckTxnStatus",
            CheckTxnStatusRequest {
                primary_key: txn.keys[0].clone(),
                lock_ts: txn.start,
                caller_start_ts: caller,
                current_ts: if expired { u64::MAX } else { txn.start },
                rollback_if_not_exist: expired,
                resolving_pessimistic_lock: pessimistic,
                verify_is_primary: true,
            }
        );

        let request = format!(
            "status start={} caller={caller} expired={expired} pessimistic={pessimistic}",
            txn.start
        );
        let lock = show::list(reply.lock_info.as_slice(), |lock| {
            format!("{} {}", show::lock(lock), show::keys(&lock.secondaries))
        });
        let status = format!(
            "{:?} ttl={} commit={} {lock}",
            reply.action(),
            reply.lock_ttl,
            reply.commit_version
        );
        self.transcript
            .record(&request, reply.error.as_slice(), &status);
        match reply.action() {
            Action::TtlExpireRollback | Action::LockNotExistRollback => txn.outcome = Some(0),
            Action::TtlExpirePessimisticRollback => txn.lost_lock = true,
            _ => {}
        }
    }

    fn check_secondaries(&mut self, txn: &mut Transaction) {
        let reply: pb::CheckSecondaryLocksResponse = send!(
            self,
            "KvCheckSecondaryLocks",
            CheckSecondaryLocksRequest {
                keys: txn.keys[1..].to_vec(),
                start_version: txn.start,
            }
        );
        let request = format!("secondaries start={}", txn.start);
        let status = format!(
            "commit={} {}",
            reply.commit_ts,
            show::list(&reply.locks, show::lock)
        );
        if self
            .transcript
            .record(&request, reply.error.as_slice(), &status)
            && reply.locks.is_empty()
        {
            txn.outcome = Some(reply.commit_ts);
        }
    }

    fn heartbeat(&mut self, txn: &Transaction) {
        let advise_lock_ttl = self.random.below(2 * TTL_MS);
        let reply: pb::TxnHeartBeatResponse = send!(
            self,
            "KvTxnHeartBeat",
            TxnHeartBeatRequest {
                primary_lock: txn.keys[0].clone(),
                start_version: txn.start,
                advise_lock_ttl,
            }
        );
        let request = format!("heartbeat start={} ttl={advise_lock_ttl}", txn.start);
        self.transcript.record(
            &request,
            reply.error.as_slice(),
            &format!("ttl={}", reply.lock_ttl),
        );
    }

    fn get(&mut self) {
        let key = self.key(b"abcde");
        let version = self.read_timestamp();
        let reply: pb::GetResponse = send!(
            self,
            "KvGet",
            GetRequest {
                key: key.clone(),
                version,
            }
        );
        let request = format!("get {} at={version}", show::key(&key));
        let value = format!(
            "{} not_found={}",
            show::value(&reply.value),
            reply.not_found
        );
        self.transcript
            .record(&request, reply.error.as_slice(), &value);
    }

    fn batch_get(&mut self) {
        let keys = self.some_keys();
        let version = self.read_timestamp();
        let reply: pb::BatchGetResponse = send!(
            self,
            "KvBatchGet",
            BatchGetRequest {
                keys: keys.clone(),
                version,
            }
        );
        let request = format!("batch_get {} at={version}", show::keys(&keys));
        self.transcript.record(
            &request,
            reply.error.as_slice(),
            &show::list(&reply.pairs, show::pair),
        );
    }

    fn scan(&mut self) {
        let mut bounds = [self.key(b"abc"), self.key(b"def")];
        let reverse = self.random.chance(500);
        if reverse {
            bounds.reverse();
        }
        let key_only = self.random.chance(300);
        let limit = self.pick(&[1, 2, 10]);
        let version = self.read_timestamp();
        let reply: pb::ScanResponse = send!(
            self,
            "KvScan",
            ScanRequest {
                start_key: bounds[0].clone(),
                end_key: bounds[1].clone(),
                reverse,
                key_only,
                limit,
                version,
            }
        );
        let request = format!(
            "scan {} limit={limit} key_only={key_only} at={version}",
            show::keys(&bounds)
        );
        self.transcript.record(
            &request,
            reply.error.as_slice(),
            &show::list(&reply.pairs, show::pair),
        );
    }

    fn scan_locks(&mut self) {
        let limit = self.pick(&[0, 2, 10]);
        let max_version = self.read_timestamp();
        let reply: pb::ScanLockResponse = send!(
            self,
            "KvScanLock",
            ScanLockRequest {
                start_key: self.regions.key(b"a"),
                end_key: self.regions.key(b"f"),
                limit,
                max_version,
            }
        );
        let request = format!("scan_lock limit={limit} at={max_version}");
        self.transcript.record(
            &request,
            reply.error.as_slice(),
            &show::list(&reply.locks, show::lock),
        );
    }

    fn now(&mut self) -> u64 {
        // Skip one timestamp, because the store may have computed it as a commit timestamp.
        let [_, now] = [(); 2].map(|()| self.engine.view().unwrap().timestamp().0);
        self.transcript.timestamps.push(now);
        now
    }

    fn read_timestamp(&mut self) -> u64 {
        if self.random.chance(700) {
            self.now()
        } else {
            self.random.pick(&self.transcript.timestamps).unwrap()
        }
    }

    fn some_keys(&mut self) -> Vec<Bytes> {
        let count = self.random.between(1, 3);
        let keys = BTreeSet::from_iter((0..count).map(|_| self.key(b"abcde")));
        Vec::from_iter(keys)
    }

    fn key(&mut self, letters: &[u8]) -> Bytes {
        let letter = self.pick(letters);
        self.regions.key(&[letter])
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.random.pick(choices).unwrap()
    }
}
