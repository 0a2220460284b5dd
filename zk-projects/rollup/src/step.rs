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
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::merkle::{Path, PathVariables, Quaternary, update_roots};
use gadgets::poseidon::{hash, hash_variables};
use gadgets::range::bits;
use proof::statement::InputError;
use serde::{Deserialize, Serialize};
use smart_contracts::words::number;

use crate::operation::{EXIT_NONCE_STEP, FROM, OPENS, Operation, QUEUED, TO};

/// Shape of the tree of accounts: 65,536 leaves.
pub const TREE: Quaternary = Quaternary::new(8);
/// Position of the nonce's lowest bit in a leaf's third number.
const NONCE: usize = 160;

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
    /// Returns the account's leaf.
    #[must_use]
    pub fn leaf(&self) -> Fr {
        hash(&[self.key[0], self.key[1], self.funds()])
    }

    /// Returns balance and nonce as one number.
    fn funds(&self) -> Fr {
        Fr::from(self.balance) + power_of_two(NONCE) * Fr::from(self.nonce)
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
        let (operation, [from, to]) = (self.operation, self.paths());
        if [&from, &to]
            .iter()
            .any(|path| TREE.check_path(0, &path.siblings).is_err())
        {
            return refuse("sender_path", "a path does not have 8 levels");
        }
        let Some(balance) = self.sender.balance.checked_sub(operation.amount) else {
            return refuse("operation.amount", "is more than the sender's balance");
        };
        let key = if operation.queued {
            queue_key().public_key()
        } else {
            self.sender.key
        };
        let nonce = self.sender.nonce.wrapping_add(operation.nonce_step());
        let paid = Account {
            balance,
            nonce,
            ..self.sender
        };
        if !eddsa::verify(
            key,
            operation.message(self.sender.nonce, domain),
            &self.signature(),
        ) {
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
            Ok(to.root(hash(&[
                x,
                y,
                self.receiver.funds() + Fr::from(operation.amount),
            ])))
        }
    }

    fn paths(&self) -> [Path<3>; 2] {
        let (from, to) = (self.operation.from, self.operation.to);
        [(from, &self.sender_path), (to, &self.receiver_path)].map(|(account, siblings)| Path {
            position: account.into(),
            siblings: siblings.clone(),
        })
    }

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
    amount: Variable,
    queued: Variable,
    opens: Variable,
    sender_key: PointVariable,
    balance: Variable,
    nonce: Variable,
    sender_path: PathVariables,
    receiver_key: PointVariable,
    receiver_funds: Variable,
    receiver_path: PathVariables,
    signature: SignatureVariables,
}

/// The results of a step in a circuit.
#[derive(Debug, Clone)]
pub struct Applied {
    /// The root after the operation.
    pub root: Variable,
    /// See [`Step::words`].
    pub words: [Variable; 3],
}

