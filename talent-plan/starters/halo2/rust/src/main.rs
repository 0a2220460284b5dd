//! Reads one request in each line, and prints the answer. Write your code in rules.rs and
//! prover.rs.
//!
//! | `call`   | arguments                      | answer                                      |
//! |----------|--------------------------------|---------------------------------------------|
//! | `check`  | `instance`, `items`, `payment` | `broken`: the rules that this table breaks  |
//! | `assign` | `instance`, `order`            | `broken`: the rules that your table breaks  |
//! | `prove`  | `instance`, `order`            | `proof`: a list of bytes                    |
//! | `verify` | `instance`, `proof`            | `valid`: true or false                      |

mod prover;
mod rules;
// The stages use the cells step by step.
#[allow(dead_code)]
mod table;
mod verifier;

use std::array;
use std::cell::LazyCell;

use halo2_proofs::circuit::Value;
use halo2_proofs::dev::MockProver;
use halo2_proofs::pasta::Fp;
use halo2_proofs::poly::commitment::Params;
use serde_json::{Value as Json, json};

use crate::table::{Bill, Order};

/// The table has 2^K rows. Halo2 keeps the last few for random values that hide the witness.
const K: u32 = 7;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Only real proofs need these, so each is computed at its first use.
    let params = LazyCell::new(|| Params::new(K));
    let proving_key = LazyCell::new(|| prover::create_key(&params));
    let verifying_key = LazyCell::new(|| verifier::create_key(&params));

    for line in std::io::stdin().lines() {
        let request: Json = serde_json::from_str(&line?)?;
        let instance = Vec::from_iter(list(&request["instance"]).map(number));

        let answer = match request["call"].as_str().unwrap_or_default() {
            "check" => {
                let bill = Bill::Chosen {
                    items: list(&request["items"]).map(values).collect(),
                    payment: list(&request["payment"]).map(values).collect(),
                };
                json!({"broken": broken_rules(&bill, instance)})
            }
            "assign" => {
                let bill = Bill::Honest(order(&request["order"]));
                json!({"broken": broken_rules(&bill, instance)})
            }
            "prove" => {
                let key = proving_key.as_ref().map_err(ToString::to_string)?;
                let order = order(&request["order"]);
                json!({"proof": prover::prove(&params, key, order, &instance)?})
            }
            "verify" => {
                let key = verifying_key.as_ref().map_err(ToString::to_string)?;
                let proof: Vec<u8> = serde_json::from_value(request["proof"].clone())?;
                json!({"valid": verifier::verify(&params, key, &instance, &proof)})
            }
            other => return Err(format!("there is no call `{other}`; see main.rs").into()),
        };
        println!("{answer}");
    }
    Ok(())
}

/// Checks all rules directly, without a proof.
fn broken_rules(bill: &Bill, instance: Vec<Fp>) -> Vec<String> {
    match MockProver::run(K, bill, vec![instance]) {
        Ok(prover) => {
            let broken = prover.verify().err().unwrap_or_default();
            broken.iter().map(ToString::to_string).collect()
        }
        Err(error) => vec![format!("cannot fill the table: {error}")],
    }
}

fn order(order: &Json) -> Order {
    Order {
        prices: values(&order["prices"]),
        quantities: values(&order["quantities"]),
        tip: Value::known(number(&order["tip"])),
    }
}

fn list(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn values<const N: usize>(list: &Json) -> [Value<Fp>; N] {
    array::from_fn(|index| Value::known(number(&list[index])))
}

fn number(number: &Json) -> Fp {
    let number = number.as_i64().expect("the request needs an integer here");
    let size = Fp::from(number.unsigned_abs());
    if number < 0 { -size } else { size }
}
