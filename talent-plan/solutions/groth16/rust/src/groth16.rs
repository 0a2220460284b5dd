//! The proofs of Groth, "On the Size of Pairing-based Non-interactive Arguments" (2016), section
//! 3.2.

use crate::qap;
use crate::types::*;

/// Returns the proof with the blinding numbers r and s, or `None` if a constraint is broken.
///
/// The key holds the powers of a secret tau as points, so `combine` evaluates a polynomial at tau
/// without knowing tau. r and s hide the witness in pi_a and pi_b. They add terms to the
/// pairing of these points, which `blinding` in pi_c balances.
pub fn prove(key: &ProvingKey, witness: &[Fr], r: Fr, s: Fr) -> Option<Proof> {
    let [a, b, c] = qap::polynomials(&key.constraints, witness);
    let q = qap::quotient(&a, &b, &c, key.constraints.len())?;
    let private = &witness[witness.len() - key.private.len()..];

    let pi_a = key.alpha_g1 + combine(&key.powers_g1, &a) + key.delta_g1 * r;
    let pi_b_g1 = key.beta_g1 + combine(&key.powers_g1, &b) + key.delta_g1 * s;
    let pi_b = key.beta_g2 + combine(&key.powers_g2, &b) + key.delta_g2 * s;
    let blinding = pi_a * s + pi_b_g1 * r - key.delta_g1 * (r * s);
    let pi_c = combine(&key.private, private) + combine(&key.quotient, &q) + blinding;
    Some(Proof { pi_a, pi_b, pi_c })
}

/// Returns true if the proof is valid for these public inputs. They do not include the constant 1.
///
/// The equation is e(pi_a, pi_b) = e(alpha, beta) + e(public, gamma) + e(pi_c, delta). Its hidden
/// numbers say that A B - C at tau is the quotient times the vanishing polynomial.
pub fn verify_proof(key: &VerifyingKey, inputs: &[Fr], proof: &Proof) -> bool {
    if inputs.len() + 1 != key.public.len() {
        return false;
    }

    let public = key.public[0] + combine(&key.public[1..], inputs);
    let expected = pairing(key.alpha_g1, key.beta_g2)
        + pairing(public, key.gamma_g2)
        + pairing(proof.pi_c, key.delta_g2);
    pairing(proof.pi_a, proof.pi_b) == expected
}

/// Returns the sum of each point times its number, in G1 or in G2.
fn combine<Point: PrimeGroup<ScalarField = Fr>>(points: &[Point], numbers: &[Fr]) -> Point {
    points.iter().zip(numbers).map(|(p, k)| *p * k).sum()
}
