//! The constraints of the statements, and their number for each part. `P1` and `P2` are Poseidon
//! hashes of one and two numbers.
//!
//! | part | constraints |
//! |---|---|
//! | leaf = P1(secret) | 213 |
//! | path of sixteen levels, and the comparison with the root | 4,832 + 1 |
//! | nullifier = P2(secret, scope) | 240 + 1 |
//! | signal | 1 |

use ark_bn254::Fr;
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::context;
use gadgets::merkle::{Path, PathVariables, path_root};
use gadgets::nullifier::scoped_variables;
use gadgets::poseidon::hash_variables;
use proof::circuit::R1csCircuit;

use crate::statement::{
    Membership, Private, PublicMembership, ValuePath, leaf_of, leaf_of_value, value_tag,
};

impl R1csCircuit for Membership {
    fn synthesize(circuit: &CircuitBuilder, private: &Private) -> Result<(), SynthesisError> {
        let [root, nullifier, scope, signal] = circuit.public_inputs();
        let secret = circuit.private_input(private.secret)?;
        let leaf = leaf_of(private.secret);
        let path = allocate(circuit, leaf, private.position, &private.path)?;

        enforce_member(circuit, std::slice::from_ref(&secret), &path, &root)?;
        let computed = scoped_variables(circuit, &secret, &scope)?;
        circuit.enforce_equal(&computed, &nullifier)?;
        context::constrain_unused_input(circuit, &signal)
    }
}

impl R1csCircuit for PublicMembership {
    fn synthesize(circuit: &CircuitBuilder, private: &ValuePath) -> Result<(), SynthesisError> {
        let [root, leaf, signal] = circuit.public_inputs();
        let hashed = leaf_of_value(leaf.value());
        let path = allocate(circuit, hashed, private.position, &private.path)?;

        let tagged = [Variable::constant(value_tag()), leaf];
        enforce_member(circuit, &tagged, &path, &root)?;
        context::constrain_unused_input(circuit, &signal)
    }
}

fn allocate(
    circuit: &CircuitBuilder,
    leaf: Fr,
    position: u64,
    siblings: &[[Fr; 3]],
) -> Result<PathVariables, SynthesisError> {
    let siblings = siblings.to_vec();
    PathVariables::allocate(circuit, &Path { position, siblings }, leaf)
}

fn enforce_member(
    circuit: &CircuitBuilder,
    preimage: &[Variable],
    path: &PathVariables,
    root: &Variable,
) -> Result<(), SynthesisError> {
    let leaf = hash_variables(circuit, preimage)?;
    circuit.enforce_equal(&path_root(circuit, &leaf, path)?, root)
}
