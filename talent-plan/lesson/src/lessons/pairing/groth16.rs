//! The lesson `groth16`: from constraints to polynomials, and from there to three points.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use serde_json::{Value, json};
use simulation::Random;

use super::proofs::System;
use super::{
    Learner, dot, evaluate, g1, g2, lagrange, number, numbers, powers, random_number,
    random_numbers, small,
};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "groth16",
    title: "Zero knowledge: Groth16 step by step",
    page: "zk-groth16.md",
    series: "pairing",
    stages: &[
        Stage {
            name: "interpolate",
            title: "a polynomial through given values",
            run: interpolate,
        },
        Stage {
            name: "qap",
            title: "constraints become three polynomials",
            run: qap,
        },
        Stage {
            name: "quotient",
            title: "one division checks all constraints",
            run: quotient,
        },
        Stage {
            name: "prove",
            title: "a proof without blinding",
            run: |trial| prove(trial, &PROVE, &[[0, 0]]),
        },
        Stage {
            name: "blind",
            title: "a proof that hides the witness",
            run: |trial| prove(trial, &BLIND, &[[1, 0], [0, 2], [1, 2], [-77, 1 << 60]]),
        },
        Stage {
            name: "verify",
            title: "accept true proofs, and refuse false ones",
            run: verify,
        },
    ],
};

const INTERPOLATE: Rule = Rule {
    why: "for n values, the result has at most n coefficients, and has these values at 1, 2, ..., n.",
    hint: Hint {
        question: "Which polynomial is 0 at all points except one? How do you scale it to the value at this point?",
        idea: "Multiply out Z = (X - 1) ... (X - n). For each point x, divide Z by X - x with your `kzg::divide`, and scale the result by value / result(x). Add these polynomials.",
        solution: ("groth16/rust/src/qap.rs", "fn interpolate("),
    },
};

const QAP: Rule = Rule {
    why: "A(1), B(1) and C(1) are the sums a, b and c of the first constraint, A(2), B(2) and C(2) those of the second, and so on.",
    hint: Hint {
        question: "Which three numbers did `first_broken` compute for each constraint?",
        idea: "Collect a · witness of all constraints in one list, and interpolate it. Do the same for b and c.",
        solution: ("groth16/rust/src/qap.rs", "fn polynomials("),
    },
};

const QUOTIENT: Rule = Rule {
    why: "the result Q satisfies A B - C = Q (X - 1) ... (X - n). If there is no such polynomial, there is no result.",
    hint: Hint {
        question: "What is the remainder of a division by X - x? Can C be longer than A B?",
        idea: "Compute A B - C. For x from 1 to n, check that the polynomial is 0 at x, and divide it by X - x.",
        solution: ("groth16/rust/src/qap.rs", "fn quotient("),
    },
};

const PROVE: Rule = Rule {
    why: "a = (alpha + A(tau)) G, b = (beta + B(tau)) H, and c combines the private wires and the quotient with their points of the key. A wrong witness has no proof.",
    hint: Hint {
        question: "Which list of the key belongs to A, to B, to the quotient, and to the private wires? Where do these wires begin?",
        idea: "Each part is a sum of points times numbers, like a KZG commitment. The private wires are the last `key.private.len()` wires.",
        solution: ("groth16/rust/src/groth16.rs", "fn prove("),
    },
};

const BLIND: Rule = Rule {
    why: "a grows by r delta G, b by s delta H, and c by s a + r b' - r s delta G. Here a is the blinded point, and b' is the blinded b in G1.",
    hint: Hint {
        question: "Multiply out (a + r delta)(b + s delta). Which terms are new, and how often does r s delta^2 occur?",
        idea: "Compute b a second time, with `beta_g1`, `powers_g1` and `delta_g1`. Both s a and r b' contain r s delta, so subtract it once.",
        solution: ("groth16/rust/src/groth16.rs", "fn prove("),
    },
};

const VERIFY: Rule = Rule {
    why: "a proof is valid exactly if the number of inputs fits the key, and e(a, b) = e(alpha G, beta H) + e(P G, gamma H) + e(c, delta H).",
    hint: Hint {
        question: "Which wire belongs to `key.public[0]`? What does `zip` do with a missing or an extra input?",
        idea: "Check the number of inputs. P G is `key.public[0]` plus each further point times its input.",
        solution: ("groth16/rust/src/groth16.rs", "fn verify_proof("),
    },
};

fn interpolate(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &INTERPOLATE)?;
    let mut random = Random::new(1);
    let mut cases = vec![
        (small(&[-3, 6]), 2),
        (small(&[0, 0, 1]), 3),
        (small(&[7]), 3),
    ];
    cases.extend([0, 1, 4, 13].map(|n| (random_numbers(&mut random, n), n)));

    for (f, n) in cases {
        let request = json!({"call": "interpolate", "values": numbers(&values(&f, n))});
        learner.expect("Find the polynomial.", &request, numbers(&f))?;
    }
    Ok(None)
}

