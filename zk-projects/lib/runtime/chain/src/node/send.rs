//! Signing a transaction, broadcasting it, and waiting for its outcome.
//!
//! A transaction keeps its nonce, so it can be broadcast any number of times. It gets a new nonce
//! only if the old signature can never take effect: another transaction has the nonce for good. A
//! provider's error proves nothing: it may have given the transaction to several nodes, and passed
//! on only the last reply.

use std::mem;
use std::time::Instant;

use alloy_consensus::TxEip1559;
use alloy_primitives::{B256, U64, U128, keccak256};
use serde::de::IgnoredAny;
use serde_json::json;

use super::answer::Answer;
use super::fees::{Fees, Market, call_object};
use super::journal::{Attempt, Entry, Record};
use super::origin::Origin;
use super::progress::{self, notice};
use super::status::{Status, TransactionOutcome, require_no_gap, status};
use super::types::BlockId;
use super::{Node, settle};
use crate::{Error, Finality, Prepared, Receipt, Result, Signer};

/// Words in the errors of a node that already has the transaction.
const ALREADY_KNOWN: &[&str] = &[
    "already known",
    "alreadyknown",
    "already imported",
    "known transaction",
];
/// Words in the errors for a transaction that this node will never take.
const INVALID: &[&str] = &[
    "gas limit",
    "intrinsic gas",
    "oversized",
    "no signer",
    "unknown account",
    "method not found",
    "unsupported method",
    "does not exist/is not available",
    "not supported",
];
/// Words in the errors for a transaction that offers more than the sender has, or the node allows.
const TOO_EXPENSIVE: &[&str] = &["funds", "configured cap"];

/// Gives a transaction a nonce, writes it to the journal, and broadcasts it.
pub(super) fn start(node: &Node, prepared: &Prepared) -> Result<Entry> {
    let sender = prepared.signer.address();
    let what = &prepared.transaction.what;

    let finalized = node.head(Finality::Finalized)?.id();
    // The journal stays locked until the end, so no other command in this directory picks the same
    // nonce.
    let journal = node.journal()?;
    let nonce = journal.free_nonce(sender, node.pending_nonce(sender)?)?;
    if let Some(fixed) = prepared.transaction.nonce.filter(|fixed| *fixed != nonce) {
        return Err(Error::NonceTaken(fixed));
    }

    let mut entry = journal.add(new_record(node, prepared, nonce, finalized))?;

    // A node that has the key, like that of a local chain, is the only one behind its URL.
    let is_single_node = node.network.is_local() || entry.record.attempt.signed.is_none();
    let sent = broadcast(node, &mut entry);
    if let Err(error) = sent
        && is_single_node
        && error.refusal_contains(INVALID)
    {
        let removed = journal.remove(&entry);
        removed.map_err(|error| Error::unknown(what, error))?;

        let remedy = match entry.record.attempt.signed {
            Some(_) => "",
            None => ": --unlocked needs a node that has the key of --from",
        };
        return Err(Error::Other(format!("{error}. Nothing was sent{remedy}")));
    }

    // After any other error, the transaction may be on its way.
    if let Some(hash) = entry.record.hash() {
        notice(format_args!("Sending {what}: transaction {hash}"));
    }
    Ok(entry)
}

fn new_record(node: &Node, prepared: &Prepared, nonce: u64, finalized: BlockId) -> Record {
    let mut record = Record {
        transaction: prepared.transaction.clone(),
        sender: prepared.signer.address(),
        nonce,
        gas_limit: prepared.estimate.gas_limit,
        absent_until: finalized.number,
        origin: Some(Origin::new(&node.rpc, finalized)),
        is_withheld: false,
        attempt: Attempt::default(),
        earlier: Vec::new(),
        is_refused: false,
        reported: None,
        was_undone: false,
    };

    let fees = Fees {
        max: prepared.estimate.max_gas_price,
        tip: prepared.estimate.tip,
    };
    record.attempt = sign(node, &prepared.signer, &record, fees);
    record
}

