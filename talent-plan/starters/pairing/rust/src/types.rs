//! The types of all lessons. You do not need to change this file.

#![allow(unused_imports, reason = "the first lessons do not use all traits")]

use ark_bn254::Bn254;
pub use ark_bn254::{Fr, G1Projective as G1, G2Projective as G2};
pub use ark_ec::PrimeGroup;
use ark_ec::pairing::{Pairing, PairingOutput};
pub use ark_ff::{AdditiveGroup, Field};

pub use crate::json::hash;
use crate::json::{Decode, Encode, structs};

/// The coefficients, from the constant to the highest power. Zeros at the end are allowed, and the
/// empty list is the polynomial 0.
pub type Polynomial = Vec<Fr>;

/// Returns e(p, q). You can add results with `+`, and compare them with `==`.
pub fn pairing(p: G1, q: G2) -> PairingOutput<Bn254> {
    Bn254::pairing(p, q)
}

// The lesson `proofs`
structs! {
    /// The equation a * b = c. Each list has one coefficient for each wire.
    struct Constraint {
        a: Vec<Fr>,
        b: Vec<Fr>,
        c: Vec<Fr>,
    }
}

// The lessons `kzg` and `accumulator`. G and H are the generators of G1 and G2.
structs! {
    /// The result of a ceremony with the secret tau.
    struct Setup {
        /// G, tau G, tau^2 G, and so on.
        powers: Vec<G1>,
        /// tau H.
        tau_g2: G2,
    }

    /// The claim that the committed polynomial has `value` at `point`, and its proof.
    #[derive(Copy)]
    struct Opening {
        commitment: G1,
        point: Fr,
        value: Fr,
        proof: G1,
    }

    /// The claim that left = tau * right. The default, two zeros, is a true claim.
    #[derive(Copy, Default)]
    struct Accumulator {
        left: G1,
        right: G1,
    }
}

// The lesson `groth16`. Its page defines K and Z.
structs! {
    struct ProvingKey {
        constraints: Vec<Constraint>,
        alpha_g1: G1,
        beta_g1: G1,
        beta_g2: G2,
        delta_g1: G1,
        delta_g2: G2,
        /// tau^i G for each i below the number of constraints.
        powers_g1: Vec<G1>,
        /// The same with H.
        powers_g2: Vec<G2>,
        /// K / delta * G for each private wire. These wires are the last ones of the witness.
        private: Vec<G1>,
        /// tau^i Z(tau) / delta * G for each i below the number of constraints minus 1.
        quotient: Vec<G1>,
    }

    struct VerifyingKey {
        alpha_g1: G1,
        beta_g2: G2,
        gamma_g2: G2,
        delta_g2: G2,
        /// K / gamma * G for the constant wire 1, and then for each public input.
        public: Vec<G1>,
    }

    struct Proof {
        pi_a: G1,
        pi_b: G2,
        pi_c: G1,
    }

    /// The secrets of a setup. None is 0, and tau is not the point of a constraint.
    struct Secrets {
        tau: Fr,
        alpha: Fr,
        beta: Fr,
        gamma: Fr,
        delta: Fr,
    }

    struct Keys {
        proving: ProvingKey,
        verifying: VerifyingKey,
    }
}
