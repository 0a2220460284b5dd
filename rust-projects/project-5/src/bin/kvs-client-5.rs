//! `kvs-client-5`: the command line of milestone 5. Works with all servers of the project.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use project_5::{ClientError, KvsClient};

/// Time limit for connecting to the server and getting its reply.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A client of a key-value server.
#[derive(Parser)]
#[command(name = "kvs-client-5", version)]
#[command(after_help = "Example:\n  kvs-client-5 set lang Rust")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Address of the server
    #[arg(
        long,
        global = true,
        value_name = "IP:PORT",
        default_value = "127.0.0.1:4000"
    )]
    addr: SocketAddr,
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

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match tokio::time::timeout(TIMEOUT, run(&arguments)).await {
        Ok(Ok(())) => return ExitCode::SUCCESS,
        Ok(Err(error)) => eprintln!("{error}"),
        Err(_) => eprintln!("no reply from {} within {TIMEOUT:?}", arguments.addr),
    }
    ExitCode::FAILURE
}

async fn run(arguments: &Arguments) -> Result<(), ClientError> {
    let mut client = KvsClient::connect(arguments.addr).await?;

    match &arguments.command {
        Command::Set { key, value } => client.set(key, value).await,
        Command::Get { key } => {
            match client.get(key).await? {
                Some(value) => println!("{value}"),
                None => println!("Key not found"),
            }
            Ok(())
        }
        Command::Rm { key } => client.remove(key).await,
    }
}
