//! Plays the scenarios of the crate `commands` on every backend, and compares the replies byte by
//! byte.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use commands::clock::StoreTime;
use commands::keyspace;
use commands::keyspace::namespace;
use resp::Reply;
use storage::{Batch, Direction, Engine, KeyRange, Reader};
use storage_tikv::TikvEngine;
use test_support::{DEADLINE, Process, call, connect, free_ports, leader, show_next_reply, until};

use super::{changing_regions, pipeline};
use crate::support::TikvCluster;

const START_MS: u64 = 1_700_000_000_000;

/// Requests whose replies describe the server, each with a part of every real reply.
const ABOUT_THE_SERVER: [(&str, &str); 11] = [
    ("SAVE", ""),
    ("BGSAVE", ""),
    ("BGSAVE SCHEDULE", ""),
    ("CLIENT INFO", "id="),
    ("INFO server", "# Server\\r\\n"),
    ("INFO server CLIENTS", "# Clients\\r\\n"),
    ("LASTSAVE", "  :"),
    ("SLOWLOG len", "  :"),
    ("WAIT 0 0", "  :"),
    ("WAITAOF 1 0 0", ":1"),
    ("ATTEST GET key", "-ERR"),
];

enum Backend {
    Local,
    /// A follower among three nodes, so that all writes are forwarded.
    Raft,
    Tikv(TikvEngine),
}

impl Backend {
    /// Only `--store` lets a test set small limits and decide when expired keys are removed. A
    /// cluster has more servers to list, and would need a restart for a password.
    fn skipped_files(&self) -> &[&str] {
        match self {
            Self::Local => &["limits.txt", "sweep.txt"],
            Self::Raft => &["limits.txt", "sweep.txt", "failover.txt", "password.txt"],
            Self::Tikv(_) => &[],
        }
    }
}

/// The server and the connections of one scenario.
struct Player<'a> {
    cluster: &'a TikvCluster,
    backend: &'a Backend,
    /// `kvs-server` and its port. A change of the settings stops it, and the next request starts
    /// it again.
    server: Option<(Process, u16)>,
    settings: BTreeMap<&'a str, &'a str>,
    connections: BTreeMap<usize, BufReader<TcpStream>>,
    now_ms: u64,
    cursor: String,
}

fn append_line(cluster: &TikvCluster, file: &str, line: impl std::fmt::Display) {
    let path = cluster.nodes.path().join(file);
    let file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(path);
    writeln!(file.unwrap(), "{line}").unwrap();
}

impl<'a> Player<'a> {
    fn new(cluster: &'a TikvCluster, backend: &'a Backend) -> Self {
        match backend {
            // The directory does not exist before the first scenario.
            Backend::Local => drop(std::fs::remove_dir_all(cluster.nodes.data_dir(1))),
            Backend::Raft => assert_eq!(cluster.nodes.ask(1, &["FLUSHALL"]), Reply::OK),
            Backend::Tikv(engine) => engine
                .write(Batch::new().delete_range(KeyRange::all()))
                .unwrap(),
        }

        let mut player = Self {
            cluster,
            backend,
            server: None,
            settings: BTreeMap::new(),
            connections: BTreeMap::new(),
            now_ms: 0,
            cursor: String::new(),
        };
        player.advance_clock(START_MS);
        player
    }

    fn advance_clock(&mut self, ms: u64) {
        self.now_ms += ms;
        if let Backend::Tikv(engine) = self.backend {
            let from = engine.view().unwrap().timestamp();
            append_line(self.cluster, "clock", format!("{from} {}", self.now_ms));
        } else {
            append_line(self.cluster, "fixed-clock", self.now_ms);
        }
    }

