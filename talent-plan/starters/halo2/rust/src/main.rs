//! Reads one table in each line, and prints which rules of your circuit it breaks. Write your code
//! in rules.rs.

mod rules;
// The stages use the cells step by step.
#[allow(dead_code)]
mod table;

use halo2_proofs::circuit::Value;
use halo2_proofs::dev::MockProver;
use halo2_proofs::pasta::Fp;
use serde_json::json;

use crate::table::Bill;

/// The table has 2^K rows. Halo2 keeps the last few for random values that hide the witness.
const K: u32 = 7;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for line in std::io::stdin().lines() {
        let request: serde_json::Value = serde_json::from_str(&line?)?;
        let row = |row| numbers(row).into_iter().map(Value::known).collect();
        let rows = |name: &str| list(&request[name]).map(row).collect();
        let bill = Bill {
            items: rows("items"),
            payment: rows("payment"),
        };

        let prover = MockProver::run(K, &bill, vec![numbers(&request["instance"])])?;
        let broken = prover.verify().err().unwrap_or_default();
        let broken: Vec<String> = broken.iter().map(ToString::to_string).collect();
        println!("{}", json!({"broken": broken}));
    }
    Ok(())
}

fn list(list: &serde_json::Value) -> impl Iterator<Item = &serde_json::Value> {
    list.as_array().into_iter().flatten()
}

fn numbers(numbers: &serde_json::Value) -> Vec<Fp> {
    let element = |number: i64| match Fp::from(number.unsigned_abs()) {
        size if number < 0 => -size,
        size => size,
    };
    list(numbers)
        .filter_map(serde_json::Value::as_i64)
        .map(element)
        .collect()
}
