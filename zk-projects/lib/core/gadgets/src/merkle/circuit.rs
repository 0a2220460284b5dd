//! A Merkle path as a circuit.
//!
//! For each node on the path, the prover supplies all children and the position of the child that
//! is on the path. The circuit selects this child, which needs fewer products than inserting it
//! among its siblings. With the bits `b0`, `b1` of the position and the children `c0` to `c3`, the
//! selected child is
//!
//! ```text
//! low + b1 * (high - low)    low = c0 + b0 * (c1 - c0)    high = c2 + b0 * (c3 - c2)
//! ```
//!
//! Bits that are not 0 or 1 would select a sum of children with factors of the prover's choice,
//! which can be any leaf. Therefore [`CircuitBuilder::enforce_boolean`] constrains each of them.

use ark_bn254::Fr;
use ark_relations::gr1cs::SynthesisError;

use super::{MerkleParams, Path};
use crate::circuit::{CircuitBuilder, Variable};
use crate::poseidon::hash_variables;

/// A Merkle path in a circuit. Its values are allocated, but not constrained yet.
#[derive(Debug, Clone)]
pub struct PathVariables {
    /// For each level, from the bottom: the index of the child that is on the path, as bits.
    bits: Vec<Vec<Variable>>,
    /// For each level, from the bottom: all children of the node on the path.
    children: Vec<Vec<Variable>>,
}

impl PathVariables {
    /// Allocates the path of a leaf as private inputs.
    ///
    /// # Errors
    ///
    /// If arkworks' constraint system returns an error.
    pub fn allocate<const SIBLINGS: usize>(
        circuit: &CircuitBuilder,
        path: &Path<SIBLINGS>,
        leaf: Fr,
    ) -> Result<Self, SynthesisError> {
        let bits_of_level = MerkleParams::<SIBLINGS>::BITS as usize;
        let bits: Vec<Fr> = (0..bits_of_level * path.siblings.len())
            .map(|bit| Fr::from(path.position >> bit & 1))
            .collect();
        Self::from_numbers(circuit, bits.chunks(bits_of_level), &path.children(leaf))
    }

    fn from_numbers<'a>(
        circuit: &CircuitBuilder,
        bits: impl Iterator<Item = &'a [Fr]>,
        children: &[Vec<Fr>],
    ) -> Result<Self, SynthesisError> {
        let allocate = |row: &[Fr]| {
            row.iter()
                .map(|number| circuit.private_input(*number))
                .collect()
        };
        Ok(Self {
            bits: bits.map(allocate).collect::<Result<_, _>>()?,
            children: children
                .iter()
                .map(|row| allocate(row))
                .collect::<Result<_, _>>()?,
        })
    }

    /// Returns the position of the leaf in the tree, computed from the bits of the path.
    #[must_use]
    pub fn position(&self) -> Variable {
        Variable::from_bits(self.bits.iter().flatten())
    }
}

/// Constrains the path to begin at `leaf` and returns the root it leads to.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn path_root(
    circuit: &CircuitBuilder,
    leaf: &Variable,
    path: &PathVariables,
) -> Result<Variable, SynthesisError> {
    let mut node = leaf.clone();
    for (bits, children) in path.bits.iter().zip(&path.children) {
        node = parent(circuit, bits, children, &node)?;
    }
    Ok(node)
}

/// Replaces the leaf `old` by `new`, and returns the roots before and after the change. `path` must
/// have been allocated with `old`.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn update_roots(
    circuit: &CircuitBuilder,
    old: &Variable,
    new: &Variable,
    path: &PathVariables,
) -> Result<[Variable; 2], SynthesisError> {
    let (mut old, mut new) = (old.clone(), new.clone());
    for (bits, children) in path.bits.iter().zip(&path.children) {
        // Move the difference of the two nodes to the selected child, one bit at a time. The
        // changes of the other children are 0.
        let mut changes = vec![new.minus(&old)];
        for bit in bits {
            let moved = changes.iter().map(|change| circuit.product(change, bit));
            let moved: Vec<Variable> = moved.collect::<Result<_, _>>()?;
            let kept = changes
                .iter()
                .zip(&moved)
                .map(|(all, part)| all.minus(part));
            changes = kept.chain(moved.iter().cloned()).collect();
        }
        let changed = children.iter().zip(&changes);
        let changed: Vec<Variable> = changed.map(|(child, change)| child.plus(change)).collect();
        old = parent(circuit, bits, children, &old)?;
        new = hash_variables(circuit, &changed)?;
    }
    Ok([old, new])
}

