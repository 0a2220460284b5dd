//! Tests of the steps that the circuit accepts or refuses. The attacker is the operator, who may
//! also own accounts.

use std::sync::LazyLock;

use alloy_primitives::Address;
use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::babyjubjub::eddsa::SigningKey;
use gadgets::babyjubjub::{G, coordinates};
use gadgets::merkle::Path;
use gadgets::prelude::*;
use proof::circuit::{constraints_of, unpack, witness_of};
use proof::r1cs::R1cs;
use rollup::operation::{Operation, Order, Wallet};
use rollup::state::{Accounts, State};
use rollup::statement::{HiddenTransfer, Roots, Steps};
use rollup::step::{Account, Step, StepVariables};
use testkit as suite;

testkit::statement_tests! { rollup::Batch<2>, constraints: 30_836, digest: "222511a79fa094c0c7fbfe1f2964332b4dbc282684f159914c2319107df7afc0", uses_curve }

const DOMAIN: u64 = 77;
const NO_KEY: [Fr; 2] = [ark_ff::MontFp!("0"); 2];

pub(crate) fn wallet(account: u16) -> Wallet {
    let owner = Address::right_padding_from(&account.to_be_bytes());
    Wallet::random(owner, &mut StdRng::seed_from_u64(account.into()))
}

/// Returns the state in which the accounts 1 and 2 have 100 wei each.
fn state() -> State {
    let mut accounts = Accounts::default();
    for to in [1, 2] {
        let deposit = Operation {
            amount: 100,
            to,
            opens: true,
            ..Operation::EMPTY
        };
        accounts.replay(deposit, wallet(to).public_key()).unwrap();
    }
    State::new(accounts)
}

fn transfer(from: u16, to: u16, amount: u128) -> Order {
    Order::Signed(wallet(from).sign([from, to], amount, 0, DOMAIN.into()))
}

fn step(order: &Order) -> Step {
    state().apply(order, DOMAIN.into()).unwrap()
}

/// Returns whether the circuit accepts a step for [`state`]. The native rules must agree, also on
/// the new root.
fn accepts(step: &Step) -> bool {
    static CIRCUIT: LazyLock<R1cs> = LazyLock::new(|| {
        let step = self::step(&transfer(1, 2, 1));
        constraints_of(&[Fr::from(0); 2], |cs, public| {
            synthesize(cs, public, &step).map(drop)
        })
        .unwrap()
    });

    let inputs = [state().tree().root(), DOMAIN.into()];
    let mut new_root = None;
    let wires = witness_of(&inputs, |cs, public| {
        synthesize(cs, public, step).map(|root| new_root = root.value().ok())
    });

    let accepted = CIRCUIT.first_unsatisfied(&wires.unwrap()).is_none();
    assert_eq!(
        step.apply(inputs[0], inputs[1]).ok(),
        new_root.filter(|_| accepted)
    );
    accepted
}

fn synthesize(
    cs: &ConstraintSystemRef<Fr>,
    public: &[FpVar<Fr>],
    step: &Step,
) -> Result<FpVar<Fr>, SynthesisError> {
    let [root, domain] = unpack(public);
    Ok(StepVariables::allocate(cs, step)?.apply(root, domain)?.root)
}

/// Builds the step for any operation, as far as that is possible: with the right paths, and with a
/// signature from `sign`.
fn forged(operation: Operation, sign: impl Fn(Fr) -> [Fr; 3]) -> Step {
    let state = state();
    let mut tree = state.tree().clone();

    // The sender's new leaf holds balance + nonce * 2^160. It is computed in the field, so that
    // even an overdraft gives a leaf.
    let sender = state.accounts().get(operation.from).unwrap();
    let nonce = sender.nonce + operation.nonce_step();
    let [x, y] = sender.key;
    let funds = Fr::from(sender.balance) - Fr::from(operation.amount)
        + Fr::from(nonce) * Fr::from(1_u128 << 80) * Fr::from(1_u128 << 80);
    let from = tree
        .set(
            operation.from.into(),
            gadgets::poseidon::hash(&[x, y, funds]),
        )
        .unwrap();

    // The receiver's path is in the changed tree. The empty leaf gives a new account a path too.
    tree.append(&[Fr::from(0)]).unwrap();
    let Path {
        siblings: receiver_path,
        ..
    } = tree.path(operation.to.into()).unwrap();
    let new = Account {
        key: wallet(3).public_key(),
        balance: 0,
        nonce: 0,
    };

    Step {
        operation,
        sender,
        sender_path: from.siblings,
        receiver: if operation.opens {
            new
        } else {
            state.accounts().get(operation.to).unwrap()
        },
        receiver_path,
        signature: sign(operation.message(sender.nonce, DOMAIN.into())),
    }
}

