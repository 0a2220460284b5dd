//! Tests of the inputs that the statement accepts or refuses.

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::merkle::Tree;
use gadgets::poseidon::hash;
use mixer::statement::TREE;
use mixer::{ExtData, Note, Public, Withdraw};
use proof::statement::Statement;
use testkit as suite;

testkit::statement_tests! {
    Withdraw,
    constraints: 3_476,
    digest: "4bcbeb29f194992c18fe12edf529a4879fef78c7ad6b975f59ad186eeb46c91a",
    computed: ["root", "nullifier_hash"]
}

#[test]
fn every_changed_private_input_is_refused() {
    suite::changed_private_inputs_are_refused::<Withdraw>(0, &[]);
}

fn ext_data() -> ExtData {
    ExtData {
        chain_id: 1,
        contract: [1; 20],
        recipient: [2; 20],
        relayer: [3; 20],
        fee: 4,
    }
}

/// An attacker who copies a proof cannot send it with other arguments (bugs Z5 and Z14 in
/// docs/internals/bug-classes.md).
#[test]
fn hash_of_the_withdrawal_call_depends_on_every_argument() {
    let changes: [fn(&mut ExtData); 5] = [
        |call| call.chain_id = 2,
        |call| call.contract = [9; 20],
        |call| call.recipient = [9; 20],
        |call| call.relayer = [9; 20],
        |call| call.fee = 5,
    ];
    for change in changes {
        let mut changed = ext_data();
        change(&mut changed);
        assert_ne!(changed.context(), ext_data().context(), "{changed:?}");
    }
}

/// The circuit must refuse an inner node used as a leaf, an empty leaf used as a commitment, and a
/// commitment used as a nullifier hash (bug Z15 in docs/internals/bug-classes.md).
#[test]
fn hash_of_one_kind_is_not_accepted_as_a_hash_of_another_kind() {
    let note = Note::random(1, [1; 20], &mut StdRng::seed_from_u64(1));
    let mut tree = Tree::new(TREE);
    tree.append(&[note.commitment(), Fr::from(5)]).unwrap();
    let honest = (
        note.public(tree.root(), &ext_data()),
        note.private(tree.path(0).unwrap()),
    );
    assert!(suite::is_accepted::<Withdraw>(&honest));

    // The attacker uses the path of the leaf's parent node, and appends the leaf's siblings to
    // reach the full length.
    let mut path = tree.path(0).unwrap();
    path.siblings.rotate_left(1);
    let node = (honest.0.clone(), note.private(path));
    assert!(!suite::is_accepted::<Withdraw>(&node));

    // An empty leaf is 0, but no numbers with the hash 0 are known.
    let mut private = honest.1.clone();
    private.nullifier = Fr::ZERO;
    private.secret = Fr::ZERO;
    private.position = 2;
    private.path[0] = [note.commitment(), Fr::from(5), Fr::ZERO];
    let mut public = honest.0.clone();
    public.nullifier_hash = hash(&[Fr::ZERO]);
    assert!(!suite::is_accepted::<Withdraw>(&(public, private)));

    let mut public = honest.0.clone();
    public.nullifier_hash = note.commitment();
    assert!(!suite::is_accepted::<Withdraw>(&(public, honest.1.clone())));
}

#[test]
fn invalid_withdrawal_inputs_are_refused() {
    let (public, private) = suite::sample::<Withdraw>(3);
    let document = serde_json::to_string(&public).unwrap();
    let r = "21888242871839275222246405745257275088548364400416034343698204186575808495617";
    let large = document.replace(&public.root.to_string(), r);
    assert!(
        serde_json::from_str::<Public>(&large).is_err(),
        "r is accepted"
    );
    let unknown = document.replacen('{', "{\"relayer\":\"0\",", 1);
    assert!(serde_json::from_str::<Public>(&unknown).is_err());

    let mut short = private.clone();
    short.path.pop();
    let error = Withdraw::check(&public, &short).unwrap_err();
    assert_eq!(
        error.to_string(),
        "private.path: the path has 9 levels, but the tree has 10"
    );
    let mut far = private.clone();
    far.position += 1 << 20;
    let error = Withdraw::check(&public, &far).unwrap_err();
    assert_eq!(error.field, "private.position");
    assert_eq!(format!("{private:?}"), "Private(..)");
}
