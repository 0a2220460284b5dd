//! Scenarios as text: requests of several connections with their replies.
//!
//! ```text
//! # comment
//! > SET a 1 EX 10      a request of connection 1, in the quoting of redis-cli
//!   +OK                its reply, indented by two spaces; byte strings are quoted, items of arrays are indented further
//! 2> GET a             a request of connection 2, which is opened by its first request
//! lua> return 1        is short for > EVAL "return 1" 0
//! > SCAN $cursor       continues at the cursor of the last unfinished SCAN
//! @ +10001             advances the time by 10001 milliseconds
//! @ sweep              removes expired keys, and prints the number of removed entries and keys
//! @ stored             prints the number of entries in the engine
//! @ close 2            closes connection 2
//! @ password secret    requires this password from the connections that are opened later
//! @ one-line           prints each reply as it is sent, with spaces for its line breaks
//! @ limit 100          limits values to 100 bytes from now on
//! @ batch-limit 1000   limits batches of the engine to 1000 bytes from now on
//! @ reply-limit 1000   limits replies to 1000 bytes from now on
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use commands::clock::StoreTime;
use commands::keyspace;
use resp::{Protocol, Reply, RequestParser};
use storage::{Batch, Engine, Limits};
use test_support::show_reply;

use super::support::{Client, Store};
use crate::ClientOptions;
use crate::clients::tests::without_sockets;

/// Start time of every scenario, in milliseconds since 1970.
const START_MS: u64 = 1_700_000_000_000;

struct World {
    store: Arc<Mutex<Store>>,
    now_ms: u64,
    limits: Limits,
    max_reply_bytes: usize,
    clients: BTreeMap<u64, Client>,
    show: fn(&Reply, Protocol) -> String,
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
        show: show_reply,
        cursor: String::new(),
    };

    // Indented lines are the recorded replies. The actual ones take their place.
    let mut played = String::new();
    for line in script.lines().filter(|line| !line.starts_with("  ")) {
        played += line;
        played.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        played += &match line.strip_prefix("@ ") {
            Some(directive) => world.apply_directive(directive),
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

    fn apply_directive(&mut self, directive: &str) -> String {
        match directive.split_once(' ').unwrap_or((directive, "")) {
            ("sweep", "") => return self.sweep(),
            ("stored", "") => {
                return format!("  {} entries\n", self.store.lock().unwrap().records());
            }
            ("close", id) => drop(self.clients.remove(&id.parse().unwrap())),
            ("password", password) => self.require_password(password),
            ("one-line", "") => self.show = show_in_one_line,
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

    fn require_password(&self, password: &str) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, password).unwrap();

        self.store.lock().unwrap().clients = without_sockets(ClientOptions {
            password_file: Some(file.path().into()),
            ..ClientOptions::default()
        });
    }

    fn sweep(&mut self) -> String {
        let mut batch = Batch::new();
        let data = &self.store.lock().unwrap().data;
        let swept = keyspace::expire_due(data, self.now(), 1000, usize::MAX, &mut batch).unwrap();
        data.write(&batch).unwrap();
        format!("  {} entries, {} keys\n", swept.entries, swept.keys)
    }

    fn request(&mut self, line: &str) -> String {
        let (prompt, request) = line.split_once("> ").unwrap_or_else(|| panic!("{line}"));
        let id = match prompt {
            "" | "lua" => 1,
            number => number.parse().unwrap(),
        };
        let args = match prompt {
            "lua" => vec!["EVAL".into(), request.to_owned().into(), "0".into()],
            _ => parse(&request.replace("$cursor", &self.cursor)),
        };

        self.store.lock().unwrap().now = self.now();
        let client = self
            .clients
            .entry(id)
            .or_insert_with(|| Client::new(&self.store, id));
        client.budget().limits = self.limits;
        client.budget().reply_bytes = self.max_reply_bytes;

        let replies = client.pipeline(vec![args]);
        let mut text: String = replies
            .iter()
            .map(|(reply, protocol)| (self.show)(reply, *protocol))
            .collect();

        // The fields `age` and `idle` of CLIENT INFO depend on the speed of the machine.
        if let Some(start) = text.find(" age=")
            && let Some(end) = text.find(" flags=")
        {
            text.replace_range(start..end, " ...");
        }

        if request.starts_with("SCAN")
            && let Some(cursor) = text.split('"').nth(1).filter(|cursor| *cursor != "0")
        {
            self.cursor = cursor.to_owned();
        }
        if client.pipeline.is_closed() {
            text += "  (closed)\n";
            self.clients.remove(&id);
        }
        text
    }
}

fn show_in_one_line(reply: &Reply, protocol: Protocol) -> String {
    let mut encoded = Vec::new();
    reply.encode(protocol, &mut encoded);

    let text = String::from_utf8_lossy(&encoded);
    format!("  {}\n", text.trim_end().replace("\r\n", " "))
}

/// Splits a request into words, with the quoting rules of redis-cli.
fn parse(request: &str) -> Vec<Bytes> {
    let mut line = BytesMut::from(request.as_bytes());
    line.extend_from_slice(b"\r\n");
    let mut parser = RequestParser::new(resp::Limits::default());
    parser.parse(&mut line).unwrap().unwrap().args
}
