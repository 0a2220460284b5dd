//! The setup of Groth16: it hides a circuit and five secrets in the points of two keys.

use crate::types::*;

/// Returns K = beta u(tau) + alpha v(tau) + w(tau) for each wire. There is at least one constraint.
pub fn wire_terms(constraints: &[Constraint], secrets: &Secrets) -> Vec<Fr> {
    let weights = lagrange_values(constraints.len(), secrets.tau);

    let mut terms = vec![Fr::ZERO; constraints[0].a.len()];
    for (Constraint { a, b, c }, weight) in constraints.iter().zip(weights) {
        for (wire, term) in terms.iter_mut().enumerate() {
            *term += weight * (secrets.beta * a[wire] + secrets.alpha * b[wire] + c[wire]);
        }
    }
    terms
}

/// Returns the keys of a circuit. The wires 1 to `input_count` are its public inputs.
pub fn setup(constraints: &[Constraint], input_count: usize, secrets: &Secrets) -> Keys {
    let n = constraints.len();
    let powers = Vec::from_iter((0..n as u64).map(|exponent| secrets.tau.pow([exponent])));
    let vanishing: Fr = (1..=n as u64).map(|x| secrets.tau - Fr::from(x)).product();

    // The constant wire 0 is public too.
    let terms = wire_terms(constraints, secrets);
    let (public, private) = terms.split_at(1 + input_count);

    let g = G1::generator();
    let h = G2::generator();
    let proving = ProvingKey {
        constraints: constraints.to_vec(),
        alpha_g1: g * secrets.alpha,
        beta_g1: g * secrets.beta,
        beta_g2: h * secrets.beta,
        delta_g1: g * secrets.delta,
        delta_g2: h * secrets.delta,
        powers_g1: multiples(g, &powers),
        powers_g2: multiples(h, &powers),
        private: multiples(g * (Fr::ONE / secrets.delta), private),
        quotient: multiples(g * (vanishing / secrets.delta), &powers[..n - 1]),
    };

    let verifying = VerifyingKey {
        alpha_g1: proving.alpha_g1,
        beta_g2: proving.beta_g2,
        gamma_g2: h * secrets.gamma,
        delta_g2: proving.delta_g2,
        public: multiples(g * (Fr::ONE / secrets.gamma), public),
    };
    Keys { proving, verifying }
}

/// Returns the values at tau of the Lagrange polynomials for the points 1 to n.
fn lagrange_values(n: usize, tau: Fr) -> Vec<Fr> {
    let points = Vec::from_iter((1..=n as u64).map(Fr::from));

    let mut values = Vec::new();
    for own in &points {
        let others = points.iter().filter(|other| *other != own);
        let numerator: Fr = others.clone().map(|other| tau - other).product();
        let denominator: Fr = others.map(|other| own - other).product();
        values.push(numerator / denominator);
    }
    values
}

/// Returns `point` times each number, in G1 or in G2.
fn multiples<Point: PrimeGroup<ScalarField = Fr>>(point: Point, numbers: &[Fr]) -> Vec<Point> {
    numbers.iter().map(|number| point * number).collect()
}
