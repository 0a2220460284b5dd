//! The stages of the Fiat-Shamir heuristic. First the learner attacks our verifiers, and then the
//! stages attack the learner's transcript.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::Learner;
use super::given::field::{F, PRIME};
use super::given::polynomial::Polynomial;
use super::given::weak::{Evaluation, FEW_ROUNDS, MANY_ROUNDS, Square};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "fiat-shamir",
    title: "Zero knowledge: break and repair Fiat-Shamir",
    page: "zk-fiat-shamir.md",
    series: "protocols",
    stages: &[
        Stage {
            name: "statement",
            title: "forge: the hash omits the claimed value",
            run: statement,
        },
        Stage {
            name: "commitment",
            title: "forge: the hash omits the prover's message",
            run: commitment,
        },
        Stage {
            name: "grinding",
            title: "forge: the challenge is too short",
            run: grinding,
        },
        Stage {
            name: "ambiguity",
            title: "forge: different messages have the same bytes",
            run: ambiguity,
        },
        Stage {
            name: "transcript",
            title: "different histories give different challenges",
            run: transcript,
        },
        Stage {
            name: "repair",
            title: "your challenge resists our forgeries",
            run: repair,
        },
    ],
};

fn statement(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for length in 3..8 {
        let given = false_claim(&mut learner, length);
        let got: Evaluation =
            learner.ask(json!({"forge_value": [given.polynomial, given.point]}))?;
        let claim = Evaluation {
            value: got.value,
            quotient: got.quotient,
            ..given
        };
        check_forgery(
            &learner,
            &claim,
            claim.challenge_without_value(),
            &STATEMENT,
        )?;
    }
    Ok(None)
}

fn commitment(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for length in 3..8 {
        let mut claim = false_claim(&mut learner, length);
        let request = json!({"forge_quotient": [claim.polynomial, claim.point, claim.value]});
        claim.quotient = learner.ask::<Evaluation>(request)?.quotient;
        check_forgery(
            &learner,
            &claim,
            claim.challenge_without_quotient(),
            &COMMITMENT,
        )?;
    }
    Ok(None)
}

fn grinding(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for _ in 0..3 {
        // The generator is not a square, so neither is its product with a square.
        let y = F::GENERATOR * learner.element().pow(2);
        let proof = Square {
            y,
            ..learner.ask(json!({"grind": y}))?
        };
        check_square(
            &learner,
            &proof,
            (FEW_ROUNDS, proof.challenge_from_bytes()),
            &GRINDING,
        )?;
    }
    Ok(None)
}

fn ambiguity(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    let proof: Square = learner.ask(json!({"forge_digits": []}))?;

    // Euler's criterion: y is not a square exactly if y^((PRIME - 1) / 2) is -1.
    if proof.y.pow(PRIME / 2) + F::ONE != F::ZERO {
        let got = format!("y = {:?}, which is a square", proof.y);
        return Err(learner.fail("a false claim", &got, &AMBIGUITY));
    }

    check_square(
        &learner,
        &proof,
        (MANY_ROUNDS, proof.challenge_from_digits()),
        &AMBIGUITY,
    )?;
    Ok(None)
}

fn transcript(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    let mut seen = HashMap::new();
    for mut steps in histories() {
        steps.push(json!("challenge"));
        let request = json!({"transcript": steps});
        let challenges: Vec<F> = learner.ask(request.clone())?;
        // A prover and a verifier must compute the same challenges.
        learner.expect(request.clone(), &challenges, &REPEATABLE)?;

        let last = challenges.last().copied().unwrap_or(F::ZERO);
        if let Some(other) = seen.insert(last, request) {
            let expected = format!("another last challenge than for {other}");
            return Err(learner.fail(&expected, &format!("{last:?} for both"), &TRANSCRIPT));
        }
    }
    check_size(&learner, &seen)?;

    // These histories are so many that two challenges could be equal by chance. So each is compared
    // only with its original.
    long_histories(&mut learner)?;
    imitations(&mut learner)?;
    decimal_lengths(&mut learner)?;
    Ok(None)
}

