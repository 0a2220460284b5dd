//! The commands of the server.

use std::io;

use crate::resp::bulk;
use crate::store::Store;

/// Executes a request, and returns its reply. Fails only if the disk fails.
pub fn execute(store: &mut Store, request: &[String]) -> io::Result<String> {
    let name = request.first().map(|name| name.to_uppercase());
    Ok(match (name.as_deref(), request) {
        (Some("PING"), [_]) => "+PONG\r\n".into(),
        (Some("SET"), [_, key, value]) => {
            store.set(key, value)?;
            "+OK\r\n".into()
        }
        (Some("GET"), [_, key]) => bulk(store.get(key)?.as_deref()),
        (Some("DEL"), [_, key]) => format!(":{}\r\n", u8::from(store.remove(key)?)),
        _ => "-ERR unknown command or wrong number of arguments\r\n".into(),
    })
}
