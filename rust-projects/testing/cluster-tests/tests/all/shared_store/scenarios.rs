//! Plays all scenarios of the crate `commands` through `kvs-server --store`, and compares the
//! replies byte by byte.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use commands::clock::StoreTime;
use commands::{REDIS_VERSION, keyspace};
use storage::{Batch, Direction, Engine, KeyRange, Reader};
use storage_tikv::TikvEngine;
use test_support::{DEADLINE, Process, free_ports, show_next_reply, until};

use super::{cluster, server_command};
use crate::support::Cluster;

/// Requests for which a scenario contains the placeholder of its fake server, each with a part of
/// the real reply.
const ABOUT_THE_SERVER: [(&str, &str); 5] = [
    ("BGSAVE", "-ERR this server has no data of its own"),
    ("BGSAVE SCHEDULE", "-ERR this server has no data of its own"),
    ("CLIENT INFO", "\"id=1 "),
    ("INFO server", "# Server\\r\\n"),
    ("INFO server CLIENTS", "# Clients\\r\\n"),
];

/// The server and the connections of one scenario.
struct Player<'a> {
    cluster: &'a Cluster,
    engine: &'a TikvEngine,
    /// The server and its port. A change of the settings stops it, and the next request starts it
    /// again.
    server: Option<(Process, u16)>,
    settings: BTreeMap<&'a str, &'a str>,
    /// The connection with the number `n` is at the index `n - 1`.
    connections: Vec<Option<BufReader<TcpStream>>>,
    now_ms: u64,
    cursor: String,
}

impl<'a> Player<'a> {
    fn new(cluster: &'a Cluster, engine: &'a TikvEngine) -> Self {
        let mut batch = Batch::new();
        batch.delete_range(KeyRange::all());
        engine.write(&batch).unwrap();
        let mut player = Self {
            cluster,
            engine,
            server: None,
            settings: BTreeMap::new(),
            connections: Vec::new(),
            now_ms: 0,
            cursor: String::new(),
        };
        player.advance(1_700_000_000_000);
        player
    }

    fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
        let mut options = std::fs::File::options();
        let path = self.cluster.place.path().join("clock");
        let mut clock = options.create(true).append(true).open(path).unwrap();
        let from = self.engine.view().unwrap().timestamp();
        writeln!(clock, "{from} {}", self.now_ms).unwrap();
    }

    /// Returns the port of the server. Starts the server if it does not run.
    fn port(&mut self) -> u16 {
        let start = || {
            let (port, dir) = (free_ports(1).start, self.cluster.place.path());
            let limit = |name| self.settings.get(name).copied().unwrap_or("8000000");
            let mut command = server_command(self.cluster, port);
            command
                .arg(format!("--max-value-bytes={}", limit("limit")))
                .env("TEST_CLOCK", dir.join("clock"))
                .env("TEST_BATCH_BYTES", limit("batch-limit"))
                .env("TEST_REPLY_BYTES", limit("reply-limit"));
            if let Some(password) = self.settings.get("password") {
                let path = dir.join("password");
                std::fs::write(&path, password).unwrap();
                std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
                command.arg("--password-file").arg(path);
            }
            (Process::start(command).unwrap(), port)
        };
        self.server.get_or_insert_with(start).1
    }

    /// Returns a connection. Opens the connections in the order of their numbers, so that these
    /// numbers are also their ids.
    fn connection(&mut self, number: usize) -> &mut BufReader<TcpStream> {
        let port = self.port();
        let open = || {
            let mut stream = until("the server listens", || {
                TcpStream::connect(("127.0.0.1", port)).ok()
            });
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            stream.write_all(b"PING\r\n").unwrap();
            let mut connection = BufReader::new(stream);
            show_next_reply(&mut connection);
            connection
        };
        while self.connections.len() < number {
            self.connections.push(Some(open()));
        }
        self.connections[number - 1].get_or_insert_with(open)
    }

    fn direct(&mut self, directive: &'a str) -> String {
        match directive.split_once(' ').unwrap_or((directive, "")) {
            ("sweep", "") => {
                let (now, mut batch) = (StoreTime::at(self.now_ms), Batch::new());
                let swept =
                    keyspace::expire_due(self.engine, now, 1000, usize::MAX, &mut batch).unwrap();
                self.engine.write(&batch).unwrap();
                return format!("  {} entries, {} keys\n", swept.entries, swept.keys);
            }
            ("stored", "") => {
                let keys = self.engine.scan_keys(&KeyRange::all(), Direction::Forward);
                return format!("  {} entries\n", keys.map(Result::unwrap).count());
            }
            ("close", number) => self.connections[number.parse::<usize>().unwrap() - 1] = None,
            (name @ ("password" | "limit" | "batch-limit" | "reply-limit"), value) => {
                self.settings.insert(name, value);
                (self.server, self.connections) = (None, Vec::new());
            }
            (ms, _) => self.advance(ms.strip_prefix('+').unwrap().parse().unwrap()),
        }
        String::new()
    }

    /// Sends a request, and returns as many replies as `expected` contains.
    fn request(&mut self, number: usize, request: &str, expected: &str) -> String {
        let line = format!("{}\r\n", request.replace("$cursor", &self.cursor));
        let (connection, mut text) = (self.connection(number), String::new());
        connection.get_mut().write_all(line.as_bytes()).unwrap();
        for _ in expected.lines().filter(|line| !line.starts_with("    ")) {
            text += &match connection.fill_buf().unwrap() {
                [] => "  (closed)\n".into(),
                _ => show_next_reply(connection),
            };
        }
        if text.ends_with("(closed)\n") {
            self.connections[number - 1] = None;
        }
        if request.starts_with("SCAN")
            && let Some(next) = text.split('"').nth(1).filter(|next| *next != "0")
        {
            self.cursor = next.to_owned();
        }
        text
    }

    /// Plays one line of a scenario. Returns the output if it differs from `expected`.
    fn play(&mut self, line: &'a str, expected: &str) -> Option<String> {
        if let Some(directive) = line.strip_prefix("@ ") {
            return Some(self.direct(directive)).filter(|output| output != expected);
        }
        let (number, request) = line.split_once("> ").filter(|_| !line.starts_with('#'))?;
        let reply = self.request(number.parse().unwrap_or(1), request, expected);
        let about = ABOUT_THE_SERVER.iter().find(|(known, _)| *known == request);
        let is_right = match about {
            // The first characters show the type of the reply.
            Some((_, part)) => reply.contains(part) && reply[..3] == expected[..3],
            // The slow log of a real server depends on the speed of the machine.
            None if request == "SLOWLOG len" => reply.starts_with("  :"),
            None => reply == self.with_own_settings(request, expected),
        };
        (!is_right).then_some(reply)
    }

    /// Replaces the version, the address and the setting `appendonly` of the scenarios' fake server
    /// by those of the real one.
    fn with_own_settings(&mut self, request: &str, expected: &str) -> String {
        let expected = expected
            .replace("\"7.0.15\"", &format!("\"{REDIS_VERSION}\""))
            .replace("\"appendonly\"\n    \"no\"", "\"appendonly\"\n    \"yes\"");
        if request.starts_with("CLUSTER") || request.starts_with("SENTINEL") {
            expected
                .replace("4000", &self.port().to_string())
                .replace("10.0.0.1", "127.0.0.1")
        } else {
            expected
        }
    }
}

#[test]
fn scenarios_of_commands_get_the_same_replies() {
    let cluster = cluster(1);
    let (engine, mut wrong) = (cluster.engine("shop"), String::new());
    let package = test_support::root().join("rust-projects/lib/redis/commands");
    for (path, text) in test_support::scenarios(package.to_str().unwrap()) {
        let (mut player, mut lines) = (Player::new(&cluster, &engine), text.lines().peekable());
        while let Some(line) = lines.next() {
            let indented = std::iter::from_fn(|| lines.next_if(|line| line.starts_with("  ")));
            let expected: String = indented.flat_map(|line| [line, "\n"]).collect();
            if let Some(output) = player.play(line, &expected) {
                wrong += &format!(
                    "{}: {line}\nexpected\n{expected}got\n{output}",
                    path.display()
                );
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}
