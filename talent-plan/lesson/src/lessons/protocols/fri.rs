//! The stages of FRI. Each forgery breaks only one check of the verifier.

use serde::Serialize;
use serde_json::{Value, json};

use super::Learner;
use super::given::field::F;
use super::given::fri as ours;
use super::given::messages::{Challenges, Proof};
use super::given::polynomial::Polynomial;
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "fri",
    title: "Zero knowledge: FRI and STARKs",
    page: "zk-fri.md",
    series: "protocols",
    stages: &[
        Stage {
            name: "fold",
            title: "a fold halves the degree",
            run: fold,
        },
        Stage {
            name: "merkle",
            title: "a root commits to a layer",
            run: merkle,
        },
        Stage {
            name: "prove",
            title: "the prover answers the queries",
            run: prove,
        },
        Stage {
            name: "paths",
            title: "the verifier rejects uncommitted values",
            run: paths,
        },
        Stage {
            name: "degree",
            title: "the verifier rejects a high degree",
            run: degree,
        },
        Stage {
            name: "shape",
            title: "the verifier rejects an incomplete proof",
            run: shape,
        },
    ],
};

/// The size of the first layer and the number of rounds, for the runs before the random ones.
const RUNS: [(usize, usize); 3] = [(8, 1), (16, 2), (64, 3)];

fn fold(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for size in [2, 4, 8, 64] {
        // The expected layer comes from the coefficients, not from the learner's formula.
        let coefficients = Vec::from_iter((0..size).map(|_| F::new(learner.random.below(10))));
        let beta = F::new(learner.random.between(2, 9));
        let folded = Vec::from_iter(coefficients.chunks(2).map(|pair| pair[0] + beta * pair[1]));
        let request = json!({"fold": [evaluate(coefficients, size), beta]});
        learner.expect(request, evaluate(folded, size / 2), &FOLD)?;
    }
    Ok(None)
}

fn merkle(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for size in [2, 1, 4, 16] {
        let layer = learner.elements(size);
        for index in 0..size {
            let expected = (ours::root(&layer), ours::open(&layer, index));
            learner.expect(json!({"merkle": [layer, index]}), expected, &MERKLE)?;
        }
    }
    Ok(None)
}

fn prove(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for run in Run::all(trial, &mut learner) {
        let request = json!({"prove": [run.layers[0], run.challenges]});
        learner.expect(request, run.answer(&run.layers), &PROVE)?;
    }
    Ok(None)
}

fn paths(trial: &Trial) -> StageResult {
    for_each_run(trial, |learner, run| {
        for (round, query) in run.checks() {
            let half = run.layers[round].len() / 2;
            for side in 0..2 {
                // Commit to a layer with one wrong value, but open the honest value. All folds are
                // then right, and only the Merkle path is wrong.
                let index = run.challenges.positions[query] % half + side * half;
                let mut layers = run.layers.clone();
                layers[round][index] = learner.element();
                let mut proof = run.answer(&layers);
                proof.queries[query][round][side].value = run.layers[round][index];

                let forgery = format!(
                    "queries[{query}][{round}][{side}].value is not leaf {index} of roots[{round}]"
                );
                learner.refuses(run.request(&proof), &forgery, &PATHS)?;
            }
        }

        let honest = json!(run.answer(&run.layers));
        for (path, queries) in with_one_change("queries", &honest["queries"], change_number) {
            let mut proof = honest.clone();
            proof["queries"] = queries;
            learner.refuses(run.request(&proof), &format!("{path} was changed"), &PATHS)?;
        }
        Ok(())
    })
}

fn degree(trial: &Trial) -> StageResult {
    for_each_run(trial, |learner, run| {
        let Challenges {
            size,
            betas,
            positions,
        } = &run.challenges;

        for (round, query) in run.checks() {
            let next = &run.layers[round + 1];
            let index = positions[query] % next.len();
            let partner = index ^ (next.len() / 2);
            let forgery = format!(
                "in query {query}, the pair of layer {round} does not fold to value {index} of layer {}",
                round + 1
            );

            // The fold gives a random value, the other value of the next pair, or the wrong sign.
            for value in [learner.element(), next[partner], F::ZERO - next[index]] {
                if value != next[index] {
                    let proof = run.answer(&run.with_wrong_fold(round, index, value));
                    learner.refuses(run.request(&proof), &forgery, &FOLDS)?;
                }
            }
        }

        let values = evaluate(learner.elements((1 << betas.len()) + 1), *size);
        let proof = ours::prove(&values, &run.challenges);
        let forgery = "the degree is too high by one, so `last` is not constant";
        learner.refuses(run.request(&proof), forgery, &LAST)?;

        for index in 0..size >> betas.len() {
            let forgery = format!("last[{index}] differs from the other values");
            // All folds are right, also those that lead to this value.
            for value in [learner.element(), F::ZERO] {
                let mut layers = run.with_wrong_fold(betas.len() - 1, index, value);
                layers[betas.len()][index] = value;
                learner.refuses(run.request(&run.answer(&layers)), &forgery, &LAST)?;
            }
        }
        Ok(())
    })
}

