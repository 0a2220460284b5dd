//! `kvs-2`: the command line of milestone 2, over the store in the current directory.

use std::io;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use project_2::{KvStore, KvsError};

/// A key-value store in the current directory.
#[derive(Parser)]
#[command(name = "kvs-2", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Set KEY to VALUE
    Set {
        /// The key
        key: String,
        /// The value
        value: String,
    },
    /// Print the value of KEY
    Get {
        /// The key
        key: String,
    },
    /// Remove KEY
    Rm {
        /// The key
        key: String,
    },
    /// Execute each line of standard input as a command, until one fails
    ///
    /// Spaces separate the words of a line, so keys and values cannot contain them.
    Batch,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Store(#[from] KvsError),
    #[error("cannot read standard input: {0}")]
    Input(#[from] io::Error),
    #[error(
        "line {0} of standard input is not a command: use `set KEY VALUE`, `get KEY` or `rm KEY`"
    )]
    Line(usize),
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ Error::Store(KvsError::KeyNotFound)) => {
            // The course expects this message on standard output.
            println!("{error}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("error: {error}");
            match error {
                Error::Line(_) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

fn run(command: Command) -> Result<(), Error> {
    let mut store = KvStore::open(".")?;

    match command {
        Command::Set { key, value } => store.set(key, value)?,
        Command::Get { key } => print_value(&store, key)?,
        Command::Rm { key } => store.remove(key)?,
        Command::Batch => batch(&mut store)?,
    }
    Ok(())
}

fn batch(store: &mut KvStore) -> Result<(), Error> {
    for (line, number) in io::stdin().lines().zip(1..) {
        match Vec::from_iter(line?.split_whitespace())[..] {
            ["set", key, value] => store.set(key.into(), value.into())?,
            ["get", key] => print_value(store, key.into())?,
            ["rm", key] => store.remove(key.into())?,
            _ => return Err(Error::Line(number)),
        }
    }
    Ok(())
}

fn print_value(store: &KvStore, key: String) -> Result<(), KvsError> {
    println!("{}", store.get(key)?.as_deref().unwrap_or("Key not found"));
    Ok(())
}
