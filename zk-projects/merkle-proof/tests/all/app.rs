//! Tests of a group's stored state.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use merkle_proof::list::tombstone;
use merkle_proof::signal::{hash_to_field, scope_of};
use merkle_proof::{Group, GroupError, Identity, ListError, Membership};
use proof::field_text::parse_lines;
use proof::statement::Statement;
use storage::MemoryEngine;
use storage::kvs::{LogEngine, Options};
use testkit::LimitedEngine;

fn member(seed: u64) -> Identity {
    Identity::random(&mut StdRng::seed_from_u64(seed))
}

#[test]
fn reopened_group_prepares_a_valid_signal() {
    let dir = tempfile::tempdir().unwrap();
    let open = || LogEngine::open(dir.path(), Options::small()).unwrap();
    let file = format!(
        "# members\n{}\n\n{}\n0x1f\n",
        member(1).leaf(),
        member(2).leaf()
    );
    let leaves = parse_lines(&file).unwrap();
    let root = Group::new(open()).add(&leaves).unwrap();

    let mut group = Group::at_root(open(), root);
    let restored: Identity = member(2).to_text().parse().unwrap();
    let scope = hash_to_field(b"lunch");
    let signal = hash_to_field(b"soup");
    let (public, private) = group.prepare_signal(&restored, scope, signal).unwrap();
    assert_eq!(Membership::check(&public, &private), Ok(()));

    group.add(&[member(3).leaf()]).unwrap();
    drop(group);

    // The format of the stored data must not change, because new versions must read existing
    // directories.
    assert_eq!(
        testkit::describe_store(dir.path()),
        "\
merkle/added 2
merkle/leaves/known 2
merkle/leaves/leaves 1
merkle/leaves/node 20
merkle/parent 2
cf912fc58755f2e309c151d71d6e4f68e5aad3edafe54b4188db6d24fe1b421d"
    );
}

#[test]
fn leaf_of_an_unpublished_root_never_enters_the_next_root() {
    let [ann, ben, dropped] = [1, 2, 3].map(|seed| member(seed).leaf());
    let engine = LimitedEngine::new(usize::MAX);
    let published = Group::new(engine.clone()).add(&[ann]).unwrap();
    Group::at_root(engine.clone(), published)
        .add(&[dropped])
        .unwrap();
    let root = Group::at_root(engine, published).add(&[ben]).unwrap();
    assert_eq!(
        root,
        Group::new(MemoryEngine::new()).add(&[ann, ben]).unwrap()
    );
}

/// The history forks after `first`: one branch leads to `dropped`, the other to `rival`. The store
/// must serve both, because the chain may settle on either.
#[test]
fn members_are_kept_if_the_chain_drops_their_root_and_brings_it_back() {
    let [ann, ben, cy, dan] = [1, 2, 3, 4].map(|seed| member(seed).leaf());
    let engine = LimitedEngine::new(usize::MAX);
    let at = |root| Group::at_root(engine.clone(), root);

    let first = Group::new(engine.clone()).add(&[ann]).unwrap();
    let second = at(first).add(&[ben, 7.into()]).unwrap();
    let dropped = at(second).add(&[cy]).unwrap();
    let rival = at(first).add(&[dan]).unwrap();

    for (root, leaves, seed) in [(dropped, 4, 3), (rival, 2, 4)] {
        assert_eq!(at(root).members().unwrap(), leaves);
        let (public, _) = at(root).prepare_signal(&member(seed), ann, ann).unwrap();
        assert_eq!(public.root, root);
        at(root).add(&[8.into()]).unwrap();
    }
}

#[test]
fn lost_leaves_are_replaced_only_by_the_same_list() {
    let [ann, ben, cy] = [1, 2, 3].map(|seed| member(seed).leaf());
    let root = Group::new(MemoryEngine::new()).add(&[ann, ben]).unwrap();
    let mut group = Group::at_root(MemoryEngine::new(), root);
    assert_eq!(group.members().unwrap(), 0);

    for wrong in [&[ann][..], &[ben, ann], &[ann, ben, cy]] {
        assert!(matches!(group.add(wrong), Err(GroupError::LeavesLost)));
    }

    assert_eq!(group.add(&[ann, ben]).unwrap(), root);
    assert_eq!(group.members().unwrap(), 2);
}

#[test]
fn list_without_a_removed_member_replaces_the_stored_one() {
    let [ann, ben, cy] = [1, 2, 3].map(Fr::from);
    let engine = testkit::LimitedEngine::new(usize::MAX);
    let before = Group::new(engine.clone()).add(&[ann, ben, cy]).unwrap();
    let root = Group::new(MemoryEngine::new()).add(&[ann, cy]).unwrap();
    let mut group = Group::at_root(engine, root).with_earlier_roots([before]);
    assert_eq!(group.add(&[ann, cy]).unwrap(), root);
}

