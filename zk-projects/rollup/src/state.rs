//! All accounts of a rollup.

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::merkle::Tree;

use crate::operation::{Operation, Order};
use crate::step::{Account, Step, TREE, queue_key};

/// The balances, without a Merkle tree, so that applying an operation needs no hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accounts(pub Vec<Account>);

/// The accounts with their Merkle tree.
#[derive(Debug, Clone)]
pub struct State {
    accounts: Accounts,
    tree: Tree<3>,
}

/// The reason why an operation cannot be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// The account does not exist, or a new account is not the next one.
    #[error("account {0} does not exist")]
    UnknownAccount(u16),
    /// The sender's balance is too low.
    #[error("the amount is more than the sender's balance")]
    Balance,
    /// The transfer is not the sender's next one.
    #[error("the nonce is not the sender's next one")]
    Nonce,
    /// The sender has not signed the transfer.
    #[error("the signature is not the sender's")]
    Signature,
}

impl Default for Accounts {
    /// Returns the accounts of a new rollup: only account 0, for which no key can sign.
    fn default() -> Self {
        Self(vec![Account {
            key: [Fr::ZERO; 2],
            balance: u128::MAX,
            nonce: 0,
        }])
    }
}

impl Accounts {
    /// Returns an account.
    ///
    /// # Errors
    ///
    /// [`OperationError::UnknownAccount`].
    pub fn get(&self, number: u16) -> Result<Account, OperationError> {
        let account = self.0.get(usize::from(number));
        account
            .copied()
            .ok_or(OperationError::UnknownAccount(number))
    }

    /// Checks and applies an order, and returns its operation. `domain` stands for the contract.
    ///
    /// # Errors
    ///
    /// [`OperationError`]. The accounts are then unchanged.
    pub fn apply(&mut self, order: &Order, domain: Fr) -> Result<Operation, OperationError> {
        let (mut operation, key) = match *order {
            Order::Queued(operation, key) => (operation, key),
            Order::Signed(transfer) => {
                let sender = self.get(transfer.operation.from)?;
                if transfer.nonce != sender.nonce {
                    return Err(OperationError::Nonce);
                }
                if transfer.operation.amount > sender.balance {
                    return Err(OperationError::Balance);
                }
                self.get(transfer.operation.to)?;
                if !transfer.is_signed_by(sender.key, domain) {
                    return Err(OperationError::Signature);
                }
                (transfer.operation, [Fr::ZERO; 2])
            }
        };

        if operation.is_forced_exit() {
            operation.amount = self.get(operation.from)?.balance;
        }
        self.replay(operation, key)?;
        Ok(operation)
    }

    /// Applies an operation that the contract has accepted. `key` is used only for a new account.
    ///
    /// # Errors
    ///
    /// [`OperationError::UnknownAccount`] or [`OperationError::Balance`]. The accounts are then
    /// unchanged.
    pub fn replay(&mut self, operation: Operation, key: [Fr; 2]) -> Result<(), OperationError> {
        let from = usize::from(operation.from);
        let to = usize::from(operation.to);
        let sender = self.get(operation.from)?;
        let rest = sender.balance.checked_sub(operation.amount);
        let rest = rest.ok_or(OperationError::Balance)?;

        match operation.opens {
            true if to == self.0.len() => self.0.push(Account {
                key,
                balance: 0,
                nonce: 0,
            }),
            false if to < self.0.len() => {}
            _ => return Err(OperationError::UnknownAccount(operation.to)),
        }

        self.0[from].balance = rest;
        self.0[from].nonce += operation.nonce_step();
        self.0[to].balance += operation.amount;
        Ok(())
    }
}

impl State {
    /// Computes the tree of some accounts.
    ///
    /// # Panics
    ///
    /// If there are more than 65,536 accounts.
    #[must_use]
    pub fn new(accounts: Accounts) -> Self {
        let leaves: Vec<Fr> = accounts.0.iter().map(Account::leaf).collect();
        let mut tree = Tree::new(TREE);
        tree.append(&leaves)
            .expect("an account's number has 16 bits");
        Self { accounts, tree }
    }

    /// Returns the accounts.
    #[must_use]
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// Returns the Merkle tree.
    #[must_use]
    pub fn tree(&self) -> &Tree<3> {
        &self.tree
    }

    /// Checks and applies an order, and returns the private inputs of its proof.
    ///
    /// # Errors
    ///
    /// [`OperationError`]. The state is then unchanged.
    pub fn apply(&mut self, order: &Order, domain: Fr) -> Result<Step, OperationError> {
        let operation = self.accounts.apply(order, domain)?;

        // Undo the operation on copies of both accounts, in reverse order: the proof needs their
        // earlier values. Sender and receiver can be the same account.
        let credited = self.accounts.get(operation.to)?;
        let receiver = Account {
            balance: credited.balance - operation.amount,
            ..credited
        };
        let debited = if operation.from == operation.to {
            receiver
        } else {
            self.accounts.get(operation.from)?
        };
        let sender = Account {
            balance: debited.balance + operation.amount,
            nonce: debited.nonce - operation.nonce_step(),
            key: debited.key,
        };

        let signature = match order {
            Order::Signed(transfer) => transfer.signature,
            Order::Queued(..) => queue_key().sign(operation.message(sender.nonce, domain)),
        };

        // The order of the two `set_leaf` calls matters: the receiver's path belongs to the tree in
        // which the sender has already paid.
        Ok(Step {
            operation,
            sender,
            sender_path: self.set_leaf(operation.from, &debited),
            receiver,
            receiver_path: self.set_leaf(operation.to, &credited),
            signature: [signature.r[0], signature.r[1], signature.s],
        })
    }

    /// Changes or appends the leaf of an account, and returns its siblings.
    fn set_leaf(&mut self, number: u16, account: &Account) -> Vec<[Fr; 3]> {
        if u64::from(number) == self.tree.leaves() {
            self.tree
                .append(&[Fr::ZERO])
                .expect("an account's number has 16 bits");
        }
        let path = self.tree.set(number.into(), account.leaf());
        path.expect("the account exists").siblings
    }
}
