//! Import and export of key-value pairs.
//!
//! Both work in groups: all requests of a group are written before its replies are read. So a round
//! trip, or a sync of the server's disk, is needed only once per group.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use commands::{Database, Pair};
use indicatif::{ProgressBar, ProgressStyle};
use resp::Reply;
use transfer::{Source, json};

use super::{Failure, Server, checked, print};

/// Maximum number of pairs that an import sends before it reads the replies. It reads them earlier
/// if it has sent [`GROUP_BYTES`].
const GROUP_PAIRS: usize = 1000;
const GROUP_BYTES: usize = 1 << 20;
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
        if let Err(error) = json::parse(line) {
            return Err(line_error(path, lines.number, &error, 0));
        }
    }
    Ok(())
}

/// Returns true if `file` is empty, or if its first line is a pair.
fn is_export(path: &Path, file: File) -> bool {
    let (mut lines, mut input) = (Lines::new(path), BufReader::new(file));
    let first = lines.next(&mut input);
    first.is_ok_and(|line| line.is_none_or(|line| json::parse(line).is_ok()))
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
    /// The requests whose replies have not been read yet: the number of the line, and whether it
    /// is the last request of this line.
    group: Vec<(u64, bool)>,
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
            match json::parse(line) {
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
            let number = pair.database.to_string();
            let reply = self.server.call(&[b"SELECT", number.as_bytes()]);
            let reply = reply.map_err(|error| self.cut(&error))?;
            checked(reply).map_err(|error| line_error(self.path, line, &error, self.stored))?;
            self.database = pair.database;
        }
        for (index, part) in transfer::parts(pair).iter().enumerate() {
            if index > 0 {
                self.finish_group()?;
            }
            for request in &part.requests {
                let sent = self
                    .server
                    .send(&Vec::from_iter(request.iter().map(AsRef::as_ref)));
                sent.map_err(|error| self.cut(&error))?;
                self.group.push((line, false));
            }
        }
        if let Some((_, is_last)) = self.group.last_mut() {
            *is_last = true;
        }
        Ok(())
    }

    /// Reads the replies to all sent requests. Returns the first refusal as the error.
    fn finish_group(&mut self) -> Result<(), Failure> {
        let mut refused = None;
        for (line, is_last) in std::mem::take(&mut self.group) {
            match self.server.receive() {
                Ok(Reply::Error(message)) => {
                    refused.get_or_insert((line, message.into_owned()));
                }
                Ok(_) => self.stored += u64::from(is_last),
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
    Source(server).read_all(pattern, |pair| {
        bar.inc(1);
        print(out, json::line(&pair).as_bytes())
    })?;
    bar.finish_and_clear();
    out.flush().map_err(Failure::Output)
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
