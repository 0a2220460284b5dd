//! Tests the promises of `docs/store/guarantees.md` in both directions: this build reads the stored
//! data of each format version, and writes exactly the bytes of the current one.

mod reading;
mod writing;

use bytes::Bytes;
use storage::Identity;
use storage::file::RealFs;
use storage::kvs::{LogEngine, Options};

const WORKLOAD: &str = include_str!("workload.txt");
/// Maximum number of bytes that a fixture shows of a key, a value or a reply.
const SHOWN_BYTES: usize = 80;

/// Returns the version that `kvs-server` gives its directories.
fn server_format() -> u32 {
    let dir = tempfile::tempdir().unwrap();
    let _engine = LogEngine::open(dir.path(), Options::small()).unwrap();
    Identity::upgrade(&RealFs, dir.path()).unwrap();
    Identity::read(&RealFs, dir.path()).unwrap().unwrap().format
}

/// Returns the lines of `script` that are not comments.
fn command_lines(script: &str) -> impl Iterator<Item = &str> {
    script
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Expands a line in the notation of `workload.txt`.
fn arguments(line: &str) -> Vec<Bytes> {
    let mut words = Vec::new();
    for word in line.split(' ') {
        if let Some((count, group)) = word.split_once('*')
            && let Ok(count) = count.parse::<u32>()
        {
            for number in 1..=count {
                words.extend(
                    group
                        .split(',')
                        .map(|word| word.replace('#', &number.to_string())),
                );
            }
        } else {
            words.push(word.replace('·', " ").replace('|', "\n"));
        }
    }

    let repeat = |word: String| match word.split_once('^') {
        Some((text, count)) => text.repeat(count.parse().unwrap()),
        None => word,
    };
    words.into_iter().map(repeat).map(Bytes::from).collect()
}

/// Returns `bytes` as one line. A checksum stands for the end of long ones.
fn show(bytes: &[u8]) -> String {
    if bytes.len() <= SHOWN_BYTES {
        return bytes.escape_ascii().to_string();
    }

    let start = bytes[..SHOWN_BYTES / 4].escape_ascii();
    format!(
        "{start}... ({} bytes, CRC {:08x})",
        bytes.len(),
        crc32fast::hash(bytes)
    )
}
