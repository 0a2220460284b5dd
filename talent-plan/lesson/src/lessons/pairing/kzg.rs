//! The lesson `kzg`: commit to a polynomial, and prove its values.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use serde_json::{Value, json};
use simulation::Random;

use super::{
    Learner, Variant, evaluate, g1, g2, number, numbers, powers, random_number, random_numbers,
    small, variants,
};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "kzg",
    title: "Zero knowledge: KZG commitments",
    page: "zk-kzg.md",
    series: "pairing",
    stages: &[
        Stage {
            name: "evaluate",
            title: "the value of a polynomial",
            run: values,
        },
        Stage {
            name: "divide",
            title: "divide by X - z",
            run: divide,
        },
        Stage {
            name: "commit",
            title: "one point stands for a polynomial",
            run: commit,
        },
        Stage {
            name: "open",
            title: "prove a value",
            run: open,
        },
        Stage {
            name: "verify",
            title: "accept true openings, and reject false ones",
            run: verify,
        },
        Stage {
            name: "edges",
            title: "forged openings with zeros and negated points",
            run: edges,
        },
        Stage {
            name: "forge",
            title: "prove a false value with a leaked tau",
            run: forge,
        },
    ],
};

const EVALUATE: Rule = Rule {
    why: "the list [f0, f1, f2] is the polynomial f0 + f1 X + f2 X^2. The empty list is 0.",
    hint: Hint {
        question: "Which coefficient comes first in the list?",
        idea: "Begin with 0 and the highest coefficient. In each step, multiply by the point, and add the next coefficient.",
        solution: ("kzg/rust/src/kzg.rs", "fn evaluate("),
    },
};

const DIVIDE: Rule = Rule {
    why: "the quotient q satisfies f = q * (X - point) + f(point).",
    hint: Hint {
        question: "What is the highest coefficient of q? How does each lower one follow from the one above it?",
        idea: "Go from the highest coefficient down: q[i] = f[i + 1] + point * q[i + 1]. A constant and the empty list have the quotient 0.",
        solution: ("kzg/rust/src/kzg.rs", "fn divide("),
    },
};

const COMMIT: Rule = Rule {
    why: "the commitment is f(tau) G. If f has more coefficients than the setup has powers, there is none.",
    hint: Hint {
        question: "You have G, tau G and tau^2 G. How do you get (1 + 2 tau + 3 tau^2) G? What does `zip` do with lists of different lengths?",
        idea: "Compare the lengths first. Then multiply each power by its coefficient, and add the points.",
        solution: ("kzg/rust/src/kzg.rs", "fn commit("),
    },
};

const OPEN: Rule = Rule {
    why: "the value is f(point), and the proof is the commitment to the quotient of f and X - point.",
    hint: Hint {
        question: "Which polynomial exists only if the value is correct?",
        idea: "Call `commit` for f, `evaluate` for the value, and `commit` again for the result of `divide`.",
        solution: ("kzg/rust/src/kzg.rs", "fn open("),
    },
};

const VERIFY: Rule = Rule {
    why: "an opening is valid exactly if e(commitment - value G, H) = e(proof, tau H - point H).",
    hint: Hint {
        question: "The equation is f(tau) - value = q(tau) * (tau - point). In which group do you have each factor?",
        idea: "Compute one pairing for each side, and compare them. The point zero needs no special case.",
        solution: ("kzg/rust/src/kzg.rs", "fn verify("),
    },
};

const FORGE: Rule = Rule {
    why: "the verifier accepts if commitment - value G = (tau - point) * proof.",
    hint: Hint {
        question: "Can you solve the verifier's equation for the proof?",
        idea: "Multiply commitment - value G by the inverse of tau - point. You do not need the polynomial.",
        solution: ("kzg/rust/src/kzg.rs", "fn forge("),
    },
};

/// The number of powers in a setup.
pub(super) const SIZE: usize = 8;

/// A setup with its secret.
pub(super) struct Setup {
    pub tau: Fr,
    pub json: Value,
}

/// An opening, with numbers in the place of points.
#[derive(Clone, Copy)]
pub(super) struct Opening {
    pub commitment: Fr,
    pub point: Fr,
    pub value: Fr,
    pub proof: Fr,
}

