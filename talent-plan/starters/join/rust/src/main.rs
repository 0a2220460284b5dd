//! Joins two tables. Write your code in join.rs.

mod join;

use std::error::Error;

/// The text of a CSV file, and the numbers of the columns that the join compares.
struct Table {
    text: String,
    columns: Vec<usize>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [left, left_columns, right, right_columns] = &arguments[..] else {
        return Err("usage: LEFT COLUMNS RIGHT COLUMNS".into());
    };

    let left = read(left, left_columns)?;
    let right = read(right, right_columns)?;
    println!("{}", join::join(&left, &right));
    Ok(())
}

fn read(path: &str, columns: &str) -> Result<Table, Box<dyn Error>> {
    Ok(Table {
        text: std::fs::read_to_string(path)?,
        columns: columns
            .split(',')
            .map(str::parse)
            .collect::<Result<_, _>>()?,
    })
}
