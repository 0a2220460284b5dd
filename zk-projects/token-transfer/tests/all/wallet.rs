//! Tests of two wallets that follow the same events, without a contract.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use merkle_store::StoreError;
use proof::statement::Statement;
use storage::kvs::{LogEngine, Options};
use storage::{Engine, MemoryEngine};
use testkit::LimitedEngine;
use token_transfer::note::{Note, encrypt_note};
use token_transfer::{
    Address, Event, JoinSplit, Keys, Pool, PreparedTransfer, TransferRequest, Wallet, WalletError,
};

const POOL: Pool = Pool {
    chain_id: 1,
    contract: [1; 20],
};

fn empty_request() -> TransferRequest {
    TransferRequest {
        chain_id: 1,
        contract: [1; 20],
        token: [2; 20],
        ..TransferRequest::default()
    }
}

fn deposit(amount_in: u128) -> TransferRequest {
    TransferRequest {
        amount_in,
        ..empty_request()
    }
}

fn payment(to: Address, amount: u128) -> TransferRequest {
    TransferRequest {
        pay: Some((to, amount)),
        ..empty_request()
    }
}

fn wallet(seed: u8) -> Wallet<MemoryEngine> {
    Wallet::open(MemoryEngine::new(), Keys::from_seed(&[seed; 32], POOL)).unwrap()
}

/// Prepares a transfer, checks that it can be proved, and adds its event to both wallets.
fn execute<A: Engine, B: Engine>(
    from: &mut Wallet<A>,
    other: &mut Wallet<B>,
    order: &TransferRequest,
    random: &mut StdRng,
) -> PreparedTransfer {
    let prepared = from.prepare(order, random).unwrap();
    assert_eq!(
        JoinSplit::check(&prepared.public, &prepared.private),
        Ok(())
    );
    assert_eq!(prepared.public.context, prepared.call.context());
    from.scan(&prepared.event).unwrap();
    other.scan(&prepared.event).unwrap();
    prepared
}

fn check_histories<A: Engine, B: Engine>(ann: &Wallet<A>, ben: &Wallet<B>) {
    let entries: Vec<_> = ann
        .history()
        .unwrap()
        .iter()
        .map(|e| (e.index, e.received, e.spent, e.amount_in))
        .collect();
    assert_eq!(entries, [(0, 100, 0, 100), (1, 70, 100, 0)]);
    let entries: Vec<_> = ben
        .history()
        .unwrap()
        .iter()
        .map(|e| (e.index, e.received, e.spent, e.amount_out))
        .collect();
    assert_eq!(entries, [(1, 30, 0, 0), (2, 5, 30, 25)]);
}

#[test]
fn wallets_deposit_transfer_and_withdraw() {
    let random = &mut StdRng::seed_from_u64(1);
    let dir = tempfile::tempdir().unwrap();
    let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
    let mut ann = Wallet::open(engine, Keys::from_seed(&[1; 32], POOL)).unwrap();
    let mut ben = wallet(2);
    execute(&mut ann, &mut ben, &deposit(100), random);
    assert_eq!((ann.balance().unwrap(), ben.balance().unwrap()), (100, 0));

    let pay = payment(ben.keys().address(), 30);
    let prepared = execute(&mut ann, &mut ben, &pay, random);
    assert_eq!((ann.balance().unwrap(), ben.balance().unwrap()), (70, 30));
    let input = (prepared.public, prepared.private);
    assert!(testkit::is_accepted::<JoinSplit>(&input));

    let leave = TransferRequest {
        amount_out: 25,
        recipient: [3; 20],
        relayer: [4; 20],
        fee: 1,
        ..empty_request()
    };
    execute(&mut ben, &mut ann, &leave, random);
    assert_eq!((ann.balance().unwrap(), ben.balance().unwrap()), (70, 5));

    check_histories(&ann, &ben);

    // The wallet keeps its whole state on disk.
    drop(ann);
    let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
    let mut ann = Wallet::open(engine, Keys::from_seed(&[1; 32], POOL)).unwrap();
    assert_eq!((ann.balance().unwrap(), ann.scanned().unwrap()), (70, 3));

    let notes = ann.notes().unwrap();
    let history = ann.history().unwrap();
    ann.rescan().unwrap();
    assert_eq!(
        (ann.notes().unwrap(), ann.history().unwrap()),
        (notes, history)
    );

    drop(ann);
    let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
    let error = Wallet::open(engine, Keys::from_seed(&[3; 32], POOL)).unwrap_err();
    assert!(matches!(error, WalletError::ForeignKeys), "{error}");

    // The format of the stored data must not change, because new versions must read existing
    // directories.
    assert_eq!(
        testkit::describe_store(dir.path()),
        "\
token/event 3
token/pairs/known 3
token/pairs/leaves 1
token/pairs/node 13
wallet/history 2
wallet/note 3
wallet/nullifier 3
wallet/owner 1
wallet/spent 1
2b7e8a4e02604bcc110de61e0dfbf255dbe3fc0e90697570ae1e848de50aea84"
    );
}