impl Setup {
    pub(super) fn new(tau: Fr) -> Self {
        let powers: Value = powers(tau).take(SIZE).map(g1).collect();
        let json = json!({"powers": powers, "tau_g2": g2(tau)});
        Self { tau, json }
    }

    /// Returns the opening with the only proof that the verifier accepts.
    pub(super) fn prove(&self, commitment: Fr, point: Fr, value: Fr) -> Opening {
        let proof = (commitment - value) / (self.tau - point);
        Opening {
            commitment,
            point,
            value,
            proof,
        }
    }

    pub(super) fn open(&self, f: &[Fr], point: Fr) -> Opening {
        self.prove(evaluate(f, self.tau), point, evaluate(f, point))
    }

    pub(super) fn random_opening(&self, random: &mut Random) -> Opening {
        self.open(&random_numbers(random, SIZE), random_number(random))
    }

    /// The model of the verifier.
    pub(super) fn accepts(&self, opening: &Opening) -> bool {
        opening.commitment - opening.value == opening.proof * (self.tau - opening.point)
    }

    /// Returns valid openings, in which each term of the verifier's equation is zero once.
    pub(super) fn edge_openings(&self, random: &mut Random) -> [Variant<Opening>; 8] {
        let [commitment, point, value] = [(); 3].map(|()| random_number(random));
        let zero = Fr::ZERO;
        let at_tau = Opening {
            commitment,
            point: self.tau,
            value: commitment,
            proof: random_number(random),
        };

        [
            ("random numbers", self.prove(commitment, point, value)),
            ("the commitment zero", self.prove(zero, point, value)),
            ("the point 0", self.prove(commitment, zero, value)),
            ("the value 0", self.prove(commitment, point, zero)),
            ("the proof zero", self.prove(value, point, value)),
            ("only zeros", self.prove(zero, zero, zero)),
            (
                "the largest numbers",
                self.prove(commitment, -Fr::ONE, -Fr::ONE),
            ),
            ("the point tau", at_tau),
        ]
        .map(|(edge, input)| Variant {
            story: format!("A valid opening has {edge}."),
            input,
        })
    }
}

impl Opening {
    pub(super) fn json(&self) -> Value {
        json!({
            "commitment": g1(self.commitment),
            "point": number(self.point),
            "value": number(self.value),
            "proof": g1(self.proof),
        })
    }

    /// Returns this opening, and copies with one changed field.
    pub(super) fn variants(self, story: &str) -> impl Iterator<Item = Variant<Self>> {
        let names = ["commitment", "point", "value", "proof"];
        let fields = [self.commitment, self.point, self.value, self.proof];
        variants(story, names, fields).into_iter().map(|variant| {
            let [commitment, point, value, proof] = variant.input;
            Variant {
                story: variant.story,
                input: Self {
                    commitment,
                    point,
                    value,
                    proof,
                },
            }
        })
    }

    /// Returns the name of each field, with a copy in which this field is larger by `change`.
    pub(super) fn changed(self, change: Fr) -> [(&'static str, Self); 4] {
        let [mut commitment, mut point, mut value, mut proof] = [self; 4];
        commitment.commitment += change;
        point.point += change;
        value.value += change;
        proof.proof += change;
        [
            ("commitment", commitment),
            ("point", point),
            ("value", value),
            ("proof", proof),
        ]
    }
}

/// A polynomial that fits into the setup, and a point.
struct Case {
    story: &'static str,
    setup: Setup,
    f: Vec<Fr>,
    point: Fr,
}

fn cases() -> Vec<Case> {
    let mut random = Random::new(1);
    let mut cases = vec![Case {
        story: "This is the worked example, with tau = 5.",
        setup: Setup::new(Fr::from(5)),
        f: small(&[1, 2, 3]),
        point: Fr::from(2),
    }];

    for (story, f, point) in [
        ("The point is 0.", small(&[4, 0, -1, 7]), Fr::ZERO),
        ("The value is 0.", small(&[-9, 0, 1]), Fr::from(3)),
        ("The polynomial is a constant.", small(&[7]), Fr::from(3)),
        ("The polynomial is 0.", Vec::new(), Fr::from(3)),
        (
            "The polynomial has 8 random coefficients.",
            random_numbers(&mut random, SIZE),
            random_number(&mut random),
        ),
    ] {
        let setup = Setup::new(random_number(&mut random));
        cases.push(Case {
            story,
            setup,
            f,
            point,
        });
    }
    cases
}

fn values(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &EVALUATE)?;
    for Case {
        story, f, point, ..
    } in cases()
    {
        let request = json!({"call": "evaluate", "f": numbers(&f), "point": number(point)});
        learner.expect(story, &request, number(evaluate(&f, point)))?;
    }
    Ok(None)
}

