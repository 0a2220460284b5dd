//! Prints all pairs of a data directory as JSON lines.

use std::io::Write;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use commands::clock::StoreTime;
use commands::rdb::Value;
use commands::{Database, Pair, keyspace};
use storage::{Direction, KeyRange, Reader};
use transfer::json;

use crate::failure::Failure;
use crate::run::open;

pub(crate) fn dump(dir: &Path, raw: bool) -> Result<(), Failure> {
    let engine = open(dir)?;
    let mut out = command_line::stdout();
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now_ms.map_or(0, |time| time.as_millis() as u64);
    let now = StoreTime::load(&engine)?.resume(now_ms);
    let mut foreign = 0;
    let mut print = |line: String| writeln!(out, "{line}").map_err(Failure::Output);
    if raw {
        for entry in engine.scan(&KeyRange::all(), Direction::Forward) {
            let (key, value) = entry.map_err(Failure::of(dir))?;
            print(json::base64_line(&Pair {
                database: Database::default(),
                key,
                value: Value::String(value),
                expires_at_ms: None,
            }))?;
        }
    } else {
        for pair in commands::stored_pairs(&engine, now) {
            print(json::line(&pair.map_err(|error| match error {
                commands::Error::Storage(error) => Failure::of(dir)(error),
                error => error.into(),
            })?))?;
        }
        for key in engine.scan_keys(&KeyRange::all(), Direction::Forward) {
            foreign += u64::from(!keyspace::owns(&key.map_err(Failure::of(dir))?));
        }
    }
    out.flush().map_err(Failure::Output)?;
    engine.close()?;
    match foreign {
        0 => Ok(()),
        keys => Err(Failure::ForeignKeys(keys)),
    }
}
