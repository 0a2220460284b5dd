//! The source or target of a copy.

use std::fmt;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use command_line::secrets::Secret;
use commands::clock::StoreTime;
use commands::rdb;
use commands::{Database, LocalState, Pair, keyspace};
use executor::{Budget, Effects, Interpreter, stored_libraries};
use resp::{Client, Reply};
use storage::file::RealFs;
use storage::kvs::{self, LogEngine};
use storage::{Engine, Identity, Limits, Reader};
use storage_tikv::{Location, TikvEngine, Timestamp, View};
use transfer::{Request, Source};

use crate::failure::Failure;
use crate::run;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a cluster keeps the versions that an interrupted copy needs, in seconds.
const KEEP_S: u32 = 3600;
/// Time after which a running copy asks the cluster again to keep them.
const KEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A function that gets the pairs of a place. An error stops the reading.
type Take<'a> = &'a mut dyn FnMut(Pair) -> Result<(), Failure>;

/// The value of `--from` or `--to`.
#[derive(Clone, Debug)]
pub(super) enum Place {
    /// HOST:PORT of a server's port for Redis clients.
    Server(String),
    Store(Location),
    /// An RDB file.
    File(PathBuf),
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix("redis://") {
            Some(addr) if addr.contains('/') => Err(
                "expected redis://HOST:PORT without a database; all databases are copied".into(),
            ),
            Some(addr) if addr.contains('@') => {
                Err("expected redis://HOST:PORT; pass a password with --password-file".into())
            }
            Some(addr) => Ok(Self::Server(addr.to_owned())),
            None if text.ends_with(".rdb") || Path::new(text).is_file() => {
                Ok(Self::File(text.into()))
            }
            None if is_address(text) => Err(format!(
                "this looks like an address: write redis://{text} for a server, or ./{text} for a directory"
            )),
            None => text
                .parse()
                .map(Self::Store)
                .map_err(|error| error.to_string()),
        }
    }
}

/// Returns true if `text` has the form HOST:PORT.
fn is_address(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.contains('/') && port.parse::<u16>().is_ok())
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server(addr) => write!(f, "redis://{addr}"),
            Self::Store(location) => location.fmt(f),
            Self::File(path) => path.display().fmt(f),
        }
    }
}

impl Place {
    /// Returns false for a directory that does not exist.
    pub(super) fn exists(&self) -> bool {
        !matches!(self, Self::Store(Location::Directory(dir)) if !dir.exists())
    }

    /// Returns a name that does not depend on the current directory.
    pub(super) fn identity(&self) -> String {
        match self {
            Self::Store(Location::Directory(path)) | Self::File(path) => path
                .canonicalize()
                .as_ref()
                .unwrap_or(path)
                .display()
                .to_string(),
            other => other.to_string(),
        }
    }
}

pub(super) enum Opened {
    Server(Server),
    File(PathBuf),
    Directory(LogEngine, LocalState),
    /// The view is the content that a source shows for the whole copy.
    Cluster(TikvEngine, LocalState, Option<View>),
}

pub(super) fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Keeps garbage collection from removing the content of `view` for `ttl_s` seconds.
fn keep(view: &View, ttl_s: u32) -> Result<bool, Failure> {
    Ok(view.keep(&format!("keyproof-copy-{}", view.timestamp()), ttl_s)?)
}

fn no_data(view: &View) -> Failure {
    let at = view.timestamp();
    Failure::Copy(format!(
        "the source has no data for the timestamp {at}: empty the target, and copy again without --at"
    ))
}

impl Opened {
    pub(super) fn source(place: &Place, password: Option<&Secret>) -> Result<Self, Failure> {
        Ok(match place {
            Place::Server(addr) => Self::Server(Server::connect(addr, password)?),
            Place::File(path) => Self::File(path.clone()),
            Place::Store(Location::Directory(dir)) => {
                run::refuse_node_state(dir)?;
                let engine = run::open(dir)?;
                commands::keyspace::check_format(&engine)?;
                Self::Directory(engine, LocalState::default())
            }
            Place::Store(Location::Cluster(address)) => {
                Self::Cluster(TikvEngine::connect(address)?, LocalState::default(), None)
            }
        })
    }

