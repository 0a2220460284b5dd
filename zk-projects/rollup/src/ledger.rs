//! The accounts and the queue of a rollup, rebuilt from the events of its contract. This needs
//! nothing from the operator.

use std::collections::BTreeSet;

use alloy_primitives::{Address, Bytes};
use ark_bn254::Fr;
use smart_contracts::abi::Rollup::{self, Request};
use smart_contracts::evm::{CallError, Evm};
use smart_contracts::words::{number, word};

use crate::operation::{Operation, Order};
use crate::state::{Accounts, State};
use crate::statement::Steps;

/// The public state of a rollup.
#[derive(Debug, Clone)]
pub struct Ledger {
    /// The address of the contract.
    pub contract: Address,
    /// The number that makes signatures valid only for this contract.
    pub domain: Fr,
    /// The contract's current root.
    pub root: Fr,
    /// Number of places of a batch.
    pub batch_size: usize,
    /// Seconds that a request may wait until anyone can freeze the rollup.
    pub exit_delay: u64,
    /// True if the rollup has stopped for good.
    pub frozen: bool,
    /// The operations of each batch.
    pub batches: Vec<Vec<Operation>>,
    /// All requests, by their index.
    requests: Vec<Request>,
    /// Number of requests that batches have carried out.
    processed: usize,
    /// The indexes of the requests that `escape` or `refund` has paid out.
    paid_out: BTreeSet<u64>,
}

/// The error for events that do not lead to the contract's root. This cannot happen with
/// `Rollup.sol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the published operations do not lead to the contract's root: the operator has kept data secret"
)]
pub struct MissingData;

impl Ledger {
    /// Reads the state of a contract.
    ///
    /// # Errors
    ///
    /// If the contract is not a rollup.
    pub fn read(chain: &Evm, contract: Address) -> Result<Self, CallError> {
        let anyone = Address::ZERO;
        let operations = |event: Rollup::Batch| {
            event
                .operations
                .into_iter()
                .map(Operation::from_word)
                .collect()
        };
        Ok(Self {
            contract,
            domain: number(chain.view(anyone, contract, &Rollup::domainCall {})?),
            root: number(chain.view(anyone, contract, &Rollup::rootCall {})?),
            batch_size: chain
                .view(anyone, contract, &Rollup::batchSizeCall {})?
                .saturating_to(),
            exit_delay: chain
                .view(anyone, contract, &Rollup::exitDelayCall {})?
                .saturating_to(),
            frozen: chain.view(anyone, contract, &Rollup::frozenCall {})?,
            batches: chain.events_of(contract).map(operations).collect(),
            requests: chain
                .events_of::<Rollup::Queued>(contract)
                .map(|event| event.request)
                .collect(),
            processed: chain.view(anyone, contract, &Rollup::processedCall {})? as usize,
            paid_out: chain
                .events_of::<Rollup::PaidOut>(contract)
                .map(|event| event.index)
                .collect(),
        })
    }

    /// Applies all published operations, and returns the accounts.
    ///
    /// # Errors
    ///
    /// [`MissingData`] if an operation cannot be applied.
    pub fn accounts(&self) -> Result<Accounts, MissingData> {
        let mut accounts = Accounts::default();
        for (operation, key) in self.operations() {
            accounts.replay(operation, key).map_err(|_| MissingData)?;
        }
        Ok(accounts)
    }

    /// Returns all published operations except the empty ones, each with the key of its new account
    /// or two zeros.
    pub fn operations(&self) -> impl Iterator<Item = (Operation, [Fr; 2])> {
        let mut openings = self.openings();
        let operations = self
            .batches
            .iter()
            .flatten()
            .filter(|operation| **operation != Operation::EMPTY);
        operations.map(move |operation| {
            let opening = operation.opens.then(|| openings.next()).flatten();
            (
                *operation,
                opening
                    .map(|(_, request)| request.key.map(number))
                    .unwrap_or_default(),
            )
        })
    }

    /// Returns the accounts with their tree, and compares its root with that of the contract.
    ///
    /// # Errors
    ///
    /// [`MissingData`].
    pub fn state(&self) -> Result<State, MissingData> {
        let state = State::new(self.accounts()?);
        (state.tree().root() == self.root)
            .then_some(state)
            .ok_or(MissingData)
    }

    /// Returns the requests that no batch has carried out, the oldest first.
    #[must_use]
    pub fn waiting(&self) -> &[Request] {
        &self.requests[self.processed..]
    }

    /// Returns the orders for the [waiting](Self::waiting) requests.
    pub fn waiting_orders(&self) -> impl Iterator<Item = Order> {
        let order = |request: &Request| {
            Order::Queued(
                Operation::from_word(request.operation),
                request.key.map(number),
            )
        };
        self.waiting().iter().map(order)
    }

    /// Returns whether an account has received ether since its last forced exit. Waiting requests
    /// count as done. If it has not, it is empty, and its owner cannot have signed a transfer
    /// that is still valid.
    #[must_use]
    pub fn is_funded_since_exit(&self, account: u16) -> bool {
        let waiting = self
            .waiting()
            .iter()
            .map(|request| Operation::from_word(request.operation));
        let newest_first = self.batches.iter().flatten().copied().chain(waiting).rev();
        let mut since_exit =
            newest_first.take_while(|it| !(it.is_forced_exit() && it.from == account));
        since_exit.any(|operation| operation.to == account)
    }

    /// Returns the number of each account from 1 on, with the request that opens it. The last ones
    /// may still be waiting.
    pub fn openings(&self) -> impl Iterator<Item = (u16, &Request)> {
        self.requests.iter().filter_map(|request| {
            let operation = Operation::from_word(request.operation);
            operation.opens.then_some((operation.to, request))
        })
    }

    /// Returns whether `escape` or `refund` has paid out a request.
    #[must_use]
    pub fn is_paid_out(&self, request: &Request) -> bool {
        self.paid_out.contains(&request.index)
    }

    /// Returns the call that submits a batch, whose queued operations are those of the oldest
    /// waiting requests.
    #[must_use]
    pub fn submit_call(&self, batch: &Steps, proof: Bytes) -> Rollup::submitCall {
        let operations = batch.steps.iter().map(|step| step.operation);
        let queued = operations
            .clone()
            .filter(|operation| operation.queued && *operation != Operation::EMPTY);
        Rollup::submitCall {
            proof,
            commitment: word(batch.public().commitment),
            newRoot: word(batch.new_root),
            waiting: self
                .waiting()
                .iter()
                .take(queued.count())
                .cloned()
                .collect(),
            operations: operations.map(|operation| operation.word()).collect(),
        }
    }
}

/// Returns the call that pays out the account which `opening` has opened, or `None` if `state` does
/// not have this account.
#[must_use]
pub fn escape_call(state: &State, opening: &Request) -> Option<Rollup::escapeCall> {
    let number = Operation::from_word(opening.operation).to;
    let (account, path) = (
        state.accounts().get(number).ok()?,
        state.tree().path(number.into()).ok()?,
    );
    Some(Rollup::escapeCall {
        opening: opening.clone(),
        balance: account.balance,
        nonce: account.nonce,
        siblings: std::array::from_fn(|level| path.siblings[level].map(word)),
    })
}
