//! Scenarios as text: requests of several connections with their replies.
//!
//! ```text
//! # comment
//! > SET a 1 EX 10      a request of connection 1, in the quoting of redis-cli
//!   +OK                its reply, indented by two spaces; byte strings are quoted, items of arrays are indented further
//! 2> GET a             a request of connection 2, which is opened by its first request
//! > SCAN $cursor       continues at the cursor of the last unfinished SCAN
//! @ +10001             advances the time by 10001 milliseconds
//! @ sweep              removes expired keys, and prints the number of removed entries and keys
//! @ stored             prints the number of entries in the engine
//! @ close 2            closes connection 2
//! @ password secret    requires this password from all clients from now on
//! @ limit 100          limits values to 100 bytes from now on
//! @ batch-limit 1000   limits batches of the engine to 1000 bytes from now on
//! @ reply-limit 1000   limits replies to 1000 bytes from now on
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use commands::clock::StoreTime;
use commands::{Connections, ServerInfo, Session, keyspace};
use resp::{Reply, RequestParser};
use storage::{Batch, Engine, Limits};
use test_support::show_reply;

use crate::support::{Client, Store};

/// Start time of every scenario, in milliseconds since 1970.
const START_MS: u64 = 1_700_000_000_000;

#[derive(Clone, Default)]
pub(crate) struct TestHost {
    pub(crate) password: Option<Vec<u8>>,
}

impl Connections for TestHost {
    fn local_addr(&self, _: &Session) -> Option<std::net::SocketAddr> {
        Some(([10, 0, 0, 1], 4000).into())
    }

    fn requires_password(&self) -> bool {
        self.password.is_some()
    }

    fn is_default_password(&self, password: &[u8]) -> bool {
        self.password.as_deref().is_none_or(|own| own == password)
    }

    fn report_wrong_password(&self, _: &Session) {}

    fn execute(&self, session: &Session, name: (&str, &str), _: &[Bytes]) -> Reply {
        Reply::bulk(format!("{} {} of client {}", name.0, name.1, session.id()))
    }
}

impl ServerInfo for TestHost {
    fn connections(&self) -> &dyn Connections {
        self
    }

    fn info(&self, sections: &[String]) -> String {
        format!("# {}\r\n", sections.join(","))
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        vec![
            ("appendonly", "no".to_owned()),
            ("databases", "1".to_owned()),
            ("save", String::new()),
        ]
    }

    fn version(&self) -> &'static str {
        "7.0.15"
    }
}

struct World {
    store: Arc<Mutex<Store>>,
    now_ms: u64,
    limits: Limits,
    max_reply_bytes: usize,
    clients: BTreeMap<u64, Client>,
    host: TestHost,
    cursor: String,
}

/// Runs a scenario and returns its text with the actual replies.
pub(crate) fn play(script: &str) -> String {
    let mut world = World {
        store: Store::new(),
        now_ms: START_MS,
        limits: Limits::default(),
        max_reply_bytes: usize::MAX,
        clients: BTreeMap::new(),
        host: TestHost::default(),
        cursor: String::new(),
    };
    let mut played = String::new();
    for line in script.lines().filter(|line| !line.starts_with("  ")) {
        played += line;
        played.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        played += &match line.strip_prefix("@ ") {
            Some(directive) => world.direct(directive),
            None => world.request(line),
        };
    }
    played
}

impl World {
    /// Returns a time whose steady time differs from its Unix time, so that a command that confuses
    /// them fails.
    fn now(&self) -> StoreTime {
        StoreTime::at(self.now_ms + 7777).with_unix_ms(self.now_ms)
    }

    fn direct(&mut self, directive: &str) -> String {
        match directive.split_once(' ').unwrap_or((directive, "")) {
            ("sweep", "") => return self.sweep(),
            ("stored", "") => {
                return format!("  {} entries\n", self.store.lock().unwrap().records());
            }
            ("close", id) => drop(self.clients.remove(&id.parse().unwrap())),
            ("password", password) => self.host.password = Some(password.into()),
            ("limit", bytes) => {
                self.limits.value_bytes =
                    bytes.parse::<usize>().unwrap() + keyspace::VALUE_OVERHEAD_BYTES;
            }
            ("batch-limit", bytes) => self.limits.batch_bytes = bytes.parse().unwrap(),
            ("reply-limit", bytes) => self.max_reply_bytes = bytes.parse().unwrap(),
            (advance, "") if advance.starts_with('+') => {
                self.now_ms += advance[1..].parse::<u64>().unwrap();
            }
            _ => panic!("unknown directive {directive}"),
        }
        String::new()
    }

    fn sweep(&mut self) -> String {
        let mut batch = Batch::new();
        let data = &self.store.lock().unwrap().data;
        let swept = keyspace::expire_due(data, self.now(), 1000, usize::MAX, &mut batch).unwrap();
        data.write(&batch).unwrap();
        format!("  {} entries, {} keys\n", swept.entries, swept.keys)
    }

    fn request(&mut self, line: &str) -> String {
        let (id, request) = line.split_once("> ").unwrap_or_else(|| panic!("{line}"));
        let id = if id.is_empty() {
            1
        } else {
            id.parse().unwrap()
        };
        let args = parse(&request.replace("$cursor", &self.cursor));
        self.store.lock().unwrap().now = self.now();
        let client = self
            .clients
            .entry(id)
            .or_insert_with(|| Client::new(&self.store, id));
        client.0.backend_mut().host = self.host.clone();
        client.budget().limits = self.limits;
        client.budget().reply_bytes = self.max_reply_bytes;
        let replies = client.pipeline(vec![args]);
        let mut text: String = replies
            .iter()
            .map(|(reply, protocol)| show_reply(reply, *protocol))
            .collect();
        if request.starts_with("SCAN")
            && let Some(cursor) = text.split('"').nth(1).filter(|cursor| *cursor != "0")
        {
            self.cursor = cursor.to_owned();
        }
        if client.0.is_closed() {
            text += "  (closed)\n";
            self.clients.remove(&id);
        }
        text
    }
}

/// Splits a request into words, with the quoting rules of redis-cli.
fn parse(request: &str) -> Vec<Bytes> {
    let mut line = BytesMut::from(request.as_bytes());
    line.extend_from_slice(b"\r\n");
    let mut parser = RequestParser::new(resp::Limits::default());
    parser.parse(&mut line).unwrap().unwrap().args
}