fn divide(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &DIVIDE)?;
    for Case {
        story, f, point, ..
    } in cases()
    {
        // The coefficients of the quotient are the intermediate values of Horner's method.
        let quotient = Vec::from_iter((1..f.len()).map(|i| evaluate(&f[i..], point)));
        let request = json!({"call": "divide", "f": numbers(&f), "point": number(point)});
        learner.expect(story, &request, numbers(&quotient))?;
    }
    Ok(None)
}

fn commit(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &COMMIT)?;
    for Case {
        story, setup, f, ..
    } in cases()
    {
        let request = json!({"call": "commit", "setup": setup.json, "f": numbers(&f)});
        learner.expect(story, &request, g1(evaluate(&f, setup.tau)))?;
    }
    refuses_long_polynomial(&mut learner, "commit")
}

fn open(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &OPEN)?;
    for Case {
        story,
        setup,
        f,
        point,
    } in cases()
    {
        let request =
            json!({"call": "open", "setup": setup.json, "f": numbers(&f), "point": number(point)});
        learner.expect(story, &request, setup.open(&f, point).json())?;
    }
    refuses_long_polynomial(&mut learner, "open")
}

fn refuses_long_polynomial(learner: &mut Learner, call: &str) -> StageResult {
    let setup = Setup::new(Fr::from(5));
    let f = numbers(&[Fr::ONE; SIZE + 1]);
    let request = json!({"call": call, "setup": setup.json, "f": f, "point": "2"});
    learner.expect(
        "The polynomial has 9 coefficients, and the setup 8 powers.",
        &request,
        Value::Null,
    )?;
    Ok(None)
}

fn verify(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &VERIFY)?;
    for Case {
        story,
        setup,
        f,
        point,
    } in cases()
    {
        let mut expect = |lie: &str, opening: Opening| {
            let is_valid = setup.accepts(&opening);
            let request = json!({"call": "verify", "setup": setup.json, "opening": opening.json()});
            learner.expect(&format!("{story} {lie}"), &request, is_valid)
        };

        let honest = setup.open(&f, point);
        expect("The opening is honest.", honest)?;
        for (name, opening) in honest.changed(Fr::ONE) {
            expect(&format!("Eve changes the {name}."), opening)?;
        }

        let forged = Opening {
            value: honest.value + Fr::ONE,
            proof: Fr::ZERO,
            ..honest
        };
        expect("Eve sends another value, and zero as its proof.", forged)?;
    }
    Ok(None)
}

fn edges(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &VERIFY)?;
    let mut random = Random::new(2);
    let setup = Setup::new(random_number(&mut random));

    for valid in setup.edge_openings(&mut random) {
        for Variant { story, input } in valid.input.variants(&valid.story) {
            let request = json!({"call": "verify", "setup": setup.json, "opening": input.json()});
            learner.expect(&story, &request, setup.accepts(&input))?;
        }
    }
    Ok(None)
}

fn forge(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &FORGE)?;
    for Case {
        story,
        setup,
        f,
        point,
    } in cases()
    {
        let value = evaluate(&f, point) + Fr::from(3);
        let forged = setup.prove(evaluate(&f, setup.tau), point, value);
        let request = json!({
            "call": "forge",
            "tau": number(setup.tau),
            "commitment": g1(forged.commitment),
            "point": number(point),
            "value": number(value),
        });
        learner.expect(
            &format!("{story} Claim a value that is 3 too large."),
            &request,
            g1(forged.proof),
        )?;
    }
    Ok(None)
}
