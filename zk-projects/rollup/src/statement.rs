//! The statement that the operator proves: a list of [steps](crate::step) leads from the contract's
//! root to a new root.
//!
//! | value of the payload | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | old root | the contract | a state of the operator's own | the contract stores the root |
//! | domain | the contract | a signature from another rollup | it is a hash of chain and contract, and is signed |
//! | new root | the operator | any other result | the circuit computes it |
//! | each operation's word | the sender, or the queue | a transfer without signature; a deposit without payment | the contract allows the flag `queued` only for its own requests |
//! | each new account's key | the depositor | an account with the operator's key | the contract takes it from its queue |
//!
//! The operator cannot keep the words secret: the contract needs them to compute the public inputs.

use alloy_primitives::Address;
use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};
use proof::payload::{self, Payload};
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};

use crate::operation::{OUTSIDE, Operation, Order, Wallet};
use crate::state::{Accounts, OperationError, State};
use crate::step::{Step, StepVariables};

/// The statement for a batch of `SIZE` operations. `SIZE` is 2 or 16.
#[derive(Debug, Clone, Copy)]
pub struct Batch<const SIZE: usize>;

/// The private inputs of a batch. None of them is secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Steps {
    /// The root before the first step.
    #[serde(with = "proof::field_text")]
    pub old_root: Fr,
    /// The number that stands for the contract.
    #[serde(with = "proof::field_text")]
    pub domain: Fr,
    /// The root after the last step.
    #[serde(with = "proof::field_text")]
    pub new_root: Fr,
    /// One step for each place of the batch.
    pub steps: Vec<Step>,
}

impl Steps {
    /// Applies the first `size` orders to `state`. Fills the remaining places with empty
    /// operations.
    ///
    /// # Errors
    ///
    /// If an order cannot be applied. `state` then contains the orders before it.
    pub fn new(
        state: &mut State,
        orders: &[Order],
        size: usize,
        domain: Fr,
    ) -> Result<Self, OperationError> {
        let old_root = state.tree().root();
        let empty = Order::Queued(Operation::EMPTY, [Fr::ZERO; 2]);
        let orders = orders.iter().chain(std::iter::repeat(&empty)).take(size);
        let steps = orders
            .map(|order| state.apply(order, domain))
            .collect::<Result<_, _>>()?;

        Ok(Self {
            old_root,
            domain,
            new_root: state.tree().root(),
            steps,
        })
    }

    /// Returns the public inputs of a [`Batch`].
    #[must_use]
    pub fn public(&self) -> Payload {
        Payload::of(&self.words())
    }

    /// Returns the payload of a [`Batch`].
    #[must_use]
    pub fn words(&self) -> Vec<Fr> {
        let roots = [self.old_root, self.domain, self.new_root];
        roots
            .into_iter()
            .chain(self.steps.iter().flat_map(Step::words))
            .collect()
    }

    fn check(&self, size: usize) -> Result<(), InputError> {
        if self.steps.len() != size {
            return Err(InputError::new(
                "private.steps",
                format!("expected {size} steps"),
            ));
        }

        let mut root = self.old_root;
        for step in &self.steps {
            root = step.apply(root, self.domain)?;
        }

        if root == self.new_root {
            Ok(())
        } else {
            Err(InputError::new(
                "private.new_root",
                "is not the result of the steps",
            ))
        }
    }

    /// Creates `size` random transfers between two accounts.
    fn example<R: RngCore + CryptoRng>(size: usize, random: &mut R) -> Self {
        let wallet = Wallet::random(Address::ZERO, random);
        let domain = Fr::rand(random);

        let mut accounts = Accounts::default();
        for to in [1, 2] {
            let deposit = Operation {
                amount: 1 << 64,
                to,
                opens: true,
                ..Operation::EMPTY
            };
            accounts
                .replay(deposit, wallet.public_key())
                .expect("the account is the next one");
        }

        let transfer =
            |nonce| Order::Signed(wallet.sign([1, 2], random.gen_range(1..1 << 50), nonce, domain));
        let orders: Vec<Order> = (0..size as u64).map(transfer).collect();
        Self::new(&mut State::new(accounts), &orders, size, domain)
            .expect("the transfers are valid")
    }
}