/// Signs with the public key of queued operations.
fn by_queue(message: Fr) -> [Fr; 3] {
    let signature = SigningKey::from_seed(&[0; 32]).sign(message);
    [signature.r[0], signature.r[1], signature.s]
}

/// Returns the step for a transfer with the signature of the account `signer`, for a nonce and a
/// domain.
fn signed(signer: u16, amount: u128, nonce: u64, domain: u64) -> Step {
    let transfer = wallet(signer).sign([1, 2], amount, nonce, domain.into());
    forged(transfer.operation, |_| {
        [
            transfer.signature.r[0],
            transfer.signature.r[1],
            transfer.signature.s,
        ]
    })
}

#[test]
fn every_kind_of_operation_is_accepted() {
    for order in [
        transfer(1, 2, 100),
        transfer(1, 1, 30),
        transfer(2, 0, 30),
        Order::Queued(Operation::EMPTY, NO_KEY),
        Order::Queued(
            Operation {
                amount: 5,
                to: 2,
                ..Operation::EMPTY
            },
            NO_KEY,
        ),
        Order::Queued(
            Operation {
                amount: 5,
                to: 3,
                opens: true,
                ..Operation::EMPTY
            },
            NO_KEY,
        ),
        Order::Queued(
            Operation {
                from: 1,
                ..Operation::EMPTY
            },
            NO_KEY,
        ),
    ] {
        let mut state = state();
        let before = state.tree().root();
        let step = state.apply(&order, DOMAIN.into()).unwrap();
        assert!(accepts(&step), "{order:?}");
        assert_eq!(
            step.apply(before, DOMAIN.into()),
            Ok(State::new(state.accounts().clone()).tree().root())
        );
    }
}

#[test]
fn error_names_the_path_that_is_too_short() {
    let mut step = step(&transfer(1, 2, 1));
    step.receiver_path.pop();

    let error = step.apply(state().tree().root(), DOMAIN.into());
    assert!(error.unwrap_err().to_string().contains("receiver_path"));
}

#[test]
fn transfer_needs_balance_signature_nonce_and_domain() {
    assert!(accepts(&signed(1, 100, 0, DOMAIN)));
    for (signer, amount, nonce, domain) in [
        (1, 101, 0, DOMAIN),
        (2, 1, 0, DOMAIN),
        (1, 1, 1, DOMAIN),
        (1, 1, 0, DOMAIN + 1),
    ] {
        assert!(
            !accepts(&signed(signer, amount, nonce, domain)),
            "{signer} {amount} {nonce} {domain}"
        );
    }
    assert!(!accepts(&forged(
        Operation {
            amount: 1,
            from: 1,
            to: 2,
            ..Operation::default()
        },
        by_queue
    )));
}

#[test]
fn nobody_can_sign_for_account_0() {
    let [x, y] = coordinates(G);
    assert!(!accepts(&forged(
        Operation {
            amount: 1,
            to: 1,
            ..Operation::default()
        },
        |_| [x, y, Fr::from(1)]
    )));
}

#[test]
fn forced_exit_must_take_the_whole_balance() {
    for amount in [0, 99, 100, 101] {
        assert_eq!(
            accepts(&forged(
                Operation {
                    amount,
                    from: 1,
                    ..Operation::EMPTY
                },
                by_queue
            )),
            amount == 100
        );
    }
}

#[test]
fn account_is_opened_only_once_and_only_empty() {
    let opening = |to| {
        forged(
            Operation {
                amount: 5,
                to,
                opens: true,
                ..Operation::EMPTY
            },
            by_queue,
        )
    };
    assert!(accepts(&opening(3)));
    assert!(!accepts(&opening(2)));
    let mut rich = opening(3);
    rich.receiver.balance = 1_000;
    assert!(!accepts(&rich));
}

#[test]
fn hidden_step_must_be_a_transfer_between_users() {
    let deposit = Order::Queued(
        Operation {
            amount: 5,
            to: 2,
            ..Operation::EMPTY
        },
        NO_KEY,
    );
    for (order, is_allowed) in [
        (transfer(1, 2, 5), true),
        (transfer(1, 0, 5), false),
        (deposit, false),
    ] {
        let steps = Steps::new(&mut state(), &[order], 1, DOMAIN.into()).unwrap();
        assert_eq!(
            suite::is_accepted::<HiddenTransfer>(&(Roots::of(&steps), steps)),
            is_allowed
        );
    }
}

#[test]
#[ignore = "slow"]
fn full_batch_has_the_documented_size() {
    suite::circuit_still_fits_existing_keys::<rollup::Batch<16>>(
        245_217,
        "37f7445d0780a5cd169241c354dc0c2d2bdcb166c8cbb0746468d866a07bd2c1",
    );
}

/// The contract tests use a smaller stand-in circuit.
#[test]
fn real_batch_is_proved_and_verified() {
    testkit::proof_verifies_only_with_its_own_public_inputs::<rollup::Batch<2>>();
}
