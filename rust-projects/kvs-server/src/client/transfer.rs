//! Import and export of key-value pairs.
//!
//! Both work in groups: all requests of a group are written before its replies are read. So a round
//! trip, or a sync of the server's disk, is needed only once per group.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use bytes::Bytes;
use commands::Database;
use commands::pairs::Pair;
use indicatif::{ProgressBar, ProgressStyle};
use resp::Reply;

use super::{Cursor, Failure, Server, checked, print, unexpected};

/// Maximum number of pairs that an import sends before it reads the replies. It reads them earlier
/// if it has sent [`GROUP_BYTES`].
const GROUP_PAIRS: usize = 1000;
const GROUP_BYTES: usize = 1 << 20;
/// Maximum size of the requests that an export writes before it reads replies, in bytes. The
/// requests must fit into the socket's buffers.
const FETCH_REQUEST_BYTES: usize = 32 << 10;
/// Maximum length of a line in an import, in bytes. The largest key and value in base64 need less.
const MAX_LINE_BYTES: u64 = 1 << 30;
/// The bytes with which some programs on Windows begin a UTF-8 file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Returns the failure of an operation on a file; `action` is a verb.
fn file_error(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::Other(format!("cannot {action} {}: {error}", path.display()))
}

/// Returns the failure of an import at the line number `line`, after `pairs` pairs were stored.
fn line_error(path: &Path, line: u64, reason: &dyn Display, pairs: u64) -> Failure {
    let path = path.display();
    let stored = stored(pairs);
    Failure::Other(format!("{path}, line {line}: {reason}; {stored}"))
}

/// Describes how many pairs of an import the server has acknowledged.
fn stored(pairs: u64) -> String {
    match pairs {
        0 => "nothing was stored".to_owned(),
        1 => "1 pair was stored".to_owned(),
        n => format!("{n} pairs were stored"),
    }
}

/// Imports the key-value pairs in the file `path`.
pub(super) fn import(server: &mut Server, path: &Path) -> Result<(), Failure> {
    let read_error = |error: io::Error| file_error("read", path, &error);
    if path == Path::new("-") {
        let bar = progress(None);
        return Import::new(server, path, bar).run(&mut io::stdin().lock());
    }
    let mut file = File::open(path).map_err(read_error)?;
    let metadata = file.metadata().map_err(read_error)?;
    if metadata.is_file() {
        check(path, &mut BufReader::new(&file))?;
        io::Seek::rewind(&mut file).map_err(read_error)?;
    }
    let bar = progress(metadata.is_file().then_some(metadata.len()));
    Import::new(server, path, bar).run(&mut BufReader::new(file))
}

/// Parses all lines before the import, so that a file with an invalid line changes nothing.
fn check(path: &Path, input: &mut dyn BufRead) -> Result<(), Failure> {
    let mut lines = Lines::new(path);
    while let Some(line) = lines.next(input)? {
        if let Err(error) = Pair::from_json(line) {
            return Err(line_error(path, lines.number, &error, 0));
        }
    }
    Ok(())
}

/// Returns true if `file` is empty, or if its first line is a pair.
fn is_export(path: &Path, file: File) -> bool {
    let (mut lines, mut input) = (Lines::new(path), BufReader::new(file));
    let first = lines.next(&mut input);
    first.is_ok_and(|line| line.is_none_or(|line| Pair::from_json(line).is_ok()))
}

/// The non-blank lines of a file, with their numbers.
struct Lines<'a> {
    path: &'a Path,
    number: u64,
    line: Vec<u8>,
}

impl<'a> Lines<'a> {
    fn new(path: &'a Path) -> Self {
        Self {
            path,
            number: 0,
            line: Vec::new(),
        }
    }

    fn next(&mut self, input: &mut dyn BufRead) -> Result<Option<&[u8]>, Failure> {
        let path = self.path;
        let read_error = |error: io::Error| file_error("read", path, &error);
        loop {
            self.line.clear();
            let read = (&mut *input)
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut self.line)
                .map_err(read_error)?;
            if read == 0 {
                return Ok(None);
            }
            self.number += 1;
            if read as u64 == MAX_LINE_BYTES {
                let message = format!("line {} is too long", self.number);
                return Err(read_error(io::Error::other(message)));
            }
            // Files that were joined with `cat` can have a mark at the start of any line.
            if self.line.starts_with(BYTE_ORDER_MARK) {
                self.line.drain(..BYTE_ORDER_MARK.len());
            }
            if !self.line.iter().all(u8::is_ascii_whitespace) {
                return Ok(Some(&self.line));
            }
        }
    }
}

