//! `kvs-admin copy`: copies the keys and stored functions of Redis clients from an RDB file, or
//! between data directories, running servers, TiKV clusters and JSON lines.
//!
//! The command first reads the whole source, so it finds damage and [`Losses`] before it writes
//! anything. It then reads the source again and writes the keys, and finally compares the target
//! with the source. A key in the target marks an unfinished copy. The next run skips the keys that
//! are already equal.
//!
//! Two kinds of copies are neither marked as unfinished nor compared, because clients may write
//! meanwhile: one with `--replace`, and an export to JSON lines.

mod endpoint;
mod inventory;
mod json;
mod json_file;
mod losses;
mod pages;
mod parts;
mod reply;
mod server;

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use commands::{Database, Pair};
use resp::Reply;
use resp_server::connect::Credentials;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::progress::Progress;
use endpoint::{ALL_KEYS, Endpoint, MARKER_KEY, OpenEndpoint, Selection};
use inventory::{CLOCK_TOLERANCE, Inventory, Range};
use json_file::{FAILURE_LINE, STANDARD_STREAM};
use losses::{Loss, Losses, SizeLimits};
use parts::{PART_WEIGHT, Request, parts};

const SAME_ENDPOINT: &str = "--from and --to are the same endpoint: choose another target";

const HELP: &str = "\
Endpoints:
  DIR                         data directory of the engine kvs; for others, start the server
  redis://HOST:PORT           running kvs-server, kvs-node, Redis or Valkey
  rediss://HOST:PORT          the same with TLS; needs --tls-ca
  unix:PATH                   the same on a Unix socket
  tikv://HOST:PORT/NAMESPACE  namespace in a TiKV cluster
  FILE.jsonl                  JSON lines such as {\"key\":\"a\",\"value\":\"1\"}
  -                           JSON lines on standard input or output
  FILE.rdb                    RDB file of Redis or Valkey; only as the source

Before it writes, the command lists what it cannot carry over, and asks whether to go on.
After an interruption, run the same command again.

Examples:
  kvs-admin copy --from dump.rdb --to kvs-data
  kvs-admin copy --from redis://127.0.0.1:6379 --to redis://127.0.0.1:4000
  kvs-admin copy --from kvs-data --to tikv://127.0.0.1:2379/shop
  kvs-admin copy --from pairs.jsonl --to redis://127.0.0.1:4000 --replace
  kvs-admin copy --from redis://127.0.0.1:4000 --to - --match 'user:*' | gzip > users.jsonl.gz";

#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Options {
    /// Endpoint to read
    #[arg(long, value_name = "ENDPOINT")]
    from: Endpoint,
    /// Endpoint to write; must have no keys, or none that --match selects, unless you pass
    /// --replace
    #[arg(long, value_name = "ENDPOINT")]
    to: Endpoint,
    /// Accept a target that has keys, and overwrite those that the source has too. A file is
    /// replaced as a whole
    #[arg(long)]
    replace: bool,
    /// Copy only matching keys, and ignore stored functions and users: * any bytes, ? one byte,
    /// [a-z] one byte of a set
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Go on without what the copy cannot carry over, such as ACL users and the TTLs of hash
    /// fields
    #[arg(long)]
    accept_losses: bool,
    /// Snapshot timestamp for a tikv:// source [default: the start of the copy]
    #[arg(long, value_name = "TS")]
    at: Option<u64>,
    #[command(flatten)]
    credentials: Credentials,
    /// User for the target, if it differs from the source's
    #[arg(long, value_name = "NAME")]
    to_user: Option<String>,
    /// File with the target's password, if it differs from the source's
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
}

impl Options {
    /// Checks the combination of the options. Returns a message if it is invalid.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        if matches!(self.to, Endpoint::Rdb(_)) {
            return Err(
                "a target file must end with .jsonl; to get an RDB file, copy to a running Redis, and send it SAVE",
            );
        }
        if self.from.identity() == self.to.identity() && !self.writes_to_stdout() {
            return Err(SAME_ENDPOINT);
        }

        let uses_tls = matches!(self.from, Endpoint::TlsServer(_))
            || matches!(self.to, Endpoint::TlsServer(_));
        if uses_tls != self.credentials.tls_ca.is_some() {
            return Err(
                "pass --tls-ca (or KVS_ADMIN_TLS_CA) and a rediss:// endpoint together, or neither",
            );
        }
        Ok(())
    }

    /// Returns true if the target is standard output.
    pub(crate) fn writes_to_stdout(&self) -> bool {
        matches!(&self.to, Endpoint::Json(path) if path == STANDARD_STREAM)
    }

    fn selection(&self, limits: SizeLimits) -> Selection<'_> {
        let pattern = self.pattern.as_ref();
        Selection {
            pattern: pattern.map_or(ALL_KEYS, |pattern| pattern.as_encoded_bytes()),
            limits,
        }
    }

    fn open_target(&self) -> Result<OpenEndpoint, Failure> {
        // The password of a source with TLS must not cross the network without it.
        let shared = match (&self.from, &self.to) {
            (Endpoint::TlsServer(_), Endpoint::Server(_)) => Credentials::default(),
            _ => self.credentials.clone(),
        };
        let credentials = Credentials {
            user: self.to_user.clone().or(shared.user),
            password_file: self.to_password_file.clone().or(shared.password_file),
            ..shared
        };
        OpenEndpoint::target(&self.to, &credentials)
    }
}