/// Constrains `node` to be the child that `bits` select, and returns the hash of all children.
fn parent(
    circuit: &CircuitBuilder,
    bits: &[Variable],
    children: &[Variable],
    node: &Variable,
) -> Result<Variable, SynthesisError> {
    for bit in bits {
        circuit.enforce_boolean(bit)?;
    }
    enforce_selected(circuit, bits, children, node)?;
    hash_variables(circuit, children)
}

/// Constrains `node` to be equal to the child whose index has the bits `bits`.
fn enforce_selected(
    circuit: &CircuitBuilder,
    bits: &[Variable],
    children: &[Variable],
    node: &Variable,
) -> Result<(), SynthesisError> {
    let mut row = children.to_vec();
    for (index, bit) in bits.iter().enumerate() {
        if index + 1 == bits.len() {
            let difference = row[1].minus(&row[0]);
            return circuit.enforce_product(&difference, bit, &node.minus(&row[0]));
        }
        row = row
            .chunks(2)
            .map(|pair| Ok(pair[0].plus(&circuit.product(&pair[1].minus(&pair[0]), bit)?)))
            .collect::<Result<_, SynthesisError>>()?;
    }
    unreachable!("a level has at least one bit")
}

#[cfg(test)]
mod tests {
    use ark_ff::{AdditiveGroup, Field};
    use ark_relations::gr1cs::ConstraintSystem;

    use super::*;
    use crate::merkle::{Binary, Quaternary, Tree};

    fn numbers(count: u64) -> Vec<Fr> {
        (1..=count).map(Fr::from).collect()
    }

    /// Returns whether a path through `children` with these bits leads from `leaf` to `root`.
    fn accepts(leaf: Fr, bits: &[Vec<Fr>], children: &[Vec<Fr>], root: Fr) -> bool {
        let system = ConstraintSystem::new_ref();
        let circuit = CircuitBuilder::new(&system);
        let leaf = circuit.private_input(leaf).unwrap();
        let bits = bits.iter().map(Vec::as_slice);
        let path = PathVariables::from_numbers(&circuit, bits, children).unwrap();
        let computed = path_root(&circuit, &leaf, &path).unwrap();
        let root = circuit.new_witness(root).unwrap();
        circuit.enforce_equal(&computed, &root).unwrap();
        system.is_satisfied().unwrap()
    }

    /// Regression test for zk-kit.circom issue 24: a selector that was not a bit could select a
    /// leaf that is not in the tree.
    #[test]
    fn forged_binary_path_cannot_prove_a_leaf_outside_the_tree() {
        let foreign = Fr::from(1000);
        let mut tree = Tree::new(Binary::new(3));
        tree.append(&numbers(8)).unwrap();
        let path = tree.path(2).unwrap();
        let children = path.children(Fr::from(3));
        let honest: Vec<Vec<Fr>> = [0, 1, 0].map(|bit| vec![Fr::from(bit)]).to_vec();
        assert!(accepts(Fr::from(3), &honest, &children, tree.root()));
        assert!(!accepts(foreign, &honest, &children, tree.root()));
        let (left, right) = (children[0][0], children[0][1]);
        let mut forged = honest;
        forged[0][0] = (foreign - left) / (right - left);
        assert!(!accepts(foreign, &forged, &children, tree.root()));
    }

    #[test]
    fn forged_quaternary_path_cannot_prove_a_leaf_outside_the_tree() {
        let foreign = Fr::from(1000);
        let mut tree = Tree::new(Quaternary::new(2));
        tree.append(&numbers(16)).unwrap();
        let children = tree.path(5).unwrap().children(Fr::from(6));
        let honest = vec![vec![Fr::ONE, Fr::ZERO], vec![Fr::ONE, Fr::ZERO]];
        assert!(accepts(Fr::from(6), &honest, &children, tree.root()));
        for (b0, b1) in [
            // Forge the lowest bit b0 of the leaf's position, so that the child c0 + b0 (c1 - c0)
            // that the circuit selects is a leaf outside the tree.
            (
                (foreign - children[0][0]) / (children[0][1] - children[0][0]),
                Fr::ZERO,
            ),
            // Forge the second bit b1 of the leaf's position, so that the child c0 + b1 (c2 - c0)
            // that the circuit selects is a leaf outside the tree.
            (
                Fr::ZERO,
                (foreign - children[0][0]) / (children[0][2] - children[0][0]),
            ),
        ] {
            let mut forged = honest.clone();
            forged[0] = vec![b0, b1];
            assert!(!accepts(foreign, &forged, &children, tree.root()));
        }
    }
}
