//! The lesson `groth16`: from constraints to polynomials, and from there to three points.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use serde_json::{Value, json};
use simulation::Random;

use super::proofs::System;
use super::{
    Learner, Variant, dot, evaluate, g1, g2, lagrange, number, numbers, powers, random_number,
    random_numbers, small, variants,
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
            title: "accept true proofs, and reject false ones",
            run: verify,
        },
        Stage {
            name: "edges",
            title: "forged proofs with zeros and missing inputs",
            run: edges,
        },
        Stage {
            name: "wires",
            title: "one number ties the three roles of a wire",
            run: wires,
        },
        Stage {
            name: "setup",
            title: "keys without a point that helps a forger",
            run: setup,
        },
        Stage {
            name: "large",
            title: "your keys and your proof for 200 constraints",
            run: large,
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
    why: "pi_a = (alpha + A(tau)) G, pi_b = (beta + B(tau)) H, and pi_c combines the private wires and the quotient with their points of the key. A wrong witness has no proof.",
    hint: Hint {
        question: "Which list of the key belongs to A, to B, to the quotient, and to the private wires? Where do these wires begin?",
        idea: "Each part is a sum of points times numbers, like a KZG commitment. The private wires are the last `key.private.len()` wires.",
        solution: ("groth16/rust/src/groth16.rs", "fn prove("),
    },
};

const BLIND: Rule = Rule {
    why: "pi_a grows by r delta G, pi_b by s delta H, and pi_c by s pi_a + r pi_b - r s delta G. This sum uses the blinded points, with pi_b in G1.",
    hint: Hint {
        question: "Multiply out (pi_a + r delta)(pi_b + s delta). Which terms are new, and how often does r s delta^2 occur?",
        idea: "Compute pi_b a second time, with `beta_g1`, `powers_g1` and `delta_g1`. Both s pi_a and r pi_b contain r s delta, so subtract it once.",
        solution: ("groth16/rust/src/groth16.rs", "fn prove("),
    },
};

const VERIFY: Rule = Rule {
    why: "a proof is valid exactly if the number of inputs fits the key, and e(pi_a, pi_b) = e(alpha G, beta H) + e(P G, gamma H) + e(pi_c, delta H).",
    hint: Hint {
        question: "Which wire belongs to `key.public[0]`? What does `zip` do with a missing or an extra input?",
        idea: "Check the number of inputs. P G is `key.public[0]` plus each further point times its input. Zeros need no special case.",
        solution: ("groth16/rust/src/groth16.rs", "fn verify_proof("),
    },
};

const WIRES: Rule = Rule {
    why: "the term of a wire is K = beta u(tau) + alpha v(tau) + w(tau). At 1, 2, ..., n, the polynomials u, v and w have the wire's coefficients in a, b and c.",
    hint: Hint {
        question: "You know tau. How do you get u(tau) from the values of the Lagrange polynomials at tau?",
        idea: "Compute L(tau) once for each constraint. For each wire, add up L(tau) * (beta * a[wire] + alpha * b[wire] + c[wire]) over the constraints.",
        solution: ("groth16/rust/src/setup.rs", "fn wire_terms("),
    },
};

const SETUP: Rule = Rule {
    why: "the keys have exactly the points that types.rs describes. Wire 0 and the inputs are divided by gamma, and only the other wires by delta.",
    hint: Hint {
        question: "How many wires are public? How many coefficients can the quotient of n constraints have?",
        idea: "Split the result of `wire_terms` after 1 + input_count wires. The lists of powers have n points, and `quotient` has n - 1. Compute each number in `Fr`, and multiply the generator by it.",
        solution: ("groth16/rust/src/setup.rs", "fn setup("),
    },
};

const LARGE: Rule = Rule {
    why: "your setup, prover and verifier must work together on a large circuit, each in about n^2 steps.",
    hint: Hint {
        question: "Does an integer overflow? Do you interpolate once for each wire, or divide in an inner loop?",
        idea: "Compute all products in `Fr`. The setup needs only the n values L(tau), with one division for each. In `interpolate`, multiply out Z once, and divide it by X - x for each point.",
        solution: ("groth16/rust/src/setup.rs", "fn lagrange_values("),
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
        let mut expect = |case: &str, inputs: &[Fr], proof| {
            let is_valid = ceremony.accepts(inputs, proof);
            let request = json!({"call": "verify_proof", "key": key, "inputs": numbers(inputs), "proof": proof_json(proof)});
            learner.expect(&format!("{} {case}", ceremony.story), &request, is_valid)
        };

        let inputs = &ceremony.system.witness[1..ceremony.public];
        let proof @ [a, b, c] = ceremony.prove(Fr::ONE, Fr::from(2));
        expect("The proof is honest.", inputs, proof)?;
        expect("Eve changes pi_a.", inputs, [a + Fr::ONE, b, c])?;
        expect("Eve changes pi_b.", inputs, [a, -b, c])?;
        expect("Eve changes pi_c.", inputs, [a, b, c + Fr::ONE])?;
        expect("All points are zero.", inputs, [Fr::ZERO; 3])?;
        expect(
            "Eve appends an input.",
            &[inputs, &[Fr::ONE]].concat(),
            proof,
        )?;

        for index in 0..inputs.len() {
            let mut changed = inputs.to_vec();
            changed[index] += Fr::ONE;
            expect(&format!("Eve changes input {index}."), &changed, proof)?;
        }

        if let Some((last, others)) = inputs.split_last() {
            // Move the last input's term of the verifier's equation into c. The equation then holds
            // without this input, so only a check of the length refuses the proof.
            let share = ceremony.wires()[inputs.len()] * last / ceremony.delta;
            expect(
                "The proof is for a last input of 0, and Eve leaves it out.",
                others,
                [a, b, c + share],
            )?;
        }
    }
    Ok(None)
}