impl<const SIZE: usize> Statement for Batch<SIZE> {
    const NAME: &'static str = match SIZE {
        16 => "rollup",
        2 => "rollup-2",
        _ => panic!("a batch has 2 or 16 operations"),
    };
    const PUBLIC_INPUTS: &'static [PublicInput] = payload::PUBLIC_INPUTS;

    type Public = Payload;
    type Private = Steps;

    fn public_inputs(public: &Payload) -> Vec<Fr> {
        public.to_vec()
    }

    fn check(public: &Payload, private: &Steps) -> Result<(), InputError> {
        private.check(SIZE)?;
        public.check(&private.words())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Payload, Steps) {
        let steps = Steps::example(SIZE, random);
        (steps.public(), steps)
    }
}

impl<const SIZE: usize> R1csCircuit for Batch<SIZE> {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Steps,
    ) -> Result<(), SynthesisError> {
        let old_root = private_input(cs, "old_root", || Ok(private.old_root))?;
        let domain = private_input(cs, "domain", || Ok(private.domain))?;
        let steps = private
            .steps
            .iter()
            .map(|step| StepVariables::allocate(cs, step));
        let steps: Vec<StepVariables> = steps.collect::<Result<_, _>>()?;

        // Each step starts from the previous step's root. If all were checked against `old_root`, a
        // batch could spend the same balance twice.
        let mut root = old_root.clone();
        let mut data = Vec::new();
        for step in steps {
            let applied = step.apply(&root, &domain)?;
            root = applied.root;
            data.extend(applied.words);
        }

        // Binds roots, domain and operations to the contract's values. Without this, the operator
        // could start from an invented state, or publish other operations than those it applied.
        gadgets::payload::enforce(
            unpack(public),
            &[vec![old_root, domain, root], data].concat(),
        )
    }
}

/// The statement of the demo's contract `Validium`: one signed transfer between users leads to the
/// new root. It publishes no data.
#[derive(Debug, Clone, Copy)]
pub struct HiddenTransfer;

/// The public inputs of [`HiddenTransfer`]: old root, domain and new root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roots(#[serde(with = "proof::field_text")] pub [Fr; 3]);

impl Roots {
    /// Returns the public inputs for the private ones.
    #[must_use]
    pub fn of(steps: &Steps) -> Self {
        Self([steps.old_root, steps.domain, steps.new_root])
    }
}

impl Statement for HiddenTransfer {
    const NAME: &'static str = "rollup-without-data";
    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("old_root", "the contract"),
        PublicInput::field_element("domain", "the contract"),
        PublicInput::field_element("new_root", "the operator"),
    ];

    type Public = Roots;
    type Private = Steps;

    fn public_inputs(public: &Roots) -> Vec<Fr> {
        public.0.to_vec()
    }

    fn check(public: &Roots, private: &Steps) -> Result<(), InputError> {
        private.check(1)?;
        let operation = private.steps[0].operation;
        if *public == Roots::of(private) && !operation.queued && operation.to != OUTSIDE {
            Ok(())
        } else {
            Err(InputError::new(
                "private.steps",
                "is not a transfer between users with these roots",
            ))
        }
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Roots, Steps) {
        let steps = Steps::example(1, random);
        (Roots::of(&steps), steps)
    }
}

impl R1csCircuit for HiddenTransfer {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Steps,
    ) -> Result<(), SynthesisError> {
        let [old_root, domain, new_root] = unpack(public);
        let step = StepVariables::allocate(cs, &private.steps[0])?;
        // The contract never sees this operation, so it can neither authorise a queued one, which
        // anyone can sign, nor pay out a withdrawal.
        step.enforce_internal()?;
        step.apply(old_root, domain)?.root.enforce_equal(new_root)
    }
}
