//! `kvs-server-4`: the server of milestone 4, over the data in the current directory.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::Path;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Parser, ValueEnum};
use project_4::thread_pool::{
    NaiveThreadPool, PoolError, RayonThreadPool, SharedQueueThreadPool, ThreadPool,
};
use project_4::{KvStore, KvsEngine, KvsError, Server, SledKvsEngine};
use storage::file::RealFs;
use storage::{EngineKind, Identity, Owner};
use tracing::info;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// A multithreaded key-value server for the data in the current directory, one thread per open
/// connection.
#[derive(Parser)]
#[command(name = "kvs-server-4", version)]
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
    /// Thread pool that serves the connections
    #[arg(long, default_value = "shared-queue")]
    pool: PoolName,
    /// Number of threads in the pool. Each open connection uses one thread; the naive pool has no
    /// limit
    #[arg(long, default_value = "16")]
    threads: NonZeroU32,
}

#[derive(Clone, Copy, ValueEnum)]
enum PoolName {
    Naive,
    SharedQueue,
    Rayon,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Store(#[from] KvsError),
    #[error("this directory contains data of engine `{0}`, which only kvs-server supports")]
    OtherEngine(EngineKind),
    #[error(transparent)]
    Pool(#[from] PoolError),
    #[error("cannot listen on {addr}: {source}")]
    Listen { addr: SocketAddr, source: io::Error },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    init_logging();

    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Opens the store in the current directory, and serves it.
fn run(arguments: &Arguments) -> Result<(), Error> {
    let directory = Path::new(".");
    let kind = choose_engine(directory, arguments.engine).map_err(KvsError::from)?;

    match kind {
        EngineKind::Kvs => serve_with_chosen_pool(KvStore::open(directory)?, kind, arguments),
        EngineKind::Sled => {
            serve_with_chosen_pool(SledKvsEngine::open(directory)?, kind, arguments)
        }
        EngineKind::Fjall | EngineKind::Memory | EngineKind::Tikv => Err(Error::OtherEngine(kind)),
    }
}

/// Works like [`Identity::choose`], except that the name `kvs` stands for the small Bitcask.
fn choose_engine(directory: &Path, wanted: Option<EngineKind>) -> storage::Result<EngineKind> {
    let owner = Identity::read(&RealFs, directory)?.map(|identity| identity.owner);
    match (owner, wanted) {
        // `KvStore::open` explains which program can open a directory of the full engine.
        (Some(Owner::Engine(EngineKind::Kvs)), _)
        | (Some(Owner::Bitcask), None | Some(EngineKind::Kvs)) => Ok(EngineKind::Kvs),
        (Some(Owner::Bitcask), Some(wanted)) => Err(storage::Error::WrongEngine {
            dir: directory.to_owned(),
            found: EngineKind::Kvs,
            wanted,
        }),
        _ => Identity::choose(&RealFs, directory, wanted),
    }
}

fn serve_with_chosen_pool(
    engine: impl KvsEngine,
    kind: EngineKind,
    arguments: &Arguments,
) -> Result<(), Error> {
    match arguments.pool {
        PoolName::Naive => serve::<_, NaiveThreadPool>(engine, kind, arguments),
        PoolName::SharedQueue => serve::<_, SharedQueueThreadPool>(engine, kind, arguments),
        PoolName::Rayon => serve::<_, RayonThreadPool>(engine, kind, arguments),
    }
}

fn serve<E, P>(engine: E, kind: EngineKind, arguments: &Arguments) -> Result<(), Error>
where
    E: KvsEngine,
    P: ThreadPool,
{
    let pool = P::new(arguments.threads.get())?;
    let addr = arguments.addr;
    let server =
        Server::bind(addr, engine, pool).map_err(|source| Error::Listen { addr, source })?;

    // If the given port is 0, the operating system has chosen a port.
    let addr = server.addr();
    info!(version = env!("CARGO_PKG_VERSION"), %addr, engine = %kind, "listening");
    server.run();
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
