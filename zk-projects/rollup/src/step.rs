//! The rules for one operation, as native code and as a circuit.
//!
//! ```text
//! leaf = P3(key.x, key.y, balance + 2^160 nonce)
//!
//! root -> root'     the sender's balance falls by the amount, and stays in [0, 2^128)
//! root' -> root''   the receiver's balance rises by the amount
//! not queued        the sender's key has signed P3(word, nonce, domain), and its nonce rises by 1
//! queued, from > 0  a forced exit: the sender's new balance is 0, and its nonce rises by 2^32
//! opens             only if queued; the receiver's old leaf is 0, and its new one has only the amount
//! ```
//!
//! Account 0 begins with 2^128 - 1 wei, and the sum of all balances never changes. So a receiver's
//! balance cannot overflow.
//!
//! | part | constraints |
//! |---|---|
//! | signature | 3,909 |
//! | two changes of a leaf, 8 levels each | 9,632 |
//! | four leaves and the message | 1,305 |
//! | ranges of amount, balance and nonce | 323 |

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::babyjubjub::PointVariable;
use gadgets::babyjubjub::eddsa::{self, Signature, SignatureVariables, SigningKey};
use gadgets::circuit::{enforce_bit, enforce_nonzero, is_zero, select, unchecked_bit};
use gadgets::merkle::{Path, PathVariables, Quaternary, update_roots};
use gadgets::poseidon::{hash, hash_variables};
use gadgets::prelude::*;
use gadgets::range::bits;
use proof::statement::InputError;
use serde::{Deserialize, Serialize};
use smart_contracts::words::number;

use crate::operation::{
    EXIT_NONCE_STEP, FROM_SHIFT, OPENS_SHIFT, Operation, QUEUED_SHIFT, TO_SHIFT,
};

/// Shape of the tree of accounts: 65,536 leaves.
pub const TREE: Quaternary = Quaternary::new(8);
/// Position of the nonce's lowest bit in a leaf's third number.
const NONCE_SHIFT: usize = 160;

fn power_of_two(exponent: usize) -> Fr {
    Fr::from(2).pow([exponent as u64])
}

/// Returns the publicly known key that signs queued operations. Anyone can sign with it, so the
/// contract must check the flag `queued`.
pub(crate) fn queue_key() -> SigningKey {
    SigningKey::from_seed(&[0; 32])
}

/// The content of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Account {
    /// The public key. With a key that is not a valid point, only a forced exit can move the
    /// balance.
    #[serde(with = "proof::field_text")]
    pub key: [Fr; 2],
    /// The balance in wei.
    #[serde(with = "crate::operation::wei_text")]
    pub balance: u128,
    /// The number that the account's next transfer must have.
    pub nonce: u64,
}

impl Account {
    /// Returns the account's leaf, `Poseidon(key.x, key.y, balance + 2^160 nonce)`.
    #[must_use]
    pub fn leaf(&self) -> Fr {
        hash(&[self.key[0], self.key[1], self.funds()])
    }

    /// Returns balance and nonce as one number.
    fn funds(&self) -> Fr {
        Fr::from(self.balance) + power_of_two(NONCE_SHIFT) * Fr::from(self.nonce)
    }
}

/// The private inputs for one operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The operation.
    pub operation: Operation,
    /// The sender's account before the operation.
    pub sender: Account,
    /// The siblings of the sender's leaf.
    #[serde(with = "proof::field_text")]
    pub sender_path: Vec<[Fr; 3]>,
    /// The receiver's account after the sender has paid. A new account has its key, and neither
    /// balance nor nonce.
    pub receiver: Account,
    /// The siblings of the receiver's leaf, after the sender has paid.
    #[serde(with = "proof::field_text")]
    pub receiver_path: Vec<[Fr; 3]>,
    /// The signature: R.x, R.y and s.
    #[serde(with = "proof::field_text")]
    pub signature: [Fr; 3],
}

impl Step {
    /// Returns the public data: the operation's word, and the key of a new account or two zeros.
    #[must_use]
    pub fn words(&self) -> [Fr; 3] {
        let [x, y] = self
            .receiver
            .key
            .map(|number| number * Fr::from(self.operation.opens));
        [number(self.operation.word()), x, y]
    }