fn edges(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &VERIFY)?;
    let mut random = Random::new(5);
    let [x, y] = [(); 2].map(|()| random_number(&mut random));
    let system = System::random(&mut random, 2);
    let mut ceremony = Ceremony::random("The keys are random.", system, 1, &mut random);
    let wires = ceremony.wires();

    for (edge, inputs) in [
        ("no input", vec![]),
        ("the input 0", vec![Fr::ZERO]),
        ("an input that makes P zero", vec![-wires[0] / wires[1]]),
        ("inputs of 1 and 0", vec![Fr::ONE, Fr::ZERO, x, Fr::ZERO]),
        ("large and equal inputs", vec![x, x, y, -Fr::ONE, y]),
    ] {
        ceremony.public = 1 + inputs.len();
        let key = ceremony.verifying_key();
        let mut expect = |story: &str, inputs: &[Fr], proof| {
            let request = json!({"call": "verify_proof", "key": key, "inputs": numbers(inputs), "proof": proof_json(proof)});
            learner.expect(story, &request, ceremony.accepts(inputs, proof))
        };

        let story = format!("A valid proof has {edge}.");
        let proof = ceremony.simulate(&inputs, x, y);
        for Variant { story, input } in variants(&story, ["pi_a", "pi_b", "pi_c"], proof) {
            expect(&story, &inputs, input)?;
        }
        for (change, changed) in changed_inputs(&inputs) {
            if changed != inputs {
                expect(&format!("{story} Then Eve {change}."), &changed, proof)?;
            }
        }

        for (name, proof) in [
            ("pi_a", ceremony.simulate(&inputs, Fr::ZERO, y)),
            ("pi_b", ceremony.simulate(&inputs, x, Fr::ZERO)),
            ("pi_c", [ceremony.fixed_part(&inputs), Fr::ONE, Fr::ZERO]),
        ] {
            expect(&format!("{story} Its {name} is zero."), &inputs, proof)?;
        }
    }
    Ok(None)
}

/// Returns lists that a careless verifier confuses with `inputs`, each after its description.
fn changed_inputs(inputs: &[Fr]) -> [(&'static str, Vec<Fr>); 6] {
    let others = &inputs[..inputs.len().saturating_sub(1)];
    [
        ("appends the input 0", [inputs, &[Fr::ZERO]].concat()),
        ("puts 1 before the inputs", [&[Fr::ONE], inputs].concat()),
        (
            "sends 2 as the last input",
            [others, &[Fr::from(2)]].concat(),
        ),
        ("omits the last input", others.to_vec()),
        ("omits all inputs", Vec::new()),
        (
            "reverses the inputs",
            inputs.iter().rev().copied().collect(),
        ),
    ]
}

fn wires(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &WIRES)?;
    for ceremony in ceremonies() {
        let request = ceremony.request("wire_terms");
        learner.expect(ceremony.story, &request, numbers(&ceremony.wires()))?;
    }
    Ok(None)
}

fn setup(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &SETUP)?;
    for ceremony in ceremonies() {
        let keys =
            json!({"proving": ceremony.proving_key(), "verifying": ceremony.verifying_key()});
        learner.expect(ceremony.story, &ceremony.request("setup"), keys)?;
    }
    Ok(None)
}

fn large(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &LARGE)?;
    let mut random = Random::new(6);
    let story = "The circuit squares its input 200 times. The keys come from your setup.";
    let system = squarings(random_number(&mut random), 200);
    let ceremony = Ceremony::random(story, system, 2, &mut random);
    let keys = learner.call(story, &ceremony.request("setup"))?;

    let witness = &ceremony.system.witness;
    let [r, s] = [(); 2].map(|()| random_number(&mut random));
    let proof = proof_json(ceremony.prove(r, s));
    let request = json!({"call": "prove", "key": keys["proving"], "witness": numbers(witness), "r": number(r), "s": number(s)});
    learner.expect(story, &request, proof.clone())?;

    let request = json!({"call": "verify_proof", "key": keys["verifying"], "inputs": [number(witness[1])], "proof": proof});
    learner.expect(story, &request, true)?;
    Ok(None)
}

