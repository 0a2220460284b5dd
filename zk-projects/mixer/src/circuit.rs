//! The 3,476 constraints of the statement. `P1` and `P2` are Poseidon hashes of one and two
//! numbers.
//!
//! | part | constraints |
//! |---|---|
//! | nullifier_hash = P1(nullifier) | 213 + 1 |
//! | commitment = P2(nullifier, secret) | 240 |
//! | path of ten levels: 297 for the hash, 5 to select | 3,020 |
//! | root | 1 |
//! | context | 1 |

use gadgets::circuit::{CircuitBuilder, SynthesisError};
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::poseidon::hash_variables;
use proof::circuit::R1csCircuit;

use crate::statement::{Private, Withdraw};

impl R1csCircuit for Withdraw {
    fn synthesize(circuit: &CircuitBuilder, private: &Private) -> Result<(), SynthesisError> {
        let [root, nullifier_hash, context] = circuit.public_inputs();
        let nullifier = circuit.private_input(private.nullifier)?;
        let secret = circuit.private_input(private.secret)?;
        let path = PathVariables::allocate(circuit, &private.tree_path(), private.commitment())?;

        let hash = hash_variables(circuit, std::slice::from_ref(&nullifier))?;
        circuit.enforce_equal(&hash, &nullifier_hash)?;
        let commitment = hash_variables(circuit, &[nullifier, secret])?;
        let computed = path_root(circuit, &commitment, &path)?;
        circuit.enforce_equal(&computed, &root)?;
        context::constrain_unused_input(circuit, &context)
    }
}
