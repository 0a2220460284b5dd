//! Runs scenarios: text files that contain commands and their expected output.

use std::fs;
use std::io::BufRead;
use std::path::{Path, PathBuf};

use resp::{Protocol, Reply};

/// Runs every scenario in the folder `tests/scenarios` of a package, and compares the output with
/// the file. `package` is the package's directory. `play` runs the commands of a scenario, and
/// returns its text with the actual output. If the environment variable `BLESS` is 1, the actual
/// output is written to the files instead.
///
/// # Panics
/// Panics if a file can't be read, or if the output of a scenario differs from the file.
pub fn check_scenarios(package: &str, play: impl Fn(&str) -> String) {
    let blesses = std::env::var_os("BLESS").is_some_and(|value| value == "1");
    let mut wrong = String::new();
    for (path, written) in scenarios(package) {
        let played = play(&written);
        if blesses {
            fs::write(&path, &played).expect("a writable scenario");
        } else if let Some(difference) = first_difference(&written, &played) {
            wrong += &format!("{}:{difference}\n", path.display());
        }
    }

    assert!(
        wrong.is_empty(),
        "the output of scenarios has changed:\n{wrong}"
    );
}

/// Returns the path and text of each scenario of a package, sorted by path. `package` is the
/// package's directory.
///
/// # Panics
/// Panics if the folder is empty or can't be read.
pub fn scenarios(package: &str) -> Vec<(PathBuf, String)> {
    let entries =
        fs::read_dir(Path::new(package).join("tests/scenarios")).expect("a folder of scenarios");
    let paths = entries.map(|entry| entry.expect("a readable folder").path());
    let mut scenarios: Vec<_> = paths
        .map(|path| {
            let text = fs::read_to_string(&path).expect("a readable scenario");
            (path, text)
        })
        .collect();
    assert!(!scenarios.is_empty(), "no scenarios in {package}");
    scenarios.sort();
    scenarios
}

/// Describes the first line in which two texts differ, with the line number. Returns `None` if they
/// are equal.
fn first_difference(written: &str, played: &str) -> Option<String> {
    let mut written = written.split('\n');
    let mut played = played.split('\n');
    for number in 1.. {
        match (written.next(), played.next()) {
            (None, None) => break,
            (left, right) if left == right => {}
            (left, right) => {
                let left = left.unwrap_or_default();
                let right = right.unwrap_or_default();
                return Some(format!("{number}: expected {left:?}, got {right:?}"));
            }
        }
    }
    None
}

/// Formats a reply as it is sent in `protocol`, one line per item.
pub fn show_reply(reply: &Reply, protocol: Protocol) -> String {
    let mut wire = Vec::new();
    reply.encode(protocol, &mut wire);
    let mut rest = &wire[..];
    let mut text = String::new();
    while !rest.is_empty() {
        show_item(&mut rest, 1, &mut text);
    }
    text
}

/// Reads the next reply from a connection, and formats it as [`show_reply`] does.
///
/// # Panics
/// Panics if the connection ends before the reply is complete.
pub fn show_next_reply(wire: &mut impl BufRead) -> String {
    let mut text = String::new();
    show_item(wire, 1, &mut text);
    text
}

/// Reads one RESP item with all nested items, and appends it to `text`, indented by `depth` levels.
fn show_item(wire: &mut impl BufRead, depth: usize, text: &mut String) {
    let mut line = String::new();
    wire.read_line(&mut line).expect("a line of text");
    let header = line.strip_suffix("\r\n").expect("each item has a line");
    let line = header.as_bytes();
    let number = || header[1..].parse::<i64>().expect("a length");

    text.extend(std::iter::repeat_n("  ", depth));
    // The header of a bulk or verbatim string is followed by its bytes and CRLF.
    if matches!(line[0], b'$' | b'=') && number() >= 0 {
        let mut body = vec![0; number() as usize + 2];
        wire.read_exact(&mut body).expect("a complete string");
        let body = body.strip_suffix(b"\r\n").expect("the end of the string");
        let kind = if line[0] == b'=' { "=" } else { "" };
        *text += &format!("{kind}\"{}\"\n", body.escape_ascii());
        return;
    }

    *text += &format!("{header}\n");
    // Arrays, sets and pushes count items; maps count pairs.
    let items = match line[0] {
        b'*' | b'~' | b'>' => number(),
        b'%' => number() * 2,
        _ => 0,
    };
    for _ in 0..items {
        show_item(wire, depth + 1, text);
    }
}
