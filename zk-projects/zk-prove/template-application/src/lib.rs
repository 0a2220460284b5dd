//! A reward for a proof that the prover knows the secret behind a hash.

mod circuit;
mod cli;
mod statement;
#[cfg(test)]
mod tests;

use zk_prove::{Entry, Proves};

/// The application of this project, with its statement.
pub const APPLICATIONS: &[Entry] = &[Entry(
    &cli::App,
    &[&Proves::<statement::Preimage>::new(
        "know the secret behind a hash",
    )],
)];