/// The value of [`MARKER_KEY`]: the source of the copy.
#[derive(Serialize, Deserialize)]
struct Marker {
    from: String,
    at: Option<u64>,
}

/// The result of a copy.
#[derive(Default, Serialize)]
pub(crate) struct Report {
    /// The timestamp at which the source was read, if it is a TiKV cluster.
    at: Option<u64>,
    was_resumed: bool,
    was_compared: bool,
    keys: u64,
    bytes: u64,
    /// Number of libraries of stored functions.
    libraries: usize,
    losses: Losses,
    ranges: Vec<Range>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = if self.was_resumed {
            "continued and finished"
        } else {
            "finished"
        };
        let comparison = match (self.was_compared, self.losses.is_empty()) {
            (true, true) => "; source and target are equal",
            (true, false) => "; source and target are equal apart from the losses",
            (false, _) => "",
        };
        writeln!(f, "{action} the copy{comparison}")?;
        writeln!(f, "keys: {}, bytes: {}", self.keys, self.bytes)?;

        if self.libraries > 0 {
            writeln!(f, "libraries of functions: {}", self.libraries)?;
        }
        if !self.losses.is_empty() {
            write!(f, "not carried over:\n{}", self.losses)?;
        }
        if let Some(at) = self.at {
            writeln!(f, "timestamp of the source: {at}")?;
        }
        for range in &self.ranges {
            writeln!(
                f,
                "checksum {:016x}, keys {:6}, from {}",
                range.checksum, range.keys, range.first_key
            )?;
        }
        Ok(())
    }
}

/// Runs the command. `options` must have passed [`Options::check`].
pub(crate) fn run(options: &Options) -> Result<Report, Failure> {
    match &options.to {
        Endpoint::Json(path) => export(options, path),
        _ => copy_to_store(options),
    }
}

/// Writes the pairs of the source as JSON lines. Reads the source only once.
fn export(options: &Options, path: &Path) -> Result<Report, Failure> {
    if path.exists() && !options.replace && !options.writes_to_stdout() {
        return Err(Failure::Copy(format!(
            "{} exists: choose another name, or pass --replace",
            path.display()
        )));
    }

    let mut source = OpenEndpoint::source(&options.from, &options.credentials)?;
    let mut report = Report {
        at: source.freeze(options.at)?,
        ..Report::default()
    };

    json_file::write(path, |out| {
        let mut progress = Progress::new("copy:");
        let read = source.read_source(options.selection(SizeLimits::NONE), &mut |pair| {
            let line = json::line(&pair) + "\n";
            report.keys += 1;
            report.bytes += line.len() as u64;
            progress.show_bytes(report.bytes);
            out.write_all(line.as_bytes()).map_err(Failure::Output)
        });
        let read = read.and_then(|losses| {
            if losses.is_empty() || options.accept_losses {
                return Ok(losses);
            }
            Err(losses.refusal("The export was not completed"))
        });

        // The reader of a pipe must not take the first pairs for the whole source.
        if read.is_err() && report.keys > 0 {
            let _ = writeln!(out, "{FAILURE_LINE}");
        }
        report.losses = read?;

        if report.keys == 0 {
            return Err(no_keys(&options.from));
        }
        out.flush().map_err(Failure::Output)
    })?;

    if options.pattern.is_none() && source.libraries().is_ok_and(|found| !found.is_empty()) {
        command_line::print_to_stderr("kvs-admin: JSON lines leave out the stored functions");
    }
    source.close()?;
    Ok(report)
}