/// Changes each position of a long label, a long list and a long history, and each bit of a value.
fn long_histories(learner: &mut Learner) -> StageResult<()> {
    const LENGTH: usize = 300;
    let label = "a".repeat(LENGTH);
    let values = [0; LENGTH];
    let mut changed = Vec::new();
    for index in 0..LENGTH {
        let other_label = format!("{}b{}", &label[..index], &label[index + 1..]);
        let mut other_values = values;
        other_values[index] = 1 << (index % 31);
        changed.push(vec![append(&other_label, &values)]);
        changed.push(vec![append(&label, &other_values)]);
    }
    let original = [append(&label, &values)];
    check_differences(
        learner,
        &original,
        changed,
        "they differ in one letter or one bit",
    )?;

    let round = [append("round", &[0]), json!("challenge")];
    let original = Vec::from_iter(round.into_iter().cycle().take(60));
    let changed = (0..original.len()).map(|index| {
        let mut steps = original.clone();
        steps[index] = append("round", &[1]);
        steps
    });
    check_differences(learner, &original, changed, "they differ in one call")
}

/// Hides later messages in one list or one label. This works if its length is missing, or is cut to
/// one byte. The stage guesses the rest of the encoding: a tag, the label's length, the label, and
/// the number of values.
fn imitations(learner: &mut Learner) -> StageResult<()> {
    // With records of this size, each imitation adds a multiple of 256 to a length.
    const RECORD_BYTES: usize = 64;
    const RECORDS: usize = 16;

    for (length_bytes, count_bytes) in [
        (1, 0),
        (4, 0),
        (8, 0),
        (1, 1),
        (4, 1),
        (8, 1),
        (1, 4),
        (1, 8),
    ] {
        let label = "b".repeat(RECORD_BYTES - 1 - length_bytes - count_bytes);
        let mut original = vec![append("a", &[])];
        original.resize(1 + RECORDS, append(&label, &[]));

        let count = vec![0; count_bytes];
        let big_endian = &(label.len() as u64).to_be_bytes()[8 - length_bytes..];
        let little_endian = &(label.len() as u64).to_le_bytes()[..length_bytes];
        let mut changed = Vec::new();
        for tag in tags() {
            for length in [big_endian, little_endian] {
                let head = [&[tag], length, label.as_bytes()].concat();
                if count_bytes <= 1 {
                    let bytes = [&head[..], &count].concat().repeat(RECORDS);
                    let (values, _) = bytes.as_chunks::<4>();
                    let values = Vec::from_iter(values.iter().copied().map(u32::from_be_bytes));
                    changed.push(vec![append("a", &values)]);
                } else {
                    let bytes = [&count[..], &head].concat().repeat(RECORDS);
                    let text = format!("a{}", String::from_utf8_lossy(&bytes));
                    changed.push(vec![append(&text, &[])]);
                }
            }
        }
        changed.dedup();
        let remark =
            "one long message imitates several short ones. Is a length missing, or only one byte?";
        check_differences(learner, &original, changed, remark)?;
    }
    Ok(())
}

/// Hides a second message in a label. This works if nothing ends a decimal length: the length 1 and
/// the label "9" then look like the length 19.
fn decimal_lengths(learner: &mut Learner) -> StageResult<()> {
    // `count` guesses the encoding of an empty list. `length` makes the imitation 19 bytes long.
    for (count, length) in [("0", 15), ("\0\0\0\0", 12), ("\0\0\0\0\0\0\0\0", 9)] {
        let label = "b".repeat(length);
        let original = [append("9", &[]), append(&label, &[])];

        let imitation = |tag| vec![append(&format!("{count}{tag}{length}{label}"), &[])];
        let changed = tags().map(char::from).map(imitation);
        let remark = "a label begins with a digit. Where does its length end?";
        check_differences(learner, &original, changed, remark)?;
    }
    Ok(())
}

/// Returns the bytes with which the record of a message is likely to begin.
fn tags() -> impl Iterator<Item = u8> {
    (0..4).chain(b'A'..=b'Z').chain(b'a'..=b'w')
}

/// Checks that none of the `changed` histories leads to the same challenge as `original`.
fn check_differences(
    learner: &mut Learner,
    original: &[Value],
    changed: impl IntoIterator<Item = Vec<Value>>,
    remark: &str,
) -> StageResult<()> {
    let first = challenge_after(learner, original.to_vec())?;
    let expected = format!(
        "another last challenge than for {:.300} ...",
        learner.request.to_string()
    );
    for steps in changed {
        if challenge_after(learner, steps)? == first {
            let got = format!("{first:?} for both; {remark}");
            return Err(learner.fail(&expected, &got, &TRANSCRIPT));
        }
    }
    Ok(())
}

