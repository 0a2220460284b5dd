//! Halo2's verifier inside a circuit, without its pairing.
//!
//! The verifier reduces a proof to the claim `left = tau * right` about two points. A random linear
//! combination of such claims, the accumulator, is true only if all of them are ([BCMS20], section
//! 8). The circuit makes it public. **A false proof satisfies the circuit too**: only the pairing
//! of the final verifier refuses it.
//!
//! [BCMS20]: https://eprint.iacr.org/2020/499

mod deferred;
mod msm;

use std::mem;
use std::rc::Rc;

use anyhow::{Result, anyhow};
use halo2_axiom::halo2curves::bn256::{Fr, G1Affine};
use snark_verifier::halo2_base::gates::{GateInstructions, RangeChip};
use snark_verifier::halo2_base::{AssignedValue, Context};
use snark_verifier::halo2_ecc::bn254::{FpChip, FpPoint};
use snark_verifier::halo2_ecc::ecc::{BaseFieldEccChip, EcPoint};
use snark_verifier::halo2_ecc::fields::FieldChip;
use snark_verifier::loader::halo2::Halo2Loader;
use snark_verifier::util::hash::Poseidon;
use snark_verifier::util::transcript::Transcript;
use snark_verifier::verifier::SnarkVerifier;

use self::deferred::Deferred;
pub(crate) use self::deferred::Sum;
use crate::outer::Builder;
use crate::snark::{LIMB_BITS, LIMBS, POSEIDON, PoseidonTranscript, Protocol, Succinct};

pub(crate) type Cell = AssignedValue<Fr>;
pub(crate) type Point = EcPoint<Fr, FpPoint<Fr>>;
pub(crate) type Curve<'a> = BaseFieldEccChip<'a, G1Affine>;
type Loader<'a> = Rc<Halo2Loader<G1Affine, Deferred<'a>>>;

/// Digits of a random weight: 128 bits. Each claim adds a digit to all weights, because the prover
/// can choose among six lists of digits for it.
const WEIGHT_DIGITS: usize = 32;

/// The claim `left = tau * right`.
pub(crate) struct Claim {
    pub(crate) left: Sum,
    pub(crate) right: Point,
    /// A hash of all values on which the claim depends.
    pub(crate) hash: Cell,
}

/// The claim `left + sum of scalars[i] * deferred[i] = tau * right`; see [`accumulate`].
pub(crate) struct Accumulator {
    pub(crate) left: Point,
    pub(crate) right: Point,
    pub(crate) scalars: Vec<Cell>,
}

impl Accumulator {
    /// Returns the limbs of the four coordinates, and then the scalars.
    pub(crate) fn cells(&self) -> Vec<Cell> {
        let Self {
            left,
            right,
            scalars,
        } = self;
        [
            left.x.limbs(),
            left.y.limbs(),
            right.x.limbs(),
            right.y.limbs(),
            scalars,
        ]
        .concat()
    }
}

pub(crate) fn field_chip(range: &RangeChip<Fr>) -> FpChip<'_, Fr> {
    FpChip::new(range, LIMB_BITS, LIMBS)
}

/// Assigns a point, with range checks of its limbs. It must be on the curve and not the identity.
pub(crate) fn assign_point(ctx: &mut Context<Fr>, curve: &Curve<'_>, point: G1Affine) -> Point {
    let point = curve.assign_point_unchecked(ctx, point);
    curve.assert_is_on_curve::<G1Affine>(ctx, &point);
    point
}

/// Lends the circuit to `snark-verifier`.
fn with_loader<'a, T>(
    builder: &mut Builder,
    curve: &Curve<'a>,
    work: impl FnOnce(&Loader<'a>) -> T,
) -> T {
    let chip = Deferred {
        curve: curve.clone(),
    };
    let loader = Halo2Loader::new(chip, mem::take(builder.pool(0)));
    let result = work(&loader);
    *builder.pool(0) = loader.take_ctx();
    result
}

