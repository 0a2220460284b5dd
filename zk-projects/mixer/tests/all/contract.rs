//! Tests that send proofs of the real circuit to the mixer contract, in the local EVM.

use std::sync::LazyLock;

use alloy_primitives::{Address, U256};
use ark_std::rand::SeedableRng;
use mixer::{ExtData, Mixer, Note, Withdraw};
use rand_chacha::ChaCha20Rng;
use smart_contracts::abi::Mixer::{
    AlreadySpent, Deposited, FeeTooHigh, UnknownRoot, Withdrawn, depositCall, isSpentCall,
    withdrawCall,
};
use smart_contracts::contracts;
use smart_contracts::evm::{CallError, Evm, assert_reverts};
use smart_contracts::words::{number, word};
use storage::MemoryEngine;
use testkit::contract::{ALICE, BOB, CHAIN_ID, ContractFixture, RELAYER, create, is_rejected};

static FIXTURE: LazyLock<ContractFixture<Withdraw>> = LazyLock::new(ContractFixture::create);
const DENOMINATION: u64 = 1_000_000;
const FEE: u64 = 1_000;

/// A mixer with five deposits, and a wallet that follows the contract's events and computes the
/// same roots.
struct Scene {
    chain: Evm,
    contract: Address,
    wallet: Mixer<MemoryEngine>,
    notes: [Note; 5],
}

fn create_mixer(chain: &mut Evm) -> Address {
    let arguments = (FIXTURE.verifier(), U256::from(DENOMINATION));
    create(chain, contracts::MIXER, &arguments)
}

fn deposit(chain: &mut Evm, contract: Address, note: &Note) {
    let call = depositCall {
        commitment: word(note.commitment()),
    };
    let value = U256::from(DENOMINATION);
    chain.call(ALICE, contract, value, &call).unwrap();
}

fn scene() -> Scene {
    let mut random = ChaCha20Rng::seed_from_u64(1);
    let mut chain = FIXTURE.chain();
    let contract = create_mixer(&mut chain);
    let notes = [(); 5].map(|()| Note::random(CHAIN_ID, contract.into_array(), &mut random));

    let mut wallet = Mixer::new(MemoryEngine::new());
    for note in &notes {
        deposit(&mut chain, contract, note);
        let events = chain.events_of::<Deposited>(contract);
        let events = events.map(|event| (number(event.commitment), number(event.root)));
        wallet.follow(&events.collect::<Vec<_>>()).unwrap();
    }

    Scene {
        chain,
        contract,
        wallet,
        notes,
    }
}

impl Scene {
    /// Returns a call that withdraws the third note to Bob, through a relayer.
    fn withdrawal(&self) -> withdrawCall {
        let call = ExtData {
            chain_id: CHAIN_ID,
            contract: self.contract.into_array(),
            recipient: BOB.into_array(),
            relayer: RELAYER.into_array(),
            fee: u128::from(FEE),
        };
        let (public, private) = self.wallet.withdrawal(&self.notes[2], &call).unwrap();
        withdrawCall {
            proof: FIXTURE.prove(&public, &private),
            root: word(public.root),
            nullifierHash: word(public.nullifier_hash),
            recipient: BOB,
            relayer: RELAYER,
            fee: U256::from(FEE),
        }
    }

    /// Sends a withdrawal from the relayer's account. Any other account could send it too.
    fn send(&mut self, call: &withdrawCall) -> Result<(), CallError> {
        let sent = self.chain.call(RELAYER, self.contract, U256::ZERO, call);
        sent.map(drop)
    }
}

#[test]
fn deposited_note_can_be_withdrawn_only_once() {
    let mut scene = scene();
    let contract = scene.contract;
    let withdraw = scene.withdrawal();
    let before = scene.chain.balance(BOB);

    scene.send(&withdraw).unwrap();
    assert_reverts(scene.send(&withdraw), &AlreadySpent);

    let paid = scene.chain.balance(BOB) - before;
    assert_eq!(paid, U256::from(DENOMINATION - FEE));
    assert_eq!(scene.chain.balance(RELAYER), U256::from(FEE));

    let event = scene.chain.events_of::<Withdrawn>(contract).next().unwrap();
    let nullifier_hash = withdraw.nullifierHash;
    let expected = Withdrawn {
        nullifierHash: nullifier_hash,
        recipient: BOB,
        relayer: RELAYER,
        fee: U256::from(FEE),
    };
    assert_eq!(event, expected);

    let spent = isSpentCall {
        nullifierHash: nullifier_hash,
    };
    assert!(scene.chain.view(ALICE, contract, &spent).unwrap());
}

#[test]
fn withdrawal_with_any_changed_argument_is_refused() {
    let mut scene = scene();
    let contract = scene.contract;
    let withdraw = scene.withdrawal();
    let first = scene.chain.events_of::<Deposited>(contract).next().unwrap();

    type Change<'a> = &'a dyn Fn(&mut withdrawCall);
    let changes: [(&str, Change<'_>); 5] = [
        ("an older root", &|call| call.root = first.root),
        ("nullifier", &|call| call.nullifierHash += U256::ONE),
        ("recipient", &|call| call.recipient = ALICE),
        ("relayer", &|call| call.relayer = ALICE),
        ("fee", &|call| call.fee += U256::ONE),
    ];
    for (what, change) in changes {
        let mut changed = withdraw.clone();
        change(&mut changed);
        assert!(is_rejected(scene.send(&changed)), "{what}");
    }

    for root in [withdraw.root + U256::ONE, U256::ZERO] {
        let mut unknown = withdraw.clone();
        unknown.root = root;
        assert_reverts(scene.send(&unknown), &UnknownRoot);
    }

    let mut greedy = withdraw.clone();
    greedy.fee = U256::from(DENOMINATION + 1);
    assert_reverts(scene.send(&greedy), &FeeTooHigh);

    // Another mixer with the same deposits, and so with the same roots.
    let other = create_mixer(&mut scene.chain);
    for note in &scene.notes {
        deposit(&mut scene.chain, other, note);
    }
    let outcome = scene.chain.call(RELAYER, other, U256::ZERO, &withdraw);
    assert!(is_rejected(outcome));

    let mut fork = scene.chain.clone().with_chain_id(CHAIN_ID + 1);
    let on_fork = fork.call(RELAYER, contract, U256::ZERO, &withdraw);
    assert!(is_rejected(on_fork));

    scene.send(&withdraw).unwrap();
}
