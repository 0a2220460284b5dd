//! The JSON document with which a statement is proved: its public and its private inputs.
//!
//! ```json
//! {
//!   "statement": "mixer",
//!   "test_only": true,
//!   "public": { "root": "123", "...": "..." },
//!   "private": { "secret": "456", "...": "..." }
//! }
//! ```
//!
//! `test_only` marks generated examples, whose secrets are public; it may be missing. Errors name
//! the wrong field, such as `private.path[3]`, and never contain its value. Such a document holds
//! secrets: use a file that only its owner can read.

use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::files::json::{JsonError, read_document};
use crate::statement::{InputError, Statement};

/// The content of an input document: a statement's name and its inputs.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Input<Public, Private> {
    /// Name of the statement.
    pub statement: String,
    /// True for generated examples, whose secrets are public.
    #[serde(default)]
    pub test_only: bool,
    /// The public inputs.
    pub public: Public,
    /// The private inputs.
    pub private: Private,
}

impl<Public, Private> fmt::Debug for Input<Public, Private> {
    /// Writes the name of the statement only: the inputs are secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Input")
            .field("statement", &self.statement)
            .field("test_only", &self.test_only)
            .finish_non_exhaustive()
    }
}

/// The name of the statement, which is read before all other fields.
#[derive(Deserialize)]
struct Name {
    statement: String,
}

impl From<JsonError> for InputError {
    fn from(error: JsonError) -> Self {
        Self {
            field: error.field,
            problem: error.problem,
        }
    }
}

/// Reads and checks a document for the statement `S`.
///
/// # Errors
///
/// [`InputError`] with the field: the document is for another statement, a field is missing,
/// unknown or malformed, or the statement's own check ([`Statement::check`]) refuses it.
pub fn read<S: Statement>(bytes: &[u8]) -> Result<Input<S::Public, S::Private>, InputError> {
    let Name { statement } = read_document("input", bytes)?;
    if statement != S::NAME {
        let problem = format!("the input is for another statement, not for {}", S::NAME);
        return Err(InputError::new("statement", problem));
    }

    let input: Input<S::Public, S::Private> = read_document("input", bytes)?;
    S::check(&input.public, &input.private)?;
    Ok(input)
}

/// Returns the JSON input document of the statement `S` with these public and private inputs.
#[must_use]
pub fn write<S: Statement>(
    public: &S::Public,
    private: &S::Private,
    test_only: bool,
) -> Zeroizing<String> {
    let input = Input {
        statement: S::NAME.to_owned(),
        test_only,
        public,
        private,
    };
    let text =
        serde_json::to_string_pretty(&input).expect("inputs are texts, numbers and lists of them");
    Zeroizing::new(text)
}
