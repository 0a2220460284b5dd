//! Tests that send proofs of the real circuit to the contract, in the local EVM. Two wallets follow
//! the contract's events.

use std::sync::LazyLock;

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::SolCall;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use smart_contracts::abi::DemoToken::{approveCall, balanceOfCall, mintCall};
use smart_contracts::abi::ShieldedToken::{
    AlreadySpent, NotesCreated, Spent, TokensMoved, Transaction, TransferFailed, UnknownRoot,
    depositCall, isSpentCall, transactCall,
};
use smart_contracts::contracts;
use smart_contracts::evm::{CallError, Evm, assert_reverts};
use smart_contracts::words::word;
use storage::MemoryEngine;
use testkit::contract::{ALICE, BOB, CHAIN_ID, ContractFixture, RELAYER, create, is_rejected};
use token_transfer::{JoinSplit, Keys, Pool, PreparedTransfer, TransferRequest, Wallet};

static FIXTURE: LazyLock<ContractFixture<JoinSplit>> = LazyLock::new(ContractFixture::create);

struct Scene {
    chain: Evm,
    contract: Address,
    token: Address,
    ann: Wallet<MemoryEngine>,
    ben: Wallet<MemoryEngine>,
    random: StdRng,
}

/// Creates a token and a shielded pool for this token. Alice's account has 1,000 tokens; the
/// wallets of Ann and Ben are empty.
fn scene() -> Scene {
    let mut chain = FIXTURE.chain();
    let token = create(&mut chain, contracts::DEMO_TOKEN, &());
    let arguments = (FIXTURE.verifier(), token);
    let contract = create(&mut chain, contracts::SHIELDED_TOKEN, &arguments);

    let amount = U256::from(1000);
    let mint = mintCall { to: ALICE, amount };
    chain.call(ALICE, token, U256::ZERO, &mint).unwrap();
    let spender = contract;
    let approve = approveCall { spender, amount };
    chain.call(ALICE, token, U256::ZERO, &approve).unwrap();

    let pool = Pool {
        chain_id: CHAIN_ID,
        contract: contract.into_array(),
    };
    let wallet =
        |seed| Wallet::open(MemoryEngine::new(), Keys::from_seed(&[seed; 32], pool)).unwrap();
    Scene {
        chain,
        contract,
        token,
        ann: wallet(1),
        ben: wallet(2),
        random: StdRng::seed_from_u64(1),
    }
}

fn transact_call(prepared: &PreparedTransfer) -> transactCall {
    let call = &prepared.call;
    let event = &prepared.event;
    transactCall {
        proof: FIXTURE.prove(&prepared.public, &prepared.private),
        t: Transaction {
            root: word(prepared.public.root),
            nullifiers: event.nullifiers.map(word),
            commitments: event.commitments.map(word),
            amountIn: U256::from(event.amount_in),
            amountOut: U256::from(event.amount_out),
            recipient: call.recipient.into(),
            relayer: call.relayer.into(),
            fee: U256::from(call.fee),
            ciphertexts: call.ciphertexts.clone().map(Bytes::from),
        },
    }
}

impl Scene {
    fn empty_request(&self) -> TransferRequest {
        TransferRequest {
            chain_id: CHAIN_ID,
            contract: self.contract.into_array(),
            token: self.token.into_array(),
            ..TransferRequest::default()
        }
    }

    fn send(&mut self, from: Address, call: &impl SolCall) -> Result<(), CallError> {
        let sent = self.chain.call(from, self.contract, U256::ZERO, call);
        sent.map(drop)
    }

    /// Checks that the contract emitted the event that the wallet predicted, and that both wallets
    /// compute the contract's root.
    fn check_and_scan(&mut self, prepared: &PreparedTransfer) {
        let event = &prepared.event;
        let made = self
            .chain
            .events_of::<NotesCreated>(self.contract)
            .last()
            .unwrap();
        assert_eq!(made.index, U256::from(event.index));
        assert_eq!(made.commitments, event.commitments.map(word));
        assert_eq!(made.ciphertexts, event.ciphertexts.clone().map(Bytes::from));

        let moved = self
            .chain
            .events_of::<TokensMoved>(self.contract)
            .last()
            .unwrap();
        let amounts = [event.amount_in, event.amount_out, prepared.call.fee].map(U256::from);
        assert_eq!([moved.amountIn, moved.amountOut, moved.fee], amounts);

        let spent: Vec<U256> = self
            .chain
            .events_of::<Spent>(self.contract)
            .map(|spent| spent.nullifier)
            .collect();
        assert!(spent.ends_with(&event.nullifiers.map(word)));

        self.ann.scan(event).unwrap();
        self.ben.scan(event).unwrap();
        for wallet in [&self.ann, &self.ben] {
            assert_eq!(word(wallet.root().unwrap()), made.root);
        }
    }

    /// Deposits 1,000 tokens into Ann's wallet.
    fn deposit(&mut self) {
        let order = TransferRequest {
            amount_in: 1000,
            ..self.empty_request()
        };
        let prepared = self.ann.prepare(&order, &mut self.random).unwrap();
        let transactCall { proof, t } = transact_call(&prepared);
        let call = depositCall { proof, t };

        // The contract takes the tokens from the sender of the transaction, and Bob has no tokens.
        assert_reverts(self.send(BOB, &call), &TransferFailed);

        // Send the transaction to another shielded pool of the same token. Both pools are empty, so
        // they have the same root.
        let arguments = (FIXTURE.verifier(), self.token);
        let other = create(&mut self.chain, contracts::SHIELDED_TOKEN, &arguments);
        let elsewhere = self.chain.call(ALICE, other, U256::ZERO, &call);
        assert!(is_rejected(elsewhere));

        self.send(ALICE, &call).unwrap();
        self.check_and_scan(&prepared);
    }

