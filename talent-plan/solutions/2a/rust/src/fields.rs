//! Functions for the fields of events and answers. A missing field is `null`.

use serde_json::{Value, json};

pub fn number(field: &Value) -> u64 {
    field.as_u64().expect("the field is a number")
}

pub fn text(field: &Value) -> &str {
    field.as_str().expect("the field is a string")
}

/// Returns the items of a list. A missing list is empty.
pub fn list(field: &Value) -> &[Value] {
    field.as_array().map_or(&[], Vec::as_slice)
}

/// Appends an item to a list. Creates the list if it is missing.
pub fn push(field: &mut Value, item: Value) {
    match field {
        Value::Array(items) => items.push(item),
        _ => *field = json!([item]),
    }
}
