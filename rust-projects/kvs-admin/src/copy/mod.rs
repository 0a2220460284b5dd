//! `kvs-admin copy`: copies the keys and stored functions of Redis clients from an RDB file, or
//! between data directories, running servers and TiKV clusters.
//!
//! The command first reads the whole source, so it finds damage before it writes anything. It then
//! reads the source again and writes the keys, and finally compares the target with the source. A
//! key in the target marks an unfinished copy. The next run skips the keys that are already equal.

mod inventory;
mod place;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use command_line::secrets::Secret;
use commands::{Database, Pair};
use resp::Reply;
use serde::{Deserialize, Serialize};
use transfer::{PART_WEIGHT, Request};

use crate::failure::Failure;
use crate::progress::Line;
use inventory::{Inventory, Range};
use place::{Opened, Place};

/// The key in database 0 of the target that marks an unfinished copy.
const MARKER_KEY: &str = "keyproof:copy";
/// Maximum difference between the clocks of source and target. A key may be missing on one side if
/// it expires within this time.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

const HELP: &str = "\
A place is a data directory, redis://HOST:PORT for a running kvs-server, kvs-node, Redis or Valkey, or tikv://HOST:PORT/NAMESPACE.
The source can also be an RDB file of Redis or Valkey.
A directory must have the engine kvs. For another engine, start its server and pass redis://.
After an interruption, run the same command again: it writes only the keys that are missing.

Examples:
  kvs-admin copy --from dump.rdb --to kvs-data
  kvs-admin copy --from redis://127.0.0.1:6379 --to redis://127.0.0.1:4000
  kvs-admin copy --from kvs-data --to tikv://127.0.0.1:2379/shop";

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
    /// File with the password of a redis:// target, if it has another one
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
}

/// The value of [`MARKER_KEY`]: the source of the copy.
#[derive(Serialize, Deserialize)]
struct Marker {
    from: String,
    at: Option<u64>,
}

