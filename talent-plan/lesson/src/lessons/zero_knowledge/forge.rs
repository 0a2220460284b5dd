//! The learner attacks the broken circuits that the lesson `audit` repairs.

use std::collections::BTreeMap;

use constraints::Element;
use serde_json::{Value, json};
use simulation::Random;

use super::statement::large;
use crate::{Failure, Hint, JsonLines, Lesson, Stage, StageResult, Stop, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "forge",
    title: "Zero knowledge: forge six witnesses",
    page: "zk-forge.md",
    series: "forge",
    stages: &[
        Stage {
            name: "assigned",
            title: "a signal that is only assigned",
            run: |trial| attack(trial, "assigned", &ASSIGNED),
        },
        Stage {
            name: "selector",
            title: "a selector that is not a bit",
            run: |trial| attack(trial, "selector", &SELECTOR),
        },
        Stage {
            name: "division",
            title: "a division by zero",
            run: |trial| attack(trial, "division", &DIVISION),
        },
        Stage {
            name: "comparison",
            title: "a comparison without a range check",
            run: |trial| attack(trial, "comparison", &COMPARISON),
        },
        Stage {
            name: "remainder",
            title: "a quotient without a range check",
            run: |trial| attack(trial, "remainder", &REMAINDER),
        },
        Stage {
            name: "alias",
            title: "a non-canonical bit decomposition",
            run: |trial| attack(trial, "alias", &ALIAS),
        },
    ],
};

/// A broken circuit.
struct Target {
    /// Returns the values that the forgery must keep.
    given: fn(&mut Random) -> Vec<(&'static str, Element)>,
    /// The values that the learner chooses, apart from `bits`.
    chosen: &'static [&'static str],
    /// The length of the array `bits`.
    bits: usize,
    /// Returns each constraint, with the values of its two sides.
    constraints: fn(&Witness) -> Vec<(&'static str, Element, Element)>,
    /// Returns true if the witness is one of an honest prover.
    is_honest: fn(&Witness) -> bool,
    hint: Hint,
}

struct Witness {
    values: BTreeMap<&'static str, Element>,
    bits: Vec<Element>,
}

impl Witness {
    fn get<const N: usize>(&self, names: [&str; N]) -> [Element; N] {
        names.map(|name| self.values[name])
    }

