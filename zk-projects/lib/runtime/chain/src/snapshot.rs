//! Reading a chain at one block.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolCall, SolEvent};
use serde::{Deserialize, Serialize};

use crate::{Block, Error, Event, Result, Workload};

/// The block at which a chain is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finality {
    /// The newest block, which a reorganisation may still replace.
    Latest,
    /// The newest block that can no longer be replaced.
    Finalized,
}

/// A deployed contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contract {
    /// The contract's address.
    pub address: Address,
    /// A block before which the contract did not exist. No query for events reaches further back.
    pub first_block: u64,
}

impl From<Address> for Contract {
    fn from(address: Address) -> Self {
        Self {
            address,
            first_block: 0,
        }
    }
}

/// The source of a [`Snapshot`], which documents these methods.
pub(crate) trait State: std::fmt::Debug + Send + Sync {
    fn chain_id(&self) -> u64;
    fn block(&self) -> Block;
    fn now(&self) -> u64;
    fn view(&self, to: Address, data: Bytes) -> Result<Bytes>;
    fn balance(&self, account: Address) -> Result<U256>;
    fn code(&self, account: Address) -> Result<Bytes>;
    fn events(&self, contract: Contract) -> Result<Arc<Vec<Event>>>;
    fn gas_of(&self, event: &Event) -> Result<Option<u64>>;
    fn sender_of(&self, event: &Event) -> Result<Option<Address>>;
    fn estimate_gas(&self, workload: Workload) -> Result<u64>;
    fn gas_price(&self) -> Result<u128>;
    fn surcharge(&self, bytes: u64, gas: u64) -> Result<u128>;
    fn max_gas_limit(&self, gas: u64) -> Result<u64>;
    fn max_gas_price(&self) -> Result<u128>;
}

/// A chain at one block, so that several reads fit together.
///
/// Do not keep it for long: nodes delete the state of old blocks, and keep only their events. Each
/// read may fail with [`Error::NotKnown`] or [`Error::Reorganised`].
#[derive(Debug, Clone)]
pub struct Snapshot(pub(crate) Arc<dyn State>);

impl Snapshot {
    /// Returns the chain's id.
    #[must_use]
    pub fn chain_id(&self) -> u64 {
        self.0.chain_id()
    }

    /// Returns the block at which the chain is read.
    #[must_use]
    pub fn block(&self) -> Block {
        self.0.block()
    }

    /// Returns the expected time of the next block, in seconds since 1970.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.0.now()
    }

    /// Calls a contract without a transaction.
    ///
    /// # Errors
    ///
    /// [`Error::Reverted`] or [`Error::NoContract`], or if the result has another type.
    pub fn view<C: SolCall>(&self, to: Address, call: &C) -> Result<C::Return> {
        let returned = self.0.view(to, call.abi_encode().into())?;
        // A call of an address without code succeeds, as if a verifier had accepted a proof.
        if returned.is_empty() && self.code(to)?.is_empty() {
            return Err(Error::NoContract(to));
        }

        C::abi_decode_returns(&returned).map_err(|_| {
            Error::Other(format!(
                "the contract at {to} gave an invalid answer to {}: check the address",
                C::SIGNATURE
            ))
        })
    }

    /// Returns true if the chain has the precompiles for BLS12-381 (EIP-2537).
    ///
    /// # Errors
    ///
    /// If the chain cannot be read.
    pub fn has_bls12_381(&self) -> Result<bool> {
        // G1ADD of two points at infinity. An empty account would return no data.
        let sum = self
            .0
            .view(Address::with_last_byte(0x0b), [0; 256].into())?;
        Ok(sum[..] == [0; 128])
    }

    /// Returns an account's balance in wei.
    pub fn balance(&self, account: Address) -> Result<U256> {
        self.0.balance(account)
    }

    /// Returns the runtime code at an address.
    pub fn code(&self, account: Address) -> Result<Bytes> {
        self.0.code(account)
    }

    /// Returns all events of a contract up to this block, in order. They are compared with the
    /// contract's state, so the contract must inherit `EventChecksum.sol`.
    pub fn events(&self, contract: Contract) -> Result<Vec<Event>> {
        self.0.events(contract).map(Arc::unwrap_or_clone)
    }

    /// Returns the events of type `E` of a contract up to this block, in order.
    pub fn events_of<E: SolEvent>(&self, contract: Contract) -> Result<Vec<E>> {
        let events = self.0.events(contract)?;
        let decoded = events
            .iter()
            .filter_map(|event| event.decode(contract.address));
        Ok(decoded.collect())
    }

    /// Returns the gas of the transaction that emitted an event. A node is asked for the whole
    /// block if it supports that, so that it does not learn which transaction is the user's.
    pub fn gas_of(&self, event: &Event) -> Result<u64> {
        self.0.gas_of(event)?.ok_or(Error::Reorganised)
    }

    /// Returns the account that paid for the transaction of an event, from the whole block. The
    /// built-in chain does not record it.
    pub fn sender_of(&self, event: &Event) -> Result<Option<Address>> {
        self.0.sender_of(event)
    }

    /// Returns the gas that a workload needs under the chain's current rules.
    pub fn estimate_gas(&self, workload: Workload) -> Result<u64> {
        self.0.estimate_gas(workload)
    }

    /// Returns the current price of gas in wei.
    pub fn gas_price(&self) -> Result<u128> {
        self.0.gas_price()
    }

    /// Returns the [surcharge](crate::Estimate::surcharge) of a call that has this many `bytes` of
    /// incompressible data, and uses `gas`.
    pub fn surcharge(&self, bytes: u64, gas: u64) -> Result<u128> {
        self.0.surcharge(bytes, gas)
    }

    /// Returns the highest gas limit that a transaction gets if it needs `gas`. Its sender must own
    /// up to this limit times [`Self::max_gas_price`], although it pays less.
    pub fn max_gas_limit(&self, gas: u64) -> Result<u64> {
        self.0.max_gas_limit(gas)
    }

    /// Returns the highest price of gas that a transaction would offer now, in wei.
    pub fn max_gas_price(&self) -> Result<u128> {
        self.0.max_gas_price()
    }
}

/// Returns the time of this computer's clock, in seconds since 1970.
pub(crate) fn clock() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}
