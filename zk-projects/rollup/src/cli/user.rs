//! A user's transactions. None of them needs the operator.

use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, U256};
use application::{
    Amount, Error, Profile, Report, Result, json, notice, read_secret, write_secret,
};
use ark_std::rand::rngs::OsRng;
use chain::{Receipt, Snapshot};
use serde::Serialize;
use smart_contracts::abi::Rollup;
use smart_contracts::words::word;

use super::deployment::Deployed;
use super::prover::BatchProver;
use super::receiver::address;
use super::refuse_frozen;
use crate::ledger::{Ledger, Opening, escape_call};
use crate::operation::{Operation, Wallet};

/// Returns the openings of a wallet's accounts; at least one.
pub(super) fn openings<'l>(ledger: &'l Ledger, wallet: &Wallet) -> Result<Vec<&'l Opening>> {
    let found = ledger.openings_of(wallet);
    if found.is_empty() {
        return Err(Error::new(
            "this wallet has no account in the rollup: run `zk-prove rollup deposit` first",
        ));
    }
    Ok(found)
}

/// Returns the openings of the signer's accounts: those of `wallet`, or else all.
fn own_openings<'l>(
    ledger: &'l Ledger,
    signer: Address,
    wallet: Option<&Wallet>,
) -> Result<Vec<&'l Opening>> {
    if let Some(wallet) = wallet {
        require_owner(signer, wallet)?;
        return openings(ledger, wallet);
    }

    let all = ledger.openings().iter();
    let found = Vec::from_iter(all.filter(|opening| opening.request.sender == signer));
    if found.is_empty() {
        return Err(Error::new(format_args!(
            "{signer} has no account in the rollup: sign with the account that made the first deposit"
        )));
    }
    Ok(found)
}

fn require_owner(signer: Address, wallet: &Wallet) -> Result<()> {
    let owner = wallet.owner();
    if signer == owner {
        return Ok(());
    }
    Err(Error::new(format_args!(
        "the wallet belongs to {owner}, not to {signer}: sign with the account that made the first deposit"
    )))
}

/// Deposits the signer's ether to the wallet in `path`, which is created if it does not exist.
pub(super) fn deposit(
    profile: &mut Profile,
    rollup: &Deployed,
    path: &Path,
    amount: Amount,
) -> Result<Report> {
    let signer = profile.sender()?;
    let ledger = rollup.ledger()?;
    refuse_frozen(&ledger)?;
    BatchProver::check(profile)?;

    let is_new = !path.try_exists().map_err(Error::file(path))?;
    let wallet = if is_new {
        Wallet::random(signer, &mut OsRng)
    } else {
        read_secret(path)?
    };
    require_owner(signer, &wallet)?;

    // Both calls have the same description, because the repetition of `open` would be `deposit`.
    let description = format!("the deposit of {amount} ether to {}", address(&wallet));
    let value = U256::from(amount.0);
    let receipt = if let Some(opening) = ledger.openings_of(&wallet).first() {
        let call = opening.deposit_call();
        let prepared = profile.prepare(&description, ledger.contract, value, &call)?;
        profile.send_unlocked(prepared)?
    } else {
        let key = wallet.public_key().map(word);
        let call = Rollup::openCall { key };
        let prepared = profile.prepare(&description, ledger.contract, value, &call)?;
        if is_new {
            write_secret(path, &wallet.to_text())?;
            notice(format_args!(
                "Created the wallet {}. Keep a copy: it signs your transfers.",
                path.display()
            ));
        }
        // Keep the directory's lock, so that a simultaneous deposit does not open a second account.
        profile.send(prepared)?
    };

    let account = credited_account(&receipt, ledger.contract)?;
    let gas = receipt.gas;
    Ok(Report::from_parts(
        format!(
            "Deposited {amount} ether to account {account} ({gas} gas). The next batch credits it."
        ),
        &json!({ "account": account, "amount": amount, "gas": gas }),
    ))
}

fn credited_account(receipt: &Receipt, contract: Address) -> Result<u16> {
    let event = receipt
        .events
        .iter()
        .find_map(|event| event.decode::<Rollup::Queued>(contract));
    let event =
        event.ok_or_else(|| Error::new("the node's receipt does not contain the deposit"))?;
    Ok(Operation::from_word(event.request.operation).to)
}

/// Returns the ether that has left an account, and waits in the contract for the owner.
pub(super) fn owed(chain: &Snapshot, ledger: &Ledger, account: u16) -> Result<Amount> {
    let call = Rollup::owedCall {
        account: U256::from(account),
    };
    Ok(Amount(chain.view(ledger.contract, &call)?.saturating_to()))
}

/// Withdraws the ether that the contract owes to some accounts, and returns the sum.
fn collect(
    profile: &mut Profile,
    chain: &Snapshot,
    ledger: &Ledger,
    own: &[&Opening],
) -> Result<Amount> {
    let mut paid = Amount(0);
    for opening in own {
        let Amount(wei) = owed(chain, ledger, opening.account)?;
        if wei > 0 {
            let opening = opening.request.clone();
            let amount = U256::from(wei);
            profile.call(ledger.contract, &Rollup::withdrawCall { opening, amount })?;
            paid.0 += wei;
        }
    }
    Ok(paid)
}

