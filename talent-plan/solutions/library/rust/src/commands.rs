//! The commands of the server.

use std::io;

use crate::{Changes, Engine, Reply};

/// Executes a request, and returns its reply. Fails only if the engine fails.
pub fn execute(engine: &mut impl Engine, request: &[String]) -> io::Result<Reply> {
    let name = request.first().map(|name| name.to_uppercase());
    Ok(match (name.as_deref(), request) {
        (Some("PING"), [_]) => Reply::Status("PONG".into()),
        (Some("SET"), [_, key, value]) => {
            change(engine, key, Some(value.clone()))?;
            Reply::Status("OK".into())
        }
        (Some("GET"), [_, key]) => engine.get(key)?.map_or(Reply::Null, Reply::Bulk),
        (Some("DEL"), [_, key]) if engine.get(key)?.is_none() => Reply::Integer(0),
        (Some("DEL"), [_, key]) => {
            change(engine, key, None)?;
            Reply::Integer(1)
        }
        (Some("INCR"), [_, key]) => increment(engine, key)?,
        _ => Reply::Error("ERR unknown command or wrong number of arguments".into()),
    })
}

fn increment(engine: &mut impl Engine, key: &str) -> io::Result<Reply> {
    let old = engine.get(key)?.map_or(Ok(0), |text| text.parse::<i64>());
    let Some(new) = old.ok().and_then(|old| old.checked_add(1)) else {
        return Ok(Reply::Error("ERR not an integer, or out of range".into()));
    };

    change(engine, key, Some(new.to_string()))?;
    Ok(Reply::Integer(new))
}

fn change(engine: &mut impl Engine, key: &str, value: Option<String>) -> io::Result<()> {
    engine.write(Changes::from([(key.to_owned(), value)]))
}
