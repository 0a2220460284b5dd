//! The lessons on the parts of proof systems: the Fiat-Shamir heuristic, PLONK's permutation
//! argument and FRI. They compute in a small field, and share one starter.

mod fiat_shamir;
mod fri;
mod given;
mod plonk;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use simulation::Random;

use self::given::field::{F, PRIME};
use crate::{Failure, JsonLines, Lesson, Rule, StageResult, Stop, Trial};

pub(super) const LESSONS: &[Lesson] = &[fiat_shamir::LESSON, plonk::LESSON, fri::LESSON];

/// The learner's program, and the random numbers for its inputs.
struct Learner {
    program: JsonLines,
    random: Random,
    /// The last request.
    request: Value,
}

impl Learner {
    fn start(trial: &Trial) -> StageResult<Self> {
        Ok(Self {
            program: JsonLines::start(trial, "requests")?,
            random: Random::new(1),
            request: Value::Null,
        })
    }

    /// Returns a random element other than 0.
    fn element(&mut self) -> F {
        F::new(self.random.between(1, PRIME - 1))
    }

    fn elements(&mut self, count: usize) -> Vec<F> {
        (0..count).map(|_| self.element()).collect()
    }

    fn index(&mut self, length: usize) -> usize {
        self.random.below(length as u64) as usize
    }

    fn ask<T: DeserializeOwned>(&mut self, request: Value) -> StageResult<T> {
        #[derive(Deserialize)]
        struct Line<T> {
            answer: T,
        }

        self.request = request;
        Ok(self.program.ask::<Line<T>>(&self.request)?.answer)
    }

    /// Checks the answer to a request. A failure shows the first part that differs.
    fn expect(&mut self, request: Value, expected: impl Serialize, rule: &Rule) -> StageResult<()> {
        let expected = json!(expected);
        let got = self.ask(request)?;
        match difference("answer", &expected, &got) {
            Some((path, expected, got)) => Err(self.fail(
                &format!("{path} = {expected}"),
                &format!("{path} = {got}"),
                rule,
            )),
            None => Ok(()),
        }
    }

    /// Checks that the learner's verifier accepts the proof in `request`.
    fn accepts(&mut self, request: Value, rule: &Rule) -> StageResult<()> {
        if self.ask(request)? {
            return Ok(());
        }
        Err(self.fail("true: the prover is honest", "false", rule))
    }

    /// Checks that the learner's verifier refuses the proof in `request`.
    fn refuses(&mut self, request: Value, forgery: &str, rule: &Rule) -> StageResult<()> {
        if self.ask(request)? {
            return Err(self.fail(&format!("false: {forgery}"), "true", rule));
        }
        Ok(())
    }

    /// Returns the failure for a wrong answer to the last request.
    fn fail(&self, expected: &str, got: &str, rule: &Rule) -> Stop {
        let mut request = format!("request: {}", self.request);
        if request.len() > 400 {
            request = format!("{request:.300} ... (the last line of requests.jsonl)");
        }

        Stop::from(Failure {
            timeline: vec![request],
            commands: vec![self.program.replay()],
            expected: format!("{expected:.600}"),
            got: got.to_owned(),
            why: rule.why.to_owned(),
            hint: rule.hint,
        })
    }
}

/// Returns the first number or list of numbers that differs, with its path and both its values.
fn difference<'a>(
    path: &str,
    expected: &'a Value,
    got: &'a Value,
) -> Option<(String, &'a Value, &'a Value)> {
    match (expected, got) {
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            .find_map(|(name, field)| difference(&format!("{path}.{name}"), field, &got[name])),
        (Value::Array(items), Value::Array(others))
            if items.len() == others.len() && !items.iter().all(Value::is_number) =>
        {
            (0..items.len())
                .find_map(|i| difference(&format!("{path}[{i}]"), &items[i], &others[i]))
        }
        _ => (expected != got).then(|| (path.to_owned(), expected, got)),
    }
}
