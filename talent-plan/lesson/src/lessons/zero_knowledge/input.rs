//! Completes a learner's own input for a circuit, by computing its hashes and its Merkle path.

use constraints::{Element, poseidon};
use serde_json::{Map, Value};

use super::statement::{Changes, Example, Statement};
use crate::Error;

/// The field that describes a whole Merkle tree, in place of `siblings` and `bits`.
const LEAVES: &str = "leaves";
/// The number of levels of the lessons' trees.
const DEPTH: usize = 3;
/// Each text of up to this many bytes is a different element of the field.
const MAX_TEXT_BYTES: usize = 31;

/// A complete input.
pub struct Input {
    /// The input in the format of Circom.
    pub json: Value,
    /// The rules of the lesson that it breaks. A correct circuit accepts it if there are none.
    pub broken_rules: Vec<&'static str>,
}

/// Returns the input of `statement` that has the `chosen` values. Each other value is computed from
/// them, or else is that of the lesson's example.
pub(super) fn complete(statement: Statement, chosen: &Map<String, Value>) -> Result<Input, Error> {
    let mut changes = Changes::new();
    for (name, value) in chosen {
        match value {
            Value::Array(leaves) if name == LEAVES => {
                if chosen.contains_key("siblings") || chosen.contains_key("bits") {
                    return Err(
                        format!("`{LEAVES}` replaces `siblings` and `bits`; remove them").into(),
                    );
                }
                changes.extend(path(leaves)?);
            }
            Value::Array(values) if !values.is_empty() => {
                for (index, value) in values.iter().enumerate() {
                    changes.insert(format!("{name}[{index}]"), element(name, value)?);
                }
            }
            _ => drop(changes.insert(name.clone(), element(name, value)?)),
        }
    }
    check_names(&changes, &statement.ordinary())?;

    let example = statement.example("", changes);
    Ok(Input {
        json: example.to_json(),
        broken_rules: example.broken.iter().map(|rule| rule.formula).collect(),
    })
}

fn check_names(changes: &Changes, example: &Example) -> Result<(), Error> {
    let names = Vec::from_iter(example.values.iter().map(|value| value.name.as_str()));
    match changes.keys().find(|name| !names.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => {
            let names = names.join(", ");
            Err(format!("this circuit has no value `{name}`; use any of {names}").into())
        }
    }
}

/// Reads a decimal number in the field, without leading zeros. Any other text stands for its UTF-8
/// bytes as a big-endian number.
fn element(name: &str, value: &Value) -> Result<Element, Error> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) if !number.is_f64() => number.to_string(),
        _ => {
            let remedy = "write an integer or a text, and put a large integer in quotes";
            return Err(format!("cannot read `{name}`: {remedy}").into());
        }
    };

    if text.starts_with("0x") {
        return Err(format!("`{name}` looks hexadecimal; write it in decimal").into());
    }

    let digits = text.strip_prefix('-').unwrap_or(&text);
    let is_decimal =
        Element::from_decimal(digits).is_some_and(|number| number.to_string() == digits);
    match Element::from_decimal(&text).filter(|_| is_decimal) {
        Some(number) => Ok(number),
        None if text.len() > MAX_TEXT_BYTES => {
            Err(format!("`{name}` is too long; use at most {MAX_TEXT_BYTES} bytes").into())
        }
        None => Ok(text.bytes().fold(Element::ZERO, |number, byte| {
            number * Element::from(256) + Element::from(i128::from(byte))
        })),
    }
}

/// Returns `siblings` and `bits` for the leaf that is `null`. Missing leaves at the end are 0.
fn path(leaves: &[Value]) -> Result<Changes, Error> {
    const WIDTH: usize = 1 << DEPTH;

    let own_leaves = leaves.iter().filter(|leaf| leaf.is_null()).count();
    if own_leaves != 1 || leaves.len() > WIDTH {
        let remedy = format!("list up to {WIDTH} leaves, with one `null` in place of your own");
        return Err(format!("cannot read `{LEAVES}`: {remedy}").into());
    }
    let mut position = leaves.iter().take_while(|leaf| !leaf.is_null()).count();

    // No sibling on the path depends on the prover's own leaf.
    let mut level = vec![Element::ZERO; WIDTH];
    for (node, leaf) in level.iter_mut().zip(leaves) {
        if !leaf.is_null() {
            *node = element(LEAVES, leaf)?;
        }
    }

    let mut path = Changes::new();
    for height in 0..DEPTH {
        path.insert(format!("siblings[{height}]"), level[position ^ 1]);
        path.insert(format!("bits[{height}]"), (position as i128 % 2).into());

        level = level.chunks(2).map(poseidon).collect();
        position /= 2;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{membership, password};
    use super::*;

    fn input(statement: Statement, chosen: &Value) -> Result<Input, Error> {
        complete(statement, chosen.as_object().unwrap())
    }

    #[test]
    fn commitment_is_the_hash_of_circomlib() {
        // This is Poseidon(1, 2) in the tests of circomlibjs.
        let hash = "7853200120776062878684798364095072458815029376092732009249414926327459813530";

        let input = input(password::STATEMENT, &json!({"password": 1, "key": "2"})).unwrap();

        assert_eq!(input.json["commitment"], hash);
        assert!(input.broken_rules.is_empty());
    }

    #[test]
    fn text_is_a_big_endian_number() {
        let input = input(password::STATEMENT, &json!({"password": "ab"})).unwrap();

        assert_eq!(input.json["password"], 0x6162.to_string());
    }

    #[test]
    fn leading_zeros_make_a_text() {
        let input = input(password::STATEMENT, &json!({"password": "07"})).unwrap();

        assert_eq!(input.json["password"], 0x3037.to_string());
    }

    #[test]
    fn all_members_of_a_tree_get_the_same_root() {
        let leaf = |secret: i128| json!(poseidon(&[secret.into()]).to_string());
        let root = |own: usize| {
            let mut leaves = Vec::from_iter((0..7).map(leaf));
            leaves[own] = Value::Null;
            let chosen = json!({"secret": own, "leaves": leaves});
            input(membership::STATEMENT, &chosen).unwrap().json["root"].clone()
        };

        assert!((1..7).all(|own| root(own) == root(0)));
    }

    #[test]
    fn false_statement_names_its_rule() {
        let input = input(password::STATEMENT, &json!({"commitment": 5})).unwrap();

        assert_eq!(input.broken_rules.len(), 1);
    }

    #[test]
    fn values_that_would_change_silently_are_refused() {
        for chosen in [
            json!({"pasword": 1}),
            json!({"password": "x".repeat(MAX_TEXT_BYTES + 1)}),
            json!({"password": "9".repeat(200)}),
            json!({"password": "0x0b"}),
            json!({"password": []}),
            json!({"password": 1e30}),
            json!({"leaves": [null]}),
        ] {
            assert!(input(password::STATEMENT, &chosen).is_err(), "{chosen}");
        }
    }
}