/// Copies to a directory, a server or a TiKV cluster.
fn copy_to_store(options: &Options) -> Result<Report, Failure> {
    options.from.refuse_node_directory()?;
    options.to.refuse_node_directory()?;

    let from = options.from.identity();
    let mut source = OpenEndpoint::source(&options.from, &options.credentials)?;

    // A new directory is created only after all checks.
    let mut target = None;
    let mut unfinished = None;
    if options.to.exists() {
        let target = target.insert(options.open_target()?);
        unfinished = check_target(target, options)?;
    }
    check_clocks(&mut source, target.as_mut())?;

    let selection = options.selection(match &mut target {
        Some(target) => target.size_limits()?,
        None => SizeLimits::of_engine(storage::Limits::default()),
    });

    // Read the whole source, to find damage and losses before the first write.
    let was_resumed = unfinished.is_some();
    let at = source.freeze(unfinished.map_or(options.at, |marker| marker.at))?;
    let (mut inventory, mut losses) = Inventory::read(&mut source, selection)?;
    let mut libraries = Vec::new();
    if options.pattern.is_none() {
        add_users(&mut source, target.as_mut(), &mut losses)?;
        libraries = source.libraries()?;
    }
    add_later_writes(&options.from, &mut losses);

    let accepts_losses = options.accept_losses || !losses.is_empty() && losses.ask();
    if !accepts_losses && !losses.is_empty() {
        source.close()?;
        return Err(losses.refusal("Nothing was written"));
    }
    if !was_resumed && inventory.key_count() == 0 && libraries.is_empty() {
        source.close()?;
        return Err(no_keys(&options.from));
    }

    let mut target = target.map_or_else(|| options.open_target(), Ok)?;
    if options.replace && source.is_alias_of(&mut target)? {
        source.close()?;
        return Err(Failure::Copy(SAME_ENDPOINT.into()));
    }

    target.upgrade()?;
    if was_resumed {
        inventory.look_up_in(&mut target, selection.pattern)?;
    } else if !options.replace {
        let marker = serde_json::to_vec(&Marker { from, at }).expect("a marker is valid JSON");
        target.execute(&[vec!["SET".into(), MARKER_KEY.into(), marker.into()]])?;
    }
    load_missing(&libraries, &mut target)?;

    // A running server may have changed since the first read.
    let later_losses = write_missing(&mut source, &mut target, &inventory, selection)?;
    losses.merge(later_losses);
    if !accepts_losses && !losses.is_empty() {
        return Err(losses.refusal("A client has added them during the copy"));
    }

    let mut report = Report {
        at,
        was_resumed,
        keys: inventory.key_count(),
        bytes: inventory.bytes(),
        libraries: libraries.len(),
        losses,
        ..Report::default()
    };
    if !options.replace {
        let losses = &report.losses;
        report.ranges = compare(&mut source, &mut target, inventory, selection, losses)?;
        report.was_compared = true;
        target.execute(&[vec!["DEL".into(), MARKER_KEY.into()]])?;
    }

    // The copy is complete. If the source is not released now, it releases the old data after an
    // hour.
    let _ = source.close();
    target.close()?;
    Ok(report)
}

/// Adds the ACL users of `source` to `losses`, unless `target` has users with these names.
fn add_users(
    source: &mut OpenEndpoint,
    target: Option<&mut OpenEndpoint>,
    losses: &mut Losses,
) -> Result<(), Failure> {
    let Some(users) = source.users()? else {
        command_line::print_to_stderr(
            "kvs-admin: the source does not list its ACL users; if it has any, they are not copied",
        );
        return Ok(());
    };

    let existing = target.map(OpenEndpoint::users).transpose()?.flatten();
    let existing = existing.unwrap_or_default();
    for name in users.into_iter().filter(|name| !existing.contains(name)) {
        losses.add(Loss::Users, name);
    }
    Ok(())
}

/// Adds the append-only file beside an RDB file to `losses`, if it is the newer one.
fn add_later_writes(source: &Endpoint, losses: &mut Losses) {
    if let Endpoint::Rdb(snapshot) = source
        && let Some(log) = resp_server::RedisFiles::newer_than(snapshot)
    {
        losses.add(Loss::LaterWrites, log.display().to_string().into());
    }
}

fn no_keys(source: &Endpoint) -> Failure {
    let advice = match source {
        Endpoint::Rdb(_) => "check --from and --match. If Redis was empty, just remove its files",
        _ => "check --from, --match and --at",
    };
    Failure::Copy(format!("{source} has no keys to copy: {advice}"))
}

