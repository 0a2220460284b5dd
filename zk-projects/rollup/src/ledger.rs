//! The accounts and the queue of a rollup, rebuilt from the events of its contract. This needs
//! nothing from the operator.
//!
//! A reorganisation can undo a batch, and can give the number of a new account to a stranger. So
//! the ledger knows the block of each opening and of each used nonce, and which blocks are final.

use std::collections::{BTreeMap, BTreeSet};

use alloy_primitives::{Address, Bytes, keccak256};
use alloy_sol_types::SolValue;
use ark_bn254::Fr;
use ark_ff::PrimeField;
use chain::{Contract, Event, Snapshot};
use smart_contracts::abi::Rollup::{self, Request};
use smart_contracts::words::{number, word};

use crate::operation::{OUTSIDE, Operation, Order, Transfer, Wallet};
use crate::state::{Accounts, State};
use crate::statement::Steps;

/// The public state of a rollup at one block.
#[derive(Debug, Clone, Default)]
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
    /// True if the rollup has stopped.
    pub frozen: bool,
    /// The number of the chain's last final block.
    pub final_block: u64,
    /// All events of the contract. While they are the same, so is the rollup's state.
    pub events: Vec<Event>,
    /// The operations of each batch.
    pub batches: Vec<Vec<Operation>>,
    /// All requests, by their index.
    requests: Vec<Request>,
    /// Number of requests that batches have carried out.
    processed: usize,
    /// The indexes of the requests that `escape` or `refund` has paid out.
    paid_out: BTreeSet<u64>,
    /// The openings of the accounts from 1 on.
    openings: Vec<Opening>,
    /// The transfers and forced exits of each sender, the oldest first.
    debits: BTreeMap<u16, Vec<Debit>>,
}

/// The first deposit of an account, which gives the account its number, its owner and its key.
#[derive(Debug, Clone)]
pub struct Opening {
    /// The account's number. It can change until `block` is final.
    pub account: u16,
    /// The block that contains the request.
    pub block: u64,
    /// The request. Its sender owns the account.
    pub request: Request,
}

impl Opening {
    /// Returns the call that adds ether to this account. The contract refuses it if a
    /// reorganisation has changed the opening.
    #[must_use]
    pub fn deposit_call(&self) -> Rollup::depositCall {
        Rollup::depositCall {
            account: self.account,
            openingIndex: self.request.index,
            openingHash: keccak256(self.request.abi_encode()),
        }
    }
}

/// An operation of a batch that has raised its sender's nonce.
#[derive(Debug, Clone)]
struct Debit {
    operation: Operation,
    next_nonce: u64,
    block: u64,
}

/// The outcome of a signed transfer whose nonce is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferOutcome {
    /// False if a forced exit or another transfer has used the nonce.
    pub is_executed: bool,
    /// The block of the batch. Until it is final, the transfer can become valid again.
    pub block: u64,
}

/// The error for events that do not lead to the contract's root. This cannot happen with
/// `Rollup.sol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the published operations do not lead to the contract's root: the operator has kept data secret"
)]
pub struct MissingData;

impl Ledger {
    /// Reads the state of a contract. `final_block` must have been final before the snapshot was
    /// taken.
    ///
    /// # Errors
    ///
    /// If the chain cannot be read, or the contract is not a rollup.
    pub fn read(chain: &Snapshot, contract: Contract, final_block: u64) -> chain::Result<Self> {
        let address = contract.address;
        let mut ledger = Self {
            contract: address,
            domain: number(chain.view(address, &Rollup::domainCall {})?),
            root: number(chain.view(address, &Rollup::rootCall {})?),
            batch_size: chain
                .view(address, &Rollup::batchSizeCall {})?
                .saturating_to(),
            exit_delay: chain
                .view(address, &Rollup::exitDelayCall {})?
                .saturating_to(),
            frozen: chain.view(address, &Rollup::frozenCall {})?,
            processed: chain.view(address, &Rollup::processedCall {})?.to(),
            final_block,
            ..Self::default()
        };
        for event in chain.events(contract)? {
            ledger.record(event);
        }

        // While anvil mines a block, it shows the new state under the hash of the previous one.
        if ledger.processed > ledger.requests.len() {
            return Err(chain::Error::Reorganised);
        }
        Ok(ledger)
    }