fn sign(node: &Node, signer: &Signer, record: &Record, fees: Fees) -> Attempt {
    let signed = signer.sign(TxEip1559 {
        chain_id: node.network.0,
        nonce: record.nonce,
        gas_limit: record.gas_limit,
        max_fee_per_gas: fees.max,
        max_priority_fee_per_gas: fees.tip,
        to: record.transaction.to.into(),
        value: record.transaction.value,
        input: record.transaction.data.clone(),
        ..TxEip1559::default()
    });
    Attempt {
        fees,
        hash: signed.as_ref().map(keccak256),
        signed,
    }
}

/// Sends the current attempt once.
fn broadcast(node: &Node, entry: &mut Entry) -> Result<()> {
    let record = &mut entry.record;
    let repetitions = 0;
    let reply = if let Some(signed) = &record.attempt.signed {
        node.rpc
            .call::<B256>("eth_sendRawTransaction", json!([signed]), repetitions)
    } else {
        let mut call = call_object(record.sender, &record.transaction);
        call["chainId"] = json!(U64::from(node.network.0));
        call["nonce"] = json!(U64::from(record.nonce));
        call["gas"] = json!(U64::from(record.gas_limit));
        call["maxFeePerGas"] = json!(U128::from(record.attempt.fees.max));
        call["maxPriorityFeePerGas"] = json!(U128::from(record.attempt.fees.tip));
        node.rpc
            .call("eth_sendTransaction", json!([call]), repetitions)
    };

    match reply {
        Ok(Answer::Known(hash)) if record.hash().is_none() => {
            record.attempt.hash = Some(hash);
            entry.save()
        }
        Err(error) if !error.refusal_contains(ALREADY_KNOWN) => Err(error),
        _ => Ok(()),
    }
}

fn is_known_to_node(node: &Node, record: &Record) -> Result<bool> {
    let Some(hash) = record.hash() else {
        return Ok(false);
    };

    let found = node.rpc.ask("eth_getTransactionByHash", json!([hash]))?;
    Ok(matches!(found, Answer::Known(IgnoredAny)))
}

/// Returns whether the transaction of an earlier command was certainly meant for this chain.
pub(super) fn belongs_here(node: &Node, record: &Record) -> Result<bool> {
    match record.origin {
        _ if node.options.rebroadcast => Ok(true),
        // Each local chain has its own journal.
        _ if node.network.is_local() => Ok(true),
        Some(origin) if origin.matches(&node.rpc)? => Ok(true),
        _ => is_known_to_node(node, record),
    }
}

/// Broadcasts an open transaction again, unless the node has it.
pub(super) fn resend(node: &Node, entry: &mut Entry) -> Result<()> {
    if is_known_to_node(node, &entry.record)? {
        return Ok(());
    }

    // A reorganisation may have removed the contract.
    let head = node.head(Finality::Latest)?.id();
    let checked = node.rpc.require_contract(entry.record.transaction.to, head);
    let sent = checked.and_then(|()| broadcast(node, entry));

    let is_refused = sent.as_ref().is_err_and(|error| {
        matches!(error, Error::NoContract(_))
            || error.refusal_contains(TOO_EXPENSIVE)
            || error.refusal_contains(INVALID)
    });
    if entry.record.is_refused != is_refused {
        entry.record.is_refused = is_refused;
        entry.save()?;
    }
    sent
}

/// Broadcasts an open transaction again, with a higher fee if the price of gas has risen.
pub(super) fn speed_up(node: &Node, signer: &Signer, entry: &mut Entry) -> Result<()> {
    let raised = Market::read(node)?.raise(entry.record.attempt.fees, node.options.gas_price);
    let Some(fees) = raised.filter(|_| signer.address() == entry.record.sender) else {
        return resend(node, entry);
    };

    // The old attempt may still get into a block, so its hash stays in the record.
    let attempt = sign(node, signer, &entry.record, fees);
    let old = mem::replace(&mut entry.record.attempt, attempt);
    entry.record.earlier.push(old.hash);

    let sent = entry.save().and_then(|()| resend(node, entry));
    match &sent {
        Ok(()) => notice(format_args!(
            "Gas has become more expensive: raised the fee of {}.",
            entry.record.transaction.what
        )),
        // The sender may be unable to pay the new fee, but able to pay the old one later. If a node
        // has taken the new attempt nevertheless, the search by nonce finds it.
        Err(error) if error.refusal_contains(TOO_EXPENSIVE) => {
            entry.record.earlier.pop();
            entry.record.attempt = old;
            entry.save()?;
        }
        Err(_) => {}
    }
    sent
}