/// Collects the ether that has left the signer's accounts.
pub(super) fn withdraw(
    profile: &mut Profile,
    rollup: &Deployed,
    wallet: Option<&Wallet>,
) -> Result<Report> {
    let signer = profile.sender()?;
    let (chain, ledger) = rollup.read()?;
    let own = own_openings(&ledger, signer, wallet)?;
    let paid = collect(profile, &chain, &ledger, &own)?;

    let text = match paid.0 {
        0 => "Nothing is ready: no batch contains a new transfer from you with `--to outside`. To take out everything, run `zk-prove rollup exit`.".to_owned(),
        _ => format!("The contract has paid you {paid} ether."),
    };
    Ok(Report::from_parts(text, &json!({ "paid": paid })))
}

/// The result of one call of `exit`.
#[derive(Default, Serialize)]
pub(super) struct Exit {
    /// The ether that the contract paid to the owner.
    pub(super) paid: Amount,
    /// The gas of the call `escape`, if there was one.
    escape_gas: Option<u64>,
    frozen: bool,
    /// If an exit is waiting for the operator: the seconds until the rollup can be frozen.
    seconds_left: Option<u64>,
}

impl fmt::Display for Exit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.frozen {
            writeln!(
                out,
                "The rollup is frozen, because its operator ignored a request. Your exit needs only the chain's data."
            )?;
        }
        if self.paid.0 > 0 {
            writeln!(out, "The contract has paid you {} ether.", self.paid)?;
        }
        match self.seconds_left {
            None => writeln!(out, "You have no ether left in the rollup."),
            Some(seconds) => writeln!(
                out,
                "Your exit waits for the operator. It cancels those of your transfers that are not executed before it.\nRun this command again when a batch contains the exit. If the operator does nothing for {seconds} s, running it again stops the rollup for all users, and pays you."
            ),
        }
    }
}

/// Takes the next step of an exit.
pub(super) fn exit(
    profile: &mut Profile,
    rollup: &Deployed,
    wallet: Option<&Wallet>,
) -> Result<Exit> {
    let signer = profile.sender()?;
    let (chain, ledger) = rollup.read()?;
    let own = own_openings(&ledger, signer, wallet)?;

    let mut is_waiting = own
        .iter()
        .any(|opening| ledger.has_waiting_exit(opening.account));
    // The delay counts from the oldest request in the queue, which may be another user's.
    let since = ledger
        .waiting()
        .first()
        .map_or(chain.now(), |oldest| oldest.time);
    let seconds_left = (since + ledger.exit_delay).saturating_sub(chain.now());
    if ledger.frozen || (is_waiting && seconds_left == 0) {
        freeze(profile, rollup, &ledger)?;
        return leave_frozen(profile, rollup, wallet);
    }

    let paid = collect(profile, &chain, &ledger, &own)?;
    for Opening {
        account, request, ..
    } in own
    {
        // An account that transfers have emptied needs an exit too, because only that cancels its
        // other signatures.
        if ledger.is_funded_since_exit(*account) && !ledger.has_waiting_exit(*account) {
            let opening = request.clone();
            profile.call(ledger.contract, &Rollup::requestExitCall { opening })?;
            is_waiting = true;
        }
    }

    Ok(Exit {
        paid,
        seconds_left: is_waiting.then_some(seconds_left),
        ..Exit::default()
    })
}

/// Freezes the rollup, unless another user is faster.
fn freeze(profile: &mut Profile, rollup: &Deployed, ledger: &Ledger) -> Result<()> {
    if ledger.frozen {
        return Ok(());
    }
    let Some(oldest) = ledger.waiting().first().cloned() else {
        return Ok(());
    };

    match profile.call(ledger.contract, &Rollup::freezeCall { oldest }) {
        Ok(_) => Ok(()),
        Err(_) if rollup.ledger().is_ok_and(|ledger| ledger.frozen) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Takes the signer's balances and waiting deposits out of a frozen rollup.
fn leave_frozen(profile: &mut Profile, rollup: &Deployed, wallet: Option<&Wallet>) -> Result<Exit> {
    let signer = profile.sender()?;
    // Read again, because a batch may have come just before the freeze.
    let (chain, ledger) = rollup.read()?;
    let own = own_openings(&ledger, signer, wallet)?;
    let mut exit = Exit {
        frozen: true,
        ..Exit::default()
    };

    for request in ledger.waiting() {
        let Operation { amount, to, .. } = Operation::from_word(request.operation);
        let is_wanted = wallet.is_none() || own.iter().any(|opening| opening.account == to);
        if amount > 0 && is_wanted && request.sender == signer && !ledger.is_paid_out(request) {
            let request = request.clone();
            profile.call(ledger.contract, &Rollup::refundCall { request })?;
            exit.paid.0 += amount;
        }
    }

    let state = ledger.state()?;
    let unpaid = own
        .iter()
        .filter(|opening| !ledger.is_paid_out(&opening.request));
    for opening in unpaid {
        if let Some(call) = escape_call(&state, &opening.request) {
            exit.paid.0 += call.balance + owed(&chain, &ledger, opening.account)?.0;
            exit.escape_gas = Some(profile.call(ledger.contract, &call)?.gas);
        }
    }
    Ok(exit)
}
