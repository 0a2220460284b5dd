//! Tests of the inputs that the statement accepts or refuses.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use proof::statement::Statement;
use testkit as suite;
use token_transfer::{ExtData, JoinSplit, Private, Public};

testkit::statement_tests! {
    JoinSplit,
    constraints: 9_687,
    digest: "b52f52fc27da28e7abb3409745dc18dbbf5d961832a133bb066b9ec7ac59758f",
    computed: ["pair", "spend"]
}

/// Returns the seed of an example that spends two notes.
fn two_notes() -> u64 {
    let has_two = |seed: &u64| suite::sample::<JoinSplit>(*seed).1.inputs[1].value != Fr::ZERO;
    (0..).find(has_two).unwrap()
}

/// Returns the seed of an example that spends one note and a dummy of value 0.
fn one_note() -> u64 {
    let has_dummy = |seed: &u64| suite::sample::<JoinSplit>(*seed).1.inputs[1].value == Fr::ZERO;
    (0..).find(has_dummy).unwrap()
}

#[test]
#[ignore = "slow"]
fn every_changed_private_input_is_refused() {
    assert!(
        two_notes() < 4 && one_note() < 4,
        "the suite's examples have one and two notes"
    );
    suite::changed_private_inputs_are_refused::<JoinSplit>(two_notes(), &[]);
}

#[test]
#[ignore = "slow"]
fn dummy_note_is_accepted_with_any_tree_path() {
    let free = ["/inputs/1/path", "/inputs/1/other"];
    suite::changed_private_inputs_are_refused::<JoinSplit>(one_note(), &free);
}

fn ext_data() -> ExtData {
    ExtData {
        chain_id: 1,
        contract: [1; 20],
        token: [2; 20],
        recipient: [3; 20],
        relayer: [4; 20],
        fee: 5,
        ciphertexts: [vec![6, 7], vec![]],
    }
}

/// Returns whether the constraints accept `private`, with public inputs that match it.
fn is_accepted(root: Fr, private: &Private) -> bool {
    suite::is_accepted::<JoinSplit>(&(private.public(root, &ext_data()), private.clone()))
}

/// Tests sums that are equal modulo r but not as integers, and the largest amounts (bug Z10 in
/// docs/internals/bug-classes.md).
#[test]
fn transfer_cannot_create_tokens() {
    let (Public { root, .. }, honest) = suite::sample::<JoinSplit>(two_notes());
    assert!(is_accepted(root, &honest));
    let limit = Fr::from(2).pow([128]);
    let change = |change: &dyn Fn(&mut Private)| {
        let mut private = honest.clone();
        change(&mut private);
        is_accepted(root, &private)
    };
    // One token more in an output, a withdrawal or a deposit, so that the sums differ.
    assert!(!change(&|private| private.outputs[0].value += Fr::ONE));
    assert!(!change(&|private| private.amount_out += Fr::ONE));
    assert!(!change(&|private| private.amount_in += Fr::ONE));
    // A million tokens too many in one output, balanced by a negative value in the other output.
    let million = Fr::from(1_000_000);
    assert!(!change(&|private| {
        let was = private.outputs[1].value;
        private.outputs[0].value += was + million;
        private.outputs[1].value = -million;
    }));
    // A million tokens too many in an output, balanced by a negative withdrawal.
    assert!(!change(&|private| {
        private.outputs[0].value += private.amount_out + million;
        private.amount_out = -million;
    }));
    // A deposit of -1, balanced by a smaller output.
    assert!(!change(&|private| {
        private.outputs[0].value -= private.amount_in + Fr::ONE;
        private.amount_in = -Fr::ONE;
    }));
    // A spent note of value -1, balanced by a smaller output.
    assert!(!change(&|private| {
        private.outputs[0].value -= private.inputs[1].value + Fr::ONE;
        private.inputs[1].value = -Fr::ONE;
    }));
    // 2^128 - 1 is the largest amount.
    for (amount, is_amount) in [(limit - Fr::ONE, true), (limit, false)] {
        let accepted = change(&|private| {
            private.amount_in = amount;
            private.amount_out = private.inputs[0].value + private.inputs[1].value;
            private.outputs[0].value = amount;
            private.outputs[1].value = Fr::ZERO;
        });
        assert_eq!(accepted, is_amount);
    }
}

