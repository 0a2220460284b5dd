//! Reads one request in each line, and prints one answer for each. Write your code in
//! fiat_shamir.rs, plonk.rs and fri.rs.

// The lessons use these helpers step by step.
#[allow(dead_code)]
mod field;
#[allow(dead_code)]
mod hash;
#[allow(dead_code)]
mod messages;
#[allow(dead_code)]
mod polynomial;
#[allow(dead_code)]
mod weak;

mod fiat_shamir;
mod fri;
mod plonk;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::fiat_shamir::Transcript;
use crate::field::F;
use crate::messages::{Challenges, Openings, Proof, Wiring};
use crate::polynomial::Polynomial;
use crate::weak::Evaluation;

/// The name of a function with its arguments, such as `{"fold": [[1, 2], 3]}`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    ForgeValue(Polynomial, F),
    ForgeQuotient(Polynomial, F, F),
    Grind(F),
    ForgeDigits(),
    Transcript(Vec<Step>),
    Challenge(Evaluation),

    Permutation(usize, Vec<[usize; 2]>),
    Targets(Vec<usize>),
    GrandProduct(Wiring),
    Quotients(Wiring, Polynomial),
    VerifyWiring(Openings),

    Fold(Vec<F>, F),
    Merkle(Vec<F>, usize),
    Prove(Vec<F>, Challenges),
    VerifyDegree(Challenges, Proof),
}

/// A call of a method of `Transcript`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Append(String, Vec<F>),
    Challenge,
}

fn answer(request: Request) -> Value {
    match request {
        Request::ForgeValue(f, point) => json!(fiat_shamir::forge_value(f, point)),
        Request::ForgeQuotient(f, point, value) => {
            json!(fiat_shamir::forge_quotient(f, point, value))
        }
        Request::Grind(y) => json!(fiat_shamir::grind(y)),
        Request::ForgeDigits() => json!(fiat_shamir::forge_digits()),
        Request::Transcript(steps) => json!(challenges(&steps)),
        Request::Challenge(claim) => json!(fiat_shamir::challenge(&claim)),

        Request::Permutation(cells, copies) => json!(plonk::permutation(cells, &copies)),
        Request::Targets(sigma) => json!(plonk::targets(&sigma)),
        Request::GrandProduct(wiring) => json!(plonk::grand_product(&wiring)),
        Request::Quotients(wiring, z) => json!(plonk::quotients(&wiring, &z)),
        Request::VerifyWiring(openings) => json!(plonk::verify(&openings)),

        Request::Fold(layer, beta) => json!(fri::fold(&layer, beta)),
        Request::Merkle(layer, index) => json!((fri::root(&layer), fri::open(&layer, index))),
        Request::Prove(values, challenges) => json!(fri::prove(&values, &challenges)),
        Request::VerifyDegree(challenges, proof) => json!(fri::verify(&challenges, &proof)),
    }
}

/// Runs the steps on a new transcript, and returns its challenges.
fn challenges(steps: &[Step]) -> Vec<F> {
    let mut transcript = Transcript::default();
    let mut challenges = Vec::new();
    for step in steps {
        match step {
            Step::Append(label, values) => transcript.append(label, values),
            Step::Challenge => challenges.push(transcript.challenge()),
        }
    }
    challenges
}

fn main() -> std::io::Result<()> {
    for line in std::io::stdin().lines() {
        let request = serde_json::from_str(&line?)?;
        println!("{}", json!({"answer": answer(request)}));
    }
    Ok(())
}
