//! Task: write the function, and implement `Display` and `std::error::Error` for `SumError`.
//! `source()` must return the error inside, if there is one.

use std::io;
use std::num::ParseIntError;
use std::path::Path;

#[derive(Debug)]
pub enum SumError {
    /// The message is `cannot read the file`.
    Read(io::Error),
    /// The message is like `line 3 is not a number`. The first line is line 1.
    Parse { line: usize, source: ParseIntError },
    /// The message is `the sum is too large`.
    Overflow,
}

/// Returns the sum of a file with one number in each line.
pub fn sum_file(_path: &Path) -> Result<u64, SumError> {
    todo!()
}
