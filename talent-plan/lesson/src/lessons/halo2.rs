//! The lesson on Halo2. The first stages fill the table of the learner's circuit, and the learner's
//! program checks it with Halo2's `MockProver`. Each false table breaks only one rule.
//!
//! In the last two stages, the learner's prover fills the table. The starter's verifier checks its
//! proofs in a second process.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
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
        Stage {
            name: "assign",
            title: "your prover fills the cells from an order",
            run: |trial| {
                check_with(trial, &ASSIGN, wrong_orders, |bill| {
                    bill.order_request("assign")
                })
            },
        },
        Stage {
            name: "prove",
            title: "a real proof, which fits no other payment",
            run: prove,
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
struct Table {
    items: Vec<[i64; 3]>,
    payment: [[i64; 3]; 1],
    instance: Vec<i64>,
}

impl Bill {
    fn random(random: &mut Random) -> Self {
        Self {
            prices: std::array::from_fn(|_| random.between(2, 20) as i64),
            amounts: std::array::from_fn(|_| random.between(2, 9) as i64),
            ..Self::default()
        }
    }

    /// Returns a bill with a free item, a huge price, and the smallest and largest amounts.
    fn extreme() -> Self {
        Self {
            prices: [7, 0, 1 << 40, 7],
            amounts: [1, 2, LARGEST, LARGEST, 1],
            ..Self::default()
        }
    }

    /// Returns a request that chooses each cell.
    fn table_request(&self) -> Value {
        let table = self.table();
        json!({"call": "check", "items": table.items, "payment": table.payment, "instance": table.instance})
    }

    /// Returns a request for which the learner's prover computes the cells.
    fn order_request(&self, call: &str) -> Value {
        let [quantities @ .., tip] = self.amounts;
        let order = json!({"prices": self.prices, "quantities": quantities, "tip": tip});
        json!({"call": call, "order": order, "instance": self.table().instance})
    }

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

fn wrong_orders(bill: Bill) -> Forgeries {
    [wrong_instances(bill), wrong_amounts(bill)].concat()
}

/// Checks that the circuit accepts honest tables, and refuses the forgeries of a random one.
fn check(trial: &Trial, rule: &Rule, forgeries: fn(Bill) -> Forgeries) -> StageResult {
    check_with(trial, rule, forgeries, Bill::table_request)
}

/// Like [`check`], but sends each bill in the form that `request` returns.
fn check_with(
    trial: &Trial,
    rule: &Rule,
    forgeries: fn(Bill) -> Forgeries,
    request: fn(&Bill) -> Value,
) -> StageResult {
    #[derive(Deserialize)]
    struct Answer {
        broken: Vec<String>,
    }

    let mut learner = Learner::start(trial, "tables", rule)?;
    let bill = Bill::random(&mut Random::new(1));

    // Together, these bills contain each allowed amount.
    let from =
        |first: i64| bill.with(|bill| bill.amounts = std::array::from_fn(|i| first + i as i64));
    let honest = [bill, Bill::extreme()]
        .into_iter()
        .chain((1..LARGEST).step_by(ITEMS + 1).map(from));
    let forged = forgeries(bill)
        .into_iter()
        .map(|(bill, fault)| (bill, Some(fault)));

    for (bill, fault) in honest.map(|bill| (bill, None)).chain(forged) {
        let Answer { broken } = learner.ask(&request(&bill))?;
        let (expected, got) = match (fault, broken.first()) {
            (None, Some(first)) => ("the circuit accepts this honest table".into(), first.trim()),
            (Some(fault), None) => (
                format!("the circuit refuses this table: {fault}"),
                "it accepts the table",
            ),
            _ => continue,
        };
        return Err(learner.wrong(&bill, &expected, got));
    }
    Ok(None)
}

fn prove(trial: &Trial) -> StageResult {
    let mut prover = Learner::start(trial, "prover", &PROVE)?;
    let mut verifier = Learner::start(trial, "verifier", &PROVE)?;
    let bill = Bill::random(&mut Random::new(2));

    let proof = prover.prove(&bill)?;
    verifier.expect_verdict(&bill, &proof, true)?;
    for (changed, _) in wrong_instances(bill) {
        verifier.expect_verdict(&changed, &proof, false)?;
    }

    let extreme = Bill::extreme();
    verifier.expect_verdict(&extreme, &prover.prove(&extreme)?, true)?;

    // With a fixed seed, the first proof of each process is the same.
    if verifier.prove(&bill)? == proof {
        let expected = "another proof in each run, so that a guessed order cannot be checked";
        return Err(verifier.wrong(&bill, expected, "the same proof twice"));
    }
    Ok(Some(format!("{} bytes", proof.len())))
}

/// One process of the learner's program.
struct Learner<'a> {
    program: JsonLines,
    /// The rule that the stage tests.
    rule: &'a Rule,
}

impl<'a> Learner<'a> {
    fn start(trial: &Trial, name: &str, rule: &'a Rule) -> StageResult<Self> {
        let program = JsonLines::start(trial, name)?;
        Ok(Self { program, rule })
    }

    /// Sends a request. If the program ends, as at a `todo!`, the failure explains the rule.
    fn ask<Answer: DeserializeOwned>(&mut self, request: &Value) -> StageResult<Answer> {
        let mut answer = self.program.ask(request);
        if let Err(Stop::Failed(failure)) = &mut answer {
            failure.why = format!("{}\nAlso, {}.", self.rule.why, failure.why);
            failure.hint = self.rule.hint;
        }
        answer
    }

    fn prove(&mut self, bill: &Bill) -> StageResult<Vec<u8>> {
        #[derive(Deserialize)]
        struct Answer {
            proof: Vec<u8>,
        }

        let Answer { proof } = self.ask(&bill.order_request("prove"))?;
        Ok(proof)
    }

    /// Checks the verifier's answer for a proof and the instance column of `bill`.
    fn expect_verdict(&mut self, bill: &Bill, proof: &[u8], is_valid: bool) -> StageResult<()> {
        let request = json!({"call": "verify", "instance": bill.table().instance, "proof": proof});
        let answer: Value = self.ask(&request)?;
        if answer["valid"] == is_valid {
            return Ok(());
        }

        let expected = if is_valid {
            "the verifier accepts your proof of this table"
        } else {
            "the verifier refuses your proof for this changed instance column"
        };
        let got = format!("{answer} for a proof of {} bytes", proof.len());
        Err(self.wrong(bill, expected, &got))
    }

    /// Returns the failure for a wrong answer to the last request.
    fn wrong(&self, bill: &Bill, expected: &str, got: &str) -> Stop {
        Stop::from(Failure {
            timeline: draw(&bill.table()),
            commands: vec![self.program.replay()],
            expected: expected.into(),
            got: got.into(),
            why: self.rule.why.into(),
            hint: self.rule.hint,
        })
    }
}

fn draw(table: &Table) -> Vec<String> {
    let mut lines = vec!["region  row      a      b      c".to_owned()];
    for (region, rows) in [("items", &table.items[..]), ("payment", &table.payment)] {
        let line =
            |(row, [a, b, c]): (usize, &[i64; 3])| format!("{region:7}{row:4} {a:6} {b:6} {c:6}");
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

const ASSIGN: Rule = Rule {
    why: "`assign_items` and `assign_payment` must compute all cells from the order, and return them row by row.\nThey do not correct a false order: your rules must refuse it.",
    hint: Hint {
        question: "Does the sum in a row include the item of this row? Which number does the first row of the second region have?",
        idea: "Begin with the sum `Value::known(Fp::zero())`. In each row, call `region.assign_advice` for a, b and c, and then add price * quantity to the sum. The payment is row 0 of its region, and its total is `items[ITEMS][2].value().copied()`.",
        solution: ("halo2/rust/src/prover.rs", "fn assign_items"),
    },
};

const PROVE: Rule = Rule {
    why: "the proof is the transcript that `create_proof` writes for the order and the whole instance column, with new random numbers.\nThe verifier computes its key from rules.rs alone, so prover.rs must not add rules.",
    hint: Hint {
        question: "Which circuit has no values, and which has the order? Where does `create_proof` put the proof?",
        idea: "Call `keygen_vk` and `keygen_pk` with `Bill::Honest(Order::default())`. Pass `Bill::Honest(order)`, the instance column, `rng()` and an empty transcript to `create_proof`. Return `transcript.finalize()`.",
        solution: ("halo2/rust/src/prover.rs", "fn prove"),
    },
};
