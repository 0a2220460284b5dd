//! The accounts of a correct operator, and generated transfers between them.

use std::fmt;

use constraints::{Element, poseidon};
use serde_json::{Value, json};
use simulation::Random;

use crate::lessons::zero_knowledge::rollup::{Account, STATEMENT, root_of};
use crate::lessons::zero_knowledge::statement::{Changes, Example, large};

const MAX_BALANCE: u64 = (1 << 32) - 1;

/// A user's request.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    sender: usize,
    receiver: usize,
    amount: u64,
    nonce: u64,
    /// The account whose secret is in the request.
    signer: usize,
}

impl Transfer {
    pub(super) fn to_request(self) -> Value {
        json!({
            "call": "submit",
            "sender": self.sender,
            "receiver": self.receiver,
            "amount": self.amount,
            "nonce": self.nonce,
            "secret": large(self.signer).to_string(),
        })
    }
}

impl fmt::Display for Transfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Account {} pays {} to account {}, with nonce {} and the secret of account {}.",
            self.sender, self.amount, self.receiver, self.nonce, self.signer
        )
    }
}

/// The four accounts. As in [`STATEMENT`], account n has the secret `large(n)`.
#[derive(Clone, Copy)]
pub(super) struct Ledger {
    balances: [u64; 4],
    nonces: [u64; 4],
}

impl Ledger {
    /// Accounts with small numbers, so that the first failure is easy to read.
    pub(super) const SMALL: Self = Self {
        balances: [50, 9, 4, 7],
        nonces: [0, 5, 8, 1],
    };

    /// Returns accounts whose numbers are often at the edges of their ranges.
    pub(super) fn generate(random: &mut Random) -> Self {
        let any = random.below(MAX_BALANCE);
        let balances = [0, 1, any, 1 << 31, MAX_BALANCE - 1, MAX_BALANCE];
        let nonces = [0, 1, u32::MAX.into(), 1 << 63];
        Self {
            balances: std::array::from_fn(|_| pick(random, &balances)),
            nonces: std::array::from_fn(|_| pick(random, &nonces)),
        }
    }

    pub(super) fn root(&self) -> Element {
        root_of(&self.accounts())
    }

    /// Returns the request that creates an operator with these accounts.
    pub(super) fn to_request(self) -> Value {
        let accounts = self.accounts().map(|account| {
            json!({
                "owner": account.owner.to_string(),
                "balance": account.balance.low(),
                "nonce": account.nonce.low(),
            })
        });
        json!({"call": "new", "accounts": accounts})
    }

    /// Returns the accounts after `transfer`, or the reason why it is invalid.
    pub(super) fn after(mut self, transfer: Transfer) -> Result<Self, &'static str> {
        let sender = transfer.sender;
        if sender >= 4 || transfer.receiver >= 4 {
            return Err("an account does not exist");
        }
        if transfer.signer != sender {
            return Err("the secret is not the sender's");
        }
        if transfer.nonce != self.nonces[sender] {
            return Err("the sender has another nonce");
        }

        let rest = self.balances[sender].checked_sub(transfer.amount);
        self.balances[sender] = rest.ok_or("the sender has too few coins")?;
        self.nonces[sender] += 1;

        self.balances[transfer.receiver] += transfer.amount;
        if self.balances[transfer.receiver] > MAX_BALANCE {
            return Err("the receiver's balance would need 33 bits");
        }
        Ok(self)
    }

    /// Returns the circuit's input for a valid transfer.
    pub(super) fn input(&self, transfer: Transfer) -> Example {
        let mut changes = Changes::from([
            ("sender".into(), element(transfer.sender as u64)),
            ("receiver".into(), element(transfer.receiver as u64)),
            ("amount".into(), element(transfer.amount)),
        ]);
        for number in 0..4 {
            changes.insert(format!("balance {number}"), element(self.balances[number]));
            changes.insert(format!("nonce {number}"), element(self.nonces[number]));
        }
        STATEMENT.example(&transfer.to_string(), changes)
    }

    /// Returns a valid transfer, often with the smallest or the largest amount.
    pub(super) fn valid_transfer(&self, random: &mut Random) -> Transfer {
        let sender = random.below(4) as usize;
        let receiver = random.below(4) as usize;
        let largest = self.largest_amount(sender, receiver);
        let any = random.below(largest + 1);

        Transfer {
            sender,
            receiver,
            amount: pick(random, &[0, any, any, largest]),
            nonce: self.nonces[sender],
            signer: sender,
        }
    }

    /// Returns a transfer that differs from a valid one in one field.
    pub(super) fn invalid_transfer(&self, random: &mut Random) -> Transfer {
        let mut transfer = self.valid_transfer(random);
        match random.below(8) {
            0 => transfer.sender = pick(random, &[4, transfer.sender + 256, usize::MAX]),
            1 => transfer.receiver = pick(random, &[4, transfer.receiver + 256, usize::MAX]),
            2 | 3 => transfer.signer = (transfer.sender + pick(random, &[1, 2, 3])) % 4,
            4 => {
                transfer.nonce = transfer
                    .nonce
                    .wrapping_add_signed(pick(random, &[-1, 1, 1 << 32]));
            }
            5 => transfer.amount = pick(random, &[transfer.amount + (1 << 32), u64::MAX]),
            _ => transfer.amount = self.largest_amount(transfer.sender, transfer.receiver) + 1,
        }
        transfer
    }

    fn largest_amount(&self, sender: usize, receiver: usize) -> u64 {
        if sender == receiver {
            return self.balances[sender];
        }
        self.balances[sender].min(MAX_BALANCE - self.balances[receiver])
    }

    fn accounts(&self) -> [Account; 4] {
        std::array::from_fn(|number| Account {
            owner: poseidon(&[large(number)]),
            balance: element(self.balances[number]),
            nonce: element(self.nonces[number]),
        })
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { balances, nonces } = self;
        write!(formatter, "balances {balances:?} and nonces {nonces:?}")
    }
}

fn element(number: u64) -> Element {
    i128::from(number).into()
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    random.pick(choices).expect("there are choices")
}
