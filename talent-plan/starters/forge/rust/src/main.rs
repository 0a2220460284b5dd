//! Reads one request in each line, and prints the forged values. Your work is in `forge.rs`.

mod forge;

use ark_bn254::Fr;
use serde_json::{Value, json};

/// Returns the answer to a request, or `None` if the request is invalid.
fn answer(request: &Value) -> Option<Value> {
    let get = |name: &str| request[name].as_str()?.parse::<Fr>().ok();
    let (names, values, bits): (&[&str], Vec<Fr>, Vec<bool>) = match request["circuit"].as_str()? {
        "assigned" => {
            let values = forge::assigned(get("x")?, get("power")?);
            (&["square", "fourth"], values.into(), Vec::new())
        }
        "selector" => {
            let values = forge::selector(get("node")?, get("left")?, get("right")?);
            (&["sibling", "bit"], values.into(), Vec::new())
        }
        "division" => {
            let values = forge::division(get("x1")?, get("slope")?);
            (&["x2", "y1", "y2"], values.into(), Vec::new())
        }
        "comparison" => {
            let (values, bits) = forge::comparison(get("balance")?);
            (&["amount", "remaining"], values.into(), bits)
        }
        "remainder" => {
            let value = forge::remainder(get("number")?, get("digit")?);
            (&["quotient"], vec![value], Vec::new())
        }
        "alias" => (&[], Vec::new(), forge::alias(get("secret")?)),
        _ => return None,
    };

    let bits = Vec::from_iter(bits.into_iter().map(|bit| u8::from(bit).to_string()));
    let mut answer = json!({"bits": bits});
    for (name, value) in names.iter().zip(values) {
        answer[name] = value.to_string().into();
    }
    Some(answer)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for line in std::io::stdin().lines() {
        let request = serde_json::from_str(&line?)?;
        println!("{}", answer(&request).ok_or("invalid request")?);
    }
    Ok(())
}
