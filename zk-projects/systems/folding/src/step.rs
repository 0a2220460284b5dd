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
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::merkle::Path;
use gadgets::poseidon::{hash, hash_variables};
use proof::circuit::{constraints_of, witness_of};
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
        constraints_of(&self.public_inputs(), |circuit| self.synthesize(circuit))
    }

    /// Returns the values of all wires.
    pub fn witness(&self) -> Result<Vec<Fr>, SynthesisError> {
        witness_of(&self.public_inputs(), |circuit| self.synthesize(circuit))
    }

    fn public_inputs(&self) -> Vec<Fr> {
        [self.before.numbers(), self.after.numbers()].concat()
    }

    fn synthesize(&self, circuit: &CircuitBuilder) -> Result<(), SynthesisError> {
        let [root, size, digest, new_root, new_size, new_digest] = circuit.public_inputs();
        let allocate = |numbers: &[Fr]| -> Result<Vec<Variable>, SynthesisError> {
            numbers.iter().map(|x| circuit.private_input(*x)).collect()
        };
        let leaf = circuit.private_input(self.leaf)?;
        let bits = allocate(self.bits.as_flattened())?;
        let children = allocate(self.children.as_flattened())?;

        let zero = Variable::constant(Fr::ZERO);
        let (mut old, mut new) = (zero.clone(), leaf.clone());
        for (bits, children) in bits.chunks(2).zip(children.chunks(4)) {
            let mut new_children = Vec::new();
            for (selected, child) in selectors(circuit, bits)?.iter().zip(children) {
                circuit.enforce_product(selected, &child.minus(&old), &zero)?;
                new_children.push(child.plus(&circuit.product(selected, &new.minus(&old))?));
            }
            old = hash_variables(circuit, children)?;
            new = hash_variables(circuit, &new_children)?;
        }
        let position = bits.iter().rev();
        let position = position.fold(zero, |high, bit| high.times(Fr::from(2)).plus(bit));
        circuit.enforce_equal(&position, &size)?;
        circuit.enforce_equal(&old, &root)?;
        circuit.enforce_equal(&new, &new_root)?;
        circuit.enforce_equal(&size.plus(&Variable::constant(Fr::ONE)), &new_size)?;
        circuit.enforce_equal(&hash_variables(circuit, &[digest, leaf])?, &new_digest)
    }
}

/// Returns four variables: 1 for the child whose index has the two `bits`, and 0 for the others.
fn selectors(circuit: &CircuitBuilder, bits: &[Variable]) -> Result<[Variable; 4], SynthesisError> {
    for bit in bits {
        circuit.enforce_boolean(bit)?;
    }
    let fourth = circuit.product(&bits[0], &bits[1])?;
    let (second, third) = (bits[0].minus(&fourth), bits[1].minus(&fourth));
    let first = Variable::constant(Fr::ONE).minus(&bits[0]).minus(&third);
    Ok([first, second, third, fourth])
}
