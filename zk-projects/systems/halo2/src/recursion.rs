//! Recursion: each proof verifies the previous proof of the same circuit, and adds one step.
//!
//! A step adds an amount of 64 bits to a ledger. The public inputs are the number of steps, the
//! total, and a hash chain of the amounts. All three begin at 0.
//!
//! A circuit cannot contain its own verifying key. But the verifier uses that key in only two ways,
//! and the circuit leaves both to the final verifier, [`Key::verify`]:
//!
//! - The transcript begins with the key's digest. The digest is a public cell, which each step
//!   passes unchanged to the previous one.
//! - The key's commitments are multiplied by scalars. The accumulator contains the sums of these
//!   scalars over all steps.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use gadgets::poseidon;
use halo2_axiom::halo2curves::bn256::{Fr, G1Affine};
use halo2_axiom::poly::commitment::ParamsProver;
use snark_verifier::halo2_base::Context;
use snark_verifier::halo2_base::QuantumCell::Constant;
use snark_verifier::halo2_base::gates::{GateChip, GateInstructions, RangeChip, RangeInstructions};

use crate::layout::rounds;
use crate::outer::{self, Builder, Key, Kind, Shape};
use crate::snark::{self, ACCUMULATOR_LIMBS, Protocol};
use crate::verifier::{self, Accumulator, Cell, Claim, Curve, Sum, assign_point};
use crate::{Proof, reference, scalar};

/// Name of the proof system in `proof.json`.
pub const PROTOCOL: &str = "halo2-recursion";
/// A table that is large enough for the verifier of a table of the same shape.
pub const SHAPE: Shape = Shape { k: 19, columns: 4 };
/// Number of public inputs: steps, total and hash.
pub const STATE: usize = 3;
/// Number of scalars in the accumulator. Each column has a selector and a permutation. The others
/// are for the generator, the lookup table, the constants and three more permutations.
pub(crate) const DEFERRED: usize = 2 * SHAPE.columns + 6;
/// Bits of an amount.
const AMOUNT_BITS: usize = 64;

/// Returns the public inputs after one more step.
///
/// # Panics
///
/// If `state` does not have [`STATE`] numbers.
#[must_use]
pub fn next(state: &[ark_bn254::Fr], amount: u64) -> Vec<ark_bn254::Fr> {
    let &[steps, total, chain] = state else {
        panic!("a state has {STATE} numbers");
    };
    let amount = ark_bn254::Fr::from(amount);
    vec![
        steps + ark_bn254::Fr::from(1),
        total + amount,
        poseidon::hash(&[chain, amount]),
    ]
}

/// Computes [`next`] in the circuit.
fn step(
    ctx: &mut Context<Fr>,
    range: &RangeChip<Fr>,
    state: [Cell; STATE],
    amount: Fr,
) -> [Cell; STATE] {
    let [steps, total, chain] = state;
    let gate = range.gate();

    // Without the range check, the amount r - 1 would subtract 1 from the total.
    let amount = ctx.load_witness(amount);
    range.range_check(ctx, amount, AMOUNT_BITS);

    [
        gate.inc(ctx, steps),
        gate.add(ctx, total, amount),
        hash(ctx, gate, chain, amount),
    ]
}

/// Computes the toolkit's Poseidon of two numbers.
fn hash(ctx: &mut Context<Fr>, gate: &GateChip<Fr>, left: Cell, right: Cell) -> Cell {
    let mut state = [ctx.load_zero(), left, right];
    let matrix = &poseidon::parameters(2).matrix;
    for round in rounds(state.len()) {
        // A partial round has one constant, so the S-box is applied only to the first number.
        for (cell, constant) in state.iter_mut().zip(round.constants) {
            let sum = gate.add(ctx, *cell, Constant(scalar(*constant)));
            let square = gate.mul(ctx, sum, sum);
            let fourth = gate.mul(ctx, square, square);
            *cell = gate.mul(ctx, fourth, sum);
        }
        state = std::array::from_fn(|i| {
            gate.inner_product(ctx, state, matrix[i].iter().map(|x| Constant(scalar(*x))))
        });
    }
    state[0]
}

/// The previous proof, as the prover of a step supplies it.
#[derive(Debug, Clone)]
pub struct Previous {
    /// Its public inputs.
    pub state: [Fr; STATE],
    /// The points of its accumulator.
    pub points: [G1Affine; 2],
    /// The scalars of its accumulator.
    pub scalars: Vec<Fr>,
    /// The digest of the verifying key.
    pub key: Fr,
    /// Halo2's proof.
    pub proof: Vec<u8>,
}

impl Previous {
    /// Returns the input of the first step: the empty ledger, a dummy proof, and the true
    /// accumulator `tau_g1 = tau * generator`.
    pub fn none(key: Fr, tau_g1: G1Affine) -> Result<Self> {
        let (protocol, _) = own_protocol()?;
        Ok(Self {
            state: [Fr::zero(); STATE],
            points: [tau_g1, G1Affine::generator()],
            scalars: vec![Fr::zero(); DEFERRED],
            key,
            proof: snark::dummy(&protocol),
        })
    }

