//! Tests of the operator's store, which may be lost or damaged.

use rollup::ledger::Ledger;
use rollup::operation::{Order, Transfer};
use rollup::operator::{OperatorError, Plan, Store};
use rollup::pending::Refusal;
use smart_contracts::abi::Rollup;
use smart_contracts::words::word;
use storage::kvs::{LogEngine, Options};
use storage::{Direction, Engine, KeyRange, MemoryEngine, Reader};

use crate::contract::{ETHER, Scene};
use crate::statement::wallet;

/// Signs a transfer from account 1 to account 2, or the reverse.
fn sign(scene: &Scene, from: u16, ether: u128, nonce: u64) -> Transfer {
    scene
        .ledger()
        .sign(&wallet(from), [from, 3 - from], ether * ETHER, nonce)
}

/// Returns sender and ether of each planned transfer.
fn planned(plan: &Plan) -> Vec<(u16, u128)> {
    plan.transfers()
        .map(|transfer| (transfer.from, transfer.amount / ETHER))
        .collect()
}

#[test]
fn senders_take_turns_and_wait_for_the_ether_they_need() {
    let scene = Scene::funded();
    let store = Store::new(MemoryEngine::new(), &scene.ledger());
    for (from, ether, nonce) in [
        (1, 1, 0),
        (1, 2, 1),
        (1, 7, 2),
        (2, 3, 0),
        (2, 1, 1),
        (2, 1, 2),
    ] {
        store.add(&sign(&scene, from, ether, nonce)).unwrap();
    }
    assert_eq!(
        planned(&store.plan(&scene.ledger()).unwrap()),
        [(1, 1), (2, 3), (1, 2), (2, 1), (2, 1), (1, 7)]
    );
}

#[test]
fn sender_of_the_last_batch_waits_for_the_others() {
    let mut scene = Scene::funded();
    scene.run(&[Order::Signed(sign(&scene, 1, 1, 0))]).unwrap();
    let store = Store::new(MemoryEngine::new(), &scene.ledger());
    store.add(&sign(&scene, 1, 1, 1)).unwrap();
    store.add(&sign(&scene, 2, 1, 0)).unwrap();
    assert_eq!(
        planned(&store.plan(&scene.ledger()).unwrap()),
        [(2, 1), (1, 1)]
    );
}

#[test]
#[ignore = "slow"]
fn exit_is_needed_from_each_credit_to_the_next_forced_exit() {
    let mut scene = Scene::funded();
    let needs_exit =
        |scene: &Scene| [1, 2].map(|account| scene.ledger().is_funded_since_exit(account));
    scene.run(&[Order::Signed(sign(&scene, 1, 5, 0))]).unwrap();
    assert_eq!(needs_exit(&scene), [true, true]);
    scene.request_exit(1).unwrap();
    assert_eq!(needs_exit(&scene), [false, true]);
    scene.run(&[]).unwrap();
    assert_eq!(needs_exit(&scene), [false, true]);
    scene.run(&[Order::Signed(sign(&scene, 2, 1, 0))]).unwrap();
    assert_eq!(needs_exit(&scene), [true, true]);
}

#[test]
fn transfer_stays_in_the_store_until_its_batch_is_final() {
    let mut scene = Scene::funded();
    let store = Store::new(MemoryEngine::new(), &scene.ledger());
    let transfer = sign(&scene, 1, 2, 0);
    store.add(&transfer).unwrap();

    // While the batch is not final, a reorganisation brings the transfer back into the plan.
    let reorganised = scene.ledger();
    let orders = [Order::Signed(transfer)];
    let unfinished = scene.in_new_block(|scene| assert!(scene.run(&orders).is_ok()));
    assert!(!store.has_work(&unfinished).unwrap());
    assert_eq!(store.plan(&unfinished).unwrap().orders, []);
    assert_eq!(store.plan(&reorganised).unwrap().orders, orders);

    // Planning with the final batch deletes the transfer.
    assert_eq!(store.plan(&scene.ledger()).unwrap().orders, []);
    assert!(!store.has_work(&reorganised).unwrap());
}

