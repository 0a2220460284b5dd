//! The circuit of one step: a leaf is appended to the tree of `merkle-proof`.
//!
//! ```text
//! public   root, size, digest;  root', size', digest'
//! private  leaf, the bits of a position, the children of each node on the old path
//!
//! position = size                the old path leads from 0 to root
//! size'    = size + 1            with the same siblings, the new path leads from leaf to root'
//! digest'  = P2(digest, leaf)
//! ```

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::circuit::enforce_bit;
use gadgets::merkle::Path;
use gadgets::poseidon::{hash, hash_variables};
use gadgets::prelude::*;
use proof::circuit::{constraints_of, unpack, witness_of};
use proof::r1cs::R1cs;

/// The values that one step passes to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    /// Root of the tree.
    pub root: Fr,
    /// Number of leaves in the tree.
    pub size: u64,
    /// Hash chain over the leaves of all previous steps; 0 at first.
    pub digest: Fr,
}

impl State {
    /// Returns the state in the order of the public inputs.
    #[must_use]
    pub fn numbers(&self) -> [Fr; 3] {
        [self.root, Fr::from(self.size), self.digest]
    }
}

/// The inputs of one step.
#[derive(Debug, Clone)]
pub struct Step {
    /// The state before the step.
    pub before: State,
    /// The state after the step.
    pub after: State,
    /// The new leaf.
    pub leaf: Fr,
    /// For each level, from the leaves up: the index of the child that is on the path, as two
    /// bits, the lower one first.
    pub bits: Vec<[Fr; 2]>,
    /// For each level: the children of the node on the path, before the step.
    pub children: Vec<[Fr; 4]>,
}

impl Step {
    /// Returns the step that writes `leaf` to the empty position of `path`.
    #[must_use]
    pub fn new(before: State, leaf: Fr, path: &Path<3>) -> Self {
        let (mut bits, mut children) = (Vec::new(), Vec::new());
        let mut node = Fr::ZERO;
        for (level, [a, b, c]) in path.siblings.iter().enumerate() {
            let index = path.position >> (2 * level) & 3;
            let mut row = [node, *a, *b, *c];
            row[..=index as usize].rotate_left(1);
            node = hash(&row);
            bits.push([index & 1, index >> 1].map(Fr::from));
            children.push(row);
        }
        let after = State {
            root: path.root(leaf),
            size: before.size + 1,
            digest: hash(&[before.digest, leaf]),
        };
        Self {
            before,
            after,
            leaf,
            bits,
            children,
        }
    }

    /// Returns the constraints, which depend only on the number of levels.
    pub fn constraints(&self) -> Result<R1cs, SynthesisError> {
        constraints_of(&self.public_inputs(), |cs, public| {
            self.synthesize(cs, public)
        })
    }

    /// Returns the values of all wires.
    pub fn witness(&self) -> Result<Vec<Fr>, SynthesisError> {
        witness_of(&self.public_inputs(), |cs, public| {
            self.synthesize(cs, public)
        })
    }

    fn public_inputs(&self) -> Vec<Fr> {
        [self.before.numbers(), self.after.numbers()].concat()
    }

    fn synthesize(
        &self,
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
    ) -> Result<(), SynthesisError> {
        let [root, size, digest, new_root, new_size, new_digest] = unpack(public);
        let allocate =
            |name, numbers: &[Fr]| private_inputs(cs, name, numbers.len(), || Ok(numbers));
        let leaf = private_input(cs, "leaf", || Ok(self.leaf))?;
        let bits = allocate("bits", self.bits.as_flattened())?;
        let children = allocate("children", self.children.as_flattened())?;

        let zero = FpVar::zero();
        let (mut old, mut new) = (zero.clone(), leaf.clone());
        for (bits, children) in bits.chunks(2).zip(children.chunks(4)) {
            let mut new_children = Vec::new();
            for (selected, child) in selectors(bits)?.iter().zip(children) {
                selected.mul_equals(&(child - &old), &zero)?;
                new_children.push(child + selected * (&new - &old));
            }
            old = hash_variables(children)?;
            new = hash_variables(&new_children)?;
        }
        let position = bits.iter().rev();
        let position = position.fold(zero, |high, bit| high * Fr::from(2) + bit);
        position.enforce_equal(size)?;
        old.enforce_equal(root)?;
        new.enforce_equal(new_root)?;
        (size + Fr::ONE).enforce_equal(new_size)?;
        hash_variables(&[digest.clone(), leaf])?.enforce_equal(new_digest)
    }
}

/// Returns four variables: 1 for the child whose index has the two `bits`, and 0 for the others.
fn selectors(bits: &[FpVar<Fr>]) -> Result<[FpVar<Fr>; 4], SynthesisError> {
    for bit in bits {
        enforce_bit(bit)?;
    }
    let fourth = &bits[0] * &bits[1];
    let (second, third) = (&bits[0] - &fourth, &bits[1] - &fourth);
    let first = FpVar::one() - &bits[0] - &third;
    Ok([first, second, third, fourth])
}
