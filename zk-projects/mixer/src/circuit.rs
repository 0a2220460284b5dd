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

use ark_bn254::Fr;
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};

use crate::statement::{Private, Withdraw};

impl R1csCircuit for Withdraw {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        // The first check below, nullifier_hash = P1(nullifier), prevents double spending: without
        // it, one note could be withdrawn repeatedly, with a new nullifier hash each time.
        let [root, nullifier_hash, context] = unpack(public);
        let nullifier = private_input(cs, "nullifier", || Ok(private.nullifier))?;
        let secret = private_input(cs, "secret", || Ok(private.secret))?;
        let path = PathVariables::private_input(cs, "path", private.path.len(), || {
            Ok((private.tree_path(), private.commitment()))
        })?;

        let hash = hash_variables(std::slice::from_ref(&nullifier))?;
        hash.enforce_equal(nullifier_hash)?;

        let commitment = hash_variables(&[nullifier, secret])?;
        // Merkle membership: without it, the prover could withdraw a note that was never deposited.
        // The commitment contains the same `nullifier` wire, which ties the nullifier hash to this
        // deposit. Commitment and path stay private, so the withdrawal does not reveal which
        // deposit that is.
        let computed = path_root(&commitment, &path)?;
        computed.enforce_equal(root)?;

        // Binds the proof to recipient, relayer and fee. A front-runner could copy an unbound proof
        // from the mempool and substitute their own address.
        context::constrain_unused_input(context)
    }
}
