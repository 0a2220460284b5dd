//! Sorts files of 64-bit integers. Write your code in sort.rs.

mod sort;

use std::error::Error;
use std::{fs, io};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [command, left, right, path] if command == "merge" => {
            let left = read(left)?;
            let right = read(right)?;
            let mut output = vec![0; left.len() + right.len()];
            sort::merge(&left, &right, &mut output);
            write(path, &output)?;
        }
        [command, threads, input, output] if command == "sort" => {
            let mut numbers = read(input)?;
            sort::merge_sort(&mut numbers, threads.parse()?);
            write(output, &numbers)?;
        }
        [command, input, output] if command == "standard" => {
            let mut numbers = read(input)?;
            numbers.sort_unstable();
            write(output, &numbers)?;
        }
        _ => Err(
            "usage: merge LEFT RIGHT OUTPUT | sort THREADS INPUT OUTPUT | standard INPUT OUTPUT",
        )?,
    }
    Ok(())
}

fn read(path: &str) -> io::Result<Vec<i64>> {
    let bytes = fs::read(path)?;
    let (words, _) = bytes.as_chunks();
    Ok(words.iter().copied().map(i64::from_le_bytes).collect())
}

fn write(path: &str, numbers: &[i64]) -> io::Result<()> {
    let bytes: Vec<_> = numbers.iter().map(|number| number.to_le_bytes()).collect();
    fs::write(path, bytes.as_flattened())
}
