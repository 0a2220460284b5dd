//! Tests of attestation.

use std::collections::BTreeSet;
use std::sync::Arc;

use attestation::{Claim, SigningKey};
use raft::{Configuration, NodeId};
use redis_replica::Answer;
use replica::{
    ATTESTATION_IS_OFF, AdminCommand, AttestRequest, Attestation, MAX_ATTESTED_BYTES,
    MembershipError, Restore, StateMachine,
};
use resp::Reply;
use storage::MemoryEngine;

use super::{founded_by, member, settings, start};
use crate::support::Cluster;

const CLUSTER_ID: u128 = 7;

fn key(node: NodeId) -> SigningKey {
    SigningKey::derive(&node.to_le_bytes())
}

fn addresses(nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<attestation::Address> {
    nodes.into_iter().map(|node| key(node).address()).collect()
}

fn attesting_cluster(nodes: NodeId) -> Cluster {
    let mut cluster = founded_by(nodes);
    cluster.apply_admin_command(AdminCommand::Attest(Some("a/".into()), CLUSTER_ID));
    (1..=nodes).for_each(|node| cluster.register(node));
    cluster
}

impl Cluster {
    fn apply_admin_command(&mut self, admin_command: AdminCommand) {
        let answer = self.admin_command(admin_command);
        assert!(matches!(answer, Answer::Done(_)), "{answer:?}");
        self.advance_ms(1000);
    }

    fn attest(&mut self, node: NodeId, request: &AttestRequest) -> Reply {
        let client = self.request(node, replica::Request::Attest(request.clone()));
        self.advance_ms(100);
        match self.answer(client) {
            Some(Answer::Claim(claim)) => claim.map_or_else(Reply::error, |claim| claim.to_reply()),
            Some(Answer::Done(_)) => Reply::OK,
            other => panic!("{other:?}"),
        }
    }

    fn register(&mut self, node: NodeId) {
        assert_eq!(
            self.attest(node, &AttestRequest::Register(key(node).address())),
            Reply::OK
        );
    }

    fn approve(&mut self, epoch: u64, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            let signature = key(node).sign(CLUSTER_ID, &self.handover_message());
            self.attest(node, &AttestRequest::Approve(epoch, signature));
        }
    }

    fn handover_message(&self) -> attestation::Hash {
        let state = self.attestation();
        let handover = state.pending.as_ref().expect("a pending handover");
        handover.message(&state.committee)
    }

    fn add_voter(&mut self, node: NodeId) {
        start(self, node);
        self.apply_admin_command(AdminCommand::Add(node, member(node)));
        let refused = Answer::MembershipError(MembershipError::CannotSign(node));
        assert_eq!(self.admin_command(AdminCommand::Promote(node)), refused);
        self.register(node);
        self.apply_admin_command(AdminCommand::Promote(node));
    }

    fn claim(&mut self, key: &'static str) -> Result<Claim, Reply> {
        let reply = self.attest(self.follower(), &AttestRequest::Claim(key.into()));
        Claim::from_reply(key.into(), &reply).ok_or(reply)
    }

    fn attestation(&self) -> Arc<Attestation> {
        Arc::clone(self.servers[&self.leader()].machine().attestation())
    }
}

#[test]
fn all_servers_sign_the_value_at_the_index_of_the_claim() {
    let mut cluster = attesting_cluster(3);
    cluster.write(1, "SET a/1 old PX 1000");
    cluster.advance_ms(100);
    let claim = cluster.claim("a/1").unwrap();
    assert_eq!(claim.value, Some("old".into()));
    cluster.advance_ms(1000);
    assert_eq!(cluster.claim("a/1").unwrap().value, None);
    let message = claim.message(&cluster.attestation().committee);
    for server in cluster.servers.values() {
        assert_eq!(server.machine().claim_message(claim.index), Some(message));
        assert_eq!(server.machine().claim_message(claim.index - 1), None);
    }
}

#[test]
fn only_short_values_under_the_prefix_are_attested() {
    let mut cluster = attesting_cluster(3);
    assert!(cluster.claim("b/1").is_err());
    for (offset, fits) in [(MAX_ATTESTED_BYTES - 1, true), (MAX_ATTESTED_BYTES, false)] {
        cluster.write(1, &format!("SETRANGE a/1 {offset} x"));
        cluster.advance_ms(100);
        assert_eq!(cluster.claim("a/1").is_ok(), fits);
    }
    cluster.apply_admin_command(AdminCommand::Attest(None, CLUSTER_ID));
    assert_eq!(cluster.claim("a/2"), Err(Reply::error(ATTESTATION_IS_OFF)));
}

