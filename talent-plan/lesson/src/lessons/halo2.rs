//! The lesson on Halo2. The stages fill the table of the learner's circuit, and the learner's
//! program checks it with Halo2's `MockProver`. Each false table breaks only one rule.

use serde::{Deserialize, Serialize};
use serde_json::json;
use simulation::Random;

use crate::{Failure, Hint, JsonLines, Lesson, Rule, Stage, StageResult, Stop, Trial};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "halo2",
    title: "Zero knowledge: Halo2",
    page: "zk-halo2.md",
    series: "halo2",
    stages: &[
        Stage {
            name: "gate",
            title: "a custom gate adds each item to the sum",
            run: |trial| check(trial, &GATE, wrong_sums),
        },
        Stage {
            name: "regions",
            title: "a second region pays the total",
            run: |trial| check(trial, &REGIONS, wrong_payments),
        },
        Stage {
            name: "constant",
            title: "the sum begins with 0",
            run: |trial| check(trial, &CONSTANT, wrong_starts),
        },
        Stage {
            name: "instance",
            title: "the prices and the payment are public",
            run: |trial| check(trial, &INSTANCE, wrong_instances),
        },
        Stage {
            name: "lookup",
            title: "quantities and the tip are from 1 to 100",
            run: |trial| check(trial, &LOOKUP, wrong_amounts),
        },
    ],
}];

const ITEMS: usize = 4;
const LARGEST: i64 = 100;

/// The choices of a prover, from which all cells follow.
#[derive(Clone, Copy, Default)]
struct Bill {
    prices: [i64; ITEMS],
    /// The quantities, and then the tip.
    amounts: [i64; ITEMS + 1],
    /// The errors that a dishonest prover adds to each sum.
    sum_errors: [i64; ITEMS + 1],
    /// The error in the copy of the total.
    total_error: i64,
    paid_error: i64,
    instance_errors: [i64; ITEMS + 1],
}

/// The rows of both regions, and the instance column.
#[derive(Serialize)]
struct Table {
    items: Vec<[i64; 3]>,
    payment: [[i64; 3]; 1],
    instance: Vec<i64>,
}

