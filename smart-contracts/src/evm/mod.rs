//! A local EVM: one chain in memory, which can be saved in a directory.
//!
//! # What it is
//!
//! [`Evm`] runs contracts on revm with the rules of one pinned hard fork ([`HARD_FORK`]). The
//! tests of the contracts use it, and so does `zk-prove`, whose commands save the chain in a
//! directory and load it again ([`Evm::save`], [`Evm::load`]).
//!
//! # What it guarantees
//!
//! Contracts run and use gas as on Ethereum's mainnet. Chain id, block number and timestamp are
//! arguments, and there are no random numbers, so the same calls give the same addresses, events
//! and state. Saving replaces an earlier chain completely or not at all.
//!
//! # Limits
//!
//! There are no signatures, no mempool and no consensus: the caller chooses the sender. Gas is
//! free, so that balances in tests are exact, but the gas used is reported. The chain is not
//! encrypted: anyone who can read the directory can read it.
//!
//! # How it works
//!
//! ```text
//! let mut chain = Evm::new(31337, Block { number: 1, timestamp: 1_700_000_000 });
//! chain.fund(alice, ether);
//! let mixer = chain.deploy(alice, creation_code, &constructor_arguments)?.created;
//! let receipt = chain.call(alice, mixer, value, &depositCall { commitment })?;    // one transaction, events in the receipt
//! let root = chain.view(alice, mixer, &rootCall {})?;                            // changes nothing
//! ```

mod file;

pub use file::ChainFileError;

use std::collections::BTreeMap;
use std::fmt::Debug;

use alloy_primitives::{Address, B256, Bytes, Log, TxKind, U256, keccak256};
use alloy_sol_types::{SolCall, SolError, SolEvent};
use revm::context::result::{ExecutionResult, Output, ResultAndState};
use revm::context::{BlockEnv, Context, TxEnv};
use revm::database::{CacheDB, EmptyDB};
use revm::interpreter::gas::calculate_initial_tx_gas;
use revm::primitives::hardfork::SpecId;
use revm::state::AccountInfo;
use revm::{DatabaseCommit, DatabaseRef, ExecuteEvm, MainBuilder, MainContext};
use serde::{Deserialize, Serialize};

/// The hard fork of Ethereum whose rules the chain follows.
pub const HARD_FORK: SpecId = SpecId::OSAKA;

/// Maximum gas of one transaction, as set by EIP-7825.
pub const GAS_LIMIT: u64 = 1 << 24;

/// The properties of a block that a contract can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// Number of the block, which contracts read as `block.number`.
    pub number: u64,
    /// Time of the block in seconds since 1970, which contracts read as `block.timestamp`.
    pub timestamp: u64,
}

/// An event that a contract emitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Number of the block that contains the event.
    pub block: u64,
    /// Hash of that block on a node. It is zero on an [`Evm`], which never replaces a block.
    #[serde(skip)]
    pub block_hash: B256,
    /// Hash of the transaction that emitted the event.
    pub transaction: B256,
    /// The contract that emitted the event, and the event's topics and data.
    #[serde(flatten)]
    pub log: Log,
}

impl Event {
    /// Returns the decoded event, if it has the type `E` and `contract` emitted it.
    #[must_use]
    pub fn decode<E: SolEvent>(&self, contract: Address) -> Option<E> {
        if self.log.address != contract {
            return None;
        }
        E::decode_log(&self.log).ok().map(|decoded| decoded.data)
    }
}

/// The result of a successful transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt<T = Bytes> {
    /// A hash of the sender and the nonce, which identifies the transaction.
    pub hash: B256,
    /// The value that the contract returned.
    pub returned: T,
    /// Gas that the sender pays for, after refunds.
    pub gas: u64,
    /// Gas of the execution alone: without refunds, and without the base cost and the data cost of
    /// a transaction.
    pub execution_gas: u64,
    /// Events of this transaction, in order.
    pub events: Vec<Event>,
    /// Address of the contract that the transaction created; the zero address for a call.
    pub created: Address,
}

