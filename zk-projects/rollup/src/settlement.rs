//! The first settlement of a rollup with recursive proofs, and its replay on a chain in memory.

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolCall, SolValue};
use smart_contracts::abi::Aggregator::settleCall;
use smart_contracts::abi::Rollup::{openCall, submitCall};
use smart_contracts::contracts::{AGGREGATOR, ROLLUP};
use smart_contracts::evm::{Block, CallError, Evm};

use crate::operation::Operation;

/// Number of operations in a batch that is aggregated.
pub const BATCH_SIZE: usize = 2;
/// The account that may settle in a [`Replay`].
pub const OPERATOR: Address = Address::repeat_byte(7);

const VERIFIER: Address = Address::repeat_byte(8);
/// In seconds. The proof does not depend on it.
const EXIT_DELAY: u32 = 86_400;

/// A full aggregate for a new rollup on a local chain. All its requests open accounts.
#[derive(Clone)]
pub struct Settlement {
    /// The deployed code of the aggregate's verifier.
    pub verifier: Bytes,
    /// The operator's transaction.
    pub call: settleCall,
}

/// A rollup whose deposits wait for a [`Settlement`].
#[derive(Clone)]
pub struct Replay {
    /// The chain with all three contracts.
    pub chain: Evm,
    /// The address of `Aggregator.sol`.
    pub aggregator: Address,
}

impl Settlement {
    /// Returns the settlement of the walkthrough in `aggregation.md`, which has a development key.
    /// `systems/halo2/tests/all/rollup.rs` ties it to the circuits, and says how to replace it.
    #[must_use]
    pub fn stored() -> Self {
        let bytes = |text: &str| -> Bytes { text.trim().parse().expect("the file is hexadecimal") };
        let calldata = bytes(include_str!("../stored/settle.hex"));
        Self {
            verifier: bytes(include_str!("../stored/verifier.hex")),
            call: settleCall::abi_decode(&calldata).expect("the file is a call of `settle`"),
        }
    }

    /// Returns the batches, in their order.
    ///
    /// # Panics
    ///
    /// If the transaction contains another call than `Rollup.submit`.
    #[must_use]
    pub fn batches(&self) -> Vec<submitCall> {
        let decode = |data: &Bytes| submitCall::abi_decode(data).expect("a call of `submit`");
        self.call.calls.iter().map(decode).collect()
    }

    /// Deploys the contracts on a new chain, and repeats the deposits.
    ///
    /// # Errors
    ///
    /// If a contract refuses the verifier or a deposit.
    pub fn replay(&self) -> Result<Replay, CallError> {
        let at_time = |timestamp| Block {
            number: 1,
            timestamp,
        };
        let mut chain = Evm::new(chain::Network::LOCAL.0, at_time(1));
        chain.put_code(VERIFIER, self.verifier.clone());

        let arguments = (VERIFIER, OPERATOR, self.call.calls.len() as u64).abi_encode();
        let aggregator = chain
            .deploy(OPERATOR, &AGGREGATOR.creation_code(), &arguments)?
            .created;

        // The signatures name the rollup's address, so run the constructor at that address.
        let rollup = self.call.rollup;
        let arguments = (aggregator, aggregator, BATCH_SIZE as u64, EXIT_DELAY).abi_encode();
        chain.put_code(rollup, [ROLLUP.creation_code(), arguments].concat().into());
        let constructed = chain.send(OPERATOR, rollup, U256::ZERO, Bytes::new())?;
        chain.put_code(rollup, constructed.returned);

        for request in self.batches().into_iter().flat_map(|batch| batch.waiting) {
            let wei = U256::from(Operation::from_word(request.operation).amount);
            chain.set_block(at_time(request.time));
            chain.fund(request.sender, wei);
            chain.call(request.sender, rollup, wei, &openCall { key: request.key })?;
        }
        Ok(Replay { chain, aggregator })
    }
}

impl Replay {
    /// Sends a settlement as the operator, and returns its gas.
    ///
    /// # Errors
    ///
    /// If a contract refuses it.
    pub fn settle(&mut self, call: &settleCall) -> Result<u64, CallError> {
        Ok(self
            .chain
            .call(OPERATOR, self.aggregator, U256::ZERO, call)?
            .gas)
    }
}