fn qap(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &QAP)?;
    let example = [[-3, 6], [2, 1], [-18, 27]].map(|f| numbers(&small(&f)));
    learner.expect(
        "This is the worked example.",
        &System::example().request("polynomials"),
        example,
    )?;

    let mut random = Random::new(2);
    for n in [1, 3, 8] {
        // Choose the polynomials first, and fit the coefficients of wire 0 to them.
        let polynomials = [(); 3].map(|()| random_numbers(&mut random, n));
        let mut system = System::random(&mut random, n);
        for (column, f) in polynomials.iter().enumerate() {
            for (constraint, value) in system.constraints.iter_mut().zip(values(f, n)) {
                let change = value - dot(&constraint[column], &system.witness);
                constraint[column][0] += change;
            }
        }

        let expected = polynomials.map(|f| numbers(&f));
        learner.expect(
            "The witness is random, and breaks the constraints.",
            &system.request("polynomials"),
            expected,
        )?;
    }
    Ok(None)
}

fn quotient(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &QUOTIENT)?;
    let mut expect = |story, [a, b, c]: [&[Fr]; 3], n: usize, q: Option<&[Fr]>| {
        let request =
            json!({"call": "quotient", "a": numbers(a), "b": numbers(b), "c": numbers(c), "n": n});
        learner.expect(story, &request, q.map(numbers))
    };

    let a = small(&[-3, 6]);
    let b = small(&[2, 1]);
    let c = small(&[-18, 27]);
    expect(
        "This is the worked example.",
        [&a, &b, &c],
        2,
        Some(&small(&[6])),
    )?;
    expect(
        "The prover claims 37.",
        [&a, &b, &small(&[-19, 28])],
        2,
        None,
    )?;
    expect(
        "Only the first constraint is broken.",
        [&a, &b, &small(&[-16, 26])],
        2,
        None,
    )?;
    expect("All polynomials are 0.", [&[], &[], &[]], 2, Some(&[]))?;
    expect(
        "C is longer than A B.",
        [&small(&[2]), &small(&[3]), &small(&[6, 1])],
        2,
        None,
    )?;

    let mut random = Random::new(3);
    for n in [3, 8] {
        // A = Z + u and C = u B give the quotient B.
        let u = random_number(&mut random);
        let b = random_numbers(&mut random, n);
        let mut a = vanishing(n);
        a[0] += u;
        let c = Vec::from_iter(b.iter().map(|k| u * k));
        expect("All constraints hold.", [&a, &b, &c], n, Some(&b))?;
        expect(
            "Only the last constraint is broken.",
            [&a, &b, &c],
            n + 1,
            None,
        )?;
    }
    Ok(None)
}

/// Checks the proofs with each pair of blinding numbers.
fn prove(trial: &Trial, rule: &'static Rule, blindings: &[[i64; 2]]) -> StageResult {
    let mut learner = Learner::start(trial, rule)?;
    for ceremony in ceremonies() {
        let mut request = json!({"call": "prove", "key": ceremony.proving_key(), "witness": numbers(&ceremony.system.witness)});
        for [r, s] in blindings.iter().map(|pair| pair.map(Fr::from)) {
            request["r"] = number(r);
            request["s"] = number(s);
            learner.expect(ceremony.story, &request, proof_json(ceremony.prove(r, s)))?;
        }

        request["witness"][1] = json!("37");
        learner.expect("The witness breaks a constraint.", &request, Value::Null)?;
    }
    Ok(None)
}

fn verify(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &VERIFY)?;
    for ceremony in ceremonies() {
        let key = ceremony.verifying_key();
        let mut expect = |case: &str, inputs: &[Fr], proof, is_valid: bool| {
            let request = json!({"call": "verify_proof", "key": key, "inputs": numbers(inputs), "proof": proof_json(proof)});
            learner.expect(&format!("{} {case}", ceremony.story), &request, is_valid)
        };

        let inputs = &ceremony.system.witness[1..ceremony.public];
        let proof @ [a, b, c] = ceremony.prove(Fr::ONE, Fr::from(2));
        expect("The proof is honest.", inputs, proof, true)?;
        expect("Eve changes a.", inputs, [a + Fr::ONE, b, c], false)?;
        expect("Eve changes b.", inputs, [a, -b, c], false)?;
        expect("Eve changes c.", inputs, [a, b, c + Fr::ONE], false)?;
        expect("All points are zero.", inputs, [Fr::ZERO; 3], false)?;
        expect(
            "Eve appends an input.",
            &[inputs, &[Fr::ONE]].concat(),
            proof,
            false,
        )?;

        for index in 0..inputs.len() {
            let mut changed = inputs.to_vec();
            changed[index] += Fr::ONE;
            expect(
                &format!("Eve changes input {index}."),
                &changed,
                proof,
                false,
            )?;
        }

        if let Some((last, others)) = inputs.split_last() {
            // Move the last input's term of the verifier's equation into c. The equation then holds
            // without this input, so only a check of the length refuses the proof.
            let share = ceremony.wires()[inputs.len()] * last / ceremony.delta;
            expect(
                "The proof is for a last input of 0, and Eve leaves it out.",
                others,
                [a, b, c + share],
                false,
            )?;
        }
    }
    Ok(None)
}