/// Speeds up an open transaction, and also the abandoned ones behind which it waits.
fn speed_up_queue(node: &Node, signer: &Signer, entry: &mut Entry, next_nonce: u64) -> Result<()> {
    let earlier_nonces = next_nonce..entry.record.nonce;
    if earlier_nonces.is_empty() {
        return speed_up(node, signer, entry);
    }

    let journal = node.journal()?;
    for other in journal.abandoned()? {
        let mut other = other?;
        let record = &other.record;
        if record.sender == entry.record.sender
            && earlier_nonces.contains(&record.nonce)
            && !record.is_given_up()
            && belongs_here(node, record)?
        {
            // Its failure is reported when it is settled.
            let _ = speed_up(node, signer, &mut other);
        }
    }

    speed_up(node, signer, entry)?;
    require_no_gap(&entry.record, next_nonce)
}

/// Waits for the outcome of a transaction. The only error is [`Error::Unknown`].
pub(super) fn follow(
    node: &Node,
    signer: &Signer,
    entry: &mut Entry,
) -> Result<TransactionOutcome> {
    let spinner = progress::spinner();
    let mut progressed_at = Instant::now();
    let mut resent_at = Instant::now();
    let mut most_confirmations = 0;
    // The cause that the error names after a timeout.
    let mut obstacle = None;

    loop {
        match status(node, entry) {
            Ok(Status::Decided(outcome)) => {
                let seen = confirmations(node, &outcome);
                if seen >= node.options.confirmations {
                    return Ok(*outcome);
                }

                if seen > most_confirmations {
                    most_confirmations = seen;
                    progressed_at = Instant::now();
                }
                obstacle = Some(format!(
                    "it has {seen} of {} confirmations",
                    node.options.confirmations
                ));
            }
            Ok(Status::Open { next_nonce }) if resent_at.elapsed() > node.network.block_time() => {
                let resent = speed_up_queue(node, signer, entry, next_nonce);
                obstacle = resent.err().map(|error| error.to_string());
                resent_at = Instant::now();
            }
            Ok(Status::Open { .. }) => {}
            Ok(Status::Undecided(reason)) => obstacle = Some(reason),
            Err(error) => obstacle = Some(error.to_string()),
        }

        if progressed_at.elapsed() > node.options.timeout {
            let seconds = node.options.timeout.as_secs();
            let cause =
                obstacle.unwrap_or_else(|| format!("it is not in a block after {seconds} s"));
            return Err(Error::unknown(&entry.record.transaction.what, cause));
        }

        spinner.tick();
        node.pause(progressed_at.elapsed());
    }
}

/// Returns a lower bound for the number of blocks that confirm an outcome, including its own.
fn confirmations(node: &Node, outcome: &TransactionOutcome) -> u64 {
    // One confirmation needs no request.
    if node.options.confirmations <= 1 {
        return 1;
    }

    match node.head(Finality::Latest) {
        Ok(head) => head.number.saturating_sub(outcome.verdict.block.number) + 1,
        Err(_) => 1,
    }
}

/// Waits for the outcome of this command's transaction. If another call has taken its nonce, sends
/// it again with a new one, unless the nonce is fixed.
pub(super) fn finish(node: &Node, prepared: &Prepared, mut entry: Entry) -> Result<Receipt> {
    loop {
        let outcome = follow(node, &prepared.signer, &mut entry)?;
        if !outcome.lost_race || prepared.transaction.nonce.is_some() {
            settle::keep_until_reported(node, entry, outcome.verdict);
            return outcome.result;
        }

        node.journal()?.remove(&entry)?;
        notice(format_args!(
            "Another transaction of the account has used nonce {}: trying the next one.",
            entry.record.nonce
        ));
        entry = start(node, prepared)?;
    }
}
