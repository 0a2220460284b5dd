//! The commands of a user.

use std::fmt;
use std::str::FromStr;

use alloy_primitives::{Address, U256};
use application::{Amount, Profile, Error, OPERATOR, Report, Result, json, parse_address};
use serde::Serialize;
use smart_contracts::abi::Rollup::{self, Request};

use super::{refuse_frozen, store};
use crate::ledger::{Ledger, escape_call};
use crate::operation::{Operation, Wallet};
use crate::operator::Plan;
use crate::step::Account;

/// Maximum number of pending transfers of one sender.
const MAX_PENDING: usize = 16;

/// Returns the wallet's account, and the request that opens it.
pub(super) fn account<'l>(ledger: &'l Ledger, wallet: &Wallet) -> Result<(u16, &'l Request)> {
    account_of(ledger, wallet.owner()).ok_or_else(|| {
        Error::new("this wallet has no account in the rollup: run `zk-prove rollup deposit` first")
    })
}

fn account_of(ledger: &Ledger, owner: Address) -> Option<(u16, &Request)> {
    ledger
        .openings()
        .find(|(_, request)| request.sender == owner)
}

/// The receiver of a transfer. Users do not name an account by its number, because a wrong digit
/// would pay a stranger.
#[derive(Debug, Clone, Copy)]
pub(super) enum Receiver {
    /// The account that this address has opened.
    Owner(Address),
    /// Account 0.
    Outside,
}

impl FromStr for Receiver {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        match text {
            "outside" => Ok(Self::Outside),
            _ if text.starts_with("0x") => parse_address(text).map(Self::Owner),
            _ => Err(
                "expected `outside`, or the address that `zk-prove rollup address` prints for the receiver",
            ),
        }
    }
}

impl Receiver {
    fn account(self, ledger: &Ledger) -> Result<u16> {
        let Self::Owner(owner) = self else {
            return Ok(0);
        };
        let missing = || {
            Error::new(format_args!(
                "{owner} has no account in the rollup: check the address, or ask the receiver to deposit first"
            ))
        };
        Ok(account_of(ledger, owner).ok_or_else(missing)?.0)
    }
}

/// Creates ether for the wallet's owner on the local chain, and deposits it.
pub(super) fn deposit(
    profile: &mut Profile,
    ledger: &Ledger,
    wallet: &Wallet,
    amount: Amount,
) -> Result<Report> {
    refuse_frozen(ledger)?;
    let (owner, value) = (wallet.owner(), U256::from(amount.0));
    profile.fund(owner, value);
    let gas = if let Ok((account, _)) = account(ledger, wallet) {
        let call = Rollup::depositCall { account };
        profile.submit(owner, ledger.contract, value, &call)?.gas
    } else {
        let key = wallet.public_key().map(smart_contracts::words::word);
        let call = Rollup::openCall { key };
        profile.submit(owner, ledger.contract, value, &call)?.gas
    };
    let account = account(&Ledger::read(profile.chain(), ledger.contract)?, wallet)?.0;
    Ok(Report::from_parts(
        format!(
            "Deposited {amount} ether to account {account} ({gas} gas). The next batch credits it."
        ),
        &json!({ "account": account, "amount": amount, "gas": gas }),
    ))
}

/// Signs a transfer, and stores it for the operator. Without `again`, refuses a copy of a pending
/// transfer.
pub(super) fn send(
    profile: &mut Profile,
    ledger: &Ledger,
    wallet: &Wallet,
    (receiver, amount): (Receiver, Amount),
    again: bool,
) -> Result<Report> {
    refuse_frozen(ledger)?;
    let (from, store) = (account(ledger, wallet)?.0, store(profile, ledger)?);
    let (to, plan) = (receiver.account(ledger)?, store.plan(ledger)?);
    let sender = check_transfer(ledger, &plan, [from, to], amount, again)
        .map_err(|problem| Error::new(format_args!("{problem}. Nothing was sent")))?;
    let transfer = wallet.sign([from, to], amount.0, sender.nonce, ledger.domain);
    profile.take_effect(|| store.add(&transfer))?;
    Ok(Report::from_parts(
        format!(
            "Signed {amount} ether from account {from} to account {to}. It is final when a batch contains it."
        ),
        &json!({ "from": from, "to": to, "amount": amount, "nonce": sender.nonce }),
    ))
}

