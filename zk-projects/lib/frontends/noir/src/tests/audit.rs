//! Tests of the audit.

use super::*;
use crate::{SearchEnd, SecondAnswer, Verdict};

fn second_answer(name: &str) -> SecondAnswer {
    let (noir, execution) = sample(name);
    let audit = noir.audit(Some(&execution));
    assert_eq!(audit.verdict, Verdict::Underconstrained, "{name}");
    let answer = audit.second_answer.unwrap();
    assert_eq!(
        noir.circuit().r1cs.first_unsatisfied(answer.forged.wires()),
        None
    );
    answer
}

#[test]
fn finds_a_second_quotient() {
    let answer = second_answer("divide_loose");
    assert_eq!(answer.hint.function, "divide");
    assert_eq!(answer.hint.location, "divide_loose.nr:8");
    assert_eq!(answer.honest.unwrap(), [1000, 7, 142].map(Fr::from));
    assert_eq!(answer.forged.public_inputs(), [1000, 7, 141].map(Fr::from));
}

#[test]
fn finds_other_results_for_the_same_inputs() {
    assert_eq!(
        second_answer("root_loose").forged.public_inputs(),
        [1764, -42].map(Fr::from)
    );
    for name in ["hint_free", "sorted_loose"] {
        let answer = second_answer(name);
        assert!(answer.changed_inputs.is_empty(), "{name}");
        assert_ne!(
            answer.honest.unwrap(),
            answer.forged.public_inputs(),
            "{name}"
        );
    }
}

#[test]
fn finds_a_false_claim_without_a_returned_value() {
    let answer = second_answer("claim_loose");
    assert_eq!(answer.honest, None);
    let inputs = answer.forged.public_inputs();
    let inputs = format!(
        "a = {}\nb = {}\nquotient = {}",
        inputs[0], inputs[1], inputs[2]
    );
    assert!(load("claim_loose").execute(inputs.as_bytes()).is_err());
}

#[test]
fn wrong_programs_are_not_called_determined() {
    for name in ["divide_loose", "root_loose", "sorted_loose", "hint_free"] {
        let audit = load(name).audit(None);
        assert_ne!(audit.verdict, Verdict::Determined, "{name}");
        assert!(!audit.open_results.is_empty(), "{name}");
    }
}

#[test]
fn correct_programs_have_no_second_answer() {
    let names = "age transfer lookup echo folded guarded pedersen root tree";
    for name in names.split(' ') {
        let (noir, execution) = sample(name);
        let audit = noir.audit(Some(&execution));
        assert_ne!(audit.verdict, Verdict::Underconstrained, "{name}");
        assert_eq!(audit.search, SearchEnd::NoneFound, "{name}");
    }
}

#[test]
fn hashes_and_memory_are_determined() {
    for name in ["tree", "lookup", "folded", "membership"] {
        assert_eq!(
            load(name).audit(None).verdict,
            Verdict::Determined,
            "{name}"
        );
    }
    assert_eq!(load("membership").audit(None).unused_inputs, ["signal"]);
}