    fn token_balance(&self, account: Address) -> U256 {
        let asked = balanceOfCall(account);
        self.chain.view(ALICE, self.token, &asked).unwrap()
    }
}

#[test]
fn tokens_are_deposited_transferred_and_withdrawn_on_chain() {
    let mut scene = scene();
    scene.deposit();

    // Ann pays Ben inside the pool. Any account may send the call, but only once.
    let pay = TransferRequest {
        pay: Some((scene.ben.keys().address(), 300)),
        ..scene.empty_request()
    };
    let paid = scene.ann.prepare(&pay, &mut scene.random).unwrap();
    let call = transact_call(&paid);
    scene.send(BOB, &call).unwrap();
    scene.check_and_scan(&paid);
    let [nullifier, _] = call.t.nullifiers;
    assert_reverts(scene.send(BOB, &call), &AlreadySpent { nullifier });
    let spent = isSpentCall { nullifier };
    assert!(scene.chain.view(ALICE, scene.contract, &spent).unwrap());

    // Ben withdraws to Bob's account. The relayer's fee comes out of the amount.
    let leave = TransferRequest {
        amount_out: 100,
        recipient: BOB.into_array(),
        relayer: RELAYER.into_array(),
        fee: 7,
        ..scene.empty_request()
    };
    let left = scene.ben.prepare(&leave, &mut scene.random).unwrap();
    scene.send(RELAYER, &transact_call(&left)).unwrap();
    scene.check_and_scan(&left);

    let accounts = [ALICE, scene.contract, BOB, RELAYER];
    let tokens = accounts.map(|account| scene.token_balance(account));
    assert_eq!(tokens, [0, 900, 93, 7].map(U256::from));
    let balances = [&scene.ann, &scene.ben].map(|wallet| wallet.balance().unwrap());
    assert_eq!(balances, [700, 200]);
}

#[test]
#[ignore = "slow"]
fn whole_note_is_withdrawn_from_a_full_pool() {
    let mut scene = scene();
    scene.deposit();
    scene
        .chain
        .set_storage(scene.contract, U256::ZERO, U256::from(1 << 20));

    let leave = TransferRequest {
        amount_out: 1000,
        recipient: BOB.into_array(),
        whole_note: true,
        ..scene.empty_request()
    };
    let left = scene.ann.prepare(&leave, &mut scene.random).unwrap();
    scene.send(BOB, &transact_call(&left)).unwrap();
    assert_eq!(scene.token_balance(BOB), U256::from(1000));

    // The withdrawal has added no leaf, so the root stays the same.
    scene.ann.scan(&left.event).unwrap();
    assert_eq!(scene.ann.balance().unwrap(), 0);
    assert_eq!(scene.ann.root().unwrap(), left.public.root);
}

#[test]
#[ignore = "slow"]
fn transfer_with_any_changed_argument_is_refused() {
    let mut scene = scene();
    scene.deposit();
    let leave = TransferRequest {
        amount_out: 100,
        recipient: BOB.into_array(),
        relayer: RELAYER.into_array(),
        fee: 7,
        ..scene.empty_request()
    };
    let prepared = scene.ann.prepare(&leave, &mut scene.random).unwrap();
    let call = transact_call(&prepared);

    // Each label begins with the public input that binds the changed argument.
    let empty = word(token_transfer::statement::TREE.empty_subtree_roots()[10]);
    type Change<'a> = &'a dyn Fn(&mut Transaction);
    let changes: [(&str, Change<'_>); 13] = [
        ("root: that of no notes", &|t| t.root = empty),
        ("pair: a commitment", &|t| t.commitments[0] += U256::ONE),
        ("pair: the other one", &|t| t.commitments[1] += U256::ONE),
        ("pair: their order", &|t| t.commitments.swap(0, 1)),
        ("spend: a nullifier", &|t| t.nullifiers[0] += U256::ONE),
        ("spend: the other one", &|t| t.nullifiers[1] += U256::ONE),
        ("spend: their order", &|t| t.nullifiers.swap(0, 1)),
        ("spend: amount out", &|t| t.amountOut += U256::ONE),
        ("context: recipient", &|t| t.recipient = ALICE),
        ("context: relayer", &|t| t.relayer = ALICE),
        ("context: fee", &|t| t.fee += U256::ONE),
        ("context: a ciphertext", &|t| {
            t.ciphertexts[0] = Bytes::from_static(b"not the note");
        }),
        ("context: the other one", &|t| {
            t.ciphertexts[1] = Bytes::new();
        }),
    ];
    for (what, change) in changes {
        let mut changed = call.clone();
        change(&mut changed.t);
        assert!(is_rejected(scene.send(RELAYER, &changed)), "{what}");
    }

    let transactCall { proof, mut t } = call.clone();
    t.amountIn += U256::ONE;
    assert!(
        is_rejected(scene.send(RELAYER, &depositCall { proof, t })),
        "spend: amount in"
    );

    for root in [call.t.root + U256::ONE, U256::ZERO] {
        let mut unknown = call.clone();
        unknown.t.root = root;
        assert_reverts(scene.send(RELAYER, &unknown), &UnknownRoot);
    }

    let mut fork = scene.chain.clone().with_chain_id(CHAIN_ID + 1);
    let on_fork = fork.call(RELAYER, scene.contract, U256::ZERO, &call);
    assert!(is_rejected(on_fork));

    scene.send(RELAYER, &call).unwrap();
}