/// Checks that a transfer may be signed now, and returns the sender's account after its pending
/// operations.
fn check_transfer(
    ledger: &Ledger,
    plan: &Plan,
    [from, to]: [u16; 2],
    amount: Amount,
    again: bool,
) -> Result<Account> {
    let own: Vec<Operation> = plan
        .transfers()
        .filter(|pending| pending.from == from)
        .collect();
    let is_same = |pending: &Operation| (pending.to, pending.amount) == (to, amount.0);
    // Do not count on ether from pending transfers: `exit` concludes from the chain that an empty
    // account has signed nothing.
    let certain = Plan::from_queue(plan.state.clone(), ledger)?
        .outcome
        .get(from)?
        .balance;
    let free = Amount(certain.saturating_sub(own.iter().map(|pending| pending.amount).sum()));
    let problem = if has_waiting_exit(ledger, from) {
        "your exit is waiting for the operator".to_owned()
    } else if !again && own.iter().any(is_same) {
        "the same transfer is already waiting for a batch: to pay a second time, pass --again"
            .to_owned()
    } else if own.len() >= MAX_PENDING || plan.postponed.contains(&from) {
        "too many of your transfers are waiting: try again after the operator's next batch"
            .to_owned()
    } else if plan.state.accounts().get(to).is_err() {
        "no batch contains the receiver's first deposit yet: try again after the operator's next batch".to_owned()
    } else if amount.0 > free.0 {
        format!(
            "after your waiting transfers, you can send at most {free} ether. Transfers to you count when a batch contains them"
        )
    } else {
        return Ok(plan.outcome.get(from)?);
    };
    Err(Error::new(problem))
}

fn has_waiting_exit(ledger: &Ledger, account: u16) -> bool {
    let mut waiting = ledger.waiting().iter();
    waiting.any(|request| Operation::from_word(request.operation).from == account)
}

/// Returns the ether that has left an account, and waits in the contract for the owner.
pub(super) fn owed(profile: &Profile, ledger: &Ledger, account: u16) -> Result<Amount> {
    let call = Rollup::owedCall {
        account: U256::from(account),
    };
    Ok(Amount(
        profile
            .chain()
            .view(OPERATOR, ledger.contract, &call)?
            .saturating_to(),
    ))
}

/// Collects the ether that has left the wallet's account.
pub(super) fn withdraw(profile: &mut Profile, ledger: &Ledger, wallet: &Wallet) -> Result<Report> {
    let (number, opening) = account(ledger, wallet)?;
    let paid = owed(profile, ledger, number)?;
    if paid.0 > 0 {
        let opening = opening.clone();
        profile.call(
            wallet.owner(),
            ledger.contract,
            &Rollup::withdrawCall { opening },
        )?;
    }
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

/// Takes the next step of an exit. It never uses the operator's store.
pub(super) fn exit(profile: &mut Profile, ledger: &Ledger, wallet: &Wallet) -> Result<Exit> {
    let (owner, (number, opening)) = (wallet.owner(), account(ledger, wallet)?);
    let (before, now) = (
        profile.chain().balance(owner),
        profile.chain().block().timestamp,
    );
    let has_asked = has_waiting_exit(ledger, number);
    // An account that transfers have emptied needs an exit too, because only that cancels its other
    // signatures.
    let needs_exit = ledger.is_funded_since_exit(number);
    let deadline = ledger.waiting().first().map_or(now, |oldest| oldest.time) + ledger.exit_delay;

    let mut exit = Exit::default();
    if ledger.frozen || (has_asked && deadline <= now) {
        exit.frozen = true;
        exit.escape_gas = leave_frozen(profile, ledger, opening)?;
    } else {
        withdraw(profile, ledger, wallet)?;
        if needs_exit && !has_asked {
            let opening = opening.clone();
            profile.call(owner, ledger.contract, &Rollup::requestExitCall { opening })?;
        }
        exit.seconds_left = (needs_exit || has_asked).then(|| deadline.saturating_sub(now));
    }
    exit.paid = Amount((profile.chain().balance(owner) - before).saturating_to());
    Ok(exit)
}

/// Freezes the rollup unless it is frozen, and takes out the account's balance and the owner's
/// waiting deposits. Returns the gas of `escape`.
fn leave_frozen(profile: &mut Profile, ledger: &Ledger, opening: &Request) -> Result<Option<u64>> {
    let (owner, contract) = (opening.sender, ledger.contract);
    if let (false, Some(oldest)) = (ledger.frozen, ledger.waiting().first()) {
        let oldest = oldest.clone();
        profile.call(owner, contract, &Rollup::freezeCall { oldest })?;
    }
    for request in ledger.waiting() {
        let is_deposit = Operation::from_word(request.operation).amount > 0;
        if is_deposit && request.sender == owner && !ledger.is_paid_out(request) {
            let request = request.clone();
            profile.call(owner, contract, &Rollup::refundCall { request })?;
        }
    }
    match escape_call(&ledger.state()?, opening) {
        Some(call) if !ledger.is_paid_out(opening) => {
            Ok(Some(profile.call(owner, contract, &call)?.gas))
        }
        _ => Ok(None),
    }
}
