//! The constraints of the statement. The crate `gadgets` also has Merkle paths, range checks,
//! nullifiers and SHA-256.

use gadgets::circuit::{CircuitBuilder, SynthesisError};
use gadgets::context::constrain_unused_input;
use gadgets::poseidon::hash_variables;
use proof::circuit::R1csCircuit;

use super::statement::{Preimage, Private};

impl R1csCircuit for Preimage {
    fn synthesize(circuit: &CircuitBuilder, private: &Private) -> Result<(), SynthesisError> {
        let [hash, context] = circuit.public_inputs();
        let secret = circuit.private_input(private.secret)?;

        circuit.enforce_equal(&hash_variables(circuit, &[secret])?, &hash)?;
        constrain_unused_input(circuit, &context)
    }
}
