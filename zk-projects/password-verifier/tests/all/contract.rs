//! Tests that send proofs of the real circuit to the registry contract, in the local EVM.

use std::sync::LazyLock;

use alloy_primitives::{Address, B256, Bytes, U256};
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::context::abi_encode_address;
use password_verifier::{Action, Challenge, KeyFile, Login, Secrets, user_word};
use smart_contracts::abi::Registry::{
    Expired, LoggedIn, UnknownUser, changeCall, loginCall, registerCall, usersCall,
};
use smart_contracts::contracts;
use smart_contracts::evm::{Block, Evm, assert_reverts};
use smart_contracts::words::word;
use testkit::contract::{ALICE, BOB, CHAIN_ID, ContractFixture, NOW_S, create, is_rejected};

static FIXTURE: LazyLock<ContractFixture<Login>> = LazyLock::new(ContractFixture::create);
/// Secrets of a test user. Computed once, because Argon2id is slow.
static ANN: LazyLock<Secrets> = LazyLock::new(|| secrets("ann"));
const ACTION: B256 = B256::repeat_byte(1);
/// Expiry of the challenges, in seconds since 1970: one day after the time of the block.
const EXPIRY_S: u64 = NOW_S + 86_400;

fn secrets(user: &str) -> Secrets {
    let key = KeyFile::random(&mut StdRng::seed_from_u64(1));
    Secrets::derive("mail", user, b"secret", Some(&key)).unwrap()
}

struct Scene {
    chain: Evm,
    contract: Address,
}

/// Creates a registry and registers Ann.
fn create_registry(chain: &mut Evm) -> Address {
    let contract = create(chain, contracts::REGISTRY, &FIXTURE.verifier());
    let register = registerCall {
        user: user_word("mail", "ann").into(),
        commitment: word(ANN.commitment()),
    };
    chain.call(ALICE, contract, U256::ZERO, &register).unwrap();
    contract
}

fn scene() -> Scene {
    let mut chain = FIXTURE.chain();
    let contract = create_registry(&mut chain);
    Scene { chain, contract }
}

impl Scene {
    /// Returns Ann's proof for an action that Alice's account will send.
    fn prove(&self, nonce: u64, action: Action) -> Bytes {
        let challenge = Challenge {
            chain_id: CHAIN_ID,
            contract: self.contract.into_array(),
            user: user_word("mail", "ann"),
            nonce,
            expiry_s: EXPIRY_S,
            action,
            session: abi_encode_address(ALICE.into_array()),
        };
        let (public, private) = ANN.login(ANN.commitment(), &challenge).unwrap();
        FIXTURE.prove(&public, &private)
    }

    fn login(&self, nonce: u64) -> loginCall {
        loginCall {
            proof: self.prove(nonce, Action::Login(ACTION.0)),
            user: user_word("mail", "ann").into(),
            action: ACTION,
            expiry: U256::from(EXPIRY_S),
        }
    }
}

/// An attacker who sees every proof must not be able to log in (bug Z18 in
/// docs/internals/bug-classes.md).
#[test]
fn contract_accepts_each_login_proof_only_once() {
    let mut scene = scene();
    let call = scene.login(0);
    let next = scene.login(1);
    let mut send = |call| {
        let sent = scene.chain.call(ALICE, scene.contract, U256::ZERO, call);
        sent.map(drop)
    };

    send(&call).unwrap();
    assert!(is_rejected(send(&call)), "the same login a second time");
    send(&next).unwrap();

    let events = scene.chain.events_of::<LoggedIn>(scene.contract);
    let events: Vec<LoggedIn> = events.collect();
    let expected = [U256::ZERO, U256::ONE].map(|nonce| LoggedIn {
        user: user_word("mail", "ann").into(),
        sender: ALICE,
        action: ACTION,
        nonce,
    });
    assert_eq!(events, expected);
}

#[test]
fn login_with_any_changed_argument_is_refused() {
    let scene = scene();
    let call = scene.login(0);
    let Scene {
        mut chain,
        contract,
    } = scene;

    assert!(
        is_rejected(chain.call(BOB, contract, U256::ZERO, &call)),
        "another sender"
    );

    let ben: B256 = user_word("mail", "ben").into();
    let unknown = loginCall {
        user: ben,
        ..call.clone()
    };
    let outcome = chain.call(ALICE, contract, U256::ZERO, &unknown);
    assert_reverts(outcome, &UnknownUser);

    // Ben has the same password, key file and salt as Ann, but another commitment.
    let register = registerCall {
        user: ben,
        commitment: word(secrets("ben").commitment()),
    };
    chain.call(BOB, contract, U256::ZERO, &register).unwrap();
    let other_action = loginCall {
        action: B256::repeat_byte(2),
        ..call.clone()
    };
    let later = loginCall {
        expiry: call.expiry + U256::ONE,
        ..call.clone()
    };
    for (what, changed) in [
        ("user", &unknown),
        ("action", &other_action),
        ("expiry", &later),
    ] {
        let outcome = chain.call(ALICE, contract, U256::ZERO, changed);
        assert!(is_rejected(outcome), "{what}");
    }

    // The unchanged call fails on another chain, after its expiry, and in another registry.
    let mut fork = chain.clone().with_chain_id(CHAIN_ID + 1);
    assert!(is_rejected(fork.call(ALICE, contract, U256::ZERO, &call)));
    let mut late = chain.clone();
    late.set_block(Block {
        number: 2,
        timestamp: EXPIRY_S + 1,
    });
    let outcome = late.call(ALICE, contract, U256::ZERO, &call);
    assert_reverts(outcome, &Expired);
    let other = create_registry(&mut chain);
    assert!(is_rejected(chain.call(ALICE, other, U256::ZERO, &call)));

    // It is still valid in the second of its expiry.
    chain.set_block(Block {
        number: 2,
        timestamp: EXPIRY_S,
    });
    chain.call(ALICE, contract, U256::ZERO, &call).unwrap();
}

#[test]
fn password_change_needs_a_proof_for_the_new_commitment() {
    let mut scene = scene();
    let new = secrets("ann, later").commitment();
    let commitment = word(new);
    let change = changeCall {
        proof: scene.prove(0, Action::Change(new)),
        user: user_word("mail", "ann").into(),
        commitment,
        expiry: U256::from(EXPIRY_S),
    };
    let stolen = changeCall {
        commitment: commitment + U256::ONE,
        ..change.clone()
    };

    let mut send = |call| {
        let sent = scene.chain.call(ALICE, scene.contract, U256::ZERO, call);
        sent.map(drop)
    };
    assert!(is_rejected(send(&stolen)));
    send(&change).unwrap();
    assert!(is_rejected(send(&change)));

    let asked = usersCall {
        name: user_word("mail", "ann").into(),
    };
    let user = scene.chain.view(ALICE, scene.contract, &asked).unwrap();
    assert_eq!((user.commitment, user.nonce), (commitment, U256::ONE));

    // The old password no longer works, even with the current nonce.
    let old = scene.login(1);
    let outcome = scene.chain.call(ALICE, scene.contract, U256::ZERO, &old);
    assert!(is_rejected(outcome));
}