/// A circuit with a witness, and the secrets of its keys.
struct Ceremony {
    story: &'static str,
    system: System,
    /// The number of public wires, with the constant 1.
    public: usize,
    tau: Fr,
    alpha: Fr,
    beta: Fr,
    gamma: Fr,
    delta: Fr,
}

fn ceremonies() -> [Ceremony; 3] {
    let mut random = Random::new(4);
    let new = |story, system, public, [tau, alpha, beta, gamma, delta]: [Fr; 5]| Ceremony {
        story,
        system,
        public,
        tau,
        alpha,
        beta,
        gamma,
        delta,
    };
    let mut with_size = |story, constraints, public| {
        let system = System::random(&mut random, constraints);
        new(
            story,
            system,
            public,
            [(); 5].map(|()| random_number(&mut random)),
        )
    };

    [
        new(
            "This is the worked example.",
            System::example(),
            2,
            [5, 2, 3, 4, 6].map(Fr::from),
        ),
        with_size("The circuit has five constraints and three inputs.", 5, 4),
        with_size("The circuit has one constraint and no input.", 1, 1),
    ]
}

impl Ceremony {
    /// Returns A(tau), B(tau) and C(tau) for a witness.
    fn at_tau(&self, witness: &[Fr]) -> [Fr; 3] {
        let constraints = &self.system.constraints;
        let basis = lagrange(constraints.len(), self.tau);
        [0, 1, 2].map(|column| {
            let terms = constraints.iter().zip(&basis);
            terms
                .map(|(rows, weight)| dot(&rows[column], witness) * weight)
                .sum()
        })
    }

    /// Returns K = beta A(tau) + alpha B(tau) + C(tau) for each wire. The polynomials of a wire are
    /// those of a witness in which this wire is 1, and all others are 0.
    fn wires(&self) -> Vec<Fr> {
        let count = self.system.witness.len();
        let k = |wire| {
            let unit = Vec::from_iter((0..count).map(|other| Fr::from(other == wire)));
            let [a, b, c] = self.at_tau(&unit);
            self.beta * a + self.alpha * b + c
        };
        (0..count).map(k).collect()
    }

    fn proving_key(&self) -> Value {
        let n = self.system.constraints.len();
        let z = evaluate(&vanishing(n), self.tau);
        let wires = self.wires();
        let powers = |count| powers(self.tau).take(count);
        json!({
            "constraints": self.system.constraints_json(),
            "alpha_g1": g1(self.alpha),
            "beta_g1": g1(self.beta),
            "beta_g2": g2(self.beta),
            "delta_g1": g1(self.delta),
            "delta_g2": g2(self.delta),
            "powers_g1": Value::from_iter(powers(n).map(g1)),
            "powers_g2": Value::from_iter(powers(n).map(g2)),
            "private": Value::from_iter(wires[self.public..].iter().map(|k| g1(*k / self.delta))),
            "quotient": Value::from_iter(powers(n - 1).map(|power| g1(power * z / self.delta))),
        })
    }

    fn verifying_key(&self) -> Value {
        let wires = &self.wires()[..self.public];
        json!({
            "alpha_g1": g1(self.alpha),
            "beta_g2": g2(self.beta),
            "gamma_g2": g2(self.gamma),
            "delta_g2": g2(self.delta),
            "public": Value::from_iter(wires.iter().map(|k| g1(*k / self.gamma))),
        })
    }

    /// Returns the numbers of a proof. It solves the verifier's equation for c.
    fn prove(&self, r: Fr, s: Fr) -> [Fr; 3] {
        let [a, b, _] = self.at_tau(&self.system.witness);
        let a = self.alpha + a + r * self.delta;
        let b = self.beta + b + s * self.delta;
        let public = dot(&self.wires()[..self.public], &self.system.witness);
        [a, b, (a * b - self.alpha * self.beta - public) / self.delta]
    }
}

fn proof_json([a, b, c]: [Fr; 3]) -> Value {
    json!({"a": g1(a), "b": g2(b), "c": g1(c)})
}

/// Returns f(1), ..., f(n).
fn values(f: &[Fr], n: usize) -> Vec<Fr> {
    (1..=n as u64).map(|x| evaluate(f, Fr::from(x))).collect()
}

/// Returns the coefficients of Z = (X - 1) ... (X - n).
fn vanishing(n: usize) -> Vec<Fr> {
    (1..=n as u64).fold(vec![Fr::ONE], |z, x| {
        // z (X - x) is z shifted by one position, minus x z.
        let mut product = [&[Fr::ZERO], &z[..]].concat();
        for (sum, k) in product.iter_mut().zip(z) {
            *sum -= k * Fr::from(x);
        }
        product
    })
}