fn challenge_after(learner: &mut Learner, mut steps: Vec<Value>) -> StageResult<F> {
    steps.push(json!("challenge"));
    let challenges: Vec<F> = learner.ask(json!({"transcript": steps}))?;
    Ok(challenges.last().copied().unwrap_or(F::ZERO))
}

/// Checks that the challenges, which are more than 100, reach the upper half of the field.
fn check_size(learner: &Learner, seen: &HashMap<F, Value>) -> StageResult<()> {
    let largest = seen.keys().map(|x| x.number()).max().unwrap_or(0);
    if u64::from(largest) > PRIME / 2 {
        return Ok(());
    }
    let got = format!(
        "{} challenges, of which the largest is {largest}",
        seen.len()
    );
    Err(learner.fail("challenges from the whole field", &got, &ALL_BITS))
}

fn append(label: &str, values: &[u32]) -> Value {
    json!({"append": [label, values]})
}

/// Returns different lists of steps that a careless encoding confuses.
fn histories() -> Vec<Vec<Value>> {
    let one = append("a", &[1]);
    let two = append("a", &[2]);
    let challenge = json!("challenge");
    let mut histories = vec![
        vec![],
        vec![one.clone()],
        vec![two.clone()],
        vec![one.clone(), two.clone()],
        vec![two.clone(), one.clone()],
        vec![one.clone(), one.clone()],
        vec![one.clone(), challenge.clone()],
        vec![one.clone(), challenge.clone(), challenge.clone()],
        vec![two.clone(), challenge.clone()],
        vec![one.clone(), challenge.clone(), two.clone()],
        vec![one.clone(), two.clone(), challenge.clone()],
        vec![two.clone(), challenge.clone(), two],
        vec![challenge],
        vec![one, append("", &[2])],
        vec![append("a", &[]), append("", &[])],
        vec![append("a", &[]), append("b", &[])],
    ];

    // The bytes of this number are the text "AAAA".
    let letters = u32::from_be_bytes(*b"AAAA");
    let lists: [&[u32]; 10] = [
        &[],
        &[0],
        &[0, 0],
        &[12],
        &[1, 2],
        &[2, 1],
        &[1, 23],
        &[12, 3],
        &[257],
        &[letters],
    ];
    histories.extend(lists.map(|values| vec![append("a", values)]));

    // A message can imitate the record of a challenge.
    let labels = ["", "b", "a1", "aAAAA", "challenge", "Challenge"];
    histories.extend(labels.map(|label| vec![append(label, &[])]));
    histories.extend([vec![append("b", &[1])], vec![append("a1", &[2])]]);

    // These labels become "a" if they are trimmed, padded, or cut to one byte for each character.
    histories
        .extend(["a ", " a", "a\0", "\u{161}", "\u{261}"].map(|label| vec![append(label, &[])]));

    // A label can imitate what lies between two labels: the length of an empty list, and a
    // separator or a tag.
    let mut separators = Vec::from(["[]", ":;", "=;"].map(String::from));
    for length in [0, 4, 8].map(|bytes| "\0".repeat(bytes)) {
        separators.extend(('\0'..='~').map(|tag| format!("{length}{tag}")));
        separators.push(length);
    }
    for separator in separators {
        histories.push(vec![append(&format!("a{separator}b"), &[])]);
    }
    histories
}

fn repair(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    // The prover chooses the length of the quotient, so it need not fit the polynomial.
    for (length, quotient_length) in [(4, 3), (2, 9), (9, 1), (70, 69)] {
        let mut claim = false_claim(&mut learner, length);
        claim.quotient = Polynomial(learner.elements(quotient_length));
        forge_each_number(&mut learner, &claim)?;
    }

    let start = false_claim(&mut learner, 4);
    let x = learner.ask(json!({"challenge": start}))?;
    let mut seen = HashMap::from([(x, json!(start))]);
    for claim in similar_claims(&start) {
        let x: F = learner.ask(json!({"challenge": claim}))?;
        if let Some(other) = seen.insert(x, json!(claim)) {
            let expected = format!("another challenge than for {other}");
            return Err(learner.fail(&expected, &format!("{x:?} for both"), &REPAIR));
        }
    }
    check_size(&learner, &seen)?;
    Ok(None)
}

