//! `kvs-admin copy`: copies the keys of Redis clients between data directories, running servers and
//! TiKV clusters.
//!
//! The keys are copied in sorted order. Each batch is written together with a key that records the
//! progress, so an interrupted copy can continue. At the end, the command reads both sides again
//! and compares them.

mod place;

use std::cmp::Ordering;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::Database;
use commands::pairs::Pair;
use resp::Reply;
use secrets::Secret;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::progress::Line;
use place::{Opened, Place};

/// The key in database 0 of the target that records the progress. It is deleted at the end.
const PROGRESS_KEY: &str = "keyproof:copy";
/// Number of keys, and their size in bytes, at which a batch is written.
const BATCH_KEYS: usize = 1024;
const BATCH_BYTES: usize = 512 << 10;
/// Number of keys in a range for which the comparison reports a checksum.
const RANGE_KEYS: u64 = 100_000;
/// Maximum difference between the clocks of source and target. A key may be missing on one side if
/// it expires within this time.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

const HELP: &str = "\
A place is a data directory, redis://HOST:PORT for a running kvs-server or kvs-node, or tikv://HOST:PORT/NAMESPACE.
A directory must have the engine kvs. For another engine, start its server and pass redis://.
After an interruption, run the same command again: it continues where it stopped.

Examples:
  kvs-admin copy --from kvs-data --to redis://127.0.0.1:4000
  kvs-admin copy --from redis://127.0.0.1:4000 --to tikv://127.0.0.1:2379/shop";

#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Options {
    /// Place to read. Clients must not write to a redis:// source during the copy
    #[arg(long, value_name = "PLACE")]
    from: Place,
    /// Place to write; must have no keys
    #[arg(long, value_name = "PLACE")]
    to: Place,
    /// Timestamp at which a tikv:// source is read [default: the start of the copy]
    #[arg(long, value_name = "TS")]
    at: Option<u64>,
    /// File with the password of the redis:// places
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// The value of [`PROGRESS_KEY`].
#[derive(Serialize, Deserialize)]
struct Progress {
    from: String,
    at: Option<u64>,
    /// The database and the name of the last copied key.
    last: (u8, Vec<u8>),
}

/// The result of a copy.
#[derive(Default, Serialize)]
pub(crate) struct Report {
    /// The timestamp at which the source was read, if it is a TiKV cluster.
    at: Option<u64>,
    was_resumed: bool,
    keys: u64,
    bytes: u64,
    ranges: Vec<Range>,
}

/// Consecutive keys that are equal on both sides.
#[derive(Serialize)]
struct Range {
    first_key: String,
    keys: u64,
    /// The sum of the CRC-32 of each key with its database and value.
    checksum: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.was_resumed {
            "continued and finished"
        } else {
            "finished"
        };
        writeln!(
            f,
            "{how} the copy; source and target are equal\nkeys: {}, bytes: {}",
            self.keys, self.bytes
        )?;
        if let Some(at) = self.at {
            writeln!(f, "timestamp of the source: {at}")?;
        }
        self.ranges.iter().try_for_each(|range| {
            writeln!(
                f,
                "checksum {:016x}, keys {:6}, from {}",
                range.checksum, range.keys, range.first_key
            )
        })
    }
}

/// The position of a key in the order of the copy.
type Position = (Database, Vec<u8>);

fn position(pair: &Pair) -> (Database, &[u8]) {
    (pair.database, &pair.key)
}

fn is_progress(pair: &Pair) -> bool {
    position(pair) == (Database::default(), PROGRESS_KEY.as_bytes())
}

fn name(pair: &Pair) -> String {
    format!(
        "\"{}\" in database {}",
        pair.key.escape_ascii(),
        pair.database
    )
}

fn read_progress(place: &mut Opened) -> Result<Option<Progress>, Failure> {
    let get = vec!["GET".into(), PROGRESS_KEY.into()];
    Ok(match place.execute(&[get])?.pop() {
        Some(Reply::Bulk(text)) => serde_json::from_slice(&text).ok(),
        _ => None,
    })
}

