//! The lesson `proofs`: fields, constraints and witnesses.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use serde_json::{Value, json};
use simulation::Random;

use super::{
    Learner, brief, dot, number, numbers, parse_number, random_number, random_numbers, small,
};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "proofs",
    title: "Zero knowledge: zk-SNARKs and R1CS",
    page: "zk-proof.md",
    series: "pairing",
    stages: &[
        Stage {
            name: "field",
            title: "divide modulo a prime",
            run: field,
        },
        Stage {
            name: "check",
            title: "find the first broken constraint",
            run: check,
        },
        Stage {
            name: "witness",
            title: "compute the wires of a circuit",
            run: witness,
        },
        Stage {
            name: "cubic",
            title: "constraints that allow only one result",
            run: |trial| circuit(trial, "cubic", cubic, &CUBIC),
        },
        Stage {
            name: "is-zero",
            title: "a comparison, with the help of the prover",
            run: |trial| circuit(trial, "is_zero", |x| Fr::from(x == Fr::ZERO), &IS_ZERO),
        },
    ],
};

const FIELD: Rule = Rule {
    why: "a / b is the number x with b * x = a modulo the prime. Division by 0 has no result.",
    hint: Hint {
        question: "b^(prime - 1) is 1. Which power of b is therefore 1 / b? How many bits has a product of two u64?",
        idea: "Multiply a by b^(prime - 2). Square b once for each bit of the exponent, and multiply the result by the squares whose bit is 1. Compute each product as u128.",
        solution: ("proofs/rust/src/field.rs", "fn divide_mod("),
    },
};

const CHECK: Rule = Rule {
    why: "a constraint holds if (a · witness) * (b · witness) = c · witness. The first constraint has the index 0.",
    hint: Hint {
        question: "Which number does the list [1, 0, 1, 0] stand for if the witness is [1, 36, 3, 9]?",
        idea: "Write a function that multiplies each coefficient by its wire, and adds the products. Call it for a, b and c of each constraint.",
        solution: ("proofs/rust/src/r1cs.rs", "fn first_broken("),
    },
};

const WITNESS: Rule = Rule {
    why: "the wires are [1, y, x, h] with y = x^3 + x + 5 and h = x^2.",
    hint: Hint {
        question: "In which order does the page list the wires?",
        idea: "Compute with `Fr` as with integers. `Fr::from(5)` is the number 5.",
        solution: ("proofs/rust/src/r1cs.rs", "fn cubic_witness("),
    },
};

const CUBIC: Rule = Rule {
    why: "the constraints must accept your witness, and refuse every y other than x^3 + x + 5, whatever h is.",
    hint: Hint {
        question: "A dishonest prover does not call your `cubic_witness`. What forces it to use h = x^2?",
        idea: "Use one constraint for each product: x * x = h, and h * x = y - x - 5. A constant is a coefficient of wire 0.",
        solution: ("proofs/rust/src/r1cs.rs", "fn cubic_constraints("),
    },
};

const IS_ZERO: Rule = Rule {
    why: "y must be 1 if x is 0, and otherwise 0. The constraints must accept your witness, and refuse every other y, whatever h is.",
    hint: Hint {
        question: "Which number exists for every x except 0? Which product is 0 in both correct cases?",
        idea: "Let h be 1 / x, or 0 if x is 0. Then x * h = 1 - y forces y = 1 for x = 0. A second constraint must force y = 0 for every other x.",
        solution: ("proofs/rust/src/r1cs.rs", "fn is_zero_constraints("),
    },
};

/// The coefficients of a, b and c.
pub(super) type Constraint = [Vec<Fr>; 3];

/// Constraints, and a witness that satisfies them.
pub(super) struct System {
    pub constraints: Vec<Constraint>,
    pub witness: Vec<Fr>,
}