    pub(super) fn target(place: &Place, password: Option<&Secret>) -> Result<Self, Failure> {
        Ok(match place {
            Place::Server(_) | Place::File(_) => Self::source(place, password)?,
            Place::Store(Location::Directory(dir)) => {
                run::refuse_node_state(dir)?;
                RealFs.create_own_dir(dir)?;
                let engine = LogEngine::open(dir, kvs::Options::default())?;
                let local = LocalState::load(&engine)?;
                Self::Directory(engine, local)
            }
            Place::Store(Location::Cluster(address)) => {
                let engine = TikvEngine::connect(address)?;
                let local = LocalState::load(&engine)?;
                Self::Cluster(engine, local, None)
            }
        })
    }

    /// Marks a target directory as the directory of a server: see [`Identity::upgrade`].
    pub(super) fn upgrade(&self, place: &Place) -> Result<(), Failure> {
        if let (Self::Directory(engine, _), Place::Store(Location::Directory(dir))) = (self, place)
        {
            Identity::upgrade(&RealFs, dir)?;
            engine.list_segments()?;
        }
        Ok(())
    }

    /// Makes a cluster show its content at `at`, or its current content, from now on. Returns the
    /// timestamp; `None` for other places.
    pub(super) fn freeze(&mut self, at: Option<u64>) -> Result<Option<u64>, Failure> {
        let Self::Cluster(engine, _, frozen) = self else {
            return at.map_or(Ok(None), |_| {
                Err(Failure::Copy(
                    "--at needs a source that begins with tikv://".into(),
                ))
            });
        };
        let now = engine.view()?.timestamp();
        let view = engine.view_at(at.map_or(now, Timestamp));
        if view.timestamp() > now || !keep(&view, KEEP_S)? {
            return Err(no_data(&view));
        }
        Ok(Some(frozen.insert(view).timestamp().0))
    }

    /// Returns the Unix time by which the keys of this place expire, in milliseconds.
    pub(super) fn now_ms(&mut self) -> Result<u64, Failure> {
        match self {
            Self::Server(server) => Ok(Source(&mut server.client).now_ms()?),
            Self::Cluster(engine, ..) => Ok(time_of(&engine.view()?).unix_ms()),
            Self::Directory(..) | Self::File(_) => Ok(wall_ms()),
        }
    }

    pub(super) fn close(self) -> Result<(), Failure> {
        match self {
            Self::Directory(engine, _) => Ok(engine.close()?),
            Self::Cluster(_, _, Some(view)) => keep(&view, 0).map(drop),
            _ => Ok(()),
        }
    }

    /// Passes all pairs that have not expired to `take`, in any order. A server can return a key
    /// more than once.
    pub(super) fn read(&mut self, take: Take<'_>) -> Result<(), Failure> {
        match self {
            Self::Server(server) => Source(&mut server.client).read_all(None, take),
            Self::File(path) => read_file(path, take),
            Self::Directory(engine, _) => {
                read_store(engine, StoreTime::load(engine)?.resume(wall_ms()), take)
            }
            Self::Cluster(engine, _, None) => read_store(engine, time_of(&engine.view()?), take),
            Self::Cluster(_, _, Some(view)) => {
                let mut kept = None::<Instant>;
                read_store(view, time_of(view), &mut |pair| {
                    if kept.is_none_or(|kept| kept.elapsed() > KEEP_INTERVAL) {
                        if !keep(view, KEEP_S)? {
                            return Err(no_data(view));
                        }
                        kept = Some(Instant::now());
                    }
                    take(pair)
                })
            }
        }
    }

