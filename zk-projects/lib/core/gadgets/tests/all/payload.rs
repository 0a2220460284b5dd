//! Tests that the three public inputs of a payload fix its words.

use ark_bn254::Fr;
use gadgets::payload::{enforce, inputs};
use gadgets::prelude::*;

use crate::common::{Solved, solve};

pub(crate) fn solved(words: &[Fr], public: [Fr; 3]) -> Solved<()> {
    solve(|cs| {
        let public = public.map(|x| FpVar::new_input(cs.clone(), || Ok(x)).unwrap());
        enforce(
            &public,
            &private_inputs(cs, "words", words.len(), || Ok(words))?,
        )
    })
}

fn words(count: u64) -> Vec<Fr> {
    (1..=count).map(Fr::from).collect()
}

#[test]
fn circuit_accepts_the_inputs_of_its_words() {
    for count in [1, 15, 16, 31] {
        assert_eq!(
            solved(&words(count), inputs(&words(count))).unsatisfied(),
            None
        );
    }
}

/// After seeing the challenge, a prover changes two words of the circuit so that the evaluation
/// stays the same.
#[test]
fn words_with_the_same_evaluation_are_refused() {
    let honest = words(20);
    let mut forged = words(20);
    let [commitment, challenge, evaluation] = inputs(&honest);
    forged[18] += Fr::from(1);
    forged[19] -= challenge;
    assert!(
        solved(&forged, [commitment, challenge, evaluation])
            .unsatisfied()
            .is_some()
    );
    // The commitment is the only obstacle. A verifier computes another challenge for another
    // commitment.
    assert_eq!(
        solved(&forged, [inputs(&forged)[0], challenge, evaluation]).unsatisfied(),
        None
    );
}

#[test]
fn zeros_at_either_end_change_the_commitment() {
    let list = words(15);
    let zero = [Fr::from(0)];
    for longer in [[&zero[..], &list].concat(), [&list[..], &zero].concat()] {
        assert_ne!(inputs(&longer)[0], inputs(&list)[0]);
    }
}