impl StepVariables {
    /// Allocates a step as private inputs.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn allocate(circuit: &CircuitBuilder, step: &Step) -> Result<Self, SynthesisError> {
        let [from, to] = step.paths();
        Ok(Self {
            amount: circuit.private_input(step.operation.amount.into())?,
            queued: circuit.private_input(step.operation.queued.into())?,
            opens: circuit.private_input(step.operation.opens.into())?,
            sender_key: PointVariable::private_input(circuit, step.sender.key)?,
            balance: circuit.private_input(step.sender.balance.into())?,
            nonce: circuit.private_input(step.sender.nonce.into())?,
            sender_path: PathVariables::allocate(circuit, &from, step.sender.leaf())?,
            receiver_key: PointVariable::private_input(circuit, step.receiver.key)?,
            receiver_funds: circuit.private_input(step.receiver.funds())?,
            receiver_path: PathVariables::allocate(circuit, &to, step.old_receiver_leaf())?,
            signature: SignatureVariables::allocate(circuit, &step.signature())?,
        })
    }

    /// Adds the constraints of the rules, for the tree with the root `root`.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn apply(
        &self,
        circuit: &CircuitBuilder,
        root: &Variable,
        domain: &Variable,
    ) -> Result<Applied, SynthesisError> {
        circuit.enforce_boolean(&self.queued)?;
        circuit.enforce_boolean(&self.opens)?;
        bits(circuit, &self.amount, u128::BITS as usize)?;
        let mut word = self.amount.clone();
        word.add_multiple(&self.sender_path.position(), power_of_two(FROM));
        word.add_multiple(&self.receiver_path.position(), power_of_two(TO));
        word.add_multiple(&self.queued, power_of_two(QUEUED));
        word.add_multiple(&self.opens, power_of_two(OPENS));

        let [x, y] = queue_key().public_key().map(Variable::constant);
        let signer = PointVariable::select(
            circuit,
            &self.queued,
            &PointVariable { x, y },
            &self.sender_key,
        )?;
        let message = hash_variables(circuit, &[word.clone(), self.nonce.clone(), domain.clone()])?;
        self.signature.enforce_valid(circuit, &signer, &message)?;

        let root = self.credit(circuit, &self.debit(circuit, root)?)?;
        let x = circuit.product(&self.receiver_key.x, &self.opens)?;
        let y = circuit.product(&self.receiver_key.y, &self.opens)?;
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
    pub fn enforce_internal(&self, circuit: &CircuitBuilder) -> Result<(), SynthesisError> {
        circuit.enforce_equal(&self.queued, &Variable::constant(Fr::ZERO))?;
        circuit.enforce_nonzero(&self.receiver_path.position())
    }

    /// Takes the amount from the sender, and returns the new root.
    fn debit(&self, circuit: &CircuitBuilder, root: &Variable) -> Result<Variable, SynthesisError> {
        // The leaf fixes only balance + 2^160 nonce. Without the range of the nonce, a sender could
        // claim any balance.
        bits(circuit, &self.nonce, u64::BITS as usize)?;
        let rest = self.balance.minus(&self.amount);
        bits(circuit, &rest, u128::BITS as usize)?;
        let is_outside = circuit.is_zero(&self.sender_path.position())?;
        let is_forced_exit =
            circuit.select(&is_outside, &Variable::constant(Fr::ZERO), &self.queued)?;
        circuit.enforce_product(&is_forced_exit, &rest, &Variable::constant(Fr::ZERO))?;

        let mut next_nonce = self
            .nonce
            .plus(&Variable::constant(Fr::ONE))
            .minus(&self.queued);
        next_nonce.add_multiple(&is_forced_exit, EXIT_NONCE_STEP.into());
        let old = leaf(
            circuit,
            &self.sender_key,
            self.balance.plus(&self.nonce.times(power_of_two(NONCE))),
        )?;
        let new = leaf(
            circuit,
            &self.sender_key,
            rest.plus(&next_nonce.times(power_of_two(NONCE))),
        )?;
        let [before, after] = update_roots(circuit, &old, &new, &self.sender_path)?;
        circuit.enforce_equal(&before, root)?;
        Ok(after)
    }

    /// Gives the amount to the receiver, and returns the new root.
    fn credit(
        &self,
        circuit: &CircuitBuilder,
        root: &Variable,
    ) -> Result<Variable, SynthesisError> {
        circuit.enforce_product(&self.opens, &self.queued, &self.opens)?;
        circuit.enforce_product(
            &self.receiver_funds,
            &self.opens,
            &Variable::constant(Fr::ZERO),
        )?;
        let existing = leaf(circuit, &self.receiver_key, self.receiver_funds.clone())?;
        let old = circuit.select(&self.opens, &Variable::constant(Fr::ZERO), &existing)?;
        let new = leaf(
            circuit,
            &self.receiver_key,
            self.receiver_funds.plus(&self.amount),
        )?;
        let [before, after] = update_roots(circuit, &old, &new, &self.receiver_path)?;
        circuit.enforce_equal(&before, root)?;
        Ok(after)
    }
}

fn leaf(
    circuit: &CircuitBuilder,
    key: &PointVariable,
    funds: Variable,
) -> Result<Variable, SynthesisError> {
    hash_variables(circuit, &[key.x.clone(), key.y.clone(), funds])
}
