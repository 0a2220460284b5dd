//! The source or target of a copy.

use std::collections::VecDeque;
use std::fmt;
use std::net::TcpStream;
use std::ops::Bound;
use std::str::FromStr;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::pairs::Pair;
use commands::{Database, LocalState, keyspace};
use executor::{Budget, Effects, Request};
use resp::{Client, Reply};
use secrets::Secret;
use storage::file::RealFs;
use storage::kvs::{self, LogEngine};
use storage::{Direction, Engine, Identity, KeyRange, Limits, Op, Overlay, Reader};
use storage_tikv::{Location, TikvEngine, Timestamp, View};

use super::{BATCH_BYTES, Position};
use crate::failure::Failure;
use crate::run;

const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a cluster keeps the versions that an interrupted copy needs, in seconds.
const KEEP_S: u32 = 3600;
/// Time after which a running copy asks the cluster again to keep them.
const KEEP_INTERVAL: Duration = Duration::from_secs(60);

type KeyGroups = VecDeque<Vec<Bytes>>;
type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair, Failure>> + 'a>;

/// The value of `--from` or `--to`.
#[derive(Clone, Debug)]
pub(super) enum Place {
    /// HOST:PORT of a server's port for Redis clients.
    Server(String),
    Store(Location),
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
            Self::Store(Location::Directory(dir)) => dir
                .canonicalize()
                .as_ref()
                .unwrap_or(dir)
                .display()
                .to_string(),
            other => other.to_string(),
        }
    }
}

pub(super) enum Opened {
    Server(Server),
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
            Place::Store(Location::Directory(dir)) => {
                run::refuse_node_state(dir)?;
                Self::Directory(run::open(dir)?, LocalState::default())
            }
            Place::Store(Location::Cluster(address)) => {
                Self::Cluster(TikvEngine::connect(address)?, LocalState::default(), None)
            }
        })
    }

    pub(super) fn target(place: &Place, password: Option<&Secret>) -> Result<Self, Failure> {
        Ok(match place {
            Place::Server(_) => Self::source(place, password)?,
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
            Self::Server(server) => server.now_ms(),
            Self::Cluster(engine, ..) => Ok(time_of(&engine.view()?).unix_ms()),
            Self::Directory(..) => Ok(wall_ms()),
        }
    }

    pub(super) fn close(self) -> Result<(), Failure> {
        match self {
            Self::Directory(engine, _) => Ok(engine.close()?),
            Self::Cluster(_, _, Some(view)) => keep(&view, 0).map(drop),
            _ => Ok(()),
        }
    }

    /// Returns the pairs after the position `after`, in sorted order.
    pub(super) fn pairs(&mut self, after: Option<Position>) -> Pairs<'_> {
        match self {
            Self::Server(server) => server.pairs(after),
            Self::Directory(engine, _) => directory_pairs(engine, after),
            Self::Cluster(engine, _, None) => match engine.view() {
                Ok(view) => stored_pairs(engine, time_of(&view), after),
                Err(error) => Box::new(std::iter::once(Err(error.into()))),
            },
            Self::Cluster(_, _, Some(view)) => {
                let (view, mut kept) = (&*view, Instant::now());
                let pairs = stored_pairs(view, time_of(view), after);
                Box::new(pairs.map(move |pair| {
                    if kept.elapsed() > KEEP_INTERVAL {
                        if !keep(view, KEEP_S)? {
                            return Err(no_data(view));
                        }
                        kept = Instant::now();
                    }
                    pair
                }))
            }
        }
    }

    /// Executes `requests` as one transaction, beginning in database 0. Fails if one of them gets
    /// an error reply.
    pub(super) fn execute(&mut self, requests: &[Vec<Bytes>]) -> Result<Vec<Reply>, Failure> {
        let (now, engine, local): (_, &dyn Engine, _) = match self {
            Self::Server(server) => return server.transaction(requests),
            Self::Directory(engine, local) => (StoreTime::at(wall_ms()), engine, &*local),
            Self::Cluster(engine, local, _) => (time_of(&engine.view()?), engine, &*local),
        };
        let limits = engine.limits();
        // A long value is stored in chunks, so only the size of a batch limits it.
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
        let (view, mut effects) = (executor::View::new(engine, now, local), Effects::default());
        let reply = match Request::transaction(Database::default(), requests.to_vec(), Vec::new()) {
            Ok(request) => executor::execute(&request, &view, &budget, &mut effects)?,
            Err(refusal) => refusal,
        };
        let Reply::Array(replies) = reply else {
            return Err(Failure::Copy(format!(
                "the target refuses a transaction: {reply:?}"
            )));
        };
        for (args, reply) in requests.iter().zip(&replies) {
            if let ([_, key, ..], Reply::Error(text)) = (&args[..], reply) {
                let key = key.escape_ascii();
                return Err(Failure::Copy(format!(
                    "the target refuses the key \"{key}\": {text}"
                )));
            }
        }
        if !effects.batch.is_empty() {
            engine.write(&effects.batch)?;
        }
        Ok(replies)
    }
}