fn unfinished_source() -> Failure {
    Failure::Copy("the source contains an unfinished copy: finish that one first".into())
}

fn unfinished_target(to: &Place, earlier: &Progress) -> Failure {
    let at = earlier.at.map_or(String::new(), |at| format!(" --at {at}"));
    Failure::Copy(format!(
        "{to} contains an unfinished copy: continue it with --from {}{at}, or choose another target",
        earlier.from
    ))
}

/// Fails if the clocks differ, because keys would expire at the wrong time or at once. `target` is
/// `None` for a new directory.
fn check_clocks(source: &mut Opened, target: Option<&mut Opened>) -> Result<(), Failure> {
    // The source is asked twice, so that a slow reply does not look like a difference.
    let before = source.now_ms()?;
    let other = target.map_or_else(|| Ok(place::wall_ms()), Opened::now_ms)?;
    let after = source.now_ms()?;
    let difference = Duration::from_millis(
        before
            .saturating_sub(other)
            .max(other.saturating_sub(after)),
    );
    if difference <= CLOCK_TOLERANCE {
        return Ok(());
    }
    Err(Failure::Copy(format!(
        "the clocks of source and target differ by {} s, so keys would expire at the wrong time: correct the wrong clock; a directory uses the clock of this machine",
        difference.as_secs()
    )))
}

pub(crate) fn copy(options: &Options) -> Result<Report, Failure> {
    let password = options
        .password_file
        .as_deref()
        .map(Secret::read)
        .transpose()?;
    let (from, to) = (options.from.identity(), &options.to);
    let mut source = Opened::source(&options.from, password.as_ref())?;
    if read_progress(&mut source)?.is_some() {
        return Err(unfinished_source());
    }
    // A new directory is created only after all checks.
    let open_target = || Opened::target(to, password.as_ref());
    let mut target = to.exists().then(open_target).transpose()?;
    let (progress, has_keys) = match &mut target {
        Some(target) => (
            read_progress(target)?,
            target.pairs(None).next().transpose()?.is_some(),
        ),
        None => (None, false),
    };
    let at = match &progress {
        Some(earlier)
            if earlier.from == from && options.at.is_none_or(|at| Some(at) == earlier.at) =>
        {
            earlier.at
        }
        Some(earlier) => return Err(unfinished_target(to, earlier)),
        None if has_keys => {
            return Err(Failure::Copy(format!(
                "{to} already contains keys: choose an empty target"
            )));
        }
        None => options.at,
    };
    check_clocks(&mut source, target.as_mut())?;
    let mut report = Report {
        at: source.freeze(at)?,
        was_resumed: progress.is_some(),
        ..Report::default()
    };
    if progress.is_none() && source.pairs(None).next().transpose()?.is_none() {
        source.close()?;
        return Err(Failure::Copy(format!(
            "{from} has no keys: check --from and --at"
        )));
    }
    let mut target = target.map_or_else(open_target, Ok)?;
    target.upgrade(to)?;
    let after = progress.and_then(|Progress { last, .. }| Some((Database::new(last.0)?, last.1)));
    transfer(&mut source, &mut target, after, |last| Progress {
        from: from.clone(),
        at: report.at,
        last,
    })?;
    compare(&mut source, &mut target, &mut report)?;
    target.execute(&[vec!["DEL".into(), PROGRESS_KEY.into()]])?;
    // The copy is complete. If the source is not released now, it releases the old data after an
    // hour.
    let _ = source.close();
    target.close()?;
    Ok(report)
}