/// Fails if the copy must not write to `target`. Returns the marker if the copy continues an
/// unfinished one.
fn check_target(target: &mut OpenEndpoint, options: &Options) -> Result<Option<Marker>, Failure> {
    let to = &options.to;
    let replies = target.execute(&[vec!["GET".into(), MARKER_KEY.into()]])?;
    if let [Reply::Bulk(text)] = &replies[..]
        && let Ok(marker) = serde_json::from_slice::<Marker>(text)
    {
        let is_same_time = options.at.is_none() || options.at == marker.at;
        if marker.from == options.from.identity() && is_same_time && !options.replace {
            return Ok(Some(marker));
        }

        let at = marker.at.map_or(String::new(), |at| format!(" --at {at}"));
        return Err(Failure::Copy(format!(
            "{to} contains an unfinished copy: continue it with --from {}{at} and without --replace, or choose another target",
            marker.from
        )));
    }

    if !options.replace {
        let refusal = if options.pattern.is_some() {
            format!("{to} already contains keys that match: delete them, or pass --replace")
        } else {
            format!("{to} already contains keys: choose an empty target, or pass --replace")
        };

        // The first key ends the read with this error, so only a target without any passes.
        let pattern = options.selection(SizeLimits::NONE).pattern;
        let unreadable =
            target.read_target(pattern, &mut |_| Err(Failure::Copy(refusal.clone())))?;
        if !unreadable.is_empty() {
            return Err(Failure::Copy(refusal));
        }
    }
    Ok(None)
}

/// Fails unless `target` has exactly the matching keys of `source`. Returns their checksums.
fn compare(
    source: &mut OpenEndpoint,
    target: &mut OpenEndpoint,
    mut inventory: Inventory,
    selection: Selection<'_>,
    losses: &Losses,
) -> Result<Vec<Range>, Failure> {
    // Only a server can have changed since `inventory` was read.
    if matches!(source, OpenEndpoint::Server(_)) {
        drop(inventory);
        (inventory, _) = Inventory::read(source, selection)?;
    }

    inventory.look_up_in(target, selection.pattern)?;
    inventory.forget_expiring_hashes(losses);
    inventory.into_ranges(source.now_ms()?)
}

/// Fails if the clocks differ, because keys would expire at the wrong time or at once. `target` is
/// `None` for a new directory.
fn check_clocks(
    source: &mut OpenEndpoint,
    target: Option<&mut OpenEndpoint>,
) -> Result<(), Failure> {
    // The source is asked twice, so that a slow reply does not look like a difference.
    let before = source.now_ms()?;
    let target_ms = target.map_or_else(|| Ok(endpoint::wall_ms()), OpenEndpoint::now_ms)?;
    let after = source.now_ms()?;

    let difference = Duration::from_millis(
        before
            .saturating_sub(target_ms)
            .max(target_ms.saturating_sub(after)),
    );
    if difference <= CLOCK_TOLERANCE {
        return Ok(());
    }
    Err(Failure::Copy(format!(
        "the clocks of source and target differ by {} s, so keys would expire at the wrong time: correct the wrong clock; a directory uses the clock of this machine",
        difference.as_secs()
    )))
}

/// Loads the `libraries` that the target does not have yet. The target refuses one whose name it
/// uses for other code.
fn load_missing(libraries: &[Bytes], target: &mut OpenEndpoint) -> Result<(), Failure> {
    if libraries.is_empty() {
        return Ok(());
    }

    let present = target.libraries()?;
    for code in libraries.iter().filter(|code| !present.contains(code)) {
        target.execute(&[vec!["FUNCTION".into(), "LOAD".into(), code.clone()]])?;
    }
    Ok(())
}

/// Writes the keys that the target does not have yet. Returns what they lack.
fn write_missing(
    source: &mut OpenEndpoint,
    target: &mut OpenEndpoint,
    inventory: &Inventory,
    selection: Selection<'_>,
) -> Result<Losses, Failure> {
    let mut batch = Batch::default();
    let mut progress = Progress::new("copy:");
    let mut done = 0;
    let total = inventory.bytes();

    let losses = source.read_source(selection, &mut |pair| {
        let summary = inventory.get(&pair);
        if !summary.is_some_and(|summary| summary.is_in_target) {
            batch.add(&pair, target)?;
        }
        done += summary.map_or(0, |summary| summary.bytes);
        progress.show(done.min(total), total);
        Ok(())
    })?;

    batch.write(target)?;
    Ok(losses)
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
    fn add(&mut self, pair: &Pair, target: &mut OpenEndpoint) -> Result<(), Failure> {
        for (index, part) in parts(pair).into_iter().enumerate() {
            // A further part may be sent only after the previous one has succeeded.
            if index > 0 || self.weight + part.weight > PART_WEIGHT {
                self.write(target)?;
            }

            if self.database != pair.database {
                self.database = pair.database;
                let number = pair.database.to_string();
                self.requests.push(vec!["SELECT".into(), number.into()]);
            }
            self.requests.extend(part.requests);
            self.weight += part.weight;
        }
        Ok(())
    }

    fn write(&mut self, target: &mut OpenEndpoint) -> Result<(), Failure> {
        match &std::mem::take(self).requests[..] {
            [] => Ok(()),
            requests => target.execute(requests).map(drop),
        }
    }
}
