//! Four lessons in which the learner writes a proof system with pairings.
//!
//! A request names a function of the learner's program and its arguments, and the answer contains
//! the result. The file `json.rs` of the starter defines the JSON form.
//!
//! The stages choose all secrets, so they represent the point k G by the number k. They compute
//! each expected point from an equation between numbers, and never need a pairing.

mod accumulator;
mod groth16;
mod kzg;
mod proofs;

use ark_bn254::{Fr, G1Projective, G2Projective};
use ark_ec::{AffineRepr, CurveGroup, PrimeGroup};
use ark_ff::{AdditiveGroup, Field, PrimeField};
use serde::Deserialize;
use serde_json::{Value, json};
use simulation::Random;

use crate::{Failure, JsonLines, Lesson, Rule, StageResult, Stop, Trial};

pub(super) const LESSONS: &[Lesson] = &[
    proofs::LESSON,
    kzg::LESSON,
    accumulator::LESSON,
    groth16::LESSON,
];

/// The learner's program during one stage.
struct Learner {
    program: JsonLines,
    /// The rule that the stage tests.
    rule: &'static Rule,
    /// The description and the arguments of the last request.
    timeline: Vec<String>,
}

impl Learner {
    fn start(trial: &Trial, rule: &'static Rule) -> StageResult<Self> {
        Ok(Self {
            program: JsonLines::start(trial, "requests")?,
            rule,
            timeline: Vec::new(),
        })
    }

    /// Sends a request, and returns the result. `story` describes the request in a failure.
    fn call(&mut self, story: &str, request: &Value) -> StageResult<Value> {
        #[derive(Deserialize)]
        struct Answer {
            result: Value,
        }

        self.timeline = vec![story.into(), format!("  call: {}", request["call"])];
        let arguments = request.as_object().into_iter().flatten();
        for (name, value) in arguments.filter(|(name, _)| *name != "call") {
            self.timeline.push(format!("  {name}: {}", brief(value)));
        }

        match self.program.ask::<Answer>(request) {
            Ok(answer) => Ok(answer.result),
            Err(Stop::Failed(mut failure)) => {
                failure.timeline.clone_from(&self.timeline);
                failure.expected = format!("a result of {}", request["call"]);
                failure.hint = self.rule.hint;
                // This is the message of `todo!`.
                if failure.got.contains("not yet implemented") {
                    failure.why = self.rule.why.into();
                }
                Err(Stop::Failed(failure))
            }
            Err(other) => Err(other),
        }
    }

    /// Sends a request, and checks the result.
    fn expect(
        &mut self,
        story: &str,
        request: &Value,
        expected: impl Into<Value>,
    ) -> StageResult<()> {
        let got = self.call(story, request)?;
        let expected = expected.into();
        if got == expected {
            return Ok(());
        }

        let (path, expected, got) = first_difference(&expected, &got);
        Err(self.wrong(&format!("result{path} = {}", brief(expected)), &brief(got)))
    }

    /// Returns the failure for a wrong result of the last request.
    fn wrong(&self, expected: &str, got: &str) -> Stop {
        Stop::from(Failure {
            timeline: self.timeline.clone(),
            commands: vec![self.program.replay()],
            expected: expected.into(),
            got: got.into(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        })
    }
}

/// Returns the path of the first field in which two objects differ, such as `.proof`, and its two
/// values. For other values, the path is empty.
fn first_difference<'a>(expected: &'a Value, got: &'a Value) -> (String, &'a Value, &'a Value) {
    let mut fields = expected.as_object().into_iter().flatten();
    match fields.find(|(name, value)| got.is_object() && got[name] != **value) {
        Some((name, value)) => {
            let (rest, expected, got) = first_difference(value, &got[name]);
            (format!(".{name}{rest}"), expected, got)
        }
        None => (String::new(), expected, got),
    }
}