impl System {
    /// Returns the worked example of the page: x * x = h and h * (x + 1) = y.
    pub(super) fn example() -> Self {
        let rows = [
            [[0, 0, 1, 0], [0, 0, 1, 0], [0, 0, 0, 1]],
            [[0, 0, 0, 1], [1, 0, 1, 0], [0, 1, 0, 0]],
        ];
        Self {
            constraints: rows.map(|rows| rows.map(|row| small(&row))).to_vec(),
            witness: small(&[1, 36, 3, 9]),
        }
    }

    /// Returns `count` random constraints on six wires.
    pub(super) fn random(random: &mut Random, count: usize) -> Self {
        let witness = [small(&[1]), random_numbers(random, 5)].concat();
        let constraint = |_| {
            let mut rows = [(); 3].map(|()| random_numbers(random, witness.len()));
            // Wire 0 is 1, so its coefficient in c can take up the error.
            let error = error(&rows, &witness);
            rows[2][0] += error;
            rows
        };
        let constraints = (0..count).map(constraint).collect();
        Self {
            constraints,
            witness,
        }
    }

    pub(super) fn constraints_json(&self) -> Value {
        let encode =
            |[a, b, c]: &Constraint| json!({"a": numbers(a), "b": numbers(b), "c": numbers(c)});
        self.constraints.iter().map(encode).collect()
    }

    /// Returns a request whose arguments are the constraints and the witness.
    pub(super) fn request(&self, call: &str) -> Value {
        json!({"call": call, "constraints": self.constraints_json(), "witness": numbers(&self.witness)})
    }
}

fn field(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &FIELD)?;
    let mut random = Random::new(1);
    let mut cases = vec![(38, 12, 97), (0, 5, 97), (1, 1, 2), (5, 0, 97)];
    // The last one is the largest prime of 64 bits. With the last two, a product overflows `u64`.
    for prime in [7, 97, 65_537, (1 << 61) - 1, u64::MAX - 58] {
        cases.extend([(); 4].map(|()| (random.below(prime), 1 + random.below(prime - 1), prime)));
    }

    for (x, b, prime) in cases {
        let a = (u128::from(x) * u128::from(b) % u128::from(prime)) as u64;
        let request = json!({"call": "divide_mod", "a": a, "b": b, "prime": prime});
        learner.expect(
            &format!("Divide {a} by {b}."),
            &request,
            (b != 0).then_some(x),
        )?;
    }
    Ok(None)
}

fn check(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &CHECK)?;
    let mut expect = |story, system: &System, index: Option<usize>| {
        learner.expect(story, &system.request("first_broken"), index)
    };

    let mut system = System::example();
    expect("This is the worked example.", &system, None)?;
    system.witness[1] += Fr::ONE;
    expect("The prover claims 37.", &system, Some(1))?;
    system.witness[2] += Fr::ONE;
    expect("Both constraints are broken.", &system, Some(0))?;

    let mut random = Random::new(2);
    for count in [0, 1, 7] {
        let mut system = System::random(&mut random, count);
        expect("All constraints hold.", &system, None)?;
        for index in (0..count).rev() {
            system.constraints[index][index % 3][index % 6] += Fr::ONE;
            expect("One more coefficient is changed.", &system, Some(index))?;
        }
    }
    Ok(None)
}

fn witness(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &WITNESS)?;
    for x in inputs() {
        let request = json!({"call": "cubic_witness", "x": number(x)});
        let wires = numbers(&[Fr::ONE, cubic(x), x, x * x]);
        learner.expect("Compute the wires.", &request, wires)?;
    }
    Ok(None)
}

