//! A rollup whose verifier stores one KZG commitment instead of the accounts.

use crate::types::*;
use crate::{accumulator, kzg, qap};

/// Commits to the leaves of all accounts. Returns `None` if the setup is too small.
pub fn commit_accounts(setup: &Setup, accounts: &[Account]) -> Option<G1> {
    kzg::commit(setup, &polynomial(accounts))
}

/// Returns true if the owner of `sender` has signed the transfer with the account's current nonce.
///
/// (r, s) is a Schnorr signature. The challenge includes the nonce, so a transfer cannot be
/// replayed.
pub fn is_signed(sender: &Account, transfer: &Transfer) -> bool {
    let Account { owner, nonce, .. } = sender;
    let Transfer {
        r,
        s,
        receiver,
        amount,
        ..
    } = transfer;

    let challenge = hash(
        "transfer",
        &[owner, r, &transfer.sender, receiver, amount, nonce],
    );
    G1::generator() * s == *r + *owner * challenge
}

/// Returns the accounts after the transfers, in the same order, or `None` if a transfer breaks a
/// rule. `accounts` may be only a part of all accounts.
pub fn execute(accounts: &[Account], transfers: &[Transfer]) -> Option<Vec<Account>> {
    let find = |number| accounts.iter().position(|account| account.number == number);
    let mut after = accounts.to_vec();
    for transfer in transfers {
        let sender = &mut after[find(transfer.sender)?];
        if !is_signed(sender, transfer) {
            return None;
        }
        sender.balance = sender.balance.checked_sub(transfer.amount)?;
        sender.nonce = sender.nonce.checked_add(1)?;

        let receiver = &mut after[find(transfer.receiver)?];
        receiver.balance = receiver.balance.checked_add(transfer.amount)?;
    }
    Some(after)
}

/// Builds the operator's batch from all accounts. Returns `None` if a transfer breaks a rule.
pub fn propose(setup: &Setup, accounts: &[Account], transfers: &[Transfer]) -> Option<Batch> {
    execute(accounts, transfers)?;
    let f = polynomial(accounts);

    let numbers = Vec::from_iter(transfers.iter().flat_map(|t| [t.sender, t.receiver]));
    let mut used = accounts.to_vec();
    used.retain(|account| numbers.contains(&account.number));

    let prove = |account| Some(kzg::open(setup, &f, point(account))?.proof);
    Some(Batch {
        proofs: used.iter().map(prove).collect::<Option<_>>()?,
        accounts: used,
        transfers: transfers.to_vec(),
    })
}

/// Returns the verifier's state after the batch, or `None` if the batch is malformed or breaks a
/// rule. The openings are folded, but not yet checked.
pub fn submit(lagrange: &[G1], state: &State, batch: &Batch) -> Option<State> {
    // The strict order excludes duplicates of an account.
    let is_sorted = batch.accounts.is_sorted_by(|a, b| a.number < b.number);
    if !is_sorted || batch.proofs.len() != batch.accounts.len() {
        return None;
    }
    let after = execute(&batch.accounts, &batch.transfers)?;

    // A commitment is linear in the leaves, so the changed accounts are enough to update it.
    let mut commitment = state.commitment;
    let mut openings = Vec::new();
    for ((old, new), &proof) in batch.accounts.iter().zip(&after).zip(&batch.proofs) {
        commitment += *lagrange.get(old.number)? * (leaf(new) - leaf(old));
        openings.push(Opening {
            commitment: state.commitment,
            point: point(old),
            value: leaf(old),
            proof,
        });
    }

    Some(State {
        commitment,
        accumulator: accumulator::fold(&state.accumulator, &openings),
    })
}

/// Returns the commitment after all batches, or `None` if one is invalid. Calls `decide` once.
pub fn settle(setup: &Setup, lagrange: &[G1], commitment: G1, batches: &[Batch]) -> Option<G1> {
    let mut state = State {
        commitment,
        accumulator: Accumulator::default(),
    };
    for batch in batches {
        state = submit(lagrange, &state, batch)?;
    }
    accumulator::decide(setup, &state.accumulator).then_some(state.commitment)
}

/// Returns the polynomial that has the leaf of each account at its point.
fn polynomial(accounts: &[Account]) -> Polynomial {
    qap::interpolate(&Vec::from_iter(accounts.iter().map(leaf)))
}

fn point(account: &Account) -> Fr {
    Fr::from(account.number as u64) + Fr::ONE
}

fn leaf(account: &Account) -> Fr {
    hash(
        "account",
        &[&account.owner, &account.balance, &account.nonce],
    )
}