    /// Returns the port of the server. Starts `kvs-server` if it does not run.
    fn port(&mut self) -> u16 {
        let nodes = &self.cluster.nodes;
        if let Backend::Raft = self.backend {
            return nodes.port(leader(nodes.port(1)) % 3 + 1);
        }
        let start = || {
            let port = free_ports(1).start;
            let dir = nodes.path();
            let limit = |name| self.settings.get(name).copied().unwrap_or("8000000");
            let mut command = Command::new(env!("CARGO_BIN_EXE_test-server"));
            command
                .arg(format!("--addr=127.0.0.1:{port}"))
                .stdin(Stdio::piped());
            if let Backend::Local = self.backend {
                command
                    .arg("--max-client-memory-mib=64")
                    .arg(format!("--data-dir={}", nodes.data_dir(1).display()));
            } else {
                command
                    .arg(format!("--store={}", self.cluster.address("shop")))
                    .arg(format!("--max-value-bytes={}", limit("limit")))
                    .env("TEST_CLOCK", dir.join("clock"))
                    .env("TEST_BATCH_BYTES", limit("batch-limit"))
                    .env("TEST_REPLY_BYTES", limit("reply-limit"));
            }

            if let Some(password) = self.settings.get("password") {
                let path = dir.join("password");
                std::fs::write(&path, password).unwrap();
                std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
                command.arg("--password-file").arg(path);
            }

            let process = Process::start(command).unwrap();
            let mut client = connect(port);
            if let Some(password) = self.settings.get("password") {
                call(&mut client, &["AUTH", password]);
            }
            until("the server has loaded its data", || {
                matches!(client.call(&[b"DBSIZE"]), Ok(Reply::Integer(_))).then_some(())
            });
            (process, port)
        };
        self.server.get_or_insert_with(start).1
    }

    fn connection(&mut self, number: usize) -> &mut BufReader<TcpStream> {
        if !self.connections.contains_key(&number) {
            let stream = TcpStream::connect(("127.0.0.1", self.port())).unwrap();
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            self.connections.insert(number, BufReader::new(stream));
        }
        self.connections.get_mut(&number).unwrap()
    }

    /// Executes a directive. Returns its output, if it has any on this backend.
    fn run_directive(&mut self, directive: &'a str) -> Option<String> {
        let (name, value) = directive.split_once(' ').unwrap_or((directive, ""));
        match (name, self.backend) {
            ("sweep", Backend::Tikv(engine)) => {
                let now = StoreTime::at(self.now_ms);
                let mut batch = Batch::new();
                let swept =
                    keyspace::expire_due(engine, now, 1000, usize::MAX, &mut batch).unwrap();
                engine.write(&batch).unwrap();
                return Some(format!(
                    "  {} entries, {} keys\n",
                    swept.entries, swept.keys
                ));
            }
            ("stored", Backend::Tikv(engine)) => {
                let keys = engine.scan_keys(&KeyRange::all(), Direction::Forward);
                let data = keys
                    .map(Result::unwrap)
                    .filter(|key| key != namespace::FORMAT_KEY);
                return Some(format!("  {} entries\n", data.count()));
            }
            ("sweep" | "stored", _) => {}
            ("close", _) => drop(self.connections.remove(&value.parse().unwrap())),
            ("password" | "limit" | "batch-limit" | "reply-limit", _) => {
                self.settings.insert(name, value);
                self.server = None;
                self.connections.clear();
            }
            (ms, _) => self.advance_clock(ms.strip_prefix('+').unwrap().parse().unwrap()),
        }
        None
    }

    /// Sends a request, and returns as many replies as `expected` contains.
    fn request(&mut self, number: usize, request: &str, expected: &str) -> String {
        let line = format!("{}\r\n", request.replace("$cursor", &self.cursor));
        let connection = self.connection(number);
        let mut text = String::new();
        connection.get_mut().write_all(line.as_bytes()).unwrap();

        // Each reply has one line with an indent of two spaces. Deeper lines are its items.
        for _ in expected.lines().filter(|line| !line.starts_with("    ")) {
            text += &match connection.fill_buf().unwrap() {
                [] => "  (closed)\n".into(),
                _ => show_next_reply(connection),
            };
        }

        if text.ends_with("(closed)\n") {
            self.connections.remove(&number);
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
            return self
                .run_directive(directive)
                .filter(|output| output != expected);
        }
        let (number, request) = line.split_once("> ").filter(|_| !line.starts_with('#'))?;
        let reply = self.request(number.parse().unwrap_or(1), request, expected);
        let about = ABOUT_THE_SERVER.iter().find(|(known, _)| *known == request);
        let is_right = match about {
            Some((_, part)) => reply.contains(part),
            None if request.eq_ignore_ascii_case("CLIENT ID") => reply[..3] == expected[..3],
            None => without_id(&reply) == without_id(&with_own_settings(expected)),
        };
        (!is_right).then_some(reply)
    }
}