    fn sum_of_bits(&self) -> Element {
        self.bits
            .iter()
            .rfold(Element::ZERO, |sum, &bit| sum + sum + bit)
    }
}

fn attack(trial: &Trial, name: &str, target: &Target) -> StageResult {
    let mut program = JsonLines::start(trial, "requests")?;
    let mut random = Random::new(1);
    for _ in 0..20 {
        let given = (target.given)(&mut random);
        let mut request = json!({"circuit": name});
        for (name, value) in &given {
            request[name] = value.to_string().into();
        }

        let answer: Value = program.ask(&request)?;
        if let Err((expected, got)) = target.check(given, &answer) {
            return Err(Stop::from(Failure {
                timeline: vec![format!("request: {request}")],
                commands: vec![program.replay()],
                expected,
                got,
                why: "a forged witness satisfies all constraints, although its statement is false."
                    .to_owned(),
                hint: target.hint,
            }));
        }
    }
    Ok(None)
}

impl Target {
    /// Checks a forgery. The error contains what was expected, and what the answer has.
    fn check(
        &self,
        given: Vec<(&'static str, Element)>,
        answer: &Value,
    ) -> Result<(), (String, String)> {
        let read = |name: &str, value: &Value| {
            let number = value.as_str().and_then(Element::from_decimal);
            number.ok_or_else(|| {
                (
                    format!("a decimal number in a string as `{name}`"),
                    value.to_string(),
                )
            })
        };
        let bit = |index| read(&format!("bits[{index}]"), &answer["bits"][index]);
        let mut witness = Witness {
            values: given.into_iter().collect(),
            bits: (0..self.bits).map(bit).collect::<Result<_, _>>()?,
        };
        for name in self.chosen {
            witness.values.insert(name, read(name, &answer[name])?);
        }

        let bits = witness.bits.iter();
        let bits = bits.map(|&bit| {
            (
                "bits[i] * (bits[i] - 1) = 0",
                bit * (bit - Element::ONE),
                Element::ZERO,
            )
        });
        for (text, left, right) in bits.chain((self.constraints)(&witness)) {
            if left != right {
                return Err((
                    text.to_owned(),
                    format!("left side: {left}\nright side: {right}"),
                ));
            }
        }

        if (self.is_honest)(&witness) {
            return Err((
                "a false statement".to_owned(),
                "a witness of a true statement".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Returns a random element of the field.
fn random_element(random: &mut Random) -> Element {
    large(random.number() as usize)
}

fn small(number: u64) -> Element {
    i128::from(number).into()
}

const ASSIGNED: Target = Target {
    given: |random| {
        vec![
            ("x", random_element(random)),
            ("power", random_element(random)),
        ]
    },
    chosen: &["square", "fourth"],
    bits: 0,
    constraints: |witness| {
        let [x, power, square, fourth] = witness.get(["x", "power", "square", "fourth"]);
        vec![
            ("square = x * x", square, x * x),
            ("power = fourth * x", power, fourth * x),
        ]
    },
    is_honest: |_| false,
    hint: Hint {
        question: "Which constraints contain `fourth`?",
        idea: "No constraint connects `fourth` with `square`. Solve the last constraint for it: you can divide in the field.",
        solution: ("forge/rust/src/forge.rs", "fn assigned("),
    },
};

const SELECTOR: Target = Target {
    given: |random| {
        ["node", "left", "right"]
            .map(|name| (name, random_element(random)))
            .into()
    },
    chosen: &["sibling", "bit"],
    bits: 0,
    constraints: |witness| {
        let [node, left, right, sibling, bit] =
            witness.get(["node", "left", "right", "sibling", "bit"]);
        vec![
            (
                "right = node + sibling - left",
                right,
                node + sibling - left,
            ),
            (
                "left = node + bit * (sibling - node)",
                left,
                node + bit * (sibling - node),
            ),
        ]
    },
    is_honest: |_| false,
    hint: Hint {
        question: "You have two equations, and two unknown values. Which equation contains only one of them?",
        idea: "Compute the sibling from the sum of both children. Then solve the other equation for the bit.",
        solution: ("forge/rust/src/forge.rs", "fn selector("),
    },
};

const DIVISION: Target = Target {
    given: |random| {
        vec![
            ("x1", random_element(random)),
            ("slope", random_element(random)),
        ]
    },
    chosen: &["x2", "y1", "y2"],
    bits: 0,
    constraints: |witness| {
        let [x1, x2, y1, y2, slope] = witness.get(["x1", "x2", "y1", "y2", "slope"]);
        vec![
            ("y1 = x1 * x1", y1, x1 * x1),
            ("y2 = x2 * x2", y2, x2 * x2),
            ("slope * (x2 - x1) = y2 - y1", slope * (x2 - x1), y2 - y1),
        ]
    },
    is_honest: |witness| witness.values["x1"] != witness.values["x2"],
    hint: Hint {
        question: "For which x2 does the last constraint hold with every slope?",
        idea: "Use the same point twice. The constraint becomes slope * 0 = 0.",
        solution: ("forge/rust/src/forge.rs", "fn division("),
    },
};

const COMPARISON: Target = Target {
    given: |random| vec![("balance", small(random.below(60_000)))],
    chosen: &["amount", "remaining"],
    bits: 16,
    constraints: |witness| {
        let [balance, amount, remaining] = witness.get(["balance", "amount", "remaining"]);
        vec![
            ("remaining = balance - amount", remaining, balance - amount),
            (
                "remaining = the number with these bits",
                remaining,
                witness.sum_of_bits(),
            ),
        ]
    },
    is_honest: |witness| witness.values["amount"].fits(16),
    hint: Hint {
        question: "The remaining balance must have 16 bits. Which constraint limits the amount?",
        idea: "Choose a remaining balance that is larger than the balance. The amount is then a negative number, which is huge in the field.",
        solution: ("forge/rust/src/forge.rs", "fn comparison("),
    },
};

const REMAINDER: Target = Target {
    given: |random| {
        let number = random.below(1 << 16);
        let digit = (number + 1 + random.below(9)) % 10;
        vec![("number", small(number)), ("digit", small(digit))]
    },
    chosen: &["quotient"],
    bits: 0,
    constraints: |witness| {
        let [number, digit, quotient] = witness.get(["number", "digit", "quotient"]);
        vec![(
            "number = 10 * quotient + digit",
            number,
            small(10) * quotient + digit,
        )]
    },
    is_honest: |_| false,
    hint: Hint {
        question: "No integer solves the equation. But is the quotient an integer?",
        idea: "Divide `number - digit` by 10 in the field. The result is huge, and no constraint refuses it.",
        solution: ("forge/rust/src/forge.rs", "fn remainder("),
    },
};

const ALIAS: Target = Target {
    given: |random| {
        let secret = random.number();
        vec![("secret", small(secret)), ("parity", small(1 - secret % 2))]
    },
    chosen: &[],
    bits: Element::BITS,
    constraints: |witness| {
        let [secret, parity] = witness.get(["secret", "parity"]);
        vec![
            (
                "secret = the number with these bits",
                secret,
                witness.sum_of_bits(),
            ),
            ("parity = bits[0]", parity, witness.bits[0]),
        ]
    },
    is_honest: |_| false,
    hint: Hint {
        question: "The sum of the bits is computed modulo r. Which other integer below 2^254 is equal to the secret modulo r?",
        idea: "Add r to the secret as an integer, not in the field. r is odd, so the lowest bit changes.",
        solution: ("forge/rust/src/forge.rs", "fn alias("),
    },
};