/// Returns the time at which `kvs-server --store` would read `view`.
fn time_of(view: &View) -> StoreTime {
    StoreTime {
        steady_ms: view.timestamp().physical_ms(),
        offset_ms: view.unix_offset_ms(),
    }
}

fn directory_pairs(reader: &dyn Reader, after: Option<Position>) -> Pairs<'_> {
    match StoreTime::load(reader) {
        Ok(saved) => stored_pairs(reader, saved.resume(wall_ms()), after),
        Err(error) => Box::new(std::iter::once(Err(error.into()))),
    }
}

fn stored_pairs(reader: &dyn Reader, now: StoreTime, after: Option<Position>) -> Pairs<'_> {
    let first = after
        .as_ref()
        .map(|(database, _)| *database)
        .unwrap_or_default();
    let heads = Database::all()
        .filter(move |&database| database >= first)
        .flat_map(move |database| {
            let mut range = KeyRange::prefix(&database.value_key(b""));
            if let Some((_, key)) = after.as_ref().filter(|_| database == first) {
                range.start = Bound::Excluded(database.value_key(key));
            }
            reader
                .scan(&range, Direction::Forward)
                .map(move |head| (database, head))
        });
    let read = move |(database, head): (Database, storage::Result<(Bytes, Bytes)>)| {
        let (key, value) = head?;
        // With the head in the overlay, a short value needs no further read.
        let (mut overlay, name) = (Overlay::new(reader), key[1..].to_vec());
        overlay.apply(&[Op::Put { key, value }]);
        let value = keyspace::get(&overlay, database, &name, now)?;
        Ok(value.map(|value| Pair {
            database,
            key: name,
            value: value.payload.into(),
            expires_at_ms: value.expires_at_ms,
        }))
    };
    Box::new(heads.map(read).filter_map(Result::transpose))
}