/// Writes the keys after the position `after` to the target.
fn transfer(
    source: &mut Opened,
    target: &mut Opened,
    after: Option<Position>,
    progress: impl Fn((u8, Vec<u8>)) -> Progress,
) -> Result<(), Failure> {
    let select = |database: Database| vec![Bytes::from("SELECT"), database.to_string().into()];
    let (mut pairs, mut line, mut total) = (source.pairs(after).peekable(), Line::new("copy:"), 0);
    let (mut requests, mut bytes, mut database) = (Vec::new(), 0, Database::default());
    while let Some(pair) = pairs.next().transpose()? {
        if is_progress(&pair) {
            return Err(unfinished_source());
        }
        bytes += pair.key.len() + pair.value.len();
        if std::mem::replace(&mut database, pair.database) != database {
            requests.push(select(database));
        }
        let mut set = vec!["SET".into(), pair.key.clone().into(), pair.value.into()];
        set.extend(
            pair.expires_at_ms
                .into_iter()
                .flat_map(|at| ["PXAT".into(), at.max(1).to_string().into()]),
        );
        requests.push(set);
        if requests.len() >= BATCH_KEYS || bytes >= BATCH_BYTES || pairs.peek().is_none() {
            let progress = serde_json::to_vec(&progress((database.number(), pair.key)))
                .expect("numbers and text are valid JSON");
            database = Database::default();
            requests.extend([
                select(database),
                vec!["SET".into(), PROGRESS_KEY.into(), progress.into()],
            ]);
            target.execute(&std::mem::take(&mut requests))?;
            total += std::mem::take(&mut bytes) as u64;
            line.show_bytes(total);
        }
    }
    Ok(())
}

/// Reads both sides, and fails at the first key that differs. Counts the keys in `report`.
fn compare(source: &mut Opened, target: &mut Opened, report: &mut Report) -> Result<(), Failure> {
    let (began, began_at) = (Instant::now(), Duration::from_millis(source.now_ms()?));
    let (mut line, mut source) = (Line::new("compare:"), source.pairs(None));
    let mut target = target
        .pairs(None)
        .filter(|pair| !pair.as_ref().is_ok_and(is_progress));
    let (mut original, mut copied) = (source.next().transpose()?, target.next().transpose()?);
    let differs = |pair: &Pair| {
        Failure::Copy(format!(
            "the key {} differs between source and target, probably because a client has written it: stop all clients, empty the target, and copy again",
            name(pair)
        ))
    };
    loop {
        let (order, pair) = match (&original, &copied) {
            (None, None) => return Ok(()),
            (Some(one), Some(other)) if position(one) <= position(other) => {
                (position(one).cmp(&position(other)), one)
            }
            (Some(one), None) => (Ordering::Less, one),
            (_, Some(other)) => (Ordering::Greater, other),
        };
        let is_same = |other: &Pair| {
            let expiries = [pair, other].map(|one| one.expires_at_ms.unwrap_or(0));
            other.value == pair.value
                && Duration::from_millis(expiries[0].abs_diff(expiries[1])) <= CLOCK_TOLERANCE
        };
        let has_expired =
            |at| Duration::from_millis(at) <= began_at + began.elapsed() + CLOCK_TOLERANCE;
        match order {
            Ordering::Equal if copied.as_ref().is_some_and(is_same) => report.add(pair),
            Ordering::Less | Ordering::Greater if pair.expires_at_ms.is_some_and(has_expired) => {}
            _ => return Err(differs(pair)),
        }
        line.show_bytes(report.bytes);
        if order != Ordering::Greater {
            original = source.next().transpose()?;
        }
        if order != Ordering::Less {
            copied = target.next().transpose()?;
        }
    }
}

impl Report {
    fn add(&mut self, pair: &Pair) {
        if self.keys.is_multiple_of(RANGE_KEYS) {
            self.ranges.push(Range {
                first_key: name(pair),
                keys: 0,
                checksum: 0,
            });
        }
        let mut hasher = crc32fast::Hasher::new();
        for part in [
            &[pair.database.number()][..],
            &(pair.key.len() as u64).to_be_bytes(),
            &pair.key,
            &pair.value,
        ] {
            hasher.update(part);
        }
        if let Some(range) = self.ranges.last_mut() {
            range.keys += 1;
            range.checksum += u64::from(hasher.finalize());
        }
        self.keys += 1;
        self.bytes += (pair.key.len() + pair.value.len()) as u64;
    }
}