impl Bill {
    fn table(&self) -> Table {
        let mut items = Vec::new();
        let mut sum = self.sum_errors[0];
        for (row, &price) in self.prices.iter().enumerate() {
            items.push([price, self.amounts[row], sum]);
            sum += price * self.amounts[row] + self.sum_errors[row + 1];
        }
        items.push([0, 0, sum]);

        let total = sum + self.total_error;
        let tip = self.amounts[ITEMS];
        let paid = total + tip + self.paid_error;
        let public = self.prices.into_iter().chain([paid]);
        Table {
            items,
            payment: [[total, tip, paid]],
            instance: public
                .zip(self.instance_errors)
                .map(|(value, error)| value + error)
                .collect(),
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }
}

/// False bills, each with a description of its fault.
type Forgeries = Vec<(Bill, String)>;

fn wrong_sums(bill: Bill) -> Forgeries {
    let forge = |row: usize| {
        let fault = format!("the sum in row {row} does not follow from the row above");
        (bill.with(|bill| bill.sum_errors[row] = -1), fault)
    };
    (1..=ITEMS).map(forge).collect()
}

fn wrong_payments(bill: Bill) -> Forgeries {
    vec![
        (
            bill.with(|bill| bill.paid_error = -1),
            "the paid amount is not total + tip".into(),
        ),
        (
            bill.with(|bill| bill.total_error = -1),
            "the total of the payment is not the last sum".into(),
        ),
    ]
}

fn wrong_starts(bill: Bill) -> Forgeries {
    let forge = |start: i64| {
        (
            bill.with(|bill| bill.sum_errors[0] = start),
            format!("the sum begins with {start}"),
        )
    };
    [-5, 1].map(forge).into()
}

fn wrong_instances(bill: Bill) -> Forgeries {
    let forge = |row: usize| {
        let fault = format!("row {row} of the instance column differs from its advice cell");
        (bill.with(|bill| bill.instance_errors[row] = 1), fault)
    };
    (0..=ITEMS).map(forge).collect()
}

fn wrong_amounts(bill: Bill) -> Forgeries {
    let forge = |row: usize, amount: i64| {
        let fault = match row {
            ITEMS => format!("the tip is {amount}"),
            _ => format!("the quantity in row {row} is {amount}"),
        };
        (bill.with(|bill| bill.amounts[row] = amount), fault)
    };
    let rows = 0..=ITEMS;
    rows.flat_map(|row| [-1, 0, LARGEST + 1].map(|amount| forge(row, amount)))
        .collect()
}

/// Checks that the circuit accepts honest bills, and refuses the forgeries of a random one.
fn check(trial: &Trial, rule: &Rule, forgeries: fn(Bill) -> Forgeries) -> StageResult {
    #[derive(Deserialize)]
    struct Answer {
        broken: Vec<String>,
    }

    let mut program = JsonLines::start(trial, "tables")?;
    let mut random = Random::new(1);
    let bill = Bill {
        prices: std::array::from_fn(|_| random.between(2, 20) as i64),
        amounts: std::array::from_fn(|_| random.between(2, 9) as i64),
        ..Bill::default()
    };

    // Together, these bills contain each allowed amount.
    let from =
        |first: i64| bill.with(|bill| bill.amounts = std::array::from_fn(|i| first + i as i64));
    let honest = [bill]
        .into_iter()
        .chain((1..LARGEST).step_by(ITEMS + 1).map(from));
    let forged = forgeries(bill)
        .into_iter()
        .map(|(bill, fault)| (bill, Some(fault)));

    for (bill, fault) in honest.map(|bill| (bill, None)).chain(forged) {
        let table = bill.table();
        let Answer { broken } = program.ask(&json!(table))?;
        let (expected, got) = match (fault, broken.first()) {
            (None, Some(first)) => ("the circuit accepts this honest table".into(), first.trim()),
            (Some(fault), None) => (
                format!("the circuit refuses this table: {fault}"),
                "it accepts the table",
            ),
            _ => continue,
        };
        return Err(Stop::from(Failure {
            timeline: draw(&table),
            commands: vec![program.replay()],
            expected,
            got: got.to_owned(),
            why: rule.why.to_owned(),
            hint: rule.hint,
        }));
    }
    Ok(None)
}

fn draw(table: &Table) -> Vec<String> {
    let mut lines = vec!["region  row      a      b      c".to_owned()];
    for (region, rows) in [("items", &table.items[..]), ("payment", &table.payment)] {
        let line =
            |(row, [a, b, c]): (usize, &[i64; 3])| format!("{region:7}{row:4}{a:7}{b:7}{c:7}");
        lines.extend(rows.iter().enumerate().map(line));
    }
    lines.push(format!("instance: {:?}", table.instance));
    lines
}

const GATE: Rule = Rule {
    why: "in rows 0 to 3 of the items, c + a * b must be the c of the next row.\nA gate applies only in the rows in which its selector is enabled.",
    hint: Hint {
        question: "Which expression is 0 exactly if the next sum is right? In which rows do you switch it on?",
        idea: "Create a gate selector * (sum + price * quantity - next_sum), and query the next sum with `Rotation::next()`. In `items`, call `config.item.enable(region, row)` for each of the four items.",
        solution: ("halo2/rust/src/rules.rs", "fn configure"),
    },
};

const REGIONS: Rule = Rule {
    why: "the payment needs a gate for a + b = c, and a copy constraint between its a and the last sum.",
    hint: Hint {
        question: "A gate sees only the rows of its own region. What makes the prover use the same total in both regions?",
        idea: "Create a second gate with the selector `config.payment`, and enable it in row 0. Connect items[ITEMS][2] and payment[0][0] with `region.constrain_equal`.",
        solution: ("halo2/rust/src/rules.rs", "fn payment"),
    },
};

const CONSTANT: Rule = Rule {
    why: "the prover fills all advice cells. If nothing fixes the first sum, it can give itself a discount.",
    hint: Hint {
        question: "The gate checks each sum against the row above it. Which sum has no such row?",
        idea: "`region.constrain_constant` adds a copy constraint to a fixed cell. Use it for items[0][2] and `Fp::zero()`.",
        solution: ("halo2/rust/src/rules.rs", "fn items"),
    },
};

const INSTANCE: Rule = Rule {
    why: "the verifier sees only the instance column: the four prices, and then the paid amount.\nEach of them needs a copy constraint to its advice cell.",
    hint: Hint {
        question: "Which of your rules mentions the instance column?",
        idea: "Call `layouter.constrain_instance(cell, config.instance, row)` for the five cells.",
        solution: ("halo2/rust/src/rules.rs", "fn public"),
    },
};

const LOOKUP: Rule = Rule {
    why: "column b must be from 1 to 100 in rows 0 to 3 of the items, and in the payment.\nA lookup applies to all rows, so the other rows must look up an allowed value too.",
    hint: Hint {
        question: "Which value does your expression have in a row whose selector is 0? May the table contain this value?",
        idea: "Fill the table with 1 to 100. Look up on * b + (1 - on), where `on` is the selector `config.in_range`. Enable it in both regions.",
        solution: ("halo2/rust/src/rules.rs", "fn configure"),
    },
};