#[test]
fn transfer_waits_for_ether_that_a_reorganisation_took() {
    let mut scene = Scene::funded();
    let reorganised = scene.ledger();
    let store = Store::new(MemoryEngine::new(), &reorganised);
    scene.pay(1, ETHER, &scene.deposit_call(1)).unwrap();
    store
        .accept(&scene.ledger(), &sign(&scene, 1, 6, 0))
        .unwrap();
    assert_eq!(planned(&store.plan(&reorganised).unwrap()), []);
    assert_eq!(planned(&store.plan(&scene.ledger()).unwrap()), [(1, 6)]);
}

/// Gives a transfer to the store, and returns the refusal.
fn offer(store: &Store<MemoryEngine>, ledger: &Ledger, transfer: &Transfer) -> Option<Refusal> {
    store
        .accept(ledger, transfer)
        .err()
        .map(|error| match error {
            OperatorError::Refused(refusal) => refusal,
            other => panic!("{other}"),
        })
}

#[test]
#[ignore = "slow"]
fn operator_accepts_only_the_senders_next_valid_transfer() {
    let mut scene = Scene::funded();
    let ledger = scene.ledger();
    let first = sign(&scene, 1, 2, 0);
    let store = Store::new(MemoryEngine::new(), &ledger);
    let domain = ledger.domain;

    for (transfer, refusal) in [
        (first, None),
        (first, None),
        (sign(&scene, 1, 1, 0), Some(Refusal::Nonce(1))),
        (sign(&scene, 1, 1, u64::MAX), Some(Refusal::Nonce(1))),
        (sign(&scene, 1, 4, 1), Some(Refusal::Balance(3 * ETHER))),
        (sign(&scene, 1, 0, 1), Some(Refusal::NoAmount)),
        (
            ledger.sign(&wallet(1), [1, 3], 1, 1),
            Some(Refusal::UnknownReceiver),
        ),
        (
            ledger.sign(&wallet(2), [1, 2], 1, 1),
            Some(Refusal::Signature),
        ),
        (
            ledger.sign(&wallet(1), [0, 1], 1, 0),
            Some(Refusal::Signature),
        ),
        (
            Transfer {
                signature: wallet(1).sign([1, 2], ETHER, 1, -domain).signature,
                ..sign(&scene, 1, 1, 1)
            },
            Some(Refusal::Signature),
        ),
    ] {
        assert_eq!(offer(&store, &ledger, &transfer), refusal, "{transfer:?}");
    }
    assert_eq!(store.pending(&ledger, 1).unwrap(), [first]);

    // Repeating an executed transfer is no error, and has no effect.
    scene.run(&[Order::Signed(first)]).unwrap();
    let ledger = scene.ledger();
    assert_eq!(offer(&store, &ledger, &first), None);
    assert_eq!(store.plan(&ledger).unwrap().orders, []);

    // A sender may have 16 waiting transfers.
    for nonce in 1..=17 {
        let refusal = offer(&store, &ledger, &ledger.sign(&wallet(1), [1, 2], 1, nonce));
        assert_eq!(refusal, (nonce == 17).then_some(Refusal::TooMany));
    }
}

#[test]
fn first_deposits_and_a_transfer_between_them_fill_consecutive_batches() {
    let mut scene = Scene::new();
    scene.open(3).unwrap();
    let mut ledger = scene.ledger();
    let transfer = sign(&scene, 1, 2, 0);
    ledger.batch_size = 2;
    let store = Store::new(MemoryEngine::new(), &ledger);
    assert_eq!(offer(&store, &ledger, &transfer), None);
    let batches = |limit| {
        store
            .plan(&ledger)
            .unwrap()
            .batches(&ledger, limit)
            .unwrap()
    };
    assert_eq!(batches(1).len(), 1);

    let batches = batches(4);
    assert_eq!(batches[1].old_root, batches[0].new_root);
    assert_eq!(batches[1].steps[1].operation, transfer.operation);
    let requests = ledger
        .submit_calls(&batches)
        .into_iter()
        .map(|it| it.waiting);
    assert!(requests.eq(ledger.waiting().chunks(2)));
}