    /// Returns the code of each library of stored functions.
    pub(super) fn libraries(&mut self) -> Result<Vec<Bytes>, Failure> {
        match self {
            Self::Server(server) => server.libraries(),
            Self::File(path) => {
                let libraries = open_file(path)?.into_libraries();
                libraries.map_err(|error| Failure::Rdb(path.clone(), error))
            }
            Self::Directory(engine, _) => Ok(stored_libraries(engine)?),
            Self::Cluster(engine, _, None) => Ok(stored_libraries(engine)?),
            Self::Cluster(_, _, Some(view)) => Ok(stored_libraries(view)?),
        }
    }

    /// Executes `requests` as one transaction, beginning in database 0. Fails if one of them gets
    /// an error reply.
    pub(super) fn execute(&mut self, requests: &[Request]) -> Result<Vec<Reply>, Failure> {
        let reply = match self {
            Self::Server(server) => server.transaction(requests)?,
            Self::Directory(engine, local) => {
                execute(engine, StoreTime::at(wall_ms()), local, requests)?
            }
            Self::Cluster(engine, local, _) => {
                execute(engine, time_of(&engine.view()?), local, requests)?
            }
            Self::File(path) => {
                return Err(Failure::Copy(format!(
                    "{} cannot be a target: to get an RDB file, copy to a running Redis, and send it SAVE",
                    path.display()
                )));
            }
        };
        let Reply::Array(replies) = reply else {
            let why = transfer::Error::of(&reply);
            return Err(Failure::Copy(format!("cannot write to the target: {why}")));
        };
        for (args, reply) in requests.iter().zip(&replies) {
            if let ([command, key, ..], Reply::Error(text)) = (&args[..], reply) {
                let (command, key) = (command.escape_ascii(), key.escape_ascii());
                return Err(Failure::Copy(format!(
                    "the target refuses {command} \"{key}\": {text}"
                )));
            }
        }
        Ok(replies)
    }
}

/// Does the work of a server for one transaction.
fn execute(
    engine: &dyn Engine,
    now: StoreTime,
    local: &LocalState,
    requests: &[Request],
) -> Result<Reply, Failure> {
    let limits = engine.limits();
    // A long string is stored in chunks, so the engine's limit on values does not apply.
    let limits = Limits {
        value_bytes: limits
            .value_bytes
            .max(limits.batch_bytes / 8 * 7 + keyspace::VALUE_OVERHEAD_BYTES),
        ..limits
    };
    let budget = Budget {
        limits,
        clock: || Duration::ZERO,
        ..Budget::default()
    };
    let scripts = Interpreter::new(executor::coarse_time);
    let view = executor::View {
        scripts: Some(&scripts),
        ..executor::View::new(engine, now, local)
    };

    let mut effects = Effects::default();
    let request =
        executor::Request::transaction(Database::default(), requests.to_vec(), Vec::new());
    let reply = match request {
        Ok(request) => executor::execute(&request, &view, &budget, &mut effects)?,
        Err(refusal) => refusal,
    };
    if !effects.batch.is_empty() {
        engine.write(&effects.batch)?;
    }
    Ok(reply)
}

/// Returns the time at which `kvs-server --store` would read `view`.
fn time_of(view: &View) -> StoreTime {
    StoreTime {
        steady_ms: view.timestamp().physical_ms(),
        offset_ms: view.unix_offset_ms(),
    }
}

fn read_store(reader: &dyn Reader, now: StoreTime, take: Take<'_>) -> Result<(), Failure> {
    commands::stored_pairs(reader, now).try_for_each(|pair| take(pair?))
}

fn open_file(path: &Path) -> Result<rdb::File<std::fs::File>, Failure> {
    let file = std::fs::File::open(path).map_err(Failure::io("open", path))?;
    rdb::File::open(file).map_err(|error| Failure::Rdb(path.to_owned(), error))
}

