//! The commands of the server.

use std::io;

use crate::resp::bulk;
use crate::store::{Changes, Store};

/// Changes that are not on the disk yet. Each command sees the earlier changes.
pub struct Batch<'a> {
    store: &'a mut Store,
    changes: Changes,
}

impl<'a> Batch<'a> {
    pub fn new(store: &'a mut Store) -> Self {
        let changes = Changes::new();
        Self { store, changes }
    }

    /// Executes a request. The caller may send the reply only after `write`. Fails only if the disk
    /// fails.
    pub fn execute(&mut self, request: &[String]) -> io::Result<String> {
        let name = request.first().map(|name| name.to_uppercase());
        Ok(match (name.as_deref(), request) {
            (Some("PING"), [_]) => "+PONG\r\n".into(),
            (Some("SET"), [_, key, value]) => {
                self.changes.insert(key.clone(), Some(value.clone()));
                "+OK\r\n".into()
            }
            (Some("GET"), [_, key]) => bulk(self.get(key)?.as_deref()),
            (Some("DEL"), [_, key]) if self.get(key)?.is_none() => ":0\r\n".into(),
            (Some("DEL"), [_, key]) => {
                self.changes.insert(key.clone(), None);
                ":1\r\n".into()
            }
            (Some("INCR"), [_, key]) => match self.increment(key)? {
                Some(new) => format!(":{new}\r\n"),
                None => "-ERR value is not an integer or out of range\r\n".into(),
            },
            _ => "-ERR unknown command or wrong number of arguments\r\n".into(),
        })
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Stores the changes. Returns when they are on the disk.
    pub fn write(self) -> io::Result<()> {
        self.store.write(self.changes)
    }

    fn get(&self, key: &str) -> io::Result<Option<String>> {
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone()),
            None => self.store.get(key),
        }
    }

    /// Returns `None` if the value is not an integer, or the result would overflow.
    fn increment(&mut self, key: &str) -> io::Result<Option<i64>> {
        let old = self.get(key)?.map_or(Ok(0), |text| text.parse::<i64>());
        let new = old.ok().and_then(|old| old.checked_add(1));
        if let Some(new) = new {
            self.changes.insert(key.to_owned(), Some(new.to_string()));
        }
        Ok(new)
    }
}