#[test]
fn numbers_in_a_transfer_must_be_final() {
    let mut scene = Scene::funded();
    let ledger = scene.in_new_block(|scene| {
        scene.open(3).unwrap();
        scene.request_exit(2).unwrap();
        scene.pay(2, ETHER, &scene.deposit_call(2)).unwrap();
        scene.run(&[]).unwrap();
    });
    let store = Store::new(MemoryEngine::new(), &ledger);
    for (from, to, nonce) in [(1, 3, 0), (3, 1, 0), (2, 1, 1 << 32)] {
        let transfer = ledger.sign(&wallet(from), [from, to], 1, nonce);
        let refusal = offer(&store, &ledger, &transfer);
        assert!(matches!(refusal, Some(Refusal::NotFinal(_))), "{refusal:?}");
        assert_eq!(offer(&store, &scene.ledger(), &transfer), None);
    }
}

#[test]
#[ignore = "slow"]
fn transfer_is_only_for_the_receiver_whom_the_sender_has_named() {
    let key = wallet(3).public_key().map(word);

    // Three histories open account 3 with the same key: by its owner, by a stranger, and by its
    // owner with another deposit.
    let [original, copied_key, reopened] = [(3, 1), (4, 1), (3, 2)].map(|(owner, ether)| {
        let mut scene = Scene::funded();
        scene
            .pay(owner, ether * ETHER, &Rollup::openCall { key })
            .unwrap();
        scene.run(&[]).unwrap();
        scene.ledger()
    });

    let store = Store::new(MemoryEngine::new(), &original);
    let [transfer, mut forged] =
        [&original, &copied_key].map(|it| it.sign(&wallet(1), [1, 3], ETHER, 0));
    store.accept(&original, &transfer).unwrap();
    assert_eq!(offer(&store, &copied_key, &transfer), Some(Refusal::Stale));
    assert_eq!(planned(&store.plan(&copied_key).unwrap()), []);
    assert_eq!(planned(&store.plan(&reopened).unwrap()), [(1, 1)]);

    // The signature for the original parties does not fit the stranger, and cannot be left out.
    forged.parties.as_mut().unwrap().signature = transfer.parties.unwrap().signature;
    for parties in [forged.parties, None] {
        let forged = Transfer {
            parties,
            ..transfer
        };
        assert_eq!(
            offer(&store, &copied_key, &forged),
            Some(Refusal::Signature)
        );
        store.add(&forged).unwrap();
        assert_eq!(planned(&store.plan(&copied_key).unwrap()), []);
    }
}

#[test]
fn forced_exit_cancels_signed_transfers_for_good() {
    let mut scene = Scene::funded();
    let store = Store::new(MemoryEngine::new(), &scene.ledger());
    scene.request_exit(1).unwrap();
    scene.pay(1, 5 * ETHER, &scene.deposit_call(1)).unwrap();
    scene.run(&[]).unwrap();
    for nonce in 0..3 {
        store.add(&sign(&scene, 1, 1, nonce)).unwrap();
    }
    assert_eq!(store.plan(&scene.ledger()).unwrap().orders, []);
}

#[test]
fn damaged_store_causes_no_wrong_state_and_no_transfer() {
    let scene = Scene::funded();
    let directory = tempfile::tempdir().unwrap();
    let ledger = scene.ledger();
    let open = || LogEngine::open(directory.path(), Options::default()).unwrap();
    Store::new(open(), &ledger)
        .add(&sign(&scene, 1, 2, 0))
        .unwrap();
    Store::new(open(), &ledger).plan(&ledger).unwrap();

    // Flip one bit in each stored value.
    let engine = open();
    let entries: Vec<_> = engine
        .scan(&KeyRange::all(), Direction::Forward)
        .map(Result::unwrap)
        .collect();
    assert_eq!(entries.len(), 4, "three accounts and a transfer");
    for (key, value) in entries {
        let mut changed = value.to_vec();
        changed[10] ^= 1;
        engine.put(&key, &changed).unwrap();
    }

    let plan = Store::new(engine, &ledger).plan(&ledger).unwrap();
    assert_eq!(
        (plan.state.tree().root(), plan.orders),
        (ledger.root, Vec::new())
    );
}
