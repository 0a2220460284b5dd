//! Aggregation: one proof shows that several [inner proofs](crate::inner) of one circuit are valid.
//!
//! Its public inputs are those of the inner proofs, in order. The inner verifying key consists of
//! constants of the circuit, so the outer key accepts no other inner circuit.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::contract::Contract;
use crate::inner::InnerKey;
use crate::outer::{self, Builder, Key, Kind, Shape};
use crate::reference::{self, Params};
use crate::snark::{self, ACCUMULATOR_LIMBS};
use crate::verifier::{self, Curve};
use crate::{Proof, progress, scalars};

/// Name of the proof system in `proof.json`.
pub const PROTOCOL: &str = "halo2-aggregation";

/// Adds the circuit for at least one proof to `builder`. A false proof gives a false accumulator,
/// not an error.
pub fn circuit(builder: &mut Builder, inner: &InnerKey, proofs: &[Proof]) -> Result<()> {
    ensure!(!proofs.is_empty(), "an aggregate needs at least one proof");
    let range = builder.range_chip();
    let field = verifier::field_chip(&range);
    let curve = &Curve::new(&field);

    let key = builder.main(0).load_constant(inner.digest);
    let mut claims = Vec::new();
    for Proof { public, bytes } in proofs {
        let public = builder.main(0).assign_witnesses(scalars(public));
        let claim = verifier::reduce(builder, curve, &inner.protocol, key, &public, bytes)?;
        claims.push(claim);
        builder.assigned_instances[0].extend(public);
    }

    let accumulator = verifier::accumulate(builder, curve, claims, &[]);
    builder.assigned_instances[0].extend(accumulator.cells());
    Ok(())
}

/// Adds the circuit with dummy proofs. The constraints do not depend on the proofs.
pub fn blank(builder: &mut Builder, inner: &InnerKey, count: usize) -> Result<()> {
    let dummy = Proof {
        public: vec![0.into(); inner.inputs],
        bytes: snark::dummy(&inner.protocol),
    };
    circuit(builder, inner, &vec![dummy; count])
}

/// Returns the size of the circuit for `count` proofs.
pub fn shape(inner: &InnerKey, count: usize) -> Result<Shape> {
    Shape::fit(|builder| blank(builder, inner, count))
}

/// Creates the keys for `count` proofs in `directory`, or continues an interrupted setup. Without
/// `ptau` they are insecure. Prints the cost and the progress on standard error.
///
/// `inner` computes the inner key from 2^`inner_k` powers. It is first called with temporary
/// powers, because the size of the real ones depends on its result.
pub fn setup(
    directory: &Path,
    ptau: Option<&Path>,
    inner_k: u32,
    count: usize,
    inner: &dyn Fn(&Params) -> Result<InnerKey>,
) -> Result<Key> {
    let proofs = count
        .try_into()
        .context("there are too many inner proofs")?;
    let _lock = outer::lock(directory)?;

    let shape = progress::step("counting the cells", || {
        let temporary = &reference::insecure(&[inner_k])[0];
        shape(&inner(temporary)?, count)
    })?;
    shape.announce();

    let origin = reference::create(directory, ptau, &[inner_k, shape.k])?;
    let inner = inner(&reference::load(directory, inner_k)?)?;
    let inputs = inner
        .inputs
        .try_into()
        .context("there are too many public inputs")?;
    let kind = Kind::Aggregation {
        proofs,
        inputs,
        inner: inner.digest,
    };
    Key::create(directory, origin, kind, shape, &|builder| {
        blank(builder, &inner, count)
    })
}

/// Creates an aggregate with the keys of [`setup`], and verifies it. Refuses wrong inner proofs
/// before the long work begins.
pub fn prove(directory: &Path, inner: &InnerKey, proofs: &[Proof]) -> Result<Proof> {
    let key = Key::load(directory, PROTOCOL)?;
    let name = directory.display();
    let count = match key.kind {
        Kind::Aggregation {
            proofs,
            inner: digest,
            ..
        } if digest == inner.digest => usize::from(proofs),
        _ => bail!("the keys in {name} are for another inner circuit: run `setup` again"),
    };

    let given = proofs.len();
    ensure!(
        given == count,
        "the keys in {name} aggregate exactly {count} proofs, not {given}"
    );
    for (number, proof) in (1..).zip(proofs) {
        inner
            .verify(proof)
            .with_context(|| format!("proof {number} of {count} is refused"))?;
    }

    key.shape.announce();
    let proof = key.prove(directory, &|builder| circuit(builder, inner, proofs))?;
    key.verify(&proof)
        .context("the new proof does not verify")?;
    Ok(proof)
}

/// Returns the Solidity source of an `IVerifier` that checks an aggregate and its accumulator.
pub fn contract(key: &Key) -> Result<String> {
    ensure!(
        key.kind != Kind::Recursion,
        "a recursive proof has no contract"
    );

    // With the cells of the accumulator, the generated code includes it in its pairing.
    let mut protocol = key.protocol()?;
    let inputs = key.kind.public_inputs();
    let limbs = (inputs..inputs + ACCUMULATOR_LIMBS).map(|row| (0, row));
    protocol.accumulator_indices = vec![limbs.collect()];

    let contract = Contract {
        title: "an aggregate of proofs",
        names: "those of the inner proofs, in order",
        inputs,
        proof_bytes: key.proof_bytes(&protocol),
        protocol,
        tau_g2: key.tau_g2,
        origin: key.origin,
    };
    contract.source()
}