/// Replaces the setting `appendonly` of the scenarios' fake server by that of the real one.
fn with_own_settings(expected: &str) -> String {
    expected.replace("\"appendonly\"\n    \"no\"", "\"appendonly\"\n    \"yes\"")
}

/// Removes the id of the connection from a reply to HELLO.
fn without_id(reply: &str) -> [&str; 2] {
    let (before, after) = reply.split_once("\"id\"\n").unwrap_or((reply, ""));
    [before, after.trim_start_matches(|letter| letter != '\n')]
}

fn play_all(cluster: &TikvCluster, backend: &Backend) {
    let mut wrong = String::new();
    let package = test_support::root().join("rust-projects/lib/redis/commands");
    for (path, text) in test_support::scenarios(package.to_str().unwrap()) {
        if backend
            .skipped_files()
            .iter()
            .any(|name| path.ends_with(name))
        {
            continue;
        }
        let mut player = Player::new(cluster, backend);
        let mut lines = text.lines().peekable();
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
    panicking_request_changes_nothing(Player::new(cluster, backend).port());
    transfer_above_the_budget_changes_nothing(Player::new(cluster, backend));
}

fn panicking_request_changes_nothing(port: u16) {
    let client = &mut connect(port);
    let script = "redis.call('INCR','n');redis.pcall('GET','panic')";
    for commands in [
        &["GET panic"][..],
        &["INCR panic"],
        &["MULTI", "INCR n", "GET panic", "EXEC"],
        &[&format!("EVAL {script} 0")],
        &["EVAL_RO return(redis.call('GET','panic')) 0"],
    ] {
        let reply = pipeline(client, commands).unwrap();
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with("ERR internal error")),
            "{commands:?}: {reply:?}"
        );
    }

    // The neighbours in a pipeline share the transaction, and take effect.
    let increment = "EVAL return(redis.call('INCR','n')) 0";
    let reply = pipeline(client, &["INCR n", "INCR panic", increment]);
    assert_eq!(reply, Some(Reply::Integer(2)));
}

fn transfer_above_the_budget_changes_nothing(mut player: Player<'_>) {
    let mut client = connect(player.port());
    for (setting, limit, option, work) in [
        (
            "maxmemory",
            "256mb",
            "Work in batches",
            "EVAL return(string.rep(string.rep('x',2^12),2^15)) 0",
        ),
        (
            "max-script-time-ms",
            "500",
            "--max-script-time-ms",
            "EVAL while(true)do\nend 0",
        ),
    ] {
        // With `--store`, only the option sets the memory budget.
        if setting == "maxmemory" && matches!(player.backend, Backend::Tikv(_)) {
            continue;
        }

        let lowered = call(&mut client, &["CONFIG", "SET", setting, limit]);
        assert_eq!(lowered, Reply::OK);

        let commands = ["MULTI", "DECR from", work, "INCR to", "EXEC"];
        let reply = pipeline(&mut client, &commands).unwrap();
        assert!(
            matches!(&reply, Reply::Error(text) if text.contains(option)),
            "{reply:?}"
        );
        assert_eq!(
            call(&mut client, &["EXISTS", "from", "to"]),
            Reply::Integer(0)
        );
    }
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the test clock")]
fn local_backend_gives_the_expected_replies() {
    play_all(&TikvCluster::reserve(1), &Backend::Local);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the test clock")]
fn raft_backend_gives_the_expected_replies() {
    let mut cluster = TikvCluster::reserve(3);
    append_line(&cluster, "fixed-clock", START_MS);
    (1..=3).for_each(|id| cluster.run(id));
    for id in 1..=3 {
        leader(cluster.nodes.port(id));
    }
    play_all(&cluster, &Backend::Raft);
}

#[test]
fn tikv_backend_gives_the_expected_replies() {
    let cluster = TikvCluster::start_with(1, changing_regions());
    play_all(&cluster, &Backend::Tikv(cluster.engine("shop")));
}

/// Uses a node with `--imitate-tikv`, or a real cluster.
#[test]
fn any_tikv_gives_the_expected_replies() {
    let cluster = TikvCluster::any_tikv(vec!["--split-at=keyproof/shop%00rb".into()]);
    play_all(&cluster, &Backend::Tikv(cluster.engine("shop")));
}
