//! `kvs-server-3`: the server of milestone 3, over the data in the current directory.

use std::io::{self, IsTerminal};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use project_3::{KvStore, KvsEngine, KvsError, Server, SledKvsEngine};
use storage::file::RealFs;
use storage::{EngineKind, Identity};
use tracing::info;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// A blocking key-value server for the data in the current directory, one connection at a time.
#[derive(Parser)]
#[command(name = "kvs-server-3", version)]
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
    Store(#[from] KvsError),
    #[error("this directory contains data of engine `{0}`, which only kvs-server supports")]
    OtherEngine(EngineKind),
    #[error("cannot listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    init_logging();

    // `run` returns only if the server cannot start, so there is no `Ok` to handle.
    let Err(error) = run(&arguments);
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

/// Opens the store in the current directory, and serves it until the process ends.
fn run(arguments: &Arguments) -> Result<std::convert::Infallible, Error> {
    let directory = Path::new(".");
    let kind = Identity::choose(&RealFs, directory, arguments.engine).map_err(KvsError::from)?;

    match kind {
        EngineKind::Kvs => serve(KvStore::open(directory)?, kind, arguments.addr),
        EngineKind::Sled => serve(SledKvsEngine::open(directory)?, kind, arguments.addr),
        EngineKind::Fjall | EngineKind::Memory | EngineKind::Tikv => Err(Error::OtherEngine(kind)),
    }
}

fn serve(
    engine: impl KvsEngine,
    kind: EngineKind,
    addr: SocketAddr,
) -> Result<std::convert::Infallible, Error> {
    let listen_error = |source| Error::Listen { addr, source };
    let listener = TcpListener::bind(addr).map_err(listen_error)?;
    // If the given port is 0, the operating system has chosen a port.
    let addr = listener.local_addr().map_err(listen_error)?;

    info!(version = env!("CARGO_PKG_VERSION"), %addr, engine = %kind, "listening");
    Server::new(engine).run(&listener)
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
