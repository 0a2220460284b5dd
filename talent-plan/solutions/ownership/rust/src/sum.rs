//! An error type with messages and causes.

use std::error::Error;
use std::num::ParseIntError;
use std::path::Path;
use std::{fmt, fs, io};

#[derive(Debug)]
pub enum SumError {
    Read(io::Error),
    Parse { line: usize, source: ParseIntError },
    Overflow,
}

/// Returns the sum of a file with one number in each line.
pub fn sum_file(path: &Path) -> Result<u64, SumError> {
    let content = fs::read_to_string(path).map_err(SumError::Read)?;
    let mut sum: u64 = 0;
    for (line, text) in (1..).zip(content.lines()) {
        let invalid = |source| SumError::Parse { line, source };
        let number = text.parse().map_err(invalid)?;
        sum = sum.checked_add(number).ok_or(SumError::Overflow)?;
    }
    Ok(sum)
}

impl fmt::Display for SumError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(_) => write!(formatter, "cannot read the file"),
            Self::Parse { line, .. } => write!(formatter, "line {line} is not a number"),
            Self::Overflow => write!(formatter, "the sum is too large"),
        }
    }
}

impl Error for SumError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Read(source) => Some(source),
            Self::Parse { source, .. } => Some(source),
            Self::Overflow => None,
        }
    }
}
