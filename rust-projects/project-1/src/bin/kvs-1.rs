//! `kvs-1`: the command line of milestone 1. Each run starts with an empty store, so `get` never
//! finds anything.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use project_1::KvStore;

/// An in-memory key-value store. Its data is lost on exit; `kvs-2` is persistent.
#[derive(Parser)]
#[command(name = "kvs-1", version)]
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
}

fn main() -> ExitCode {
    let mut store = KvStore::new();

    match Arguments::parse().command {
        Command::Set { key, value } => store.set(key, value),
        Command::Get { key } => match store.get(key) {
            Some(value) => println!("{value}"),
            None => println!("Key not found"),
        },
        Command::Rm { key } => {
            if store.get(key.clone()).is_none() {
                println!("Key not found");
                return ExitCode::FAILURE;
            }
            store.remove(key);
        }
    }

    ExitCode::SUCCESS
}