    /// Decodes a proof as the input of the step after it. Does not verify it.
    pub fn new(key: &Key, proof: &Proof) -> Result<Self> {
        ensure!(
            key.kind == Kind::Recursion && proof.public.len() == STATE,
            "the proof is not a recursive proof"
        );

        let (instance, proof) = key.split(proof)?;
        let (limbs, scalars) = instance[STATE..].split_at(ACCUMULATOR_LIMBS);
        Ok(Self {
            state: instance[..STATE].try_into()?,
            points: snark::points(limbs)?,
            scalars: scalars[..DEFERRED].to_vec(),
            key: key.digest,
            proof: proof.to_vec(),
        })
    }
}

/// Returns the circuit's own verifying key, and the points whose scalars are deferred: the
/// generator, and distinct points that stand for the commitments.
fn own_protocol() -> Result<(Protocol, Vec<G1Affine>)> {
    let mut protocol = SHAPE.protocol(Kind::Recursion.instance_cells())?;
    let multiple = |i| G1Affine::from(G1Affine::generator() * Fr::from(i));
    let deferred: Vec<_> = (1..=DEFERRED as u64).map(multiple).collect();
    protocol.preprocessed.copy_from_slice(&deferred[1..]);
    Ok((protocol, deferred))
}

/// Adds the circuit to `builder`. A false previous proof gives a false accumulator, not an error.
pub fn circuit(builder: &mut Builder, previous: &Previous, amount: Fr) -> Result<()> {
    let range = builder.range_chip();
    let field = verifier::field_chip(&range);
    let curve = &Curve::new(&field);
    let gate = range.gate();

    // The prover supplies the instance column of the previous proof.
    let ctx = builder.main(0);
    let state = previous.state.map(|number| ctx.load_witness(number));
    let key = ctx.load_witness(previous.key);
    let [left, right] = previous.points.map(|point| assign_point(ctx, curve, point));
    let scalars = ctx.assign_witnesses(previous.scalars.iter().copied());
    let old = Accumulator {
        left,
        right,
        scalars,
    };
    let old_cells = old.cells();

    // There are two claims: the previous proof is valid, and its accumulator is true.
    let (protocol, deferred) = own_protocol()?;
    let instance = [&state[..], &old_cells, &[key]].concat();
    let proof = verifier::reduce(builder, curve, &protocol, key, &instance, &previous.proof)?;
    let earlier = Claim {
        left: Sum {
            plain: vec![old.left],
            fixed: old.scalars.into_iter().zip(deferred.clone()).collect(),
            variable: Vec::new(),
        },
        right: old.right,
        // The transcript of the proof contains the old accumulator.
        hash: proof.hash,
    };
    let new = verifier::accumulate(builder, curve, vec![proof, earlier], &deferred);

    // No proof covers the state before the first step, so it must be the empty ledger.
    let ctx = builder.main(0);
    let [steps, ..] = state;
    let is_first = gate.is_zero(ctx, steps);
    for cell in state {
        let product = gate.mul(ctx, cell, is_first);
        gate.assert_is_const(ctx, &product, &Fr::zero());
    }

    // The first step has a dummy proof, so it passes on the accumulator that it was given.
    let mut public = step(ctx, &range, state, amount).to_vec();
    for (old, new) in old_cells.into_iter().zip(new.cells()) {
        public.push(gate.select(ctx, old, new, is_first));
    }
    public.push(key);
    builder.assigned_instances[0] = public;
    Ok(())
}

/// Adds the circuit with a dummy proof. The constraints do not depend on the proof.
pub fn blank(builder: &mut Builder) -> Result<()> {
    let previous = Previous::none(Fr::zero(), G1Affine::generator())?;
    circuit(builder, &previous, Fr::zero())
}

/// Creates the keys in `directory`, or continues an interrupted setup. Without `ptau` they are
/// insecure. Prints the progress on standard error.
pub fn setup(directory: &Path, ptau: Option<&Path>) -> Result<Key> {
    let _lock = outer::lock(directory)?;
    let origin = reference::create(directory, ptau, &[SHAPE.k])?;
    Key::create(directory, origin, Kind::Recursion, SHAPE, &blank)
}

/// Proves the step after `previous`, or the first step, with the keys of [`setup`]. Verifies the
/// result.
pub fn prove(directory: &Path, previous: Option<&Proof>, amount: u64) -> Result<Proof> {
    let key = Key::load(directory, PROTOCOL)?;
    let previous = match previous {
        Some(proof) => {
            key.verify(proof).context("the previous proof is refused")?;
            Previous::new(&key, proof)?
        }
        None => {
            let tau_g1 = reference::load(directory, SHAPE.k)?.get_g()[1];
            Previous::none(key.digest, tau_g1)?
        }
    };

    let proof = key.prove(directory, &|builder| {
        circuit(builder, &previous, amount.into())
    })?;
    key.verify(&proof)
        .context("the new proof does not verify")?;
    Ok(proof)
}