fn shape(trial: &Trial) -> StageResult {
    for_each_run(trial, |learner, run| {
        let honest = json!(run.answer(&run.layers));
        for (path, proof) in with_one_change("proof", &honest, change_length) {
            learner.refuses(
                run.request(&proof),
                &format!("{path} has the wrong length"),
                &SHAPE,
            )?;
        }

        // If all values are equal, the paths of a tree of any size lead to its root.
        let Challenges { size, betas, .. } = &run.challenges;
        let value = learner.element();
        let constant = ours::prove(&vec![value; *size], &run.challenges);
        learner.accepts(run.request(&constant), &HONEST)?;
        for round in 0..betas.len() {
            let size = size >> round;
            for leaves in [1, size / 2, size * 2] {
                let layer = vec![value; leaves];
                let opening = ours::open(&layer, 0);
                let mut proof = constant.clone();
                proof.roots[round] = ours::root(&layer);
                for pairs in &mut proof.queries {
                    pairs[round].fill(opening.clone());
                }

                let forgery =
                    format!("the tree of round {round} has the size {leaves}, not {size}");
                learner.refuses(run.request(&proof), &forgery, &SHAPE)?;
            }
        }
        Ok(())
    })
}

/// Applies `change` to each part of `whole` in turn. Returns each result with the path of the part.
fn with_one_change(
    path: &str,
    whole: &Value,
    change: fn(&Value) -> Vec<Value>,
) -> Vec<(String, Value)> {
    let mut results = Vec::from_iter(change(whole).into_iter().map(|new| (path.to_owned(), new)));
    for (name, field) in whole.as_object().into_iter().flatten() {
        for (path, new) in with_one_change(&format!("{path}.{name}"), field, change) {
            let mut copy = whole.clone();
            copy[name] = new;
            results.push((path, copy));
        }
    }
    for (index, item) in whole.as_array().into_iter().flatten().enumerate() {
        for (path, new) in with_one_change(&format!("{path}[{index}]"), item, change) {
            let mut copy = whole.clone();
            copy[index] = new;
            results.push((path, copy));
        }
    }
    results
}

fn change_number(part: &Value) -> Vec<Value> {
    Vec::from_iter(part.as_u64().map(|number| json!(F::new(number + 1))))
}

/// Returns an empty, a shorter and a longer list. A pair of openings has a fixed length.
fn change_length(part: &Value) -> Vec<Value> {
    match part.as_array().map(Vec::as_slice) {
        Some(items @ [shorter @ .., last]) if !last.is_object() => {
            let longer = items.iter().chain([last]).cloned().collect();
            vec![json!([]), json!(shorter), longer]
        }
        _ => Vec::new(),
    }
}

/// The challenges of a verifier, and the layers of an honest prover.
struct Run {
    challenges: Challenges,
    layers: Vec<Vec<F>>,
}

impl Run {
    fn all(trial: &Trial, learner: &mut Learner) -> Vec<Self> {
        let mut runs = Vec::from(RUNS.map(|sizes| Self::new(learner, sizes)));
        runs.extend(trial.seeds(3).map(|_| Self::random(learner)));
        runs
    }

    fn new(learner: &mut Learner, (size, rounds): (usize, usize)) -> Self {
        // The three queries do not meet in any layer, and the second lies in the upper halves.
        let last = size >> rounds;
        let positions = vec![1, size - 2, learner.index(1 << rounds) * last];
        let betas = learner.elements(rounds);
        let values = evaluate(learner.elements(1 << rounds), size);

        Self {
            layers: ours::layers(&values, &betas),
            challenges: Challenges {
                size,
                betas,
                positions,
            },
        }
    }

    /// Returns a run with random sizes and positions. The last query repeats the first one.
    fn random(learner: &mut Learner) -> Self {
        let rounds = 1 + learner.index(4);
        let size = 2 << (rounds + learner.index(2));
        let mut positions = Vec::from_iter((0..4).map(|_| learner.index(size)));
        positions.push(positions[0]);

        let mut run = Self::new(learner, (size, rounds));
        run.challenges.positions = positions;
        run
    }

    /// Returns layers in which only one fold is wrong: that of `round` gives `value` at `index`.
    fn with_wrong_fold(&self, round: usize, index: usize, value: F) -> Vec<Vec<F>> {
        let next = &self.layers[round + 1];
        let mut layers = self.layers.clone();
        // A number that is added to both values of a pair is also added to their fold.
        for layer in &mut layers[..=round] {
            for source in layer[index..].iter_mut().step_by(next.len()) {
                *source = *source + value - next[index];
            }
        }
        layers
    }

    /// Returns each combination of a round and a query.
    fn checks(&self) -> impl Iterator<Item = (usize, usize)> {
        let queries = self.challenges.positions.len();
        (0..self.challenges.betas.len() * queries).map(move |i| (i / queries, i % queries))
    }

