//! `kvs-server-5`: the server of milestone 5, over the data in the current directory.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use project_5::{Store, serve};
use storage::file::RealFs;
use storage::kvs::{LogEngine, Options};
use storage::{Durability, EngineKind, Identity, SledEngine, SyncPolicy, strings};
use tokio::net::TcpListener;
use tracing::info;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// An asynchronous key-value server for the data in the current directory, one task per connection.
#[derive(Parser)]
#[command(name = "kvs-server-5", version)]
#[command(after_help = "Example:\n  kvs-server-5 --addr 127.0.0.1:6379")]
struct Arguments {
    /// Address to listen on; must be a loopback address, because this server has no password
    #[arg(
        long,
        value_name = "IP:PORT",
        default_value = "127.0.0.1:4000",
        value_parser = loopback
    )]
    addr: SocketAddr,
    /// Storage engine [default: the engine of the existing data, else kvs]
    #[arg(long, value_name = "ENGINE", value_parser = engine_parser())]
    engine: Option<EngineKind>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Store(#[from] storage::Error),
    #[error(transparent)]
    Format(#[from] strings::Error),
    #[error("this directory contains data of engine `{0}`, which only kvs-server supports")]
    OtherEngine(EngineKind),
    #[error("cannot listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    init_logging();

    match run(&arguments).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Opens the store in the current directory, and serves it.
async fn run(arguments: &Arguments) -> Result<(), Error> {
    let directory = Path::new(".");
    let kind = Identity::choose(&RealFs, directory, arguments.engine)?;
    let store = match kind {
        EngineKind::Kvs => start_store(LogEngine::open(directory, Options::default())?)?,
        EngineKind::Sled => start_store(SledEngine::open(directory, SyncPolicy::Always)?)?,
        other => return Err(Error::OtherEngine(other)),
    };

    let addr = arguments.addr;
    let listen_error = |source| Error::Listen { addr, source };
    let listener = TcpListener::bind(addr).await.map_err(listen_error)?;
    // If the given port is 0, the operating system has chosen a port.
    let addr = listener.local_addr().map_err(listen_error)?;

    info!(version = env!("CARGO_PKG_VERSION"), %addr, engine = %kind, "listening");
    serve(listener, store).await;
    Ok(())
}

/// Sends the log to standard error. The variable `RUST_LOG` sets the level; the default is `info`.
fn init_logging() {
    let filter = std::env::var("RUST_LOG")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(Targets::new().with_default(LevelFilter::INFO));
    let output = tracing_subscriber::fmt::layer()
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal());

    tracing_subscriber::registry()
        .with(output)
        .with(filter)
        .init();
}

/// Returns the parser of `--engine`, which accepts only the engines of this server.
fn engine_parser() -> impl TypedValueParser<Value = EngineKind> {
    PossibleValuesParser::new([EngineKind::Kvs, EngineKind::Sled].map(EngineKind::name))
        .try_map(|name| name.parse::<EngineKind>())
}

/// Parses `--addr`, and refuses an address that other machines can reach.
fn loopback(text: &str) -> Result<SocketAddr, String> {
    let addr: SocketAddr = text.parse().map_err(|error| format!("{error}"))?;
    if addr.ip().is_loopback() {
        Ok(addr)
    } else {
        Err(
            "this server has no password, so it listens only on loopback addresses; use kvs-server for others"
                .to_owned(),
        )
    }
}

/// Starts the store, unless `engine` contains the data of `kvs-server`.
fn start_store(engine: impl Durability) -> Result<Store, Error> {
    strings::check_format(&engine)?;
    Ok(Store::start(engine))
}
