//! The stages of PLONK's permutation argument.

use serde_json::{Value, json};

use super::Learner;
use super::given::field::F;
use super::given::messages::{Openings, Quotients, SHIFTS, Wiring};
use super::given::plonk as ours;
use super::given::polynomial::Polynomial;
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "plonk",
    title: "Zero knowledge: PLONK's permutation argument",
    page: "zk-plonk.md",
    series: "protocols",
    stages: &[
        Stage {
            name: "cycles",
            title: "copy constraints become a permutation",
            run: cycles,
        },
        Stage {
            name: "labels",
            title: "each cell has its own field element",
            run: labels,
        },
        Stage {
            name: "product",
            title: "the grand product, row by row",
            run: product,
        },
        Stage {
            name: "quotients",
            title: "two divisions cover all rows",
            run: quotients,
        },
        Stage {
            name: "wiring",
            title: "the verifier rejects a broken copy",
            run: wiring,
        },
        Stage {
            name: "zeros",
            title: "the verifier rejects a product of zeros",
            run: zeros,
        },
        Stage {
            name: "model",
            title: "the verifier rejects errors that cancel out",
            run: model,
        },
    ],
};

/// The numbers of rows of the tables. The small table comes first, so that a failure is short.
const ROWS: [usize; 4] = [2, 4, 8, 16];

fn cycles(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    let mut cases = vec![
        (6, vec![[1, 4]]),
        (6, vec![[0, 2], [2, 3], [1, 4]]),
        (6, vec![[0, 1], [2, 3], [1, 3]]),
        (6, vec![[0, 1], [1, 0], [5, 5]]),
        (6, vec![[0, 1], [1, 2], [2, 0]]),
        (6, vec![]),
    ];
    for rows in ROWS.repeat(5) {
        cases.push((3 * rows, copies(&mut learner, rows)));
    }

    for (cells, copies) in cases {
        let sigma: Vec<usize> = learner.ask(json!({"permutation": [cells, copies]}))?;
        let mut sorted = sigma.clone();
        sorted.sort_unstable();
        if !sorted.into_iter().eq(0..cells) {
            let expected = format!("each number from 0 to {} once", cells - 1);
            return Err(learner.fail(&expected, &format!("{sigma:?}"), &CYCLES));
        }

        let edges = Vec::from_iter((0..cells).map(|cell| [cell, sigma[cell]]));
        let expected = groups(cells, &copies);
        let got = groups(cells, &edges);
        if expected != got {
            let expected = format!("one cycle for each of the groups {expected:?}");
            let got = format!("{sigma:?}, whose cycles are the groups {got:?}");
            return Err(learner.fail(&expected, &got, &CYCLES));
        }
    }
    Ok(None)
}

fn labels(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for rows in ROWS {
        let sigma = ours::permutation(3 * rows, &copies(&mut learner, rows));
        learner.expect(json!({"targets": sigma}), ours::targets(&sigma), &LABELS)?;
    }
    Ok(None)
}

fn product(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for rows in ROWS {
        let honest = table(&mut learner, rows);
        for table in [honest.clone(), with_changed_cell(&honest, 0)] {
            let expected = ours::grand_product(&table);
            learner.expect(json!({"grand_product": table}), expected, &PRODUCT)?;
        }
    }
    Ok(None)
}

fn quotients(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for rows in ROWS {
        let table = table(&mut learner, rows);
        let z = z(&table);
        let got: Quotients = learner.ask(json!({"quotients": [table, z]}))?;

        let expected = ours::quotients(&table, &z);
        for (name, expected, got) in [
            ("start", expected.start, got.start),
            ("step", expected.step, got.step),
        ] {
            // Zeros at the end of the coefficients do not count.
            let Polynomial(difference) = expected.clone() - got.clone();
            if difference.iter().any(|&c| c != F::ZERO) {
                let [expected, got] = [expected, got]
                    .map(|Polynomial(coefficients)| format!("{name} = {coefficients:?}"));
                return Err(learner.fail(&expected, &got, &QUOTIENTS));
            }
        }
    }
    Ok(None)
}

fn wiring(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for rows in ROWS {
        let honest = table(&mut learner, rows);
        let x = learner.element();
        learner.accepts(proof(&honest, &z(&honest), x), &STEP)?;

        for column in 0..3 {
            let broken = with_changed_cell(&honest, column);
            let x = learner.element();
            let forgery = format!("the prover changed row 0 of column {column}, but not its copy");
            learner.refuses(proof(&broken, &z(&broken), x), &forgery, &STEP)?;
            let forgery = format!("{forgery}, and claims that Z is 1 in all rows");
            learner.refuses(proof(&broken, &F::ONE.into(), x), &forgery, &STEP)?;
        }
    }
    Ok(None)
}