/// Both inputs are the same note. The constraint that the nullifiers differ needs the inverse of
/// their difference, and 0 has no inverse (bug Z8 in docs/internals/bug-classes.md).
#[test]
fn a_note_is_not_spent_twice_in_one_transfer() {
    let (Public { root, .. }, mut private) = suite::sample::<JoinSplit>(two_notes());
    let value = private.inputs[0].value;
    private.outputs[0].value += value - private.inputs[1].value;
    private.inputs[1] = private.inputs[0].clone();
    assert!(!is_accepted(root, &private));
}

/// Only notes of value 0 may be outside the tree.
#[test]
fn note_outside_the_tree_cannot_be_spent() {
    let (Public { root, .. }, mut private) = suite::sample::<JoinSplit>(one_note());
    private.inputs[1].value = Fr::ONE;
    private.outputs[0].value += Fr::ONE;
    assert!(!is_accepted(root, &private));
}

/// With another position, the note has another nullifier, but its path does not lead to the root.
#[test]
fn note_is_accepted_only_at_its_own_position() {
    let (Public { root, .. }, honest) = suite::sample::<JoinSplit>(two_notes());
    for bit in 0..21 {
        let mut private = honest.clone();
        private.inputs[0].position ^= 1 << bit;
        assert_ne!(private.nullifiers()[0], honest.nullifiers()[0]);
        assert!(!is_accepted(root, &private), "bit {bit}");
    }
}

/// The circuit does not accept commitments in place of nullifiers, because they are hashes of
/// another kind (bug Z15 in docs/internals/bug-classes.md).
#[test]
fn commitments_are_not_accepted_as_nullifiers() {
    let (Public { root, .. }, private) = suite::sample::<JoinSplit>(two_notes());
    let mut public = private.public(root, &ext_data());
    let [first, second] = private.commitments();
    public.spend = gadgets::poseidon::hash(&[first, second, private.amount_in, private.amount_out]);
    assert!(!suite::is_accepted::<JoinSplit>(&(public, private)));
}

/// An attacker who copies a proof cannot send it with other arguments (bugs Z5 and Z14 in
/// docs/internals/bug-classes.md).
#[test]
fn hash_of_the_transfer_call_depends_on_every_argument() {
    let changes: [fn(&mut ExtData); 9] = [
        |call| call.chain_id = 9,
        |call| call.contract = [9; 20],
        |call| call.token = [9; 20],
        |call| call.recipient = [9; 20],
        |call| call.relayer = [9; 20],
        |call| call.fee = 9,
        |call| call.ciphertexts[0] = vec![6],
        |call| call.ciphertexts[1] = vec![0],
        |call| call.ciphertexts.swap(0, 1),
    ];
    for change in changes {
        let mut changed = ext_data();
        change(&mut changed);
        assert_ne!(changed.context(), ext_data().context(), "{changed:?}");
    }
}

#[test]
fn invalid_transfer_inputs_are_refused() {
    let (public, private) = suite::sample::<JoinSplit>(two_notes());
    let mut short = private.clone();
    short.inputs[1].path.pop();
    let error = JoinSplit::check(&public, &short).unwrap_err();
    let expected = "private.inputs[1].path: the path has 9 levels, but the tree has 10";
    assert_eq!(error.to_string(), expected);
    let mut large = private.clone();
    large.outputs[1].value = Fr::from(2).pow([128]);
    let error = JoinSplit::check(&public, &large).unwrap_err();
    assert_eq!(
        error.to_string(),
        "private.outputs[1].value: is not below 2^128"
    );
    assert_eq!(format!("{private:?}"), "Private(..)");
}
