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
use gadgets::context;
use gadgets::merkle::{Path, PathVariables, path_root};
use gadgets::nullifier::scoped_variables;
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};

use crate::statement::{
    Membership, Private, PublicMembership, ValuePath, leaf_of, leaf_of_value, value_tag,
};

impl R1csCircuit for Membership {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [root, nullifier, scope, signal] = unpack(public);
        let secret = private_input(cs, "secret", || Ok(private.secret))?;
        let leaf = || Ok(leaf_of(private.secret));
        let path = allocate_path(cs, leaf, private.position, &private.path)?;

        // Proves knowledge of a leaf's preimage. The leaves are public, so a Merkle path alone
        // would let anyone signal as a member.
        enforce_member(std::slice::from_ref(&secret), &path, root)?;

        // Prevents double signalling: with an unconstrained nullifier, a member could present a new
        // one for each signal. Hashing in the scope keeps signals in different scopes unlinkable.
        let computed = scoped_variables(&secret, scope)?;
        computed.enforce_equal(nullifier)?;

        // Binds the proof to the message, so that a relayer or front-runner cannot replace it.
        context::constrain_unused_input(signal)
    }
}

impl R1csCircuit for PublicMembership {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &ValuePath,
    ) -> Result<(), SynthesisError> {
        let [root, leaf, signal] = unpack(public);
        let hashed = || leaf.value().map(leaf_of_value);
        let path = allocate_path(cs, hashed, private.position, &private.path)?;

        // Domain separation: without the tag, the leaf P1(value) would also be a member's leaf,
        // whose secret is the public value.
        let tagged = [FpVar::constant(value_tag()), leaf.clone()];
        enforce_member(&tagged, &path, root)?;
        context::constrain_unused_input(signal)
    }
}

fn allocate_path(
    cs: &ConstraintSystemRef<Fr>,
    leaf: impl FnOnce() -> Result<Fr, SynthesisError>,
    position: u64,
    siblings: &[[Fr; 3]],
) -> Result<PathVariables, SynthesisError> {
    let siblings = siblings.to_vec();
    PathVariables::private_input(cs, "path", siblings.len(), || {
        Ok((Path { position, siblings }, leaf()?))
    })
}

/// Constrains the hash of `preimage` to be the leaf from which `path` leads to `root`.
fn enforce_member(
    preimage: &[FpVar<Fr>],
    path: &PathVariables,
    root: &FpVar<Fr>,
) -> Result<(), SynthesisError> {
    let leaf = hash_variables(preimage)?;
    path_root(&leaf, path)?.enforce_equal(root)
}