#[test]
fn wallet_undoes_transfers_that_the_chain_has_dropped() {
    let random = &mut StdRng::seed_from_u64(7);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    let first = execute(&mut ann, &mut ben, &deposit(100), random).event;
    let other = ben.prepare(&deposit(5), random).unwrap().event;
    let pay = payment(ben.keys().address(), 30);
    execute(&mut ann, &mut ben, &pay, random);

    // The chain replaces Ann's payment with Ben's deposit. A third wallet computes the new root.
    let events = [first, other];
    let mut node = wallet(3);
    for event in &events {
        node.scan(event).unwrap();
    }
    for (wallet, balance) in [(&mut ann, 100), (&mut ben, 5)] {
        wallet.follow(&events, node.root().unwrap(), drop).unwrap();
        assert_eq!(wallet.balance().unwrap(), balance);
    }

    // Ann's note is unspent again.
    execute(&mut ann, &mut ben, &pay, random);
    assert!(
        ann.follow(&events, Fr::from(1), drop).is_err(),
        "a wrong root"
    );
}

/// With equal keys, a sender could create the same note in two pools, and recognise its nullifier
/// (bug Z6 in docs/internals/bug-classes.md).
#[test]
fn seed_has_other_keys_in_each_pool() {
    let random = &mut StdRng::seed_from_u64(8);
    let ann = wallet(1);
    let mut other_chain = POOL;
    let mut other_contract = POOL;
    other_chain.chain_id = 2;
    other_contract.contract = [7; 20];
    for pool in [other_chain, other_contract] {
        let other = Keys::from_seed(&[1; 32], pool).address();
        assert_ne!(other.owner, ann.keys().address().owner);
        let outcome = ann.prepare(&payment(other, 0), random);
        assert!(matches!(outcome, Err(WalletError::ForeignPool)));
    }
}

#[test]
fn notes_can_be_spent_after_a_fork_changed_the_chain_id() {
    let random = &mut StdRng::seed_from_u64(9);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    execute(&mut ann, &mut ben, &deposit(100), random);
    let mut pay = payment(ben.keys().address(), 30);
    pay.chain_id = 2;
    assert_eq!(execute(&mut ann, &mut ben, &pay, random).call.chain_id, 2);
    assert_eq!(ben.balance().unwrap(), 30);
}

#[test]
fn payment_is_not_replaced_if_one_of_its_two_notes_is_spent() {
    let random = &mut StdRng::seed_from_u64(11);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    for _ in 0..2 {
        execute(&mut ann, &mut ben, &deposit(100), random);
    }

    // The withheld payment needs both notes. Another payment then spends one of them.
    let to = ben.keys().address();
    let withheld = ann.prepare(&payment(to, 200), random).unwrap();
    let mut pay = payment(to, 100);
    execute(&mut ann, &mut ben, &pay, random);

    pay.replaces = Some(withheld.event.nullifiers);
    let outcome = ann.prepare(&pay, random);
    assert!(matches!(outcome, Err(WalletError::ReplacedIsSpent)));
}

