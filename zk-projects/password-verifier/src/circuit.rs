//! The constraints of a login: 261 for the hash, one that compares it with the commitment, and one
//! for the context.

use ark_bn254::Fr;
use gadgets::context;
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};

use crate::statement::{Login, Private};

impl R1csCircuit for Login {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [commitment, context] = unpack(public);
        let identity = private_input(cs, "identity", || Ok(private.identity))?;
        let password = private_input(cs, "password", || Ok(private.password))?;
        let key = private_input(cs, "key", || Ok(private.key))?;

        // Proves knowledge of an opening of the registered commitment. Without the equality, any
        // password would satisfy the circuit.
        let computed = hash_variables(&[identity, password, key])?;
        computed.enforce_equal(commitment)?;

        // Binds the proof to this login's nonce, session and action. An unbound proof would be as
        // good as the password: anyone who saw it could replay it.
        context::constrain_unused_input(context)
    }
}
