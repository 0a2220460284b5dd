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
//! which can be any leaf. Therefore [`enforce_bit`] constrains each of them.

use ark_bn254::Fr;

use super::{MerkleParams, Path};
use crate::circuit::{enforce_bit, from_bits};
use crate::poseidon::hash_variables;
use crate::prelude::*;

/// A Merkle path in a circuit. Its values are allocated, but not constrained yet.
#[derive(Debug, Clone)]
pub struct PathVariables {
    /// For each level, from the bottom: the index of the child that is on the path, as bits.
    bits: Vec<Vec<FpVar<Fr>>>,
    /// For each level, from the bottom: all children of the node on the path.
    children: Vec<Vec<FpVar<Fr>>>,
}

impl PathVariables {
    /// Allocates a path of `depth` levels as a private input. `value` returns the path and its
    /// leaf.
    ///
    /// # Errors
    ///
    /// If `value` fails, or returns a path of another depth. It is not called in setup mode.
    pub fn private_input<const SIBLINGS: usize>(
        cs: &ConstraintSystemRef<Fr>,
        name: &str,
        depth: usize,
        value: impl FnOnce() -> Result<(Path<SIBLINGS>, Fr), SynthesisError>,
    ) -> Result<Self, SynthesisError> {
        let level_bits = MerkleParams::<SIBLINGS>::BITS as usize;
        let arity = SIBLINGS + 1;
        let numbers = private_inputs(cs, name, depth * (level_bits + arity), || {
            let (path, leaf) = value()?;
            let bits = (0..depth * level_bits).map(|bit| Fr::from(path.position >> bit & 1));
            Ok(Vec::from_iter(bits.chain(path.children(leaf).concat())))
        })?;

        let (bits, children) = numbers.split_at(depth * level_bits);
        Ok(Self {
            bits: bits.chunks(level_bits).map(Vec::from).collect(),
            children: children.chunks(arity).map(Vec::from).collect(),
        })
    }

    /// Returns the position of the leaf in the tree, computed from the bits of the path.
    pub fn position(&self) -> FpVar<Fr> {
        from_bits(&self.bits.concat())
    }
}

/// Constrains the path to begin at `leaf` and returns the root it leads to.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn path_root(leaf: &FpVar<Fr>, path: &PathVariables) -> Result<FpVar<Fr>, SynthesisError> {
    let mut node = leaf.clone();
    for (bits, children) in path.bits.iter().zip(&path.children) {
        node = parent(bits, children, &node)?;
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
    old: &FpVar<Fr>,
    new: &FpVar<Fr>,
    path: &PathVariables,
) -> Result<[FpVar<Fr>; 2], SynthesisError> {
    let mut old = old.clone();
    let mut new = new.clone();
    for (bits, children) in path.bits.iter().zip(&path.children) {
        // Move the difference of the two nodes to the selected child, one bit at a time. The
        // changes of the other children are 0.
        let mut changes = vec![&new - &old];
        for bit in bits {
            let moved: Vec<_> = changes.iter().map(|change| change * bit).collect();
            let kept = changes.iter().zip(&moved).map(|(all, part)| all - part);
            changes = kept.chain(moved.iter().cloned()).collect();
        }
        let changed = children.iter().zip(&changes);
        let changed: Vec<FpVar<Fr>> = changed.map(|(child, change)| child + change).collect();

        old = parent(bits, children, &old)?;
        new = hash_variables(&changed)?;
    }
    Ok([old, new])
}

/// Constrains `node` to be the child that `bits` select, and returns the hash of all children.
fn parent(
    bits: &[FpVar<Fr>],
    children: &[FpVar<Fr>],
    node: &FpVar<Fr>,
) -> Result<FpVar<Fr>, SynthesisError> {
    for bit in bits {
        enforce_bit(bit)?;
    }
    enforce_selected(bits, children, node)?;
    hash_variables(children)
}

/// Constrains `node` to be equal to the child whose index has the bits `bits`.
fn enforce_selected(
    bits: &[FpVar<Fr>],
    children: &[FpVar<Fr>],
    node: &FpVar<Fr>,
) -> Result<(), SynthesisError> {
    let (last_bit, lower_bits) = bits.split_last().expect("a level has at least one bit");

    // Each bit halves the candidates.
    let mut row = children.to_vec();
    for bit in lower_bits {
        row = row
            .chunks(2)
            .map(|pair| (&pair[1] - &pair[0]) * bit + &pair[0])
            .collect();
    }

    // One constraint makes the last choice and compares its result with `node`.
    let difference = &row[1] - &row[0];
    difference.mul_equals(last_bit, &(node - &row[0]))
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
        let cs = ConstraintSystem::new_ref();
        let row = |row: &Vec<Fr>| private_inputs(&cs, "path", row.len(), || Ok(row)).unwrap();
        let [bits, children] = [bits, children].map(|rows| rows.iter().map(row).collect());
        let leaf = private_input(&cs, "leaf", || Ok(leaf)).unwrap();
        let computed = path_root(&leaf, &PathVariables { bits, children }).unwrap();
        computed.enforce_equal(&FpVar::constant(root)).unwrap();
        cs.is_satisfied().unwrap()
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

        // A selector that need not be a bit could select any value: solve `left + selector * (right
        // - left) = foreign`.
        let left = children[0][0];
        let right = children[0][1];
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
