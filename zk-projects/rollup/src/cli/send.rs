//! `rollup send`: signs a transfer, and gives it to the operator.

use std::cmp::Reverse;

use application::{Amount, Error, ErrorKind, Profile, Report, Result, json, notice};
use clap::Args;
use web::Url;

use super::deployment::Deployed;
use super::inbox::Inbox;
use super::outbox::Outbox;
use super::receiver::Receiver;
use super::service::Client;
use super::{refuse_frozen, user};
use crate::ledger::Ledger;
use crate::operation::{Operation, Transfer, Wallet};
use crate::pending::{Refusal, next_nonce, require_final};

#[derive(Debug, Args)]
pub(super) struct Payment {
    /// The receiver's address, from `rollup address`. With `outside`, the amount leaves the
    /// rollup, and `withdraw` collects it
    #[arg(long, value_name = "ADDRESS", env = "ZK_PROVE_TO_ACCOUNT")]
    pub(super) to: Receiver,
    /// Amount in ether
    pub(super) amount: Amount,
    /// The URL that the operator's `rollup run` prints; not needed on the built-in chain
    #[arg(long, value_name = "URL")]
    pub(super) operator: Option<Url>,
    /// Pay a second time, although a recent transfer has the same receiver and amount
    #[arg(long)]
    pub(super) again: bool,
}

impl Payment {
    pub(super) fn send(
        &self,
        profile: &mut Profile,
        rollup: &Deployed,
        wallet: &Wallet,
    ) -> Result<Report> {
        let operator = self.client(profile, rollup)?;
        let (ledger, operation) = self.final_operation(profile, rollup, wallet)?;
        let mut outbox = Outbox::load(&rollup.reader, &ledger, wallet)?;
        outbox.warnings().iter().for_each(notice);

        let transfer = if let Some(transfer) = outbox.interrupted(operation) {
            notice("An interrupted command has signed this transfer. It is paid only once.");
            if ledger.outcome(&transfer).is_none() {
                synchronise(&operator, &ledger, &mut outbox, transfer.operation.from)
                    .map_err(outcome_unknown)?;
                if !outbox.ready(transfer.operation.from).contains(&transfer) {
                    return Err(outcome_unknown(
                        "it waits until another `send` replaces an undone transfer",
                    ));
                }
            }
            transfer
        } else {
            let Operation {
                from, to, amount, ..
            } = operation;
            synchronise(&operator, &ledger, &mut outbox, from).map_err(not_sent)?;
            if !self.again {
                outbox.refuse_repetition(operation).map_err(not_sent)?;
            }

            let nonce = next_nonce(&ledger, &outbox.pending(from), operation).map_err(not_sent)?;
            let transfer = ledger.sign(wallet, [from, to], amount, nonce);
            outbox.add(profile, &transfer)?;
            operator.deliver(&transfer).map_err(outcome_unknown)?;

            // If the transfer has filled a gap, the operator can now accept those behind it.
            if outbox.ready(from).last() != Some(&transfer) {
                synchronise(&operator, &ledger, &mut outbox, from).map_err(outcome_unknown)?;
            }
            transfer
        };

        profile.note_effect();
        outbox.finish(profile, report(&transfer))
    }

    fn client(&self, profile: &Profile, rollup: &Deployed) -> Result<Client> {
        match &self.operator {
            Some(url) => Ok(Client::Remote(url.clone())),
            None if profile.is_built_in() => {
                Ok(Client::Local(Inbox::new(profile, rollup.clone())?.into()))
            }
            None => Err(Error::new(
                "on a node, a transfer goes to the operator's service: pass its URL with --operator",
            )),
        }
    }

    /// Looks up the numbers of both accounts, and waits until no reorganisation can change them.
    fn final_operation(
        &self,
        profile: &Profile,
        rollup: &Deployed,
        wallet: &Wallet,
    ) -> Result<(Ledger, Operation)> {
        loop {
            let ledger = rollup.ledger()?;
            refuse_frozen(&ledger)?;

            let operation = Operation {
                amount: self.amount.0,
                from: richest_account(&ledger, wallet)?,
                to: self.to.account(&ledger)?,
                ..Operation::default()
            };
            let Err(reason @ Refusal::NotFinal(block)) = require_final(&ledger, operation) else {
                return Ok((ledger, operation));
            };

            notice(format_args!("Nothing is signed so far: {reason}."));
            profile.wait_until_final(block)?;
        }
    }
}

/// Returns the wallet's account, or the one with the most ether if it has several.
fn richest_account(ledger: &Ledger, wallet: &Wallet) -> Result<u16> {
    let mut openings = user::openings(ledger, wallet)?;
    let accounts = ledger.accounts()?;
    let balance = |number| accounts.get(number).map_or(0, |account| account.balance);
    openings.sort_by_key(|opening| Reverse(balance(opening.account)));
    Ok(openings[0].account)
}

/// Gives the outbox and the operator the same pending transfers of an account.
fn synchronise(
    operator: &Client,
    ledger: &Ledger,
    outbox: &mut Outbox<'_>,
    account: u16,
) -> Result<()> {
    let known = operator.pending(ledger, account)?;
    for transfer in &outbox.ready(account) {
        if known.contains(transfer) {
            continue;
        }

        let amount = Amount(transfer.operation.amount);
        let to = transfer.operation.to;
        notice(format_args!(
            "Delivering your earlier transfer of {amount} ether to account {to} ..."
        ));
        operator.deliver(transfer)?;
    }

    for transfer in known {
        outbox.adopt(&transfer);
    }
    Ok(())
}

fn not_sent(problem: impl std::fmt::Display) -> Error {
    Error::new(format_args!("{problem}. Nothing was signed"))
}

fn outcome_unknown(cause: impl std::fmt::Display) -> Error {
    Error::of_kind(
        ErrorKind::TookEffect,
        format!(
            "the outcome of the transfer is unknown: {cause}. The signed transfer is saved, and your next `send` delivers it. Repeat this command: it does not pay twice"
        ),
    )
}

fn report(transfer: &Transfer) -> Report {
    let Operation { from, to, .. } = transfer.operation;
    let amount = Amount(transfer.operation.amount);
    Report::from_parts(
        format!(
            "The operator has accepted {amount} ether from account {from} to account {to}. It counts when a batch contains it."
        ),
        &json!({ "from": from, "to": to, "amount": amount, "nonce": transfer.nonce }),
    )
}