/// Reasons why a transaction fails. A failed transaction changes nothing except the sender's nonce.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The contract reverted.
    #[error("{}", crate::contracts::describe_revert(.data))]
    Reverted {
        /// The contract's ABI-encoded error.
        data: Bytes,
        /// Gas that the transaction used.
        gas: u64,
    },
    /// The execution stopped with an error of the EVM, such as "out of gas" or "invalid
    /// instruction".
    #[error("the EVM stopped the transaction: {reason}")]
    Halted {
        /// The EVM's name for the error.
        reason: String,
        /// Gas that the transaction used.
        gas: u64,
    },
    /// The transaction could not start. For example, the sender cannot pay the value, or the code
    /// is too large.
    #[error("transaction refused: {reason}")]
    InvalidTransaction {
        /// The EVM's name for the error.
        reason: String,
    },
    /// The returned data does not have the declared type. For example, the address has no code, or
    /// the code of another contract.
    #[error("the contract returned 0x{}, which does not match the declared return type", alloy_primitives::hex::encode(.data))]
    UnexpectedReturnData {
        /// The returned data.
        data: Bytes,
    },
}

/// Asserts that a contract reverted with a custom error, for tests.
///
/// # Panics
///
/// If the transaction took effect, or failed in another way.
#[track_caller]
pub fn assert_reverts<T>(outcome: Result<T, CallError>, expected: &(impl SolError + Debug)) {
    match outcome {
        Ok(_) => panic!("the call succeeded; expected {expected:?}"),
        Err(CallError::Reverted { data, .. }) if data == expected.abi_encode() => {}
        Err(error) => panic!("{error}; expected {expected:?}"),
    }
}

/// A local chain in memory.
#[derive(Debug, Clone)]
pub struct Evm {
    state: CacheDB<EmptyDB>,
    hard_fork: SpecId,
    chain_id: u64,
    block: Block,
    events: Vec<Event>,
    /// The gas of each successful transaction, by its hash.
    gas: BTreeMap<B256, u64>,
}

impl Evm {
    /// Creates an empty chain.
    #[must_use]
    pub fn new(chain_id: u64, block: Block) -> Self {
        Self {
            state: CacheDB::default(),
            hard_fork: HARD_FORK,
            chain_id,
            block,
            events: Vec::new(),
            gas: BTreeMap::new(),
        }
    }

    /// Applies the rules of another hard fork from now on, for tests. The choice is not saved.
    pub fn set_hard_fork(&mut self, hard_fork: SpecId) {
        self.hard_fork = hard_fork;
    }

    /// Returns the chain's id, which contracts read as `block.chainid`.
    #[must_use]
    pub fn chain_id(&self) -> u64 {
        self.chain_id
    }

    /// Returns the block of the next transaction.
    #[must_use]
    pub fn block(&self) -> Block {
        self.block
    }

    /// Sets the block of the next transactions.
    pub fn set_block(&mut self, block: Block) {
        self.block = block;
    }

    /// Moves the time of the next transactions forward by `seconds`.
    pub fn skip_time(&mut self, seconds: u64) {
        self.block.timestamp += seconds;
    }

