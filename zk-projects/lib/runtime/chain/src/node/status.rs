//! The search for a transaction's outcome.
//!
//! A missing receipt proves nothing, because the node's index may lag. A transaction counts as
//! replaced only if another one is seen with its nonce, or if a final block has used the nonce.

use alloy_primitives::{B256, Bytes, U64};
use serde_json::json;

use super::Node;
use super::fees::call_object;
use super::journal::{Record, Verdict};
use super::types::{BlockId, FullBlock, MinedTransaction};
use crate::{Error, Finality, Receipt, Result, Transaction};

/// The explanation of [`Status::Undecided`] for the user.
pub(super) const UNDECIDED: &str = "a block that is not final yet has used its nonce";

pub(super) enum Status {
    /// No block has used the nonce. The account's next nonce is given.
    Open {
        next_nonce: u64,
    },
    /// A block has used the nonce, but the outcome is not certain yet.
    Undecided,
    Decided(Outcome),
}

pub(super) struct Outcome {
    pub block: BlockId,
    pub result: Result<Receipt>,
    /// True if another call of a contract has taken the nonce. A user who cancels a transaction
    /// sends one without data.
    pub lost_race: bool,
}

impl Outcome {
    pub(super) fn verdict(&self) -> Verdict {
        Verdict {
            succeeded: self.result.is_ok(),
            block: self.block,
        }
    }
}

pub(super) fn status(node: &Node, record: &Record) -> Result<Status> {
    let next_nonce = node.rpc.nonce(record.sender, "latest")?;
    if next_nonce <= record.nonce {
        return Ok(Status::Open { next_nonce });
    }
    for hash in record.hashes().flatten() {
        if let Some(outcome) = outcome_of(node, record, hash)? {
            return Ok(Status::Decided(outcome));
        }
    }
    let outcome = match find_by_nonce(node, record) {
        // The node has signed it, or the user has raised its fee with another program.
        Ok((_, Some(found))) if is_same_call(&found, &record.transaction) => {
            outcome_of(node, record, found.hash)?
        }
        // Until the block is final, other nodes may keep our transaction for a competing block.
        Ok((block, rival)) => {
            let is_certain = node.network.is_local()
                || block.number <= node.rpc.head(Finality::Finalized)?.number;
            let lost_race = rival.is_some_and(|rival| !rival.input.is_empty());
            is_certain.then(|| replaced(record, block, lost_race))
        }
        // The node has deleted the old state that the search needs.
        Err(Error::Refused { .. }) if record.hashes().all(|hash| hash.is_some()) => {
            let block = node.rpc.head(Finality::Finalized)?.id();
            is_used_at(node, record, block.number)?.then(|| replaced(record, block, false))
        }
        Err(Error::Reorganised) => None,
        Err(error) => return Err(error),
    };
    Ok(outcome.map_or(Status::Undecided, Status::Decided))
}

/// Explains the delay of an open transaction that is not the next one of its account.
pub(super) fn require_no_gap(record: &Record, next_nonce: u64) -> Result<()> {
    if record.nonce == next_nonce {
        return Ok(());
    }
    Err(Error::Other(format!(
        "it waits for an earlier transaction of the account. If that one is lost, replace it with `cast send --nonce {next_nonce} {}`",
        record.sender
    )))
}

fn is_same_call(found: &MinedTransaction, own: &Transaction) -> bool {
    (found.to, found.value, &found.input) == (own.to, own.value, &own.data)
}

fn replaced(record: &Record, block: BlockId, lost_race: bool) -> Outcome {
    Outcome {
        block,
        result: Err(Error::NonceTaken(record.nonce)),
        lost_race,
    }
}

/// Returns the outcome of the transaction `hash`, if the chain contains it.
fn outcome_of(node: &Node, record: &Record, hash: B256) -> Result<Option<Outcome>> {
    let receipt = match node.rpc.receipt(hash)? {
        Some(receipt) if node.rpc.is_canonical(receipt.block())? => receipt,
        _ => return Ok(None),
    };
    let block = receipt.block();
    let result = if receipt.succeeded() {
        Ok(receipt.into())
    } else {
        Err(explain_failure(node, record, hash, block.number))
    };
    Ok(Some(Outcome {
        block,
        result,
        lost_race: false,
    }))
}

/// Repeats a failed transaction as a call, because its receipt does not contain the reason.
fn explain_failure(node: &Node, record: &Record, hash: B256, block: u64) -> Error {
    let call = json!([
        call_object(record.sender, &record.transaction),
        U64::from(block)
    ]);
    match node.rpc.read::<Bytes>("eth_call", call) {
        Err(Error::Reverted { data, .. }) => Error::Reverted {
            data,
            mined: Some(hash),
        },
        _ => Error::Other(format!(
            "transaction {hash} failed in block {block}, and only its gas was paid: it may need a --gas-limit above {}",
            record.gas_limit
        )),
    }
}

fn is_used_at(node: &Node, record: &Record, block: u64) -> Result<bool> {
    Ok(node.rpc.nonce(record.sender, U64::from(block))? > record.nonce)
}

/// Returns the block and the transaction that have used the record's nonce. There is no such
/// transaction if an authorisation has used it (EIP-7702).
fn find_by_nonce(node: &Node, record: &Record) -> Result<(BlockId, Option<MinedTransaction>)> {
    let head = node.rpc.head(Finality::Latest)?.id();
    if !is_used_at(node, record, head.number)? {
        return Err(Error::Reorganised);
    }
    // A binary search that begins with small steps back, because nodes keep only recent states.
    let (mut unused, mut used, mut step) = (0, head.number, 1_u64);
    while used - unused > 1 {
        let probe = used.saturating_sub(step).max(used.midpoint(unused));
        if is_used_at(node, record, probe)? {
            used = probe;
        } else {
            unused = probe;
        }
        step = step.saturating_mul(2);
    }
    let block: Option<FullBlock> = node
        .rpc
        .read("eth_getBlockByNumber", json!([U64::from(used), true]))?;
    let FullBlock { hash, transactions } = block.ok_or(Error::Reorganised)?;
    node.rpc.require_canonical(head)?;
    let has_nonce =
        |found: &MinedTransaction| (found.from, found.nonce) == (record.sender, record.nonce);
    let found = transactions.into_iter().find(has_nonce);
    // While anvil mines a block, it shows the new nonces under the number of the previous one.
    if found.is_none() && used == head.number {
        return Err(Error::Reorganised);
    }
    Ok((BlockId { number: used, hash }, found))
}
