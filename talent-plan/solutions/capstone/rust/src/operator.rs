//! The operator of the rollup: it keeps the accounts, and prepares the work of the prover.

use std::collections::VecDeque;

use crate::types::*;

/// The accounts, and the accepted transfers that wait for their proofs.
pub struct Operator {
    tree: Tree,
    /// The oldest input comes first. Each later one begins at the new root of the one before.
    waiting: VecDeque<Input>,
}

impl Operator {
    /// Returns an operator with these accounts, and without waiting transfers.
    pub fn new(accounts: [Account; ACCOUNTS]) -> Self {
        Self {
            tree: Tree::new(accounts),
            waiting: VecDeque::new(),
        }
    }

    /// Returns the root after all accepted transfers.
    pub fn root(&self) -> Fr {
        self.tree.root()
    }

    /// Executes a transfer, and keeps the input for its proof. A refusal changes nothing.
    pub fn submit(&mut self, transfer: &Transfer) -> Result<(), Refusal> {
        // Work on a copy, because the credit can fail after the debit.
        let mut tree = self.tree.clone();

        let sender = tree.open(transfer.sender)?;
        tree.set(sender.number, debit(sender.account, transfer)?);

        // The debit has changed a sibling of the receiver, or the receiver itself.
        let receiver = tree.open(transfer.receiver)?;
        tree.set(receiver.number, credit(receiver.account, transfer.amount)?);

        self.waiting.push_back(Input {
            old_root: self.root(),
            new_root: tree.root(),
            amount: transfer.amount,
            secret: transfer.secret,
            sender,
            receiver,
        });
        self.tree = tree;
        Ok(())
    }

    /// Removes and returns the [`BATCH_SIZE`] oldest inputs. If there are fewer, they keep waiting.
    pub fn next_batch(&mut self) -> Option<Vec<Input>> {
        if self.waiting.len() < BATCH_SIZE {
            return None;
        }
        Some(self.waiting.drain(..BATCH_SIZE).collect())
    }
}

/// Returns the sender's account after it has paid.
fn debit(mut account: Account, transfer: &Transfer) -> Result<Account, Refusal> {
    if hash(&[transfer.secret]) != account.owner {
        return Err(Refusal::WrongSecret);
    }
    if transfer.nonce != account.nonce {
        return Err(Refusal::WrongNonce);
    }
    if transfer.amount > account.balance {
        return Err(Refusal::Overdraft);
    }

    account.balance -= transfer.amount;
    account.nonce += 1;
    Ok(account)
}

/// Returns the receiver's account after it has got `amount`.
fn credit(mut account: Account, amount: u64) -> Result<Account, Refusal> {
    if amount > MAX_BALANCE - account.balance {
        return Err(Refusal::Overflow);
    }

    account.balance += amount;
    Ok(account)
}

/// The accounts, and their Merkle tree.
#[derive(Clone)]
struct Tree {
    accounts: [Account; ACCOUNTS],
    leaves: [Fr; ACCOUNTS],
}

impl Tree {
    fn new(accounts: [Account; ACCOUNTS]) -> Self {
        let leaves = accounts.map(leaf);
        Self { accounts, leaves }
    }

    fn root(&self) -> Fr {
        hash(&[self.parent(0), self.parent(1)])
    }

    /// Returns the hash of the left two leaves for `side` 0, and of the right two for 1.
    fn parent(&self, side: usize) -> Fr {
        hash(&[self.leaves[2 * side], self.leaves[2 * side + 1]])
    }

    /// Returns an account with its current path.
    fn open(&self, number: usize) -> Result<Opening, Refusal> {
        let account = *self.accounts.get(number).ok_or(Refusal::UnknownAccount)?;

        // On each level, the positions of two siblings differ only in the lowest bit.
        let siblings = [self.leaves[number ^ 1], self.parent((number / 2) ^ 1)];
        Ok(Opening {
            number,
            account,
            siblings,
        })
    }

    fn set(&mut self, number: usize, account: Account) {
        self.leaves[number] = leaf(account);
        self.accounts[number] = account;
    }
}

fn leaf(account: Account) -> Fr {
    let state = hash(&[Fr::from(account.balance), Fr::from(account.nonce)]);
    hash(&[account.owner, state])
}