#[test]
fn repeated_payment_spends_the_notes_of_the_first_attempt() {
    let random = &mut StdRng::seed_from_u64(10);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    execute(&mut ann, &mut ben, &deposit(1000), random);
    let mut pay = payment(ben.keys().address(), 300);
    let withheld = ann.prepare(&pay, random).unwrap().event.nullifiers;

    // Without `replaces`, the wallet would now choose this note.
    execute(&mut ann, &mut ben, &deposit(300), random);
    pay.replaces = Some(withheld);

    // 300 + 701 is more than the note of the first attempt holds.
    let larger = TransferRequest {
        amount_out: 701,
        recipient: [3; 20],
        ..pay.clone()
    };
    let refused = ann.prepare(&larger, random);
    assert!(matches!(refused, Err(WalletError::ReplacedIsTooSmall)));

    // The attempts share a nullifier, so the contract would accept only one.
    let repeated = execute(&mut ann, &mut ben, &pay, random).event.nullifiers;
    assert!(
        repeated
            .iter()
            .any(|nullifier| withheld.contains(nullifier))
    );
    assert!(matches!(
        ann.prepare(&pay, random),
        Err(WalletError::ReplacedIsSpent)
    ));

    let after_a_reorganisation = wallet(1).prepare(&pay, random);
    assert!(matches!(
        after_a_reorganisation,
        Err(WalletError::ReplacedIsUnknown)
    ));
}

#[test]
fn wallet_withdraws_only_whole_notes_from_a_full_pool() {
    let random = &mut StdRng::seed_from_u64(10);
    let engine = LimitedEngine::new(usize::MAX);
    let ann = wallet_with_three_notes(&engine);
    engine
        .put(b"token/pairs/leaves", &(1_u64 << 20).to_be_bytes())
        .unwrap();

    let part = TransferRequest {
        amount_out: 6,
        recipient: [3; 20],
        ..empty_request()
    };
    for order in [part, deposit(5)] {
        let error = ann.prepare(&order, random).unwrap_err();
        assert!(matches!(error, WalletError::NotAWholeNote { values } if values == [5, 7, 9]));
    }
}

#[test]
fn merges_are_as_few_as_possible_and_pay_their_fees() {
    let random = &mut StdRng::seed_from_u64(2);
    // Each transfer costs 2, so the notes of 1 and 2 are not worth spending.
    for (amount, expected) in [
        (14, Some(0)),
        (15, Some(1)),
        (19, Some(1)),
        (20, Some(2)),
        (23, Some(3)),
        (24, None),
    ] {
        let mut ann = wallet(1);
        let mut ben = wallet(2);
        for amount_in in [5, 1, 7, 9, 2, 7, 3] {
            execute(&mut ann, &mut ben, &deposit(amount_in), random);
        }

        let withdrawal = TransferRequest {
            amount_out: amount + 2,
            recipient: [3; 20],
            relayer: [4; 20],
            fee: 2,
            ..empty_request()
        };
        let merges = ann.merges(&withdrawal, random);
        let Some(count) = expected else {
            assert!(matches!(merges, Err(WalletError::MergesTooExpensive)));
            continue;
        };

        for merge in merges.unwrap() {
            let prepared = execute(&mut ann, &mut ben, &merge, random);
            assert_eq!(prepared.call.recipient, [0; 20]);
        }
        execute(&mut ann, &mut ben, &withdrawal, random);
        assert_eq!(ann.balance().unwrap(), 34 - amount - 2 * (count + 1));
    }
}