/// Checks that the learner's circuit `name` allows y = `function(x)`, and tries other values of y.
fn circuit(trial: &Trial, name: &str, function: fn(Fr) -> Fr, rule: &'static Rule) -> StageResult {
    let mut learner = Learner::start(trial, rule)?;
    let mut witnesses = Vec::new();
    for x in inputs() {
        let request = json!({"call": format!("{name}_witness"), "x": number(x)});
        let got = learner.call("Compute the wires.", &request)?;
        let start = [Fr::ONE, function(x), x];
        let Some(witness) = parse_row(&got).filter(|wires| wires.starts_with(&start)) else {
            let expected = format!("four wires that begin with {}", brief(&numbers(&start)));
            return Err(learner.wrong(&expected, &brief(&got)));
        };
        witnesses.push(witness);
    }

    let request = json!({"call": format!("{name}_constraints")});
    let got = learner.call("Return the constraints.", &request)?;
    let Some(constraints) = parse_constraints(&got) else {
        return Err(learner.wrong(
            "constraints with four coefficients in a, b and c",
            &brief(&got),
        ));
    };

    for witness in witnesses {
        let show = |wires: &[Fr]| format!("the wires [1, y, x, h] = {}", brief(&numbers(wires)));
        if let Some(index) = first_broken(&constraints, &witness) {
            let expected = format!("constraints that accept {}", show(&witness));
            return Err(learner.wrong(&expected, &format!("constraint {index} is broken")));
        }
        if let Some(forged) = forge(&constraints, witness[1], witness[2]) {
            let expected = format!("constraints that refuse {}", show(&forged));
            return Err(learner.wrong(&expected, "all constraints hold, although y is wrong"));
        }
    }
    Ok(None)
}

/// Searches for a witness with this x and another y that satisfies the constraints.
fn forge(constraints: &[Constraint], y: Fr, x: Fr) -> Option<[Fr; 4]> {
    let others = [Fr::ZERO, Fr::ONE, y + Fr::ONE, -y, Fr::from(7)];
    others
        .into_iter()
        .filter(|other| *other != y)
        .find_map(|y| {
            // Each constraint is now a quadratic equation in h, so only its roots can satisfy it.
            let wires = |h| [Fr::ONE, y, x, h];
            let roots = constraints
                .iter()
                .flat_map(|constraint| roots(|h| error(constraint, &wires(h))));
            // If no constraint depends on h, there are no roots, and any value will do.
            let mut candidates = roots.chain([Fr::ZERO]).map(wires);
            candidates.find(|wires| first_broken(constraints, wires).is_none())
        })
}

/// Returns the roots of a polynomial of degree 1 or 2, and nothing for a constant.
fn roots(f: impl Fn(Fr) -> Fr) -> Vec<Fr> {
    // The values at 0, 1 and -1 give the coefficients of f = a X^2 + b X + c.
    let c = f(Fr::ZERO);
    let b = (f(Fr::ONE) - f(-Fr::ONE)) / Fr::from(2);
    let a = f(Fr::ONE) - b - c;
    if a == Fr::ZERO {
        return Vec::from_iter(b.inverse().map(|inverse| -c * inverse));
    }

    let root = (b * b - Fr::from(4) * a * c).sqrt();
    let both = root.into_iter().flat_map(|root| [root, -root]);
    both.map(|root| (root - b) / a.double()).collect()
}

fn first_broken(constraints: &[Constraint], witness: &[Fr]) -> Option<usize> {
    let is_broken = |constraint| error(constraint, witness) != Fr::ZERO;
    constraints.iter().position(is_broken)
}

/// Returns a * b - c.
fn error([a, b, c]: &Constraint, witness: &[Fr]) -> Fr {
    dot(a, witness) * dot(b, witness) - dot(c, witness)
}

fn cubic(x: Fr) -> Fr {
    x * x * x + x + Fr::from(5)
}

fn inputs() -> Vec<Fr> {
    [
        small(&[3, 0, 1, -1]),
        vec![random_number(&mut Random::new(3))],
    ]
    .concat()
}

fn parse_constraints(value: &Value) -> Option<Vec<Constraint>> {
    let parse = |constraint: &Value| {
        Some([
            parse_row(&constraint["a"])?,
            parse_row(&constraint["b"])?,
            parse_row(&constraint["c"])?,
        ])
    };
    value.as_array()?.iter().map(parse).collect()
}

/// Parses a list of four numbers.
fn parse_row(value: &Value) -> Option<Vec<Fr>> {
    let row = value.as_array().filter(|row| row.len() == 4)?;
    row.iter().map(parse_number).collect()
}
