//! Snapshots of a node, and waiting for finality.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_primitives::{Address, Bytes, U64, U128, U256};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::progress::{self, notice};
use super::types::{Header, MinedReceipt};
use super::{Node, events};
use crate::snapshot::{State, clock};
use crate::{Block, Contract, Error, Event, Finality, Result, Snapshot};

/// Time without a new block after which a local node seems to mine only on demand.
const LOCAL_PATIENCE: Duration = Duration::from_secs(15);

pub(super) fn snapshot(node: &Node, finality: Finality) -> Result<Snapshot> {
    Ok(Snapshot(Arc::new(NodeAtBlock {
        header: node.rpc.head(finality)?,
        node: node.clone(),
        events: Mutex::default(),
    })))
}

#[derive(Debug)]
struct NodeAtBlock {
    node: Node,
    header: Header,
    events: Mutex<HashMap<Address, Arc<Vec<Event>>>>,
}

impl NodeAtBlock {
    /// Reads the state at this block. Its hash names the block (EIP-1898), because its number would
    /// name another one after a reorganisation.
    fn read<T: DeserializeOwned>(&self, method: &'static str, subject: &Value) -> Result<T> {
        let rpc = &self.node.rpc;
        let read = || rpc.read(method, json!([subject, {"blockHash": self.header.hash}]));
        match read() {
            Err(Error::Refused { .. }) => {
                // One of a provider's nodes may not have the block yet.
                self.node.pause(Duration::MAX);
                rpc.require_canonical(self.header.id())?;
                read()
            }
            // A request that reaches anvil while it mines gets the state of the new block.
            Ok(_) | Err(Error::Reverted { .. }) if self.is_behind_local_node()? => read(),
            other => other,
        }
    }

    fn is_behind_local_node(&self) -> Result<bool> {
        let Node { network, rpc, .. } = &self.node;
        Ok(network.is_local() && rpc.number("eth_blockNumber", json!([]))? > self.header.number)
    }
}

impl State for NodeAtBlock {
    fn chain_id(&self) -> u64 {
        self.node.network.0
    }

    fn block(&self) -> Block {
        Block {
            number: self.header.number,
            timestamp: self.header.timestamp,
        }
    }

    fn now(&self) -> u64 {
        clock().max(self.header.timestamp)
    }

    fn view(&self, to: Address, data: Bytes) -> Result<Bytes> {
        self.read("eth_call", &json!({"to": to, "data": data}))
    }

    fn balance(&self, account: Address) -> Result<U256> {
        self.read("eth_getBalance", &json!(account))
    }

    fn code(&self, account: Address) -> Result<Bytes> {
        self.read("eth_getCode", &json!(account))
    }

    fn events(&self, contract: Contract) -> Result<Arc<Vec<Event>>> {
        let mut known = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(events) = known.get(&contract.address) {
            return Ok(Arc::clone(events));
        }
        let events = Arc::new(events::read(&self.node, contract, self.header.id())?);
        known.insert(contract.address, Arc::clone(&events));
        Ok(events)
    }

    fn gas_of(&self, event: &Event) -> Result<Option<u64>> {
        let rpc = &self.node.rpc;
        let block = json!([U64::from(event.block)]);
        let receipt = match rpc.read::<Option<Vec<MinedReceipt>>>("eth_getBlockReceipts", block) {
            // Hardhat lacks the method.
            Err(Error::Refused { .. }) => rpc.receipt(event.transaction)?,
            all => all?
                .into_iter()
                .flatten()
                .find(|one| one.transaction_hash == event.transaction),
        };
        Ok(receipt.map(|receipt| receipt.gas_used))
    }

    fn gas_price(&self) -> Result<u128> {
        Ok(self.node.rpc.read::<U128>("eth_gasPrice", json!([]))?.to())
    }
}

pub(super) fn wait_until_final(node: &Node, block: u64) -> Result<()> {
    let number = |finality| node.rpc.head(finality).map(|header| header.number);
    let first = number(Finality::Finalized)?;
    if first >= block {
        return Ok(());
    }
    let (patience, duration, remedy) = if node.network.is_local() {
        (
            node.options.timeout.min(LOCAL_PATIENCE),
            "anvil needs up to 64 more blocks, which `cast rpc anvil_mine 64` mines at once",
            "run `cast rpc anvil_mine 64`, or use anvil with `--block-time 1 --slots-in-an-epoch 1`",
        )
    } else {
        (
            node.options.timeout,
            "this usually takes 13 to 20 minutes",
            "check that the node is in sync",
        )
    };
    notice(format_args!(
        "Waiting until block {block} is final: {duration}."
    ));
    let bar = progress::bar("waiting for finality", block - first);
    let (mut head, mut grew) = (0, Instant::now());
    while grew.elapsed() <= patience {
        node.pause(Duration::MAX);
        let (latest, finalized) = (number(Finality::Latest)?, number(Finality::Finalized)?);
        if finalized >= block {
            return Ok(());
        }
        bar.set_position(finalized.saturating_sub(first));
        if latest != head {
            (head, grew) = (latest, Instant::now());
        }
    }
    Err(Error::Other(format!(
        "block {block} is not final, and the node has had no new block for {} s: {remedy}",
        patience.as_secs()
    )))
}