#[test]
fn group_with_a_removal_is_restored_file_by_file() {
    let [first, last] = [1, 2].map(|number| [Fr::from(number)]);
    let mut lost = Group::new(MemoryEngine::new());
    let roots = [lost.add(&first), lost.remove(&first), lost.add(&last)].map(Result::unwrap);

    // An empty store accepts the files only in their original order: each must lead to a known
    // root.
    let mut group = Group::at_root(MemoryEngine::new(), roots[2]).with_earlier_roots(roots);
    assert!(matches!(
        group.add(&first),
        Err(GroupError::PartlyRestored { leaves: 1 })
    ));
    assert!(matches!(group.add(&last), Err(GroupError::LeavesLost)));
    assert!(matches!(
        group.remove(&first),
        Err(GroupError::PartlyRestored { leaves: 1 })
    ));
    assert_eq!(group.add(&last).unwrap(), roots[2]);
    assert_eq!(group.members().unwrap(), 1);
}

#[test]
fn zeros_at_the_end_of_a_list_do_not_change_the_next_root() {
    let [ann, ben] = [1, 2].map(|seed| member(seed).leaf());
    let mut honest = Group::new(MemoryEngine::new());
    let root = honest.add(&[ann]).unwrap();

    let mut group = Group::at_root(MemoryEngine::new(), root);
    group.import(&[ann, Fr::from(0), Fr::from(0)]).unwrap();

    let next = group.add(&[ben]).unwrap();
    assert_eq!(next, honest.add(&[ben]).unwrap());
}

#[test]
fn add_skips_repeated_leaves_zeros_and_tombstones() {
    let [ann, ben, zero] = [7, 8, 0].map(Fr::from);
    let mut group = Group::new(MemoryEngine::new());
    for _ in 0..2 {
        group.add(&[ann, tombstone(ben), ben, ann, zero]).unwrap();
    }
    assert_eq!(group.all_leaves().unwrap(), [ann, ben]);
}

#[test]
fn non_member_cannot_prepare_a_signal() {
    let mut group = Group::new(MemoryEngine::new());
    group.add(&[member(1).leaf()]).unwrap();
    let scope = Fr::from(1);
    let error = group
        .prepare_signal(&member(2), scope, Fr::from(2))
        .unwrap_err();
    assert!(
        matches!(error, GroupError::List(ListError::NotMember { leaves: 1 })),
        "{error}"
    );
}

#[test]
fn old_file_does_not_bring_a_removed_member_back() {
    let [ann, ben] = [1, 2].map(|seed| member(seed).leaf());
    let mut group = Group::new(MemoryEngine::new());
    group.add(&[ann, ben]).unwrap();
    let root = group.remove(&[ben]).unwrap();

    let copy = Group::at_root(MemoryEngine::new(), root);
    copy.import(&group.all_leaves().unwrap()).unwrap();

    for mut group in [group, copy] {
        assert_eq!(group.remove(&[ben, tombstone(ben)]).unwrap(), root);
        assert_eq!(group.add(&[ann, ben]).unwrap(), root);

        group.prepare_signal(&member(1), ann, ann).unwrap();
        let removed = group.prepare_signal(&member(2), ann, ann);
        assert!(matches!(removed, Err(GroupError::List(ListError::Removed))));
    }
}

#[test]
fn removal_with_an_unknown_leaf_changes_nothing() {
    let [ann, typo] = [1, 2].map(Fr::from);
    let mut group = Group::new(MemoryEngine::new());
    group.add(&[ann]).unwrap();

    let outcome = group.remove(&[ann, typo]);
    assert!(matches!(outcome, Err(GroupError::UnknownLeaf(leaf)) if leaf == typo));
    assert_eq!(group.all_leaves().unwrap(), [ann]);
}

#[test]
fn removal_keeps_the_lists_of_all_other_roots() {
    let [ann, ben, cy] = [1, 2, 3].map(Fr::from);
    let engine = LimitedEngine::new(usize::MAX);
    let at = |root| Group::at_root(engine.clone(), root);

    let imported = Group::new(MemoryEngine::new()).add(&[ann, ben]).unwrap();
    at(imported).import(&[ann, ben]).unwrap();
    let added = at(imported).add(&[cy]).unwrap();
    let dropped = at(added).remove(&[ann]).unwrap();
    at(imported).remove(&[ben]).unwrap();

    assert_eq!(at(imported).all_leaves().unwrap(), [ann, ben]);
    assert_eq!(at(added).all_leaves().unwrap(), [ann, ben, cy]);
    assert_eq!(at(dropped).all_leaves().unwrap(), [tombstone(ann), ben, cy]);
}

#[test]
fn error_says_which_line_of_a_leaf_file_is_invalid() {
    let r = "21888242871839275222246405745257275088548364400416034343698204186575808495617";
    for (text, line) in [("1\n2\nx\n", 3), ("# a\n\n-1", 3), (r, 1), ("1 2", 1)] {
        assert_eq!(parse_lines(text).unwrap_err().line, line, "{text}");
    }
    assert_eq!(parse_lines("").unwrap(), []);
}

/// The scope, and so a member's nullifier, is different for another contract or another chain (bug
/// Z6 in docs/internals/bug-classes.md).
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
