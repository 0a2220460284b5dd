//! Tests of the inputs that the statement accepts or refuses.

use ark_bn254::Fr;
use password_verifier::{Action, Challenge, Login, Private, user_word};
use proof::statement::Statement;
use testkit as suite;

testkit::statement_tests! {
    Login,
    constraints: 263,
    digest: "db5f052bce8cab6aade144e437e295c3219ef37297eb5605567d1b5c7a8c9334",
    computed: ["commitment"]
}

#[test]
fn every_changed_private_input_is_refused() {
    suite::changed_private_inputs_are_refused::<Login>(0, &[]);
}

/// A proof for one challenge is not valid for another one (bugs Z5 and Z18 in
/// docs/internals/bug-classes.md).
#[test]
fn login_challenge_hash_depends_on_every_part_of_the_challenge() {
    let challenge = Challenge {
        chain_id: 1,
        contract: [1; 20],
        user: user_word("mail", "ann"),
        nonce: 2,
        expiry_s: 3,
        action: Action::Login([0; 32]),
        session: [5; 32],
    };
    let changes: [fn(&mut Challenge); 8] = [
        |challenge| challenge.chain_id = 9,
        |challenge| challenge.contract = [9; 20],
        |challenge| challenge.user = user_word("mail", "ben"),
        |challenge| challenge.nonce = 9,
        |challenge| challenge.expiry_s = 9,
        |challenge| challenge.action = Action::Login([9; 32]),
        |challenge| challenge.action = Action::Change(Fr::from(0)),
        |challenge| challenge.session = [9; 32],
    ];
    for change in changes {
        let mut changed = challenge.clone();
        change(&mut changed);
        assert_ne!(changed.context(), challenge.context(), "{changed:?}");
    }
}

/// User "c" of service "ab" has another hash than user "bc" of service "a" (bug Z15 in
/// docs/internals/bug-classes.md).
#[test]
fn different_service_and_user_names_give_different_hashes() {
    assert_ne!(user_word("ab", "c"), user_word("a", "bc"));
    assert_ne!(user_word("", "abc"), user_word("abc", ""));
    assert_ne!(user_word("mail", "ann"), user_word("ann", "mail"));
}

#[test]
fn wrong_secret_is_reported_as_a_commitment_mismatch() {
    let (public, private) = suite::sample::<Login>(1);
    let changes: [fn(&mut Private); 3] = [
        |private| private.identity += Fr::from(1),
        |private| private.password += Fr::from(1),
        |private| private.key += Fr::from(1),
    ];
    for change in changes {
        let mut other = private.clone();
        change(&mut other);
        let error = Login::check(&public, &other).unwrap_err();
        assert_eq!(error.field, "public.commitment");
    }
}
