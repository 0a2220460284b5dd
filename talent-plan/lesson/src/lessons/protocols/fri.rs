//! The stages of FRI. Each forgery breaks only one check of the verifier.

use serde_json::{Value, json};

use super::Learner;
use super::given::field::F;
use super::given::fri as ours;
use super::given::hash::leaf;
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
            title: "the verifier refuses uncommitted values",
            run: paths,
        },
        Stage {
            name: "degree",
            title: "the verifier refuses a high degree",
            run: degree,
        },
        Stage {
            name: "shape",
            title: "the verifier refuses an incomplete proof",
            run: shape,
        },
    ],
};

/// The size of the first layer and the number of rounds, for each run.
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
    for sizes in RUNS {
        let run = Run::new(&mut learner, sizes);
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
            // The layers up to `round` come from changed values, and the later ones are honest. So
            // only the fold between these two parts is wrong.
            let mut values = run.layers[0].clone();
            values[positions[query]] = learner.element();
            let mut layers = ours::layers(&values, betas);
            layers[round + 1..].clone_from_slice(&run.layers[round + 1..]);
            let forgery = format!(
                "in query {query}, the pair of layer {round} does not fold to the value in layer {}",
                round + 1
            );
            learner.refuses(run.request(&run.answer(&layers)), &forgery, &FOLDS)?;
        }

        let values = evaluate(learner.elements((1 << betas.len()) + 1), *size);
        let proof = ours::prove(&values, &run.challenges);
        let forgery = "the degree is too high by one, so `last` is not constant";
        learner.refuses(run.request(&proof), forgery, &LAST)?;

        for index in 0..size >> betas.len() {
            let mut proof = run.answer(&run.layers);
            proof.last[index] = learner.element();
            let forgery = format!("last[{index}] differs from the other values");
            learner.refuses(run.request(&proof), &forgery, &LAST)?;
        }
        Ok(())
    })
}

fn shape(trial: &Trial) -> StageResult {
    type Change = fn(&mut Proof);
    let changes: [(&str, Change); 9] = [
        ("the proof has no queries", |proof| proof.queries.clear()),
        ("the last query is missing", |proof| {
            drop(proof.queries.pop());
        }),
        ("a query has no rounds", |proof| proof.queries[1].clear()),
        ("a query lacks its last round", |proof| {
            drop(proof.queries[1].pop());
        }),
        ("the first root is missing", |proof| {
            _ = proof.roots.remove(0);
        }),
        ("the proof has an extra root", |proof| {
            proof.roots.push(F::ONE);
        }),
        ("`last` has only one value", |proof| proof.last.truncate(1)),
        ("`last` is empty", |proof| proof.last.clear()),
        (
            "all paths are empty, so each tree has only one leaf",
            |proof| {
                let value = proof.last[0];
                proof.roots.fill(leaf(value));
                for opening in proof.queries.iter_mut().flatten().flatten() {
                    opening.value = value;
                    opening.path = Vec::new();
                }
            },
        ),
    ];

    for_each_run(trial, |learner, run| {
        for (forgery, change) in changes {
            let mut proof = run.answer(&run.layers);
            change(&mut proof);
            learner.refuses(run.request(&proof), forgery, &SHAPE)?;
        }
        Ok(())
    })
}

/// The challenges of a verifier, and the layers of an honest prover.
struct Run {
    challenges: Challenges,
    layers: Vec<Vec<F>>,
}

impl Run {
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

    /// Returns each combination of a round and a query.
    fn checks(&self) -> impl Iterator<Item = (usize, usize)> {
        let queries = self.challenges.positions.len();
        (0..self.challenges.betas.len() * queries).map(move |i| (i / queries, i % queries))
    }

    fn answer(&self, layers: &[Vec<F>]) -> Proof {
        ours::answer(layers, &self.challenges.positions)
    }

    fn request(&self, proof: &Proof) -> Value {
        json!({"verify_degree": [self.challenges, proof]})
    }
}

/// Checks for each run that the verifier accepts the honest proof, and then calls `attack`.
fn for_each_run(
    trial: &Trial,
    attack: impl Fn(&mut Learner, &Run) -> StageResult<()>,
) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for sizes in RUNS {
        let run = Run::new(&mut learner, sizes);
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