    /// Checks the rules, and returns the new root.
    ///
    /// # Errors
    ///
    /// If the step breaks a rule, or is not for the tree with the root `root`.
    pub fn apply(&self, root: Fr, domain: Fr) -> Result<Fr, InputError> {
        let refuse = |field: &str, problem: &str| {
            Err(InputError::new(format!("private.steps.{field}"), problem))
        };
        let operation = self.operation;

        let [from, to] = self.paths();
        for (field, path) in [("sender_path", &from), ("receiver_path", &to)] {
            if TREE.check_path(0, &path.siblings).is_err() {
                return refuse(field, "does not have 8 levels");
            }
        }

        let Some(balance) = self.sender.balance.checked_sub(operation.amount) else {
            return refuse("operation.amount", "is more than the sender's balance");
        };

        let nonce = self.sender.nonce.wrapping_add(operation.nonce_step());
        let paid = Account {
            balance,
            nonce,
            ..self.sender
        };

        let key = if operation.queued {
            queue_key().public_key()
        } else {
            self.sender.key
        };
        let message = operation.message(self.sender.nonce, domain);

        if !eddsa::verify(key, message, &self.signature()) {
            refuse(
                "signature",
                "is not the sender's signature of this operation",
            )
        } else if operation.is_forced_exit() && balance != 0 {
            refuse(
                "operation.amount",
                "a forced exit must take the whole balance",
            )
        } else if operation.opens && !(operation.queued && self.receiver.funds() == Fr::ZERO) {
            refuse(
                "operation.opens",
                "only the queue can open an account, which begins empty",
            )
        } else if from.root(self.sender.leaf()) != root {
            refuse("sender_path", "does not lead to the root from the sender")
        } else if to.root(self.old_receiver_leaf()) != from.root(paid.leaf()) {
            refuse(
                "receiver_path",
                "does not lead to the root from the receiver",
            )
        } else {
            let [x, y] = self.receiver.key;
            let funds = self.receiver.funds() + Fr::from(operation.amount);
            Ok(to.root(hash(&[x, y, funds])))
        }
    }

    fn paths(&self) -> [Path<3>; 2] {
        let Operation { from, to, .. } = self.operation;
        [(from, &self.sender_path), (to, &self.receiver_path)].map(|(account, siblings)| Path {
            position: account.into(),
            siblings: siblings.clone(),
        })
    }

    /// Returns the receiver's leaf before the credit. For a new account, this is the empty leaf 0.
    fn old_receiver_leaf(&self) -> Fr {
        self.receiver.leaf() * Fr::from(!self.operation.opens)
    }

    fn signature(&self) -> Signature {
        let [x, y, s] = self.signature;
        Signature { r: [x, y], s }
    }
}

/// A step in a circuit. Its values are allocated, but not constrained yet.
#[derive(Debug, Clone)]
pub struct StepVariables {
    amount: FpVar<Fr>,
    queued: Boolean<Fr>,
    opens: Boolean<Fr>,
    sender_key: PointVariable,
    balance: FpVar<Fr>,
    nonce: FpVar<Fr>,
    sender_path: PathVariables,
    receiver_key: PointVariable,
    receiver_funds: FpVar<Fr>,
    receiver_path: PathVariables,
    signature: SignatureVariables,
}

/// The results of a step in a circuit.
#[derive(Debug, Clone)]
pub struct Applied {
    /// The root after the operation.
    pub root: FpVar<Fr>,
    /// See [`Step::words`].
    pub words: [FpVar<Fr>; 3],
}

impl StepVariables {
    /// Allocates a step as private inputs.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn allocate(cs: &ConstraintSystemRef<Fr>, step: &Step) -> Result<Self, SynthesisError> {
        let [from, to] = step.paths();
        // `apply` constrains the flags.
        let flag = |name, value| mark_private(cs, name, || unchecked_bit(cs, || Ok(value)));

