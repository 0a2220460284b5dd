//! The constraints of the statement. The crate `gadgets` also has Merkle paths, range checks,
//! nullifiers and SHA-256.

use ark_bn254::Fr;
use gadgets::context::constrain_unused_input;
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};

use super::statement::{Preimage, Private};

impl R1csCircuit for Preimage {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [hash, context] = unpack(public);
        let secret = private_input(cs, "secret", || Ok(private.secret))?;

        hash_variables(&[secret])?.enforce_equal(hash)?;
        constrain_unused_input(context)
    }
}