/// Changes each number of a claim after the challenge is known, so that the equation holds.
fn forge_each_number(learner: &mut Learner, start: &Evaluation) -> StageResult<()> {
    let x = learner.ask(json!({"challenge": start}))?;
    learner.expect(json!({"challenge": start}), x, &REPEATABLE)?;

    let error = |claim: &Evaluation| {
        let [left, right] = equation_sides(claim, x);
        left - right
    };
    for index in 0..numbers(&mut start.clone()).len() {
        // The error is linear in each number, so two of its values give its zero.
        let with = |number| {
            let mut claim = start.clone();
            *numbers(&mut claim)[index].1 = number;
            claim
        };
        let at_zero = error(&with(F::ZERO));
        let at_one = error(&with(F::ONE));
        if at_zero == at_one {
            continue;
        }

        let mut forged = with(at_zero / (at_zero - at_one));
        if forged.passes(learner.ask(json!({"challenge": forged}))?) {
            let (name, _) = numbers(&mut forged)[index];
            let got = format!(
                "Eve chose a number of `{name}` after she knew the challenge {x:?}, and her false claim passes"
            );
            return Err(learner.fail("a challenge that changes with each number", &got, &REPAIR));
        }
    }
    Ok(())
}

/// Returns different claims that a careless challenge confuses with `start`. They are so many that
/// a short challenge repeats.
fn similar_claims(start: &Evaluation) -> Vec<Evaluation> {
    // The same numbers in the same order, but the first of the quotient moves to the statement.
    let mut moved = start.clone();
    moved.polynomial.0.push(start.point);
    moved.point = start.value;
    moved.value = moved.quotient.0.remove(0);

    // Other polynomials with the same values at the point.
    let divisor = Polynomial(vec![F::ZERO - start.point, F::ONE]);
    let mut claims = vec![moved, start.clone(), start.clone()];
    claims[1].polynomial = start.polynomial.clone() + divisor.clone();
    claims[2].quotient = start.quotient.clone() + divisor;

    // The same coefficients, after one that is 0.
    let mut shifted = [start.clone(), start.clone()];
    shifted[0].polynomial.0.insert(0, F::ZERO);
    shifted[1].quotient.0.insert(0, F::ZERO);
    claims.extend(shifted);

    // Two numbers change, but keep their sum.
    for second in 0..numbers(&mut start.clone()).len() {
        for first in 0..second {
            let mut claim = start.clone();
            let [a, b] = [first, second].map(|index| *numbers(&mut claim)[index].1);
            for (a, b) in [(b, a), (a + F::ONE, b - F::ONE), (a - F::ONE, b + F::ONE)] {
                *numbers(&mut claim)[first].1 = a;
                *numbers(&mut claim)[second].1 = b;
                claims.push(claim.clone());
            }
        }
    }
    claims
}

/// Returns each number of a claim, with the name of its field.
fn numbers(claim: &mut Evaluation) -> Vec<(&'static str, &mut F)> {
    let mut numbers = vec![("value", &mut claim.value), ("point", &mut claim.point)];
    let Polynomial(polynomial) = &mut claim.polynomial;
    let Polynomial(quotient) = &mut claim.quotient;
    numbers.extend(polynomial.iter_mut().map(|number| ("polynomial", number)));
    numbers.extend(quotient.iter_mut().map(|number| ("quotient", number)));
    numbers
}

fn false_claim(learner: &mut Learner, length: usize) -> Evaluation {
    Evaluation {
        polynomial: Polynomial(learner.elements(length)),
        point: learner.element(),
        value: learner.element(),
        quotient: Polynomial(learner.elements(length - 1)),
    }
}

/// Returns both sides of the verifier's equation.
fn equation_sides(claim: &Evaluation, x: F) -> [F; 2] {
    [
        claim.polynomial.evaluate(x) - claim.value,
        claim.quotient.evaluate(x) * (x - claim.point),
    ]
}

fn check_forgery(learner: &Learner, claim: &Evaluation, x: F, rule: &Rule) -> StageResult<()> {
    let got = if claim.polynomial.evaluate(claim.point) == claim.value {
        format!("the value {:?}, which is true", claim.value)
    } else if claim.passes(x) {
        return Ok(());
    } else {
        let [left, right] = equation_sides(claim, x);
        format!("with x = {x:?}, the left side is {left:?} and the right side is {right:?}")
    };
    let expected = "a wrong value with polynomial(x) - value = quotient(x) * (x - point)";
    Err(learner.fail(expected, &got, rule))
}