struct Import<'a> {
    server: &'a mut Server,
    path: &'a Path,
    bar: ProgressBar,
    stored: u64,
    /// The database that the connection has selected.
    database: Database,
    /// Numbers of the lines that were sent to the server, but whose replies have not been read
    /// yet.
    group: Vec<u64>,
    group_bytes: usize,
}

impl<'a> Import<'a> {
    fn new(server: &'a mut Server, path: &'a Path, bar: ProgressBar) -> Self {
        Self {
            server,
            path,
            bar,
            stored: 0,
            database: Database::default(),
            group: Vec::new(),
            group_bytes: 0,
        }
    }

    fn run(mut self, input: &mut dyn BufRead) -> Result<(), Failure> {
        let mut lines = Lines::new(self.path);
        while let Some(line) = lines.next(input)? {
            let len = line.len();
            match Pair::from_json(line) {
                Ok(pair) => self.send(&pair, lines.number)?,
                Err(error) => {
                    // First read the replies to the requests that were already sent, so that the
                    // error can say how many pairs are stored.
                    self.finish_group()?;
                    return Err(line_error(self.path, lines.number, &error, self.stored));
                }
            }
            self.bar.inc(len as u64);
            self.group_bytes += len;
            if self.group.len() >= GROUP_PAIRS || self.group_bytes >= GROUP_BYTES {
                self.finish_group()?;
            }
        }
        self.finish_group()?;
        self.bar.finish_and_clear();
        if io::stderr().is_terminal() {
            command_line::print_to_stderr(stored(self.stored));
        }
        Ok(())
    }

    fn send(&mut self, pair: &Pair, line: u64) -> Result<(), Failure> {
        if pair.database != self.database {
            // Wait for the reply, so that the pair is not stored in the wrong database if the
            // server refuses SELECT.
            self.finish_group()?;
            let reply = select(self.server, pair.database).map_err(|error| self.cut(&error))?;
            checked(reply).map_err(|error| line_error(self.path, line, &error, self.stored))?;
            self.database = pair.database;
        }
        let sent = match pair.expires_at_ms {
            None => self.server.send(&[b"SET", &pair.key, &pair.value]),
            Some(at) => {
                let at = at.to_string();
                self.server
                    .send(&[b"SET", &pair.key, &pair.value, b"PXAT", at.as_bytes()])
            }
        };
        sent.map_err(|error| self.cut(&error))?;
        self.group.push(line);
        Ok(())
    }

    /// Reads the replies to all sent requests. Returns the first refusal as the error.
    fn finish_group(&mut self) -> Result<(), Failure> {
        let mut refused = None;
        for line in std::mem::take(&mut self.group) {
            match self.server.receive() {
                Ok(Reply::Error(message)) => {
                    refused.get_or_insert((line, message.into_owned()));
                }
                Ok(_) => self.stored += 1,
                Err(error) => return Err(self.cut(&error)),
            }
        }
        self.group_bytes = 0;
        match refused {
            None => Ok(()),
            Some((line, message)) => {
                let reason = format!("the server answered: {message}");
                Err(line_error(self.path, line, &reason, self.stored))
            }
        }
    }

    fn cut(&self, error: &resp::ClientError) -> Failure {
        let stored = stored(self.stored);
        Failure::Other(format!(
            "{error}; {stored}; importing the file again is safe"
        ))
    }
}

fn select(server: &mut Server, database: Database) -> Result<Reply, resp::ClientError> {
    server.call(&[b"SELECT", database.to_string().as_bytes()])
}

/// Exports the key-value pairs of all databases whose key matches the pattern to the file `path`.
pub(super) fn export(
    server: &mut Server,
    path: &Path,
    pattern: Option<&[u8]>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if path == Path::new("-") {
        export_to(server, pattern, out)?;
        return out.flush().map_err(Failure::Output);
    }
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return Err(Failure::Other(format!(
            "{} is not a regular file: pass another file, or `-` for standard output",
            path.display()
        )));
    }
    if path.exists() && !File::open(path).is_ok_and(|old| is_export(path, old)) {
        return Err(Failure::Other(format!(
            "{} exists and is not an export: pass another file, or remove it",
            path.display()
        )));
    }
    let write_error = |error: io::Error| file_error("write", path, &error);
    // Write to a temporary file first: an existing file stays until the new one is complete and on
    // disk.
    let mut name = path.as_os_str().to_owned();
    name.push(".partial");
    let partial = Path::new(&name);
    // Other users may have access to a file that an interrupted export has left.
    let _ = std::fs::remove_file(partial);
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(partial)
        .map_err(write_error)?;
    let written = export_to(server, pattern, &mut BufWriter::new(&file)).and_then(|()| {
        file.sync_all()
            .and_then(|()| std::fs::rename(partial, path))
            .and_then(|()| File::open(path.with_file_name("."))?.sync_all())
            .map_err(write_error)
    });
    if written.is_err() {
        // Ignore an error here: the first error is reported.
        let _ = std::fs::remove_file(partial);
    }
    written.map_err(|failure| match failure {
        Failure::Output(error) => write_error(error),
        other => other,
    })
}