    /// Returns all events of the chain in order.
    #[must_use]
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Returns the events of type `E` that `contract` emitted, decoded, in order.
    pub fn events_of<E: SolEvent>(&self, contract: Address) -> impl Iterator<Item = E> + '_ {
        self.events
            .iter()
            .filter_map(move |event| event.decode(contract))
    }

    /// Returns the gas that the sender of a successful transaction paid for.
    #[must_use]
    pub fn gas_of(&self, transaction: B256) -> Option<u64> {
        self.gas.get(&transaction).copied()
    }

    /// Returns the nonce of an account's next transaction.
    #[must_use]
    pub fn nonce(&self, account: Address) -> u64 {
        self.info(account).nonce
    }

    /// Returns an account's balance in wei.
    #[must_use]
    pub fn balance(&self, account: Address) -> U256 {
        self.info(account).balance
    }

    /// Adds wei to an account.
    pub fn fund(&mut self, account: Address, wei: U256) {
        let mut info = self.info(account);
        info.balance += wei;
        self.state.insert_account_info(account, info);
    }

    /// Sets the runtime code at an address without running a constructor, for tests.
    pub fn put_code(&mut self, account: Address, code: Bytes) {
        let code = revm::bytecode::Bytecode::new_raw(code);
        let info = self.info(account).with_code(code);
        self.state.insert_account_info(account, info);
    }

    /// Sets a storage slot of a contract directly, so that tests can skip many transactions.
    pub fn set_storage(&mut self, account: Address, slot: U256, value: U256) {
        let Ok(()) = self.state.insert_account_storage(account, slot, value);
    }

    /// Returns the chain with another id, like a chain after a fork.
    #[must_use]
    pub fn with_chain_id(self, chain_id: u64) -> Self {
        Self { chain_id, ..self }
    }

    /// Returns the runtime code at an address.
    #[must_use]
    pub fn code(&self, account: Address) -> Bytes {
        let Ok(code) = self.state.code_by_hash_ref(self.info(account).code_hash);
        code.original_bytes()
    }

    /// Deploys a contract. The receipt contains the contract's address.
    ///
    /// # Errors
    ///
    /// [`CallError`], except [`CallError::UnexpectedReturnData`].
    pub fn deploy(
        &mut self,
        from: Address,
        creation_code: &[u8],
        constructor_arguments: &[u8],
    ) -> Result<Receipt, CallError> {
        let code = [creation_code, constructor_arguments].concat();
        self.transact(from, TxKind::Create, U256::ZERO, code.into(), GAS_LIMIT)
    }

    /// Sends a transaction that calls `to` with `value` wei.
    ///
    /// # Errors
    ///
    /// [`CallError`]. The state is then unchanged, except for the sender's nonce.
    pub fn call<C: SolCall>(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        call: &C,
    ) -> Result<Receipt<C::Return>, CallError> {
        let receipt = self.send(from, to, value, call.abi_encode().into())?;
        let returned = decode::<C>(&receipt.returned)?;
        Ok(Receipt {
            hash: receipt.hash,
            returned,
            gas: receipt.gas,
            execution_gas: receipt.execution_gas,
            events: receipt.events,
            created: receipt.created,
        })
    }

    /// Sends a transaction with raw data.
    ///
    /// # Errors
    ///
    /// [`CallError`], except [`CallError::UnexpectedReturnData`].
    pub fn send(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        data: Bytes,
    ) -> Result<Receipt, CallError> {
        self.send_with_gas(from, to, value, data, GAS_LIMIT)
    }

    /// Sends a transaction with raw data and a gas limit.
    ///
    /// # Errors
    ///
    /// [`CallError`], except [`CallError::UnexpectedReturnData`].
    pub fn send_with_gas(
        &mut self,
        from: Address,
        to: Address,
        value: U256,
        data: Bytes,
        gas_limit: u64,
    ) -> Result<Receipt, CallError> {
        self.transact(from, TxKind::Call(to), value, data, gas_limit)
    }

    /// Calls `to` without changing the state of the chain.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub fn view<C: SolCall>(
        &self,
        from: Address,
        to: Address,
        call: &C,
    ) -> Result<C::Return, CallError> {
        decode::<C>(&self.view_raw(from, to, call.abi_encode().into())?)
    }

    /// Calls `to` with raw data, without changing the state of the chain.
    ///
    /// # Errors
    ///
    /// [`CallError`], except [`CallError::UnexpectedReturnData`].
    pub fn view_raw(&self, from: Address, to: Address, data: Bytes) -> Result<Bytes, CallError> {
        let transaction = self.transaction(from, TxKind::Call(to), U256::ZERO, data, GAS_LIMIT)?;
        let receipt = self.receipt(B256::ZERO, self.execute(transaction)?.result, 0)?;
        Ok(receipt.returned)
    }

    fn info(&self, account: Address) -> AccountInfo {
        let Ok(info) = self.state.basic_ref(account);
        info.unwrap_or_default()
    }

    fn transact(
        &mut self,
        from: Address,
        kind: TxKind,
        value: U256,
        data: Bytes,
        gas_limit: u64,
    ) -> Result<Receipt, CallError> {
        // The gas that is due before any code runs. The zeros say that the transaction has no
        // access list and no authorisations.
        let intrinsic =
            calculate_initial_tx_gas(self.hard_fork, &data, kind.is_create(), 0, 0, 0, None);
        let transaction = self.transaction(from, kind, value, data, gas_limit)?;
        let hash = keccak256([from.as_slice(), &transaction.nonce.to_be_bytes()].concat());

        let outcome = self.execute(transaction)?;
        // Commit before looking at the result: a failed transaction also uses its nonce.
        self.state.commit(outcome.state);

        let receipt = self.receipt(hash, outcome.result, intrinsic.initial_total_gas())?;
        self.gas.insert(hash, receipt.gas);
        self.events.extend(receipt.events.iter().cloned());
        Ok(receipt)
    }

    fn transaction(
        &self,
        from: Address,
        kind: TxKind,
        value: U256,
        data: Bytes,
        gas_limit: u64,
    ) -> Result<TxEnv, CallError> {
        TxEnv::builder()
            .caller(from)
            .kind(kind)
            .value(value)
            .data(data)
            .nonce(self.info(from).nonce)
            .gas_limit(gas_limit)
            .chain_id(Some(self.chain_id))
            .build()
            .map_err(|error| CallError::InvalidTransaction {
                reason: format!("{error:?}"),
            })
    }

    /// Executes a transaction without changing the state.
    fn execute(&self, transaction: TxEnv) -> Result<ResultAndState, CallError> {
        let block = BlockEnv {
            number: U256::from(self.block.number),
            timestamp: U256::from(self.block.timestamp),
            gas_limit: u64::MAX,
            ..BlockEnv::default()
        };
        let mut evm = Context::mainnet()
            .with_db(CacheDB::new(&self.state))
            .with_block(block)
            .modify_cfg_chained(|cfg| {
                cfg.set_spec_and_mainnet_gas_params(self.hard_fork);
                cfg.chain_id = self.chain_id;
            })
            .build_mainnet();

        evm.transact(transaction)
            .map_err(|error| CallError::InvalidTransaction {
                reason: error.to_string(),
            })
    }

    fn receipt(
        &self,
        hash: B256,
        result: ExecutionResult,
        intrinsic: u64,
    ) -> Result<Receipt, CallError> {
        let gas = result.tx_gas_used();
        match result {
            ExecutionResult::Success {
                gas: spent,
                logs,
                output,
                ..
            } => {
                let block = self.block.number;
                let events = logs.into_iter().map(|log| Event {
                    block,
                    block_hash: B256::ZERO,
                    transaction: hash,
                    log,
                });
                let created = match &output {
                    Output::Create(_, address) => address.unwrap_or_default(),
                    Output::Call(_) => Address::ZERO,
                };

                Ok(Receipt {
                    hash,
                    returned: output.into_data(),
                    gas,
                    execution_gas: spent.total_gas_spent() - intrinsic,
                    events: events.collect(),
                    created,
                })
            }
            ExecutionResult::Revert { output, .. } => {
                Err(CallError::Reverted { data: output, gas })
            }
            ExecutionResult::Halt { reason, .. } => Err(CallError::Halted {
                reason: format!("{reason:?}"),
                gas,
            }),
        }
    }
}

fn decode<C: SolCall>(returned: &Bytes) -> Result<C::Return, CallError> {
    C::abi_decode_returns(returned).map_err(|_| CallError::UnexpectedReturnData {
        data: returned.clone(),
    })
}
