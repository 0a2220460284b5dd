//! Prints all pairs of a data directory as JSON lines.

use std::io::Write;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use commands::clock::StoreTime;
use commands::pairs::Pair;
use commands::{Database, keyspace};
use storage::{Direction, KeyRange, Reader};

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
    for entry in engine.scan(&KeyRange::all(), Direction::Forward) {
        let (key, value) = entry.map_err(Failure::of(dir))?;
        if raw {
            print(pair(Database::default(), &key, &value, None).to_base64_json())?;
        } else if !keyspace::owns(&key) {
            foreign += 1;
        } else if let Some((database, key)) = Database::of_value_key(&key)
            && let Some(value) = keyspace::get(&engine, database, key, now)?
        {
            print(pair(database, key, &value.payload, value.expires_at_ms).to_json())?;
        }
    }
    out.flush().map_err(Failure::Output)?;
    engine.close()?;
    match foreign {
        0 => Ok(()),
        keys => Err(Failure::ForeignKeys(keys)),
    }
}

fn pair(database: Database, key: &[u8], value: &[u8], expires_at_ms: Option<u64>) -> Pair {
    Pair {
        database,
        key: key.to_vec(),
        value: value.to_vec(),
        expires_at_ms,
    }
}