        Ok(Self {
            amount: private_input(cs, "amount", || Ok(step.operation.amount.into()))?,
            queued: flag("queued", step.operation.queued)?,
            opens: flag("opens", step.operation.opens)?,
            sender_key: PointVariable::private_input(cs, "key", || Ok(step.sender.key))?,
            balance: private_input(cs, "balance", || Ok(step.sender.balance.into()))?,
            nonce: private_input(cs, "nonce", || Ok(step.sender.nonce.into()))?,
            sender_path: PathVariables::private_input(
                cs,
                "sender_path",
                from.siblings.len(),
                || Ok((from, step.sender.leaf())),
            )?,
            receiver_key: PointVariable::private_input(cs, "key", || Ok(step.receiver.key))?,
            receiver_funds: private_input(cs, "funds", || Ok(step.receiver.funds()))?,
            receiver_path: PathVariables::private_input(
                cs,
                "receiver_path",
                to.siblings.len(),
                || Ok((to, step.old_receiver_leaf())),
            )?,
            signature: SignatureVariables::private_input(cs, "signature", || Ok(step.signature()))?,
        })
    }

    /// Adds the constraints of the rules, for the tree with the root `root`.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn apply(&self, root: &FpVar<Fr>, domain: &FpVar<Fr>) -> Result<Applied, SynthesisError> {
        // The flags are selectors, and are packed into `word`. If they were not boolean, the
        // operator could decode one word as a different operation.
        let [queued, opens] = self.flags();
        enforce_bit(&queued)?;
        enforce_bit(&opens)?;
        // Without this range check, a negative amount would take ether from the receiver.
        bits(&self.amount, u128::BITS as usize)?;
        // The account indices come from the Merkle paths, so the operator cannot update other
        // leaves than those that the signed and published word names.
        let word = &self.amount
            + self.sender_path.position() * power_of_two(FROM_SHIFT)
            + self.receiver_path.position() * power_of_two(TO_SHIFT)
            + queued * power_of_two(QUEUED_SHIFT)
            + &opens * power_of_two(OPENS_SHIFT);

        // The signature keeps the operator from spending users' funds. It covers the nonce against
        // replay in this rollup, and the domain against replay in another. A circuit cannot skip
        // the check, so a queued operation, which the contract authorises, uses a well-known key.
        let [x, y] = queue_key().public_key().map(FpVar::constant);
        let signer = PointVariable::select(&self.queued, &PointVariable { x, y }, &self.sender_key);
        let message = hash_variables(&[word.clone(), self.nonce.clone(), domain.clone()])?;
        self.signature.enforce_valid(&signer, &message)?;

        // The credit starts from the root after the debit, so the new root contains both updates,
        // even if sender and receiver are the same account.
        let root = self.credit(&self.debit(root)?)?;

        // Data availability: users need each new account's key to rebuild the tree and exit without
        // the operator. Other operations publish zeros.
        let x = &self.receiver_key.x * &opens;
        let y = &self.receiver_key.y * &opens;
        Ok(Applied {
            root,
            words: [word, x, y],
        })
    }

    /// Constrains the step to be a signed transfer to an account other than 0.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn enforce_internal(&self) -> Result<(), SynthesisError> {
        self.queued.enforce_equal(&Boolean::FALSE)?;
        enforce_nonzero(&self.receiver_path.position())
    }

    /// Returns `queued` and `opens` as numbers.
    fn flags(&self) -> [FpVar<Fr>; 2] {
        [self.queued.clone().into(), self.opens.clone().into()]
    }

    /// Takes the amount from the sender, and returns the new root.
    fn debit(&self, root: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
        // The leaf fixes only balance + 2^160 nonce. Without the range of the nonce, a sender could
        // claim any balance.
        bits(&self.nonce, u64::BITS as usize)?;
        // Prevents overdrafts: a negative remainder wraps around modulo r and is out of range.
        let rest = &self.balance - &self.amount;
        bits(&rest, u128::BITS as usize)?;

        // A forced exit must take the whole balance, or the operator could serve it with 0 wei.
        let is_outside = is_zero(&self.sender_path.position())?;
        let [queued, _] = self.flags();
        let is_forced_exit = select(&is_outside, &FpVar::zero(), &queued);
        is_forced_exit.mul_equals(&rest, &FpVar::zero())?;

        // `Operation::nonce_step` without branches: 1 if signed, 2^32 for a forced exit, else 0.
        let next_nonce =
            &self.nonce + Fr::ONE - queued + is_forced_exit * Fr::from(EXIT_NONCE_STEP);
        let shift = power_of_two(NONCE_SHIFT);
        let old = leaf(&self.sender_key, &self.balance + &self.nonce * shift)?;
        let new = leaf(&self.sender_key, rest + next_nonce * shift)?;

        // Both roots use the same siblings, so no other account changes. Without the comparison
        // with `root`, the operator could invent the sender's key, balance and nonce.
        let [before, after] = update_roots(&old, &new, &self.sender_path)?;
        before.enforce_equal(root)?;
        Ok(after)
    }

    /// Gives the amount to the receiver, and returns the new root.
    fn credit(&self, root: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
        // Only a queued operation can open an account, so the operator cannot occupy free leaves. A
        // new account must begin empty: no old leaf fixes its funds, so they would be minted.
        let [queued, opens] = self.flags();
        opens.mul_equals(&queued, &opens)?;
        self.receiver_funds.mul_equals(&opens, &FpVar::zero())?;

        // Opening requires the empty leaf 0, so it cannot overwrite an account. For an existing
        // account, both leaves contain the same key, so a credit cannot change the account's owner.
        let existing = leaf(&self.receiver_key, self.receiver_funds.clone())?;
        let old = select(&self.opens, &FpVar::zero(), &existing);
        let new = leaf(&self.receiver_key, &self.receiver_funds + &self.amount)?;
        let [before, after] = update_roots(&old, &new, &self.receiver_path)?;
        before.enforce_equal(root)?;
        Ok(after)
    }
}

fn leaf(key: &PointVariable, funds: FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
    hash_variables(&[key.x.clone(), key.y.clone(), funds])
}