/// A connection to `kvs-server` or `kvs-node`.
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
        let mut info = server.client.call(&[b"INFO"]);
        if let (Ok(Reply::Error(_)), Some(password)) = (&info, password) {
            server.pipeline(&[vec!["AUTH".into(), password.as_bytes().to_vec().into()]])?;
            info = server.client.call(&[b"INFO"]);
        }
        match info.map_err(|error| server.failure(&error))? {
            Reply::Bulk(text) if ["kvs_server_version:", "raft_applied:"].iter().any(|field| String::from_utf8_lossy(&text).contains(field)) => Ok(server),
            Reply::Error(text) => Err(server.failure(&format!("{text} Pass --password-file"))),
            // Redis does not scan its keys in sorted order.
            _ => Err(server.failure(&"it is neither kvs-server nor kvs-node; use `kvs-client export` and `kvs-client import`")),
        }
    }

    fn failure(&self, why: &dyn fmt::Display) -> Failure {
        Failure::Copy(format!("the server at {} failed: {why}", self.addr))
    }

    /// Sends requests, and returns their replies. Fails if one of them is an error.
    fn pipeline(&mut self, requests: &[Vec<Bytes>]) -> Result<Vec<Reply>, Failure> {
        let mut exchange = || {
            for request in requests {
                self.client
                    .send(&request.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
            }
            requests
                .iter()
                .map(|_| self.client.receive())
                .collect::<Result<_, _>>()
        };
        let replies = exchange().map_err(|error| self.failure(&error))?;
        self.checked(replies)
    }

    fn checked(&self, replies: Vec<Reply>) -> Result<Vec<Reply>, Failure> {
        match replies
            .iter()
            .find(|reply| matches!(reply, Reply::Error(_)))
        {
            Some(Reply::Error(text)) => Err(self.failure(text)),
            _ => Ok(replies),
        }
    }

    fn now_ms(&mut self) -> Result<u64, Failure> {
        let number = |text: &Bytes| {
            str::from_utf8(text)
                .ok()?
                .parse::<u32>()
                .ok()
                .map(u64::from)
        };
        if let [Reply::Array(parts)] = &self.pipeline(&[vec!["TIME".into()]])?[..]
            && let [Reply::Bulk(seconds), Reply::Bulk(micros)] = &parts[..]
            && let Some((seconds, micros)) = number(seconds).zip(number(micros))
        {
            return Ok(seconds * 1000 + micros / 1000);
        }
        Err(self.failure(&"unexpected reply to TIME"))
    }

    fn transaction(&mut self, requests: &[Vec<Bytes>]) -> Result<Vec<Reply>, Failure> {
        let all = [
            &[vec!["SELECT".into(), "0".into()], vec!["MULTI".into()]],
            requests,
            &[vec!["EXEC".into()]],
        ]
        .concat();
        match self.pipeline(&all)?.pop() {
            Some(Reply::Array(replies)) => self.checked(replies),
            _ => Err(self.failure(&"unexpected reply to EXEC")),
        }
    }

    /// Returns the next cursor, and the keys of one page of SCAN that come after `after`.
    fn page(
        &mut self,
        database: Database,
        cursor: Bytes,
        after: Option<&Position>,
    ) -> Result<(Bytes, KeyGroups), Failure> {
        let scan = [
            vec!["SELECT".into(), database.to_string().into()],
            vec!["SCAN".into(), cursor, "COUNT".into(), "100".into()],
        ];
        let replies = self.pipeline(&scan)?;
        let [_, Reply::Array(parts)] = &replies[..] else {
            return Err(self.failure(&"unexpected reply to SCAN"));
        };
        let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else {
            return Err(self.failure(&"unexpected reply to SCAN"));
        };
        let keys = keys.iter().filter_map(|key| {
            if let Reply::Bulk(key) = key {
                Some(key)
            } else {
                None
            }
        });
        let keys = keys
            .filter(|key| after.is_none_or(|after| (database, &key[..]) > (after.0, &after.1[..])));
        Ok((next.clone(), self.group(keys.collect())?))
    }

    /// Divides `keys` into groups whose values take about [`BATCH_BYTES`].
    fn group(&mut self, keys: Vec<&Bytes>) -> Result<KeyGroups, Failure> {
        let lengths = keys.iter().map(|&key| vec!["STRLEN".into(), key.clone()]);
        let lengths = self.pipeline(&lengths.collect::<Vec<_>>())?;
        let (mut groups, mut bytes) = (KeyGroups::new(), 0);
        for (key, length) in keys.into_iter().zip(lengths) {
            match groups.back_mut() {
                Some(group) if bytes < BATCH_BYTES => group.push(key.clone()),
                _ => {
                    groups.push_back(vec![key.clone()]);
                    bytes = 0;
                }
            }
            if let Reply::Integer(length) = length {
                bytes = bytes.saturating_add(length as usize);
            }
        }
        Ok(groups)
    }

    /// Returns the pairs of the `keys` that exist. `database` must be selected.
    fn read(&mut self, database: Database, keys: &[Bytes]) -> Result<Vec<Pair>, Failure> {
        let reads = keys
            .iter()
            .flat_map(|key| ["GET", "PEXPIRETIME"].map(|name| vec![name.into(), key.clone()]));
        let replies = self.pipeline(&reads.collect::<Vec<_>>())?;
        let pair = |(key, replies): (&Bytes, &[Reply])| match replies {
            // -2 means that the key has expired after GET.
            [Reply::Bulk(value), Reply::Integer(at @ -1..)] => Some(Pair {
                database,
                key: key.to_vec(),
                value: value.to_vec(),
                expires_at_ms: (*at).try_into().ok(),
            }),
            _ => None,
        };
        Ok(keys
            .iter()
            .zip(replies.chunks(2))
            .filter_map(pair)
            .collect())
    }

    fn pairs(&mut self, mut after: Option<Position>) -> Pairs<'_> {
        let mut database = Some(after.as_ref().map(|after| after.0).unwrap_or_default());
        let (mut cursor, mut keys) = (Bytes::from("0"), KeyGroups::new());
        let pages = std::iter::from_fn(move || {
            let current = database.take()?;
            let mut read = || {
                if keys.is_empty() {
                    (cursor, keys) = self.page(current, cursor.clone(), after.as_ref())?;
                    // SCAN begins again if the key of its cursor was deleted, so skip the keys that
                    // were already returned.
                    after = keys
                        .iter()
                        .flatten()
                        .next_back()
                        .map(|key| (current, key.to_vec()))
                        .or(after.take());
                }
                self.read(current, &keys.pop_front().unwrap_or_default())
            };
            let pairs = match read() {
                Ok(pairs) => pairs,
                Err(failure) => return Some(vec![Err(failure)]),
            };
            database = Database::new(current.number() + u8::from(cursor == "0" && keys.is_empty()));
            Some(pairs.into_iter().map(Ok).collect())
        });
        Box::new(pages.flatten())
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