    fn record(&mut self, event: Event) {
        let block = event.block;
        if let Some(Rollup::Queued { request }) = event.decode(self.contract) {
            self.requests.push(request.clone());
            let operation = Operation::from_word(request.operation);
            if operation.opens {
                self.openings.push(Opening {
                    account: operation.to,
                    block,
                    request,
                });
            }
        } else if let Some(Rollup::Batch { operations, .. }) = event.decode(self.contract) {
            let batch = Vec::from_iter(operations.into_iter().map(Operation::from_word));
            for &operation in batch.iter().filter(|operation| operation.from != OUTSIDE) {
                let next_nonce = self.nonce(operation.from) + operation.nonce_step();
                let debits = self.debits.entry(operation.from).or_default();
                debits.push(Debit {
                    operation,
                    next_nonce,
                    block,
                });
            }
            self.batches.push(batch);
        } else if let Some(Rollup::PaidOut { index }) = event.decode(self.contract) {
            self.paid_out.insert(index);
        }

        self.events.push(event);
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
        // Batches follow the order of the queue, so the n-th new account has the n-th opening.
        let mut openings = self.openings.iter();
        let operations = self
            .batches
            .iter()
            .flatten()
            .filter(|operation| **operation != Operation::EMPTY);

        operations.map(move |operation| {
            let opening = if operation.opens {
                openings.next()
            } else {
                None
            };
            let key = opening.map(|opening| opening.request.key.map(number));
            (*operation, key.unwrap_or_default())
        })
    }

    /// Returns the accounts with their tree, and compares its root with that of the contract.
    ///
    /// # Errors
    ///
    /// [`MissingData`].
    pub fn state(&self) -> Result<State, MissingData> {
        let state = State::new(self.accounts()?);
        if state.tree().root() != self.root {
            return Err(MissingData);
        }
        Ok(state)
    }

    /// Returns the requests that no batch has carried out, the oldest first.
    #[must_use]
    pub fn waiting(&self) -> &[Request] {
        &self.requests[self.processed..]
    }

    /// Returns the operations of the [waiting](Self::waiting) requests.
    pub fn waiting_operations(&self) -> impl DoubleEndedIterator<Item = Operation> {
        self.waiting()
            .iter()
            .map(|request| Operation::from_word(request.operation))
    }

    /// Returns whether a forced exit of an account is in the queue.
    #[must_use]
    pub fn has_waiting_exit(&self, account: u16) -> bool {
        self.waiting_operations()
            .any(|operation| operation.from == account)
    }

    /// Returns the wei that wait in the queue for an account.
    #[must_use]
    pub fn waiting_deposits(&self, account: u16) -> u128 {
        let deposits = self
            .waiting()
            .iter()
            .filter(|request| !self.is_paid_out(request))
            .map(|request| Operation::from_word(request.operation))
            .filter(|operation| operation.to == account);
        deposits.map(|deposit| deposit.amount).sum()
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
        let waiting = self.waiting_operations();
        let newest_first = self.batches.iter().flatten().copied().chain(waiting).rev();
        let mut since_exit = newest_first
            .take_while(|operation| !(operation.is_forced_exit() && operation.from == account));
        since_exit.any(|operation| operation.to == account)
    }

    /// Returns the openings of the accounts from 1 on. The last ones may still be waiting.
    #[must_use]
    pub fn openings(&self) -> &[Opening] {
        &self.openings
    }

    /// Returns the opening of an account. Account 0 has none.
    #[must_use]
    pub fn opening(&self, account: u16) -> Option<&Opening> {
        self.openings.get(usize::from(account.checked_sub(1)?))
    }

    /// Returns the openings of a wallet. It has several only if two first deposits were under way
    /// at the same time.
    #[must_use]
    pub fn openings_of(&self, wallet: &Wallet) -> Vec<&Opening> {
        let user = (wallet.owner(), wallet.public_key().map(word));
        let is_own = |opening: &&Opening| (opening.request.sender, opening.request.key) == user;
        self.openings.iter().filter(is_own).collect()
    }

    /// Returns the block of the batch with an account's last forced exit.
    #[must_use]
    pub fn last_exit_block(&self, account: u16) -> Option<u64> {
        let mut debits = self.debits.get(&account)?.iter();
        let exit = debits.rfind(|debit| debit.operation.is_forced_exit())?;
        Some(exit.block)
    }

    /// Returns the nonce that an account's next transfer in a batch must have.
    #[must_use]
    pub fn nonce(&self, account: u16) -> u64 {
        let last = self.debits.get(&account).and_then(|debits| debits.last());
        last.map_or(0, |debit| debit.next_nonce)
    }

    /// Returns the hash of the owners and keys of an operation's accounts. It leaves out the rest
    /// of the openings, which changes if the same deposit moves to another block.
    fn identity(&self, Operation { from, to, .. }: Operation) -> Fr {
        let users = [from, to].map(|account| {
            let opening = self.opening(account);
            opening.map_or_default(|opening| (opening.request.sender, opening.request.key))
        });
        Fr::from_be_bytes_mod_order(keccak256(users.abi_encode()).as_slice())
    }