fn check_square(
    learner: &Learner,
    proof: &Square,
    (rounds, challenge): (usize, F),
    rule: &Rule,
) -> StageResult<()> {
    if proof.passes(rounds, challenge) {
        return Ok(());
    }

    let expected = format!(
        "{rounds} rounds with a != 0, and s * s = a for the bit 0 or s * s = a * y for the bit 1"
    );
    let bits = Vec::from_iter((0..rounds).map(|round| challenge.number() >> round & 1));
    let got = format!(
        "y = {:?}\na = {:?}\ns = {:?}\nbits = {bits:?}",
        proof.y, proof.commitments, proof.responses
    );
    Err(learner.fail(&expected, &got, rule))
}

const STATEMENT: Rule = Rule {
    why: "the verifier uses `challenge_without_value`. Keep the polynomial and the point, and choose the rest.",
    hint: Hint {
        question: "Which field of the claim can you change without changing the challenge?",
        idea: "Fix any quotient, and compute x. Then solve the verifier's equation for the value.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "fn forge_value"),
    },
};

const COMMITMENT: Rule = Rule {
    why: "the verifier uses `challenge_without_quotient`. Keep the claim, and choose the quotient.",
    hint: Hint {
        question: "At how many points does the verifier look at the quotient, and when do you learn them?",
        idea: "Compute x first. Solve the equation for quotient(x), and send this number as a constant polynomial.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "fn forge_quotient"),
    },
};

const GRINDING: Rule = Rule {
    why: "the verifier uses `challenge_from_bytes`. Its hash is complete, but it uses only 10 bits.",
    hint: Hint {
        question: "You can prepare each round for one of the two bits. How likely is it that all guesses are right, and who sees a failed attempt?",
        idea: "With a = s * s, a round passes if its bit is 0. Try s = 1, 2, 3 and so on, until `passes` returns true. This takes about 1,000 attempts.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "fn grind"),
    },
};

const AMBIGUITY: Rule = Rule {
    why: "the verifier uses `challenge_from_digits`, which joins the commitments without separators.",
    hint: Hint {
        question: "1 is a square, and 11 is not. Which text do the commitments [1, 11] give, and which [11, 1]?",
        idea: "Let y = 11 * t * t. Then a = 1, s = 1 answers the bit 0, and a = 11, s = 11 * t answers the bit 1. Hash 15 of each, and then put them in the order of the bits. If the number of 1 bits is not 15, try the next t.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "fn forge_digits"),
    },
};

const TRANSCRIPT: Rule = Rule {
    why: "if two histories give the same challenge, a prover can choose between them after it knows the challenge.",
    hint: Hint {
        question: "Could a program recover each call, with its label and its values, from the bytes that you hash?",
        idea: "Begin each call with a byte that says which method it is. Write the length before the label, and before the values. Record the calls of `challenge` too, and never forget earlier bytes.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "impl Transcript"),
    },
};

const REPEATABLE: Rule = Rule {
    why: "this request was sent twice. The prover and the verifier must compute the same challenges.",
    hint: Hint {
        question: "Does your result depend on anything other than the request?",
        idea: "Use `hash` on the recorded bytes. Do not use random numbers, or state that outlives the transcript.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "impl Transcript"),
    },
};

const REPAIR: Rule = Rule {
    why: "the challenge must depend on each number in the verifier's equation. If two claims share a challenge, a prover can choose between them after it knows the challenge.",
    hint: Hint {
        question: "Which fields does `Evaluation::passes` read, and which of them does your transcript record?",
        idea: "Append the polynomial, the point, the value and the quotient as four messages. Then take the challenge, and keep all its bits.",
        solution: ("fiat-shamir/rust/src/fiat_shamir.rs", "fn challenge(claim"),
    },
};

const ALL_BITS: Rule = Rule {
    why: "each bit that a challenge lacks halves the work of grinding.",
    hint: Hint {
        question: "What happens to the result of `hash` before you return it?",
        idea: "Return the whole hash. Do not convert it to a smaller type, or take a remainder.",
        ..TRANSCRIPT.hint
    },
};