fn zeros(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for rows in ROWS {
        let honest = table(&mut learner, rows);
        let x = learner.element();
        learner.accepts(proof(&honest, &z(&honest), x), &START)?;

        let request = proof(&with_changed_cell(&honest, 1), &Polynomial::default(), x);
        learner.refuses(request, "a copy is broken, and Z is 0 in all rows", &START)?;
        let request = proof(&honest, &(z(&honest) * F::new(2).into()), x);
        learner.refuses(request, "Z begins with 2 instead of 1", &START)?;
    }
    Ok(None)
}

/// Sends random openings, in which each equation holds or is wrong by a chosen amount.
fn model(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial)?;
    for _ in trial.seeds(40) {
        let error = learner.element();
        let errors = [F::ZERO, error, F::ZERO - error];
        for start_error in errors {
            for step_error in errors {
                let openings = openings(&mut learner, start_error, step_error);
                let request = json!({"verify_wiring": openings});
                if start_error != F::ZERO {
                    learner.refuses(request, "the equation for `start` does not hold", &START)?;
                } else if step_error != F::ZERO {
                    learner.refuses(request, "the equation for `step` does not hold", &STEP)?;
                } else {
                    learner.expect(request, true, &STEP)?;
                }
            }
        }
    }
    Ok(None)
}

/// Returns openings for which the two sides of each equation differ by its error.
fn openings(learner: &mut Learner, start_error: F, step_error: F) -> Openings {
    let rows = 2 << learner.index(10);
    let [beta, gamma] = [(); 2].map(|()| learner.element());

    // At the point of a row, a divisor is 0. The equations must hold there too.
    let row = F::root_of_unity(rows).pow(learner.index(rows) as u64);
    let x = [F::ONE, row, learner.element()][learner.index(3)];

    let mut opening = |()| [F::ZERO, F::ONE, learner.element()][learner.index(3)];
    let values = [(); 3].map(&mut opening);
    let targets = [(); 3].map(&mut opening);
    let [mut z, mut start, step] = [(); 3].map(&mut opening);
    if x == F::ONE {
        z = F::ONE + start_error;
    } else {
        start = (z - F::ONE - start_error) / (x - F::ONE);
    }

    let factor = |column: usize, label| values[column] + beta * label + gamma;
    let numerator: F = (0..3).map(|i| factor(i, SHIFTS[i] * x)).product();
    let denominator: F = (0..3).map(|i| factor(i, targets[i])).product();
    let vanishing = x.pow(rows as u64) - F::ONE;
    Openings {
        rows,
        beta,
        gamma,
        x,
        values,
        targets,
        z,
        z_next: (z * numerator - step * vanishing - step_error) / denominator,
        start,
        step,
    }
}

/// Returns random copy constraints. The first cell of each column has a copy.
fn copies(learner: &mut Learner, rows: usize) -> Vec<[usize; 2]> {
    let mut copies = vec![[0, rows + 1], [rows, 2 * rows + 1], [2 * rows, 1]];
    for _ in 0..2 * rows - 4 {
        copies.push([learner.index(3 * rows), learner.index(3 * rows)]);
    }
    copies
}

/// Returns the sorted groups of cells that `edges` connect.
fn groups(cells: usize, edges: &[[usize; 2]]) -> Vec<Vec<usize>> {
    // The lowest cell of a group is its name.
    let mut first = Vec::from_iter(0..cells);
    for &[left, right] in edges {
        let low = first[left].min(first[right]);
        let high = first[left].max(first[right]);
        for name in &mut first {
            if *name == high {
                *name = low;
            }
        }
    }

    let group = |name| Vec::from_iter((0..cells).filter(|&cell| first[cell] == name));
    (0..cells)
        .map(group)
        .filter(|members| !members.is_empty())
        .collect()
}

/// Returns a random table whose copies hold.
fn table(learner: &mut Learner, rows: usize) -> Wiring {
    let copies = copies(learner, rows);
    let mut cells = vec![F::ZERO; 3 * rows];
    for group in groups(3 * rows, &copies) {
        let value = F::new(learner.random.below(100));
        for cell in group {
            cells[cell] = value;
        }
    }

    Wiring {
        values: [0, 1, 2].map(|column| cells[column * rows..][..rows].to_vec()),
        targets: ours::targets(&ours::permutation(3 * rows, &copies)),
        beta: learner.element(),
        gamma: learner.element(),
    }
}