    /// Signs a transfer of `amount` wei between the users who have two accounts now.
    #[must_use]
    pub fn sign(&self, wallet: &Wallet, accounts: [u16; 2], amount: u128, nonce: u64) -> Transfer {
        let mut transfer = wallet.sign(accounts, amount, nonce, self.domain);
        let identity = self.identity(transfer.operation);
        transfer.parties = Some(wallet.sign_parties(&transfer, identity, self.domain));
        transfer
    }

    /// Returns whether the numbers in a transfer no longer belong to the users whom it names. This
    /// happens if a reorganisation replaces final blocks.
    #[must_use]
    pub fn is_stale(&self, transfer: &Transfer) -> bool {
        transfer
            .parties
            .is_some_and(|parties| parties.identity != self.identity(transfer.operation))
    }

    /// Returns whether a transfer is not stale, and no batch has used its nonce.
    #[must_use]
    pub fn is_pending(&self, transfer: &Transfer) -> bool {
        self.outcome(transfer).is_none() && !self.is_stale(transfer)
    }

    /// Returns whether the key of the sender's account has signed a transfer and its parties.
    #[must_use]
    pub fn is_signed(&self, transfer: &Transfer) -> bool {
        let sender = self.opening(transfer.operation.from);
        sender.is_some_and(|opening| {
            let key = opening.request.key.map(number);
            transfer.is_signed_by(key, self.domain)
                && transfer.has_parties_signed_by(key, self.domain)
        })
    }

    /// Returns the outcome of a transfer, or `None` if no batch has used its nonce.
    #[must_use]
    pub fn outcome(&self, transfer: &Transfer) -> Option<TransferOutcome> {
        let debits = self.debits.get(&transfer.operation.from)?;
        // A forced exit skips nonces, so a nonce is not an index. Find the first debit that has
        // raised the account's nonce beyond the transfer's.
        let index = debits.partition_point(|debit| debit.next_nonce <= transfer.nonce);
        let debit = debits.get(index)?;
        Some(TransferOutcome {
            is_executed: debit.operation == transfer.operation,
            block: debit.block,
        })
    }

    /// Returns whether a final block has used the nonce of a transfer, so that it can be forgotten.
    #[must_use]
    pub fn is_settled(&self, transfer: &Transfer) -> bool {
        self.outcome(transfer)
            .is_some_and(|outcome| outcome.block <= self.final_block)
    }

    /// Returns whether a final block has frozen the rollup.
    #[must_use]
    pub fn is_freeze_final(&self) -> bool {
        let mut events = self
            .events
            .iter()
            .filter(|event| event.block <= self.final_block);
        events.any(|event| event.decode::<Rollup::Frozen>(self.contract).is_some())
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
        Rollup::submitCall {
            proof,
            ..call_without_proof(batch, self.waiting().iter())
        }
    }

    /// Returns the calls for consecutive batches, without proofs, as `Aggregator.sol` needs them.
    #[must_use]
    pub fn submit_calls(&self, batches: &[Steps]) -> Vec<Rollup::submitCall> {
        let mut waiting = self.waiting().iter();
        let call = |batch| call_without_proof(batch, &mut waiting);
        batches.iter().map(call).collect()
    }
}

/// Returns the call for a batch, and takes the batch's requests from `waiting`.
fn call_without_proof<'a>(
    batch: &Steps,
    waiting: impl Iterator<Item = &'a Request>,
) -> Rollup::submitCall {
    let operations = batch.steps.iter().map(|step| step.operation);
    let queued = operations
        .clone()
        .filter(|operation| operation.queued && *operation != Operation::EMPTY);
    Rollup::submitCall {
        proof: Bytes::new(),
        commitment: word(batch.public().commitment),
        newRoot: word(batch.new_root),
        waiting: waiting.take(queued.count()).cloned().collect(),
        operations: operations.map(|operation| operation.word()).collect(),
    }
}

/// Returns the call that pays out the account which `opening` has opened, or `None` if `state` does
/// not have this account.
#[must_use]
pub fn escape_call(state: &State, opening: &Request) -> Option<Rollup::escapeCall> {
    let number = Operation::from_word(opening.operation).to;
    let account = state.accounts().get(number).ok()?;
    let path = state.tree().path(number.into()).ok()?;
    Some(Rollup::escapeCall {
        opening: opening.clone(),
        balance: account.balance,
        nonce: account.nonce,
        siblings: std::array::from_fn(|level| path.siblings[level].map(word)),
    })
}