#[test]
fn a_transfer_spends_at_most_two_notes() {
    let random = &mut StdRng::seed_from_u64(2);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    for amount_in in [5, 7, 9] {
        execute(&mut ann, &mut ben, &deposit(amount_in), random);
    }

    let to_ben = |amount| payment(ben.keys().address(), amount);
    let error = ann.prepare(&to_ben(22), random).unwrap_err().to_string();
    let expected = "the balance is too small for this transfer";
    assert_eq!(error, expected);
    let error = ann.prepare(&to_ben(17), random).unwrap_err().to_string();
    let expected = "a transfer can spend only two notes, and the two largest are not enough";
    assert!(error.starts_with(expected), "{error}");

    // Ann merges the notes of 7 and 9 by paying herself. Two notes then hold all 21 tokens.
    let merge = payment(ann.keys().address(), 16);
    let then = to_ben(21);
    execute(&mut ann, &mut ben, &merge, random);
    execute(&mut ann, &mut ben, &then, random);
    assert_eq!((ann.balance().unwrap(), ben.balance().unwrap()), (0, 21));

    let too_much = TransferRequest {
        amount_out: 1,
        fee: 2,
        ..empty_request()
    };
    let error = ann.prepare(&too_much, random).unwrap_err();
    assert!(matches!(error, WalletError::Fee), "{error}");
}

/// The zero address, the shielded pool and the token contract cannot use tokens that they receive.
#[test]
fn wallet_refuses_recipients_that_cannot_use_tokens() {
    let random = &mut StdRng::seed_from_u64(9);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    execute(&mut ann, &mut ben, &deposit(100), random);
    let good = TransferRequest {
        amount_out: 10,
        recipient: [3; 20],
        relayer: [4; 20],
        fee: 2,
        ..empty_request()
    };

    for (name, lost) in [
        ("the zero address", [0; 20]),
        ("the shielding contract", good.contract),
        ("the token", good.token),
    ] {
        let mut to = good.clone();
        let mut by = good.clone();
        to.recipient = lost;
        by.relayer = lost;
        for (who, order) in [("recipient", &to), ("relayer", &by)] {
            let error = ann.prepare(order, random).unwrap_err();
            assert!(
                matches!(error, WalletError::Lost { payee, account } if (payee, account) == (who, name)),
                "{error}"
            );
        }

        // If an account gets no tokens, it may be any address.
        by.fee = 0;
        to.fee = to.amount_out;
        for order in [&by, &to] {
            ann.prepare(order, random).unwrap();
        }
    }

    ann.prepare(&good, random).unwrap();
}

#[test]
fn wallet_ignores_notes_outside_the_tree() {
    let random = &mut StdRng::seed_from_u64(3);
    let mut ann = wallet(1);
    let to = ann.keys().address();
    let real = Note::random(1, to.owner, random);
    let claimed = Note::random(1_000, to.owner, random);
    let event = |first: Vec<u8>, second: Vec<u8>| Event {
        index: 0,
        commitments: [real.commitment(), Fr::from(7)],
        ciphertexts: [first, second],
        nullifiers: [Fr::from(8), Fr::from(9)],
        amount_in: 1,
        amount_out: 0,
    };

    // The ciphertext describes a note of 1,000, but the commitment is that of a note of 1.
    let lie = encrypt_note(&claimed, &to, random).unwrap();
    ann.scan(&event(lie, vec![1, 2, 3])).unwrap();
    assert_eq!(ann.balance().unwrap(), 0);
    assert_eq!(ann.history().unwrap(), []);

    let mut next = event(encrypt_note(&real, &to, random).unwrap(), Vec::new());
    next.index = 1;
    ann.scan(&next).unwrap();
    assert_eq!(ann.balance().unwrap(), 1);
}

#[test]
fn wallet_refuses_transfer_events_out_of_order() {
    let random = &mut StdRng::seed_from_u64(4);
    let mut ann = wallet(1);
    let prepared = ann.prepare(&deposit(1), random).unwrap();
    ann.scan(&prepared.event).unwrap();
    let error = ann.scan(&prepared.event).unwrap_err().to_string();
    let expected = "expected transfer 1 next, but got transfer 0";
    assert!(error.starts_with(expected), "{error}");
    assert_eq!(ann.balance().unwrap(), 1);
}

