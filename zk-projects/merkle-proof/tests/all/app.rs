//! Tests of a group's stored state.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use merkle_proof::identity::{number_of, scope_of};
use merkle_proof::{Group, GroupError, Identity, Membership, PublicMembership, read_leaves};
use proof::statement::Statement;
use storage::MemoryEngine;
use storage::kvs::{LogEngine, Options};

fn member(seed: u64) -> Identity {
    Identity::random(&mut StdRng::seed_from_u64(seed))
}

#[test]
fn group_member_can_send_only_one_message_per_topic() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Group::new(LogEngine::open(dir.path(), Options::small()).unwrap());
    let file = format!(
        "# members\n{}\n\n{}\n0x1f\n",
        member(1).leaf(),
        member(2).leaf()
    );
    open().add(&read_leaves(&file).unwrap()).unwrap();
    let restored: Identity = member(2).to_text().parse().unwrap();
    let (lunch, signal) = (number_of(b"lunch"), number_of(b"soup"));
    let said = open().prepare_signal(&restored, lunch, signal).unwrap();
    assert_eq!(Membership::check(&said.0, &said.1), Ok(()));
    // A new member changes the root. A proof for the earlier root stays valid.
    open().add(&[member(3).leaf()]).unwrap();
    assert_eq!(open().accept(&said.0, lunch).unwrap(), 3);
    let again = open()
        .prepare_signal(&restored, lunch, number_of(b"salad"))
        .unwrap();
    let error = open().accept(&again.0, lunch).unwrap_err();
    assert!(matches!(error, GroupError::NullifierUsed), "{error}");
    let dinner = number_of(b"dinner");
    let error = open().accept(&again.0, dinner).unwrap_err();
    assert!(matches!(error, GroupError::ForeignScope), "{error}");
    let other = open().prepare_signal(&restored, dinner, signal).unwrap();
    assert_eq!(open().accept(&other.0, dinner).unwrap(), 4);
    // The format of the stored data must not change, because new versions must read existing directories.
    assert_eq!(
        statement_suite::describe_store(dir.path()),
        "\
merkle/heard 2
merkle/leaves/known 2
merkle/leaves/leaf 4
merkle/leaves/leaves 1
merkle/leaves/node 20
b7bd9ae41ed3d8f3684619f36b63a0ffa0895af10b6f1e446b3c150e0c397e42"
    );
}

#[test]
fn non_members_and_unknown_roots_are_refused() {
    let mut group = Group::new(MemoryEngine::new());
    group.add(&[member(1).leaf()]).unwrap();
    let scope = Fr::from(1);
    let error = group
        .prepare_signal(&member(2), scope, Fr::from(2))
        .unwrap_err();
    assert!(
        matches!(error, GroupError::NotMember { leaves: 1 }),
        "{error}"
    );
    let mut own = Group::new(MemoryEngine::new());
    own.add(&[member(2).leaf()]).unwrap();
    let (public, _) = own.prepare_signal(&member(2), scope, Fr::from(2)).unwrap();
    let error = group.accept(&public, scope).unwrap_err();
    assert!(matches!(error, GroupError::UnknownRoot), "{error}");
}

#[test]
fn membership_of_a_public_value_can_be_proved() {
    let mut group = Group::new(MemoryEngine::new());
    let values: Vec<Fr> = (1..30).map(Fr::from).collect();
    group.add_values(&values).unwrap();
    let (public, private) = group
        .prepare_value_proof(Fr::from(20), Fr::from(3))
        .unwrap();
    assert_eq!(PublicMembership::check(&public, &private), Ok(()));
    assert!(
        group
            .prepare_value_proof(Fr::from(30), Fr::from(3))
            .is_err()
    );
}

#[test]
fn error_says_which_line_of_a_leaf_file_is_invalid() {
    let r = "21888242871839275222246405745257275088548364400416034343698204186575808495617";
    for (text, line) in [("1\n2\nx\n", 3), ("# a\n\n-1", 3), (r, 1), ("1 2", 1)] {
        assert_eq!(read_leaves(text).unwrap_err().line, line, "{text}");
    }
    assert_eq!(read_leaves("").unwrap(), []);
}

/// The scope, and so a member's nullifier, is different for another contract or another chain (bug Z6 in docs/security.md).
#[test]
fn nullifier_scope_depends_on_topic_contract_and_chain() {
    let scope = scope_of(1, [1; 20], [2; 32]);
    for other in [
        scope_of(2, [1; 20], [2; 32]),
        scope_of(1, [2; 20], [2; 32]),
        scope_of(1, [1; 20], [3; 32]),
    ] {
        assert_ne!(other, scope);
    }
}