/// Reduces a proof to a claim. `key` is the hash of the verifying key, with which the transcript
/// begins. Fails only if the proof cannot be decoded.
pub(crate) fn reduce(
    builder: &mut Builder,
    curve: &Curve<'_>,
    protocol: &Protocol,
    key: Cell,
    instance: &[Cell],
    proof: &[u8],
) -> Result<Claim> {
    with_loader(builder, curve, |loader| {
        let load = |cell: &Cell| loader.scalar_from_assigned(*cell);
        let mut protocol = protocol.loaded(loader);
        protocol.transcript_initial_state = Some(load(&key));
        let instances = [instance.iter().map(load).collect()];

        let generator = G1Affine::generator().into();
        let mut transcript =
            PoseidonTranscript::<Loader<'_>, _>::from_spec(loader, proof, POSEIDON.clone());
        let claim = Succinct::read_proof(&generator, &protocol, &instances, &mut transcript)
            .and_then(|proof| Succinct::verify(&generator, &protocol, &instances, &proof))
            .map_err(|_| anyhow!("the proof is damaged, or belongs to another circuit"))?
            .remove(0);

        Ok(Claim {
            left: claim.lhs.into_assigned(),
            right: claim.rhs.into_assigned().point().clone(),
            hash: transcript.squeeze_challenge().into_assigned(),
        })
    })
}

/// Returns a challenge for each claim, which depends on all claims.
fn challenges(builder: &mut Builder, curve: &Curve<'_>, claims: &[Claim]) -> Vec<Cell> {
    with_loader(builder, curve, |loader| {
        let mut sponge = Poseidon::from_spec(loader, POSEIDON.clone());
        for claim in claims {
            sponge.update(&[loader.scalar_from_assigned(claim.hash)]);
        }
        claims
            .iter()
            .map(|_| sponge.squeeze().into_assigned())
            .collect()
    })
}

/// Combines claims with random weights. Each fixed point is multiplied once for all claims. Those
/// in `deferred` are not multiplied at all: the accumulator contains their scalars.
pub(crate) fn accumulate(
    builder: &mut Builder,
    curve: &Curve<'_>,
    claims: Vec<Claim>,
    deferred: &[G1Affine],
) -> Accumulator {
    let challenges = challenges(builder, curve, &claims);
    let weight_digits = WEIGHT_DIGITS + claims.len();
    let ctx = builder.main(0);
    let gate = curve.field_chip.gate();

    // Collect the terms of both sides. A weight multiplies only scalars, which is cheap.
    let mut left = Vec::new();
    let mut right = Vec::new();
    let zero = ctx.load_zero();
    let mut fixed: Vec<_> = deferred.iter().map(|point| (zero, *point)).collect();
    for (claim, challenge) in claims.into_iter().zip(challenges) {
        // The weight is the low digits of the challenge. The right side is multiplied by the weight
        // alone, so fewer digits save additions there.
        let mut digits = msm::digits(ctx, gate, challenge);
        digits.truncate(weight_digits);
        let weight = msm::value(ctx, gate, &digits);

        right.push((digits, claim.right));
        left.extend(claim.left.plain.into_iter().map(|point| (weight, point)));
        for (scalar, point) in claim.left.variable {
            left.push((gate.mul(ctx, scalar, weight), point));
        }
        for (scalar, point) in claim.left.fixed {
            match fixed.iter_mut().find(|(_, known)| *known == point) {
                Some((sum, _)) => *sum = gate.mul_add(ctx, scalar, weight, *sum),
                None => fixed.push((gate.mul(ctx, scalar, weight), point)),
            }
        }
    }

    // The fixed points that are not deferred become constants of the circuit.
    for (scalar, point) in fixed.split_off(deferred.len()) {
        left.push((scalar, curve.assign_constant_point(ctx, point)));
    }

    let with_digits = |(scalar, point)| (msm::digits(ctx, gate, scalar), point);
    let left: Vec<_> = left.into_iter().map(with_digits).collect();
    Accumulator {
        left: msm::sum(ctx, curve, &left),
        right: msm::sum(ctx, curve, &right),
        scalars: fixed.into_iter().map(|(scalar, _)| scalar).collect(),
    }
}