/// The result of a copy.
#[derive(Serialize)]
pub(crate) struct Report {
    /// The timestamp at which the source was read, if it is a TiKV cluster.
    at: Option<u64>,
    was_resumed: bool,
    keys: u64,
    bytes: u64,
    /// Number of libraries of stored functions.
    libraries: usize,
    ranges: Vec<Range>,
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
        if self.libraries > 0 {
            writeln!(f, "libraries of functions: {}", self.libraries)?;
        }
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

/// Returns the marker of an unfinished copy. Fails if `target` has no marker, but has keys.
fn read_marker(target: &mut Opened, to: &Place) -> Result<Option<Marker>, Failure> {
    if let [Reply::Bulk(text)] = &target.execute(&[vec!["GET".into(), MARKER_KEY.into()]])?[..]
        && let Ok(marker) = serde_json::from_slice(text)
    {
        return Ok(Some(marker));
    }
    let refusal = format!("{to} already contains keys: choose an empty target");
    target.read(&mut |_| Err(Failure::Copy(refusal.clone())))?;
    Ok(None)
}

fn unfinished_target(to: &Place, earlier: &Marker) -> Failure {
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
    let read = |file: &Option<PathBuf>| file.as_deref().map(Secret::read).transpose();
    let password = read(&options.password_file)?;
    let to_password = read(&options.to_password_file)?;
    let (from, to) = (options.from.identity(), &options.to);
    let mut source = Opened::source(&options.from, password.as_ref())?;
    // A new directory is created only after all checks.
    let open_target = || Opened::target(to, to_password.as_ref().or(password.as_ref()));
    let mut target = to.exists().then(open_target).transpose()?;
    let earlier = target.as_mut().map_or(Ok(None), |it| read_marker(it, to))?;
    let at = match &earlier {
        Some(earlier)
            if earlier.from == from && options.at.is_none_or(|at| Some(at) == earlier.at) =>
        {
            earlier.at
        }
        Some(earlier) => return Err(unfinished_target(to, earlier)),
        None => options.at,
    };
    check_clocks(&mut source, target.as_mut())?;
    let (at, was_resumed) = (source.freeze(at)?, earlier.is_some());
    let mut inventory = Inventory::of(&mut source)?;
    let libraries = source.libraries()?;
    if !was_resumed && inventory.is_empty() && libraries.is_empty() {
        source.close()?;
        return Err(Failure::Copy(format!(
            "{from} has no keys: check --from and --at"
        )));
    }
    let mut target = target.map_or_else(open_target, Ok)?;
    target.upgrade(to)?;
    let marker = serde_json::to_vec(&Marker { from, at }).expect("numbers and text are valid JSON");
    target.execute(&[vec!["SET".into(), MARKER_KEY.into(), marker.into()]])?;
    load_missing(&libraries, &mut target)?;
    if was_resumed {
        inventory.look_up_in(&mut target)?;
    }
    write_missing(&mut source, &mut target, &inventory)?;
    if matches!(source, Opened::Server(_)) {
        // Only a server can have changed meanwhile.
        drop(inventory);
        inventory = Inventory::of(&mut source)?;
    }
    inventory.look_up_in(&mut target)?;
    let ranges = inventory.into_ranges(source.now_ms()?)?;
    target.execute(&[vec!["DEL".into(), MARKER_KEY.into()]])?;
    // The copy is complete. If the source is not released now, it releases the old data after an
    // hour.
    let _ = source.close();
    target.close()?;
    Ok(Report {
        at,
        was_resumed,
        keys: ranges.iter().map(|range| range.keys).sum(),
        bytes: ranges.iter().map(|range| range.bytes).sum(),
        libraries: libraries.len(),
        ranges,
    })
}

/// Loads the `libraries` that the target does not have yet. The target refuses one whose name it
/// uses for other code.
fn load_missing(libraries: &[Bytes], target: &mut Opened) -> Result<(), Failure> {
    if libraries.is_empty() {
        return Ok(());
    }

    let present = target.libraries()?;
    for code in libraries.iter().filter(|code| !present.contains(code)) {
        target.execute(&[vec!["FUNCTION".into(), "LOAD".into(), code.clone()]])?;
    }
    Ok(())
}

/// Writes the keys that the target does not have yet.
fn write_missing(
    source: &mut Opened,
    target: &mut Opened,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let (mut batch, mut line) = (Batch::default(), Line::new("copy:"));
    let (mut done, total) = (0, inventory.bytes());
    source.read(&mut |pair| {
        let summary = inventory.get(&pair);
        if !summary.is_some_and(|summary| summary.is_in_target) {
            batch.add(&pair, target)?;
        }
        done += summary.map_or(0, |summary| summary.bytes);
        line.show(done.min(total), total);
        Ok(())
    })?;
    batch.write(target)
}

/// The requests of the next transaction.
#[derive(Default)]
struct Batch {
    requests: Vec<Request>,
    weight: usize,
    /// The database that is selected after the requests.
    database: Database,
}

impl Batch {
    /// Adds the requests for `pair`. Writes the batch whenever it is full.
    fn add(&mut self, pair: &Pair, target: &mut Opened) -> Result<(), Failure> {
        for (index, part) in transfer::parts(pair).into_iter().enumerate() {
            if index > 0 || self.weight + part.weight > PART_WEIGHT {
                self.write(target)?;
            }
            if std::mem::replace(&mut self.database, pair.database) != pair.database {
                let number = pair.database.to_string();
                self.requests.push(vec!["SELECT".into(), number.into()]);
            }
            self.requests.extend(part.requests);
            self.weight += part.weight;
        }
        Ok(())
    }

    fn write(&mut self, target: &mut Opened) -> Result<(), Failure> {
        match &std::mem::take(self).requests[..] {
            [] => Ok(()),
            requests => target.execute(requests).map(drop),
        }
    }
}
