//! The command line of the store.

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;

use clap::Parser;
use kvs::server;
use kvs::store::Store;
use tracing::{Level, error};

/// A key-value store in the current directory.
#[derive(Parser)]
#[command(version, subcommand_negates_reqs = true)]
struct Arguments {
    /// Address on which the server accepts clients
    #[arg(long, value_name = "IP:PORT", required = true)]
    addr: Option<SocketAddr>,
    /// Address on which the server publishes its metrics
    #[arg(long, value_name = "IP:PORT")]
    metrics_addr: Option<SocketAddr>,
    /// Least important level in the log: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log_level: Level,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Store a value
    Set {
        #[arg(allow_hyphen_values = true)]
        key: String,
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Print a value
    Get {
        #[arg(allow_hyphen_values = true)]
        key: String,
    },
    /// Remove a key
    Rm {
        #[arg(allow_hyphen_values = true)]
        key: String,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let log = tracing_subscriber::fmt().with_writer(io::stderr);
    log.with_max_level(arguments.log_level).init();

    run(arguments).unwrap_or_else(|error| {
        error!(%error, "stopping");
        ExitCode::FAILURE
    })
}

fn run(arguments: Arguments) -> io::Result<ExitCode> {
    let mut store = Store::open(".")?;
    match arguments.command {
        Some(Command::Set { key, value }) => store.set(&key, &value)?,
        Some(Command::Get { key }) => {
            let value = store.get(&key)?;
            println!("{}", value.as_deref().unwrap_or("Key not found"));
        }
        Some(Command::Rm { key }) => {
            if !store.remove(&key)? {
                println!("Key not found");
                return Ok(ExitCode::FAILURE);
            }
        }
        None => {
            let address = arguments.addr.expect("clap requires it without a command");
            server::run(store, address, arguments.metrics_addr)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