fn read_file(path: &Path, take: Take<'_>) -> Result<(), Failure> {
    let failure = |error| Failure::Rdb(path.to_owned(), error);
    let mut file = open_file(path)?;
    let now_ms = wall_ms();
    while let Some(record) = file.read().map_err(failure)? {
        if record.expires_at_ms.is_none_or(|at| at >= now_ms) {
            take(Pair {
                database: database(record.database, &path.display())?,
                key: record.key,
                value: record.value,
                expires_at_ms: record.expires_at_ms,
            })?;
        }
    }
    Ok(())
}

/// Returns the database with this number, in which `place` has keys.
fn database(number: u64, place: &dyn fmt::Display) -> Result<Database, Failure> {
    u8::try_from(number).ok().and_then(Database::new).ok_or_else(|| {
        Failure::Copy(format!(
            "{place} has keys in database {number}, but keyproof has only the databases 0 to 15: move them with SWAPDB"
        ))
    })
}

/// A connection to a server of keyproof, Redis or Valkey.
pub(super) struct Server {
    addr: String,
    client: Client<TcpStream>,
}

impl Server {
    fn connect(addr: &str, password: Option<&Secret>) -> Result<Self, Failure> {
        let client = Client::connect(addr, REPLY_TIMEOUT)
            .map_err(|error| Failure::Copy(format!("cannot connect to {addr}: {error}")))?;
        let mut server = Self {
            addr: addr.to_owned(),
            client,
        };
        let ask = [vec!["INFO".into(), "keyspace".into()]];
        let mut info = server.pipeline(&ask)?;
        if let (Reply::Error(_), Some(password)) = (&info, password) {
            let auth = vec!["AUTH".into(), password.as_bytes().to_vec().into()];
            info = server.pipeline(&[auth, ask[0].clone()])?;
        }
        let text = match info {
            Reply::Bulk(text) => text,
            Reply::Error(text) if text.starts_with("NOAUTH") => {
                return Err(server.failure(&format!(
                    "{text} Pass --password-file, or --to-password-file for the target"
                )));
            }
            other => return Err(server.failure(&transfer::Error::of(&other))),
        };
        // The line of a database begins like `db3:`.
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        for number in String::from_utf8_lossy(&text).lines().filter_map(number) {
            database(number, &addr)?;
        }
        Ok(server)
    }

    fn failure(&self, why: &dyn fmt::Display) -> Failure {
        Failure::Copy(format!("the server at {} failed: {why}", self.addr))
    }

    /// Sends requests. Returns the first error reply, or else the last reply.
    fn pipeline(&mut self, requests: &[Request]) -> Result<Reply, Failure> {
        let mut exchange = || {
            for request in requests {
                self.client
                    .send(&request.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
            }
            let mut reply = Reply::Null;
            for _ in requests {
                let next = self.client.receive();
                if !matches!(reply, Reply::Error(_)) {
                    reply = next?;
                }
            }
            Ok(reply)
        };
        exchange().map_err(|error: resp::ClientError| self.failure(&error))
    }

    fn libraries(&mut self) -> Result<Vec<Bytes>, Failure> {
        match self.pipeline(&[vec!["FUNCTION".into(), "DUMP".into()]])? {
            Reply::Bulk(payload) => rdb::libraries_from_payload(&payload, usize::MAX)
                .map_err(|error| self.failure(&error)),
            // Redis 5 and 6 do not know the command. Earlier versions of our servers do not know
            // the subcommand.
            Reply::Error(text) if text.starts_with("ERR unknown") => Ok(Vec::new()),
            other => Err(self.failure(&transfer::Error::of(&other))),
        }
    }

    fn transaction(&mut self, requests: &[Request]) -> Result<Reply, Failure> {
        let begin = [vec!["SELECT".into(), "0".into()], vec!["MULTI".into()]];
        self.pipeline(&[&begin, requests, &[vec!["EXEC".into()]]].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_without_scheme_is_not_a_directory() {
        let error = "localhost:4000".parse::<Place>().unwrap_err();
        assert!(error.contains("redis://localhost:4000"), "{error}");
        let place = "./backup:4000".parse();
        assert!(matches!(place, Ok(Place::Store(Location::Directory(_)))));
    }
}