/// Returns the table with another value in the first cell of a column.
fn with_changed_cell(table: &Wiring, column: usize) -> Wiring {
    let mut table = table.clone();
    table.values[column][0] = table.values[column][0] + F::ONE;
    table
}

/// Returns the polynomial Z, whose value in each row is the grand product before this row.
fn z(table: &Wiring) -> Polynomial {
    Polynomial::interpolate(&ours::grand_product(table)[..table.values[0].len()])
}

/// Returns a request to verify a proof. If a division has a remainder, the prover drops it.
fn proof(table: &Wiring, z: &Polynomial, x: F) -> Value {
    let rows = table.values[0].len();
    let quotients = ours::quotients(table, z);
    let open = |column: &Vec<F>| Polynomial::interpolate(column).evaluate(x);
    json!({"verify_wiring": Openings {
        rows,
        beta: table.beta,
        gamma: table.gamma,
        x,
        values: table.values.each_ref().map(open),
        targets: table.targets.each_ref().map(open),
        z: z.evaluate(x),
        z_next: z.evaluate(F::root_of_unity(rows) * x),
        start: quotients.start.evaluate(x),
        step: quotients.step.evaluate(x),
    }})
}

const CYCLES: Rule = Rule {
    why: "two cells must be in the same cycle exactly if a chain of copies connects them.",
    hint: Hint {
        question: "Draw two cycles, and swap the successors of one cell from each. What happens if both cells are in the same cycle?",
        idea: "Begin with sigma[i] = i. For each copy, walk along the cycle of its first cell. Swap the two entries of sigma only if you do not meet the second cell.",
        solution: ("plonk/rust/src/plonk.rs", "fn permutation"),
    },
};

const LABELS: Rule = Rule {
    why: "the cell `column * rows + row` has the label SHIFTS[column] * ω^row.\nThe answer has, for each cell, the label of sigma[cell].",
    hint: Hint {
        question: "In which column and in which row is the cell sigma[cell]?",
        idea: "Its column is sigma[cell] / rows, and its row is the remainder. ω is `F::root_of_unity(rows)`, not the root for the number of cells.",
        solution: ("plonk/rust/src/plonk.rs", "fn targets"),
    },
};

const PRODUCT: Rule = Rule {
    why: "the product begins with 1. Each cell of a row multiplies it by (value + beta * label + gamma),\nand divides it by (value + beta * target + gamma). The last entry is 1 only if the copies hold.",
    hint: Hint {
        question: "How many entries does the answer have, and which factors lie between two neighbouring entries?",
        idea: "Push 1. For each row, apply the fractions of its three cells to the last entry, and push the result. The cell's own label belongs in the numerator.",
        solution: ("plonk/rust/src/plonk.rs", "fn grand_product"),
    },
};

const QUOTIENTS: Rule = Rule {
    why: "start = (Z(X) - 1) / (X - 1), and step = (Z(X) * numerator(X) - Z(ωX) * denominator(X)) / (X^rows - 1).",
    hint: Hint {
        question: "Which polynomial has the label of each cell of a column as its value at ω^row? Which one has the next row's product?",
        idea: "The labels are SHIFTS[column] * X, and the next product is `z.scale_argument(ω)`. Interpolate the values and the targets, and multiply the same factors as in the grand product.",
        solution: ("plonk/rust/src/plonk.rs", "fn quotients"),
    },
};

const STEP: Rule = Rule {
    why: "the verifier must check Z(x) * numerator(x) - Z(ωx) * denominator(x) = step(x) * (x^rows - 1).",
    hint: Hint {
        question: "Which equation between polynomials says that the division for `step` has no remainder?",
        idea: "Repeat the formula of `quotients` with numbers instead of polynomials. The label of a column at x is SHIFTS[column] * x.",
        solution: ("plonk/rust/src/plonk.rs", "fn verify"),
    },
};

const START: Rule = Rule {
    why: "Z = 0 satisfies each step for each table. So the verifier must also check that Z begins\nwith 1: Z(x) - 1 = start(x) * (x - 1).",
    hint: Hint {
        question: "Put z = 0, z_next = 0 and step = 0 into your verifier. Which opening have you not used yet?",
        idea: "Z(1) = 1 holds exactly if X - 1 divides Z(X) - 1. Check this division at x, and accept only if both equations hold.",
        solution: ("plonk/rust/src/plonk.rs", "fn verify"),
    },
};