fn export_to(
    server: &mut Server,
    pattern: Option<&[u8]>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let bar = counter();
    for database in Database::all() {
        match select(server, database)? {
            // A Redis server can be configured with fewer databases.
            Reply::Error(message) if message.starts_with("ERR DB index is out of range") => break,
            reply => checked(reply)?,
        };
        let mut cursor = Cursor::new(pattern.map(<[u8]>::to_vec));
        while let Some(keys) = cursor.next(server)? {
            fetch(server, database, &keys, |pair| {
                bar.inc(1);
                print(out, pair.to_json().as_bytes())
            })?;
        }
    }
    bar.finish_and_clear();
    out.flush().map_err(Failure::Output)
}

/// Returns the number of keys, from the start of `keys`, whose requests together take at most
/// [`FETCH_REQUEST_BYTES`].
fn fetch_group(keys: &[Bytes]) -> usize {
    const OVERHEAD_BYTES: usize = 100;
    let mut bytes = 0;
    let fit = keys
        .iter()
        .take_while(|key| {
            bytes += 2 * key.len() + OVERHEAD_BYTES;
            bytes <= FETCH_REQUEST_BYTES
        })
        .count();
    fit.max(1)
}

/// Passes the pairs of `keys` to `take` and returns their number. Skips keys that no longer exist.
/// The value and the expiry of a pair are read together.
pub(super) fn fetch(
    server: &mut Server,
    database: Database,
    keys: &[Bytes],
    mut take: impl FnMut(&Pair) -> Result<(), Failure>,
) -> Result<usize, Failure> {
    let mut taken = 0;
    let mut rest = keys;
    while !rest.is_empty() {
        let (group, later) = rest.split_at(fetch_group(rest));
        rest = later;
        for key in group {
            server.send(&[b"MULTI"])?;
            // GET comes last, because a node refuses the commands that follow a very long reply.
            server.send(&[b"PEXPIRETIME", key])?;
            server.send(&[b"GET", key])?;
            server.send(&[b"EXEC"])?;
        }
        for key in group {
            if let Some(pair) = receive_pair(server, database, key)? {
                take(&pair)?;
                taken += 1;
            }
        }
    }
    Ok(taken)
}

/// Reads the replies to the four requests that were sent for `key`. Returns `None` if the key no
/// longer exists.
fn receive_pair(
    server: &mut Server,
    database: Database,
    key: &[u8],
) -> Result<Option<Pair>, Failure> {
    for _ in 0..3 {
        checked(server.receive()?)?;
    }
    let unreadable = |message| {
        let key = key.escape_ascii();
        Failure::Other(format!(
            "cannot read the key \"{key}\" in database {database}: {message}"
        ))
    };
    let reply = server.receive()?;
    if let Reply::Error(message) = &reply {
        return Err(unreadable(message));
    }
    let Reply::Array(parts) = &reply else {
        return Err(unexpected(&reply));
    };
    match &parts[..] {
        [Reply::Integer(at), Reply::Bulk(value)] => Ok(Some(Pair {
            database,
            key: key.to_vec(),
            value: value.to_vec(),
            // The reply -1 means that the key has no expiry.
            expires_at_ms: u64::try_from(*at).ok(),
        })),
        [Reply::Integer(_), Reply::Null] => Ok(None),
        [_, Reply::Error(message)] => Err(unreadable(message)),
        _ => Err(unexpected(&reply)),
    }
}

/// Creates a progress bar over the bytes of a file, or a byte counter. Shows nothing if standard
/// error is not a terminal.
fn progress(len: Option<u64>) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    match len {
        Some(len) => ProgressBar::new(len).with_style(style(
            "{bar:40} {bytes}/{total_bytes} {bytes_per_sec}, {eta} left",
        )),
        None => ProgressBar::no_length().with_style(style("{spinner} {bytes} {bytes_per_sec}")),
    }
}

fn counter() -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    ProgressBar::no_length().with_style(style("{spinner} {pos} pairs {per_sec}"))
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the templates are constant and well-formed")
}