/// Returns a circuit whose wire 1 is `input`. Each further wire is the square of the one before.
fn squarings(input: Fr, count: usize) -> System {
    let only = |wire: usize| {
        let mut coefficients = vec![Fr::ZERO; count + 2];
        coefficients[wire] = Fr::ONE;
        coefficients
    };

    let mut constraints = Vec::new();
    let mut witness = vec![Fr::ONE, input];
    for wire in 1..=count {
        constraints.push([only(wire), only(wire), only(wire + 1)]);
        witness.push(witness[wire].square());
    }
    System {
        constraints,
        witness,
    }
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

fn ceremonies() -> [Ceremony; 5] {
    let mut random = Random::new(4);
    let mut with_size = |story, constraints, public| {
        let system = System::random(&mut random, constraints);
        Ceremony::random(story, system, public, &mut random)
    };

    let secrets = [5, 2, 3, 4, 6].map(Fr::from);
    let example = Ceremony::new("This is the worked example.", System::example(), 2, secrets);

    let mut sparse = with_size("No constraint uses wire 2 or the last wire.", 3, 3);
    for index in [2, 7] {
        sparse.system.witness.insert(index, Fr::from(index as u64));
        for coefficients in sparse.system.constraints.as_flattened_mut() {
            coefficients.insert(index, Fr::ZERO);
        }
    }

    [
        example,
        with_size("The circuit has five constraints and three inputs.", 5, 4),
        with_size("The circuit has one constraint and no input.", 1, 1),
        with_size(
            "The circuit has eight constraints and no private wire.",
            8,
            6,
        ),
        sparse,
    ]
}

impl Ceremony {
    fn new(story: &'static str, system: System, public: usize, secrets: [Fr; 5]) -> Self {
        let [tau, alpha, beta, gamma, delta] = secrets;
        Self {
            story,
            system,
            public,
            tau,
            alpha,
            beta,
            gamma,
            delta,
        }
    }

    fn random(story: &'static str, system: System, public: usize, random: &mut Random) -> Self {
        Self::new(
            story,
            system,
            public,
            [(); 5].map(|()| random_number(random)),
        )
    }

    /// Returns a request with the arguments of the setup.
    fn request(&self, call: &str) -> Value {
        json!({
            "call": call,
            "constraints": self.system.constraints_json(),
            "input_count": self.public - 1,
            "secrets": {
                "tau": number(self.tau),
                "alpha": number(self.alpha),
                "beta": number(self.beta),
                "gamma": number(self.gamma),
                "delta": number(self.delta),
            },
        })
    }

    /// Returns three lists with a number for each wire: u(tau), v(tau) and w(tau).
    fn at_tau(&self) -> [Vec<Fr>; 3] {
        let constraints = &self.system.constraints;
        let basis = lagrange(constraints.len(), self.tau);
        [0, 1, 2].map(|column| {
            let value = |wire: usize| {
                let terms = constraints.iter().zip(&basis);
                terms
                    .map(|(rows, weight)| rows[column][wire] * weight)
                    .sum()
            };
            (0..self.system.witness.len()).map(value).collect()
        })
    }

    /// Returns K for each wire.
    fn wires(&self) -> Vec<Fr> {
        let [u, v, w] = self.at_tau();
        let term = |wire: usize| self.beta * u[wire] + self.alpha * v[wire] + w[wire];
        (0..u.len()).map(term).collect()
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

    /// Returns the numbers of the honest proof.
    fn prove(&self, r: Fr, s: Fr) -> [Fr; 3] {
        let witness = &self.system.witness;
        let [u, v, _] = self.at_tau();
        let a = self.alpha + dot(&u, witness) + r * self.delta;
        let b = self.beta + dot(&v, witness) + s * self.delta;
        self.simulate(&witness[1..self.public], a, b)
    }

    /// Returns a valid proof for any inputs. It solves the verifier's equation for the third
    /// number.
    fn simulate(&self, inputs: &[Fr], a: Fr, b: Fr) -> [Fr; 3] {
        [a, b, (a * b - self.fixed_part(inputs)) / self.delta]
    }

    /// The model of the verifier.
    fn accepts(&self, inputs: &[Fr], [a, b, c]: [Fr; 3]) -> bool {
        1 + inputs.len() == self.public && a * b == self.fixed_part(inputs) + c * self.delta
    }

    /// Returns alpha beta + P gamma: the terms of the verifier's equation without the proof.
    fn fixed_part(&self, inputs: &[Fr]) -> Fr {
        let wires = self.wires();
        self.alpha * self.beta + wires[0] + dot(&wires[1..], inputs)
    }
}

fn proof_json([a, b, c]: [Fr; 3]) -> Value {
    json!({"pi_a": g1(a), "pi_b": g2(b), "pi_c": g1(c)})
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
