//! Reads statements and prints their results. Write your code in table.rs.

#![allow(dead_code, reason = "the first stages do not use everything")]

mod store;
mod table;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use table::Table;

#[derive(Debug, Serialize, Deserialize)]
struct Row {
    id: i64,
    /// `None` is SQL's `NULL`.
    email: Option<String>,
    age: i64,
}

impl Row {
    /// Returns the value that is stored under the key of the row.
    fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("JSON can represent a row")
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).expect("the value of a row, not of an index entry")
    }
}

/// The condition `column BETWEEN low AND high`. It includes both limits.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Between {
    Id(i64, i64),
    Email(String, String),
    Age(i64, i64),
}

/// The result of a statement that writes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum WriteOutcome {
    Done,
    Duplicate,
    NotFound,
}

#[derive(Deserialize)]
#[serde(tag = "statement", rename_all = "snake_case")]
enum Statement {
    Insert { table: i64, row: Row },
    Update { table: i64, row: Row },
    Delete { table: i64, id: i64 },
    Select { table: i64, between: Between },
}

/// Reads one line of JSON. Ends the program at the end of the input.
fn read<T: DeserializeOwned>() -> T {
    let Some(Ok(line)) = std::io::stdin().lines().next() else {
        std::process::exit(0);
    };
    serde_json::from_str(&line).expect("a line of the protocol")
}

fn main() {
    loop {
        let result = match read() {
            Statement::Insert { table, row } => json!(Table { id: table }.insert(&row)),
            Statement::Update { table, row } => json!(Table { id: table }.update(&row)),
            Statement::Delete { table, id } => json!(Table { id: table }.delete(id)),
            Statement::Select { table, between } => json!(Table { id: table }.select(&between)),
        };
        println!("{}", json!({"call": "return", "result": result}));
    }
}