#[test]
fn handover_needs_a_quorum_of_the_old_committee_and_never_changes() {
    let mut cluster = attesting_cluster(3);
    cluster.attest(1, &AttestRequest::Register([9; 32]));
    cluster.add_voter(4);

    // A repeated approval, one by the new server and one for another epoch do not count.
    cluster.approve(1, [1, 1, 2, 4]);
    cluster.approve(2, [3]);
    cluster.add_voter(5);
    let state = cluster.attestation();
    assert_eq!(state.committee.members, addresses(1..=3));
    assert_eq!(state.pending.as_ref().unwrap().members, addresses(1..=4));

    cluster.approve(1, [3]);
    cluster.approve(2, [2, 3, 4]);
    let state = cluster.attestation();
    assert_eq!(
        (state.committee.epoch, &state.committee.members),
        (3, &addresses(1..=5))
    );
    assert_eq!(Vec::from_iter(state.handovers.keys().copied()), [1, 2]);
    // Server 5 has installed a snapshot.
    let follower = cluster.follower();
    cluster.restart(follower, settings);
    for node in [follower, 5] {
        assert_eq!(*cluster.servers[&node].machine().attestation(), state);
    }
}

#[test]
fn invalid_signatures_do_not_count_for_a_handover() {
    let mut cluster = attesting_cluster(3);
    cluster.add_voter(4);
    cluster.approve(1, [1, 2]);
    let message = cluster.handover_message();
    for signature in [
        key(2).sign(CLUSTER_ID, &message),
        key(3).sign(CLUSTER_ID + 1, &message),
        key(3).sign(CLUSTER_ID, &[0; 32]),
    ] {
        cluster.attest(3, &AttestRequest::Approve(1, signature));
        assert_eq!(cluster.attestation().committee.epoch, 1);
    }
    cluster.approve(1, [3]);
    assert_eq!(cluster.attestation().committee.epoch, 2);
}

#[test]
fn new_server_gets_the_same_committee_from_the_whole_log() {
    let keep_log =
        |settings: &mut replica::Settings| settings.member = Some(member(settings.raft.id));
    let mut cluster = Cluster::with_members(3, 1..=3, keep_log);
    cluster.apply_admin_command(AdminCommand::Attest(Some("a/".into()), CLUSTER_ID));
    (1..=3).for_each(|node| cluster.register(node));
    cluster.add_voter(4);
    assert_eq!(cluster.snapshots, 0);
    assert_eq!(
        *cluster.servers[&4].machine().attestation(),
        cluster.attestation()
    );
}

#[test]
fn voter_is_not_removed_while_the_committee_needs_it() {
    let mut cluster = attesting_cluster(3);
    let leaving = cluster.follower();
    let refused = Answer::MembershipError(MembershipError::NeededToSign(leaving));
    assert_eq!(
        cluster.admin_command(AdminCommand::Remove(leaving)),
        refused
    );
    cluster.add_voter(4);
    assert_eq!(
        cluster.admin_command(AdminCommand::Remove(leaving)),
        refused
    );
    cluster.approve(1, 1..=3);
    cluster.apply_admin_command(AdminCommand::Remove(leaving));
}

#[test]
fn voters_that_cannot_sign_do_not_count_for_a_removal() {
    let mut cluster = attesting_cluster(5);
    let others: Vec<NodeId> = (1..=5).filter(|node| *node != cluster.leader()).collect();
    let leaving = others[0];
    let broken = others[1];
    let refused = Answer::MembershipError(MembershipError::NeededToSign(leaving));

    cluster.attest(broken, &AttestRequest::KeyLost);
    assert_eq!(
        cluster.admin_command(AdminCommand::Remove(leaving)),
        refused
    );

    cluster.register(broken);
    assert!(cluster.attestation().lost_keys.is_empty());
    cluster.cut_off.insert(broken);
    assert_eq!(
        cluster.admin_command(AdminCommand::Remove(leaving)),
        refused
    );
    cluster.apply_admin_command(AdminCommand::Remove(broken));
}

#[test]
fn committee_continues_after_a_pause_unless_it_has_lost_its_quorum() {
    let mut cluster = attesting_cluster(3);
    let before = cluster.attestation();
    cluster.apply_admin_command(AdminCommand::Attest(None, CLUSTER_ID));
    cluster.apply_admin_command(AdminCommand::Attest(Some("a/".into()), CLUSTER_ID));
    assert_eq!(cluster.attestation(), before);

    cluster.apply_admin_command(AdminCommand::Attest(None, CLUSTER_ID));
    cluster.apply_admin_command(AdminCommand::Remove(cluster.follower()));
    cluster.apply_admin_command(AdminCommand::Attest(Some("a/".into()), CLUSTER_ID));
    let state = cluster.attestation();
    assert_eq!(
        (state.committee.epoch, state.committee.members.len()),
        (2, 2)
    );
    assert!(state.pending.is_none());
}

#[test]
fn restored_backup_attests_nothing() {
    let backup = attesting_cluster(3).servers[&1].machine().export().unwrap();
    let engine = Arc::new(MemoryEngine::new());
    let mut writer = crate::support::MemoryStaging(engine.clone());
    let mut restore = Restore::new(&mut writer);
    backup
        .chunks(1 << 20)
        .for_each(|chunk| restore.take(&chunk.unwrap()).unwrap());
    restore.finish(1).unwrap();
    let machine = StateMachine::open(engine, &Configuration::default()).unwrap();
    assert_eq!(**machine.attestation(), Attestation::default());
}