/// If the order were fixed, an observer would know that the second output always belongs to the
/// sender.
#[test]
fn order_of_payment_and_change_notes_is_random() {
    let random = &mut StdRng::seed_from_u64(5);
    let mut ann = wallet(1);
    let mut ben = wallet(2);
    execute(&mut ann, &mut ben, &deposit(10), random);
    let pay = payment(ben.keys().address(), 3);
    let orders: Vec<bool> = (0..20)
        .map(|_| {
            let prepared = ann.prepare(&pay, random).unwrap();
            prepared.private.outputs[0].value == Fr::from(3)
        })
        .collect();
    assert!(orders.contains(&true) && orders.contains(&false));
}

/// Returns a wallet after three deposits, of 5, 7 and 9 tokens.
fn wallet_with_three_notes(engine: &LimitedEngine) -> Wallet<LimitedEngine> {
    let random = &mut StdRng::seed_from_u64(6);
    let mut ann = Wallet::open(engine.clone(), Keys::from_seed(&[1; 32], POOL)).unwrap();
    for amount_in in [5, 7, 9] {
        let prepared = ann.prepare(&deposit(amount_in), random).unwrap();
        ann.scan(&prepared.event).unwrap();
    }
    ann
}

#[test]
fn wallet_does_not_print_its_notes() {
    let ann = wallet_with_three_notes(&LimitedEngine::new(usize::MAX));
    assert_eq!(format!("{ann:?}"), "Wallet { .. }");
}

#[test]
fn wallet_keeps_its_notes_if_it_is_given_only_the_new_events() {
    let mut ann = wallet_with_three_notes(&LimitedEngine::new(usize::MAX));
    let next = ann.prepare(&deposit(1), &mut StdRng::seed_from_u64(12));
    let refused = ann.follow(&[next.unwrap().event], ann.root().unwrap(), drop);
    assert!(matches!(refused, Err(WalletError::OutOfOrder { .. })));
    assert_eq!(ann.balance().unwrap(), 21);
}

#[test]
fn failed_rescan_keeps_the_wallets_notes() {
    let engine = LimitedEngine::new(usize::MAX);
    let mut ann = wallet_with_three_notes(&engine);
    let notes = ann.notes().unwrap();
    let history = ann.history().unwrap();

    let damaged = [b"token/event/", &1_u64.to_be_bytes()[..]].concat();
    engine.put(&damaged, b"damaged").unwrap();
    let error = ann.rescan().unwrap_err();
    assert!(
        matches!(error, WalletError::Store(StoreError::Damaged { .. })),
        "{error}"
    );
    assert!(!error.to_string().contains("token/event"), "{error}");

    assert_eq!(ann.balance().unwrap(), 21);
    assert_eq!(
        (ann.notes().unwrap(), ann.history().unwrap()),
        (notes, history)
    );
}

#[test]
fn interrupted_rescan_is_repeated_when_the_wallet_opens() {
    let engine = LimitedEngine::new(usize::MAX);
    let mut ann = wallet_with_three_notes(&engine);
    let notes = ann.notes().unwrap();
    let history = ann.history().unwrap();

    // Interrupt the rescan after 0, 1, 2, ... writes, until it succeeds.
    let mut allowed_writes = 0;
    loop {
        engine.allow(allowed_writes);
        let outcome = ann.rescan();
        engine.allow(usize::MAX);
        let is_refused = matches!(ann.balance(), Err(WalletError::RescanUnfinished));
        assert_eq!(is_refused, outcome.is_err() && allowed_writes > 0);

        ann = Wallet::open(engine.clone(), Keys::from_seed(&[1; 32], POOL)).unwrap();
        let found = (ann.notes().unwrap(), ann.history().unwrap());
        assert!(
            found.0 == notes && found.1 == history,
            "after {allowed_writes} writes: {found:?}"
        );

        if outcome.is_ok() {
            break;
        }
        allowed_writes += 1;
    }
    assert_eq!(
        allowed_writes, 3,
        "the wallet's own events cause no extra writes"
    );

    // The rescan is complete: opening the wallet writes nothing more.
    engine.allow(0);
    drop(Wallet::open(engine, Keys::from_seed(&[1; 32], POOL)).unwrap());
}
