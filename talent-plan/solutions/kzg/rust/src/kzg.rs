//! Polynomial commitments of Kate, Zaverucha and Goldberg (2010), section 3.2.

use crate::types::*;

/// Returns f(point).
pub fn evaluate(f: &[Fr], point: Fr) -> Fr {
    f.iter().rfold(Fr::ZERO, |sum, next| sum * point + next)
}

/// Divides f by X - point, and returns the quotient without the remainder.
///
/// The intermediate sums of Horner's rule for f(point) are the coefficients of the quotient.
pub fn divide(f: &[Fr], point: Fr) -> Polynomial {
    let mut quotient = vec![Fr::ZERO; f.len().saturating_sub(1)];
    let mut carry = Fr::ZERO;
    for i in (0..quotient.len()).rev() {
        carry = carry * point + f[i + 1];
        quotient[i] = carry;
    }
    quotient
}

/// Returns f(tau) G, or `None` if f has more coefficients than the setup has powers.
pub fn commit(setup: &Setup, f: &[Fr]) -> Option<G1> {
    if f.len() > setup.powers.len() {
        return None;
    }

    let terms = setup.powers.iter().zip(f).map(|(power, k)| *power * k);
    Some(terms.sum())
}

/// Proves the value of f at `point`. Returns `None` if f is too long for `commit`.
pub fn open(setup: &Setup, f: &[Fr], point: Fr) -> Option<Opening> {
    Some(Opening {
        commitment: commit(setup, f)?,
        point,
        value: evaluate(f, point),
        proof: commit(setup, &divide(f, point))?,
    })
}

/// Returns true if the proof shows the claim of the opening.
///
/// f(point) = value exactly if f(X) - value = q(X) (X - point) for a polynomial q. The proof is
/// q(tau) G, and the pairings check this equation at the secret X = tau.
pub fn verify(setup: &Setup, opening: &Opening) -> bool {
    let difference = opening.commitment - G1::generator() * opening.value;
    let divisor = setup.tau_g2 - G2::generator() * opening.point;
    pairing(difference, G2::generator()) == pairing(opening.proof, divisor)
}

/// Returns a proof that `verify` accepts for any value. `point` is not tau.
///
/// With tau known, the verifier's equation can be solved for the proof.
pub fn forge(tau: Fr, commitment: G1, point: Fr, value: Fr) -> G1 {
    (commitment - G1::generator() * value) * (Fr::ONE / (tau - point))
}