    fn answer(&self, layers: &[Vec<F>]) -> Proof {
        ours::answer(layers, &self.challenges.positions)
    }

    fn request(&self, proof: &impl Serialize) -> Value {
        json!({"verify_degree": [self.challenges, proof]})
    }
}

/// Checks for each run that the verifier accepts the honest proof, and then calls `attack`.
fn for_each_run(
    trial: &Trial,
    attack: impl Fn(&mut Learner, &Run) -> StageResult<()>,
) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for run in Run::all(trial, &mut learner) {
        learner.accepts(run.request(&run.answer(&run.layers)), &HONEST)?;
        attack(&mut learner, &run)?;
    }
    Ok(None)
}

/// Returns the layer of this size for the polynomial with these coefficients.
fn evaluate(coefficients: Vec<F>, size: usize) -> Vec<F> {
    let polynomial = Polynomial(coefficients);
    let omega = F::root_of_unity(size);
    Vec::from_iter((0..size as u64).map(|i| polynomial.evaluate(omega.pow(i))))
}

const FOLD: Rule = Rule {
    why: "next[i] = (low + high) / 2 + beta * (low - high) / (2 * ω^i),\nwhere low = layer[i] and high = layer[i + size / 2].",
    hint: Hint {
        question: "Entry i is the value at x = ω^i. Which entry is the value at -x?",
        idea: "ω^(size / 2) is -1, so the partner is half a layer away. Take ω from `F::root_of_unity(layer.len())`: it changes with each layer.",
        solution: ("fri/rust/src/fri.rs", "fn fold_pair"),
    },
};

const MERKLE: Rule = Rule {
    why: "the answer is [root, opening]. A leaf is `leaf(value)`, and an inner node is `parent(left, right)`.\nThe path lists the hashes of the siblings, beginning at the leaves.",
    hint: Hint {
        question: "A node has the index i in its level. Which index does its sibling have, and which its parent?",
        idea: "The sibling is i ^ 1, and the parent is i / 2. Hash all leaves. Then, until one node is left, record the sibling and hash the level in pairs.",
        solution: ("fri/rust/src/fri.rs", "fn open"),
    },
};

const PROVE: Rule = Rule {
    why: "each round commits to its layer, and then folds it. With half = layer.len() / 2, a query opens\nthe indexes position % half and position % half + half, in this order.",
    hint: Hint {
        question: "Which two values of a layer does the verifier need to compute one value of the next layer?",
        idea: "Keep all layers. The last one goes into the proof as it is. Each other layer gives one root, and one pair of openings for each position.",
        solution: ("fri/rust/src/fri.rs", "fn answer"),
    },
};

const HONEST: Rule = Rule {
    why: "the verifier must accept an honest proof. In a layer with `size` values, the pair begins at\nposition % (size / 2), and the result of the previous fold is at position % size.",
    hint: Hint {
        question: "Print which of your checks fails. Does it use the size, the index and the beta of its own round?",
        idea: "The layer of a round has `size >> round` values. The previous fold must equal the first value of the pair if position % size is in the lower half, and otherwise the second.",
        solution: ("fri/rust/src/fri.rs", "fn check_query"),
    },
};

const PATHS: Rule = Rule {
    why: "without a path to the root, the prover can choose a value after it has seen the query.",
    hint: Hint {
        question: "Do you check both openings of each round of each query?",
        idea: "Begin with `leaf(value)`. At each level, the lowest bit of the index says whether your node is the right child. Compare the result with the root of this round.",
        solution: ("fri/rust/src/fri.rs", "fn check_path"),
    },
};

const FOLDS: Rule = Rule {
    why: "each pair must fold to the value in the next layer, and the last pair to the value in `last`.\nOtherwise the prover can continue with any polynomial of low degree.",
    hint: Hint {
        question: "Which of your checks connects two neighbouring layers? Does it also cover the last layer?",
        idea: "Fold the pair, and keep the result. Compare it in the next round with the value at position % size, and after the last round with `last`.",
        solution: ("fri/rust/src/fri.rs", "fn check_query"),
    },
};

const LAST: Rule = Rule {
    why: "a prover can fold any list correctly. Only a constant last layer shows that the degree was low.",
    hint: Hint {
        question: "What remains of a polynomial with 2^rounds coefficients after all rounds?",
        idea: "One coefficient remains. Check that all values of `last` are equal, also those that no query reaches.",
        solution: ("fri/rust/src/fri.rs", "fn verify"),
    },
};

const SHAPE: Rule = Rule {
    why: "the prover chooses the length of each list in the proof. The verifier must compare it\nwith the length that follows from the challenges.",
    hint: Hint {
        question: "How often does your loop run if the prover sends an empty list? What does `zip` do with lists of different lengths?",
        idea: "First compare the lengths of `roots`, `last`, `queries` and each query. A path in a layer with `size` values has `size.ilog2()` hashes.",
        solution: ("fri/rust/src/fri.rs", "fn verify"),
    },
};