/// Returns a value for a message: without quotes, and with only the start of long numbers.
fn brief(value: &Value) -> String {
    let shorten = |part: &str| match part.len() {
        ..=30 => part.to_owned(),
        _ if part.parse::<Fr>().is_err() => part.to_owned(),
        _ => format!("{part:.6}…"),
    };
    let text = value.to_string();
    let text: String = text.split('"').take(500).map(shorten).collect();
    match text.chars().count() {
        ..=240 => text,
        _ => format!("{text:.240} and more"),
    }
}

/// Encodes `n` as a decimal string. The upper half of the field is written as negative numbers.
fn number(n: Fr) -> Value {
    if -n < n {
        json!(format!("-{}", -n))
    } else {
        json!(n.to_string())
    }
}

fn numbers(list: &[Fr]) -> Value {
    list.iter().copied().map(number).collect()
}

fn parse_number(value: &Value) -> Option<Fr> {
    value.as_str()?.parse().ok()
}

/// Returns the point k G of the group G1.
fn g1(k: Fr) -> Value {
    let point = (G1Projective::generator() * k).into_affine();
    let (x, y) = point.xy().unwrap_or_default();
    json!([x, y].map(|part| part.to_string()))
}

/// Returns the point k H of the group G2.
fn g2(k: Fr) -> Value {
    let point = (G2Projective::generator() * k).into_affine();
    let (x, y) = point.xy().unwrap_or_default();
    json!([x.c0, x.c1, y.c0, y.c1].map(|part| part.to_string()))
}

fn small(list: &[i64]) -> Vec<Fr> {
    list.iter().copied().map(Fr::from).collect()
}

fn random_number(random: &mut Random) -> Fr {
    let bytes = [(); 4].map(|()| random.number().to_le_bytes());
    Fr::from_le_bytes_mod_order(bytes.as_flattened())
}

fn random_numbers(random: &mut Random, count: usize) -> Vec<Fr> {
    (0..count).map(|_| random_number(random)).collect()
}

/// A verifier's input, with the description of its origin.
struct Variant<T> {
    story: String,
    input: T,
}

/// Returns the `valid` numbers, and copies in which one number is changed: 0 becomes 1, and each
/// other number becomes 0 and its negative. A model must decide which copies are still valid.
fn variants<const N: usize>(
    story: &str,
    names: [&str; N],
    valid: [Fr; N],
) -> Vec<Variant<[Fr; N]>> {
    let mut variants = vec![Variant {
        story: story.into(),
        input: valid,
    }];
    for (index, name) in names.into_iter().enumerate() {
        let mut add = |verb: &str, number: Fr| {
            let mut input = valid;
            input[index] = number;
            let story = format!("{story} Then Eve {verb} `{name}`.");
            variants.push(Variant { story, input });
        };

        if valid[index] == Fr::ZERO {
            add("changes", Fr::ONE);
        } else {
            add("writes zero into", Fr::ZERO);
            add("negates", -valid[index]);
        }
    }
    variants
}

/// Returns 1, x, x^2, and so on.
fn powers(x: Fr) -> impl Iterator<Item = Fr> {
    std::iter::successors(Some(Fr::from(1)), move |power| Some(*power * x))
}

fn dot(left: &[Fr], right: &[Fr]) -> Fr {
    left.iter().zip(right).map(|(x, y)| *x * y).sum()
}

/// Returns f(x).
fn evaluate(f: &[Fr], x: Fr) -> Fr {
    f.iter().zip(powers(x)).map(|(k, power)| power * k).sum()
}

/// Returns the values at `x` of the Lagrange polynomials for the points 1 to `n`.
fn lagrange(n: usize, x: Fr) -> Vec<Fr> {
    let points = || (1..=n as u64).map(Fr::from);
    let basis = |own: Fr| {
        let others = || points().filter(|other| *other != own);
        let product = |at: Fr| others().map(|other| at - other).product::<Fr>();
        product(x) / product(own)
    };
    points().map(basis).collect()
}
