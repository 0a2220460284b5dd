//! Checks that long reads are atomic and linearizable while clients write and servers are killed.
//!
//! The keys `first` and `last` form one register, because each write sets both. A long read gets
//! `first`, exceeds the short budget, and then gets `last`.

use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

use executor::Budget;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::{Client, Reply};
use simulation::history::{self, Call, Operation, Response, Verdict};
use test_support::{Cluster, Process, ask, connect, free_addrs, number, size, wait_until};

const CLIENTS: usize = 6;
/// Number of recorded calls between two kills.
const ROUND_CALLS: usize = 100;
/// Maximum number of states that the search for a linearization visits.
const MAX_STATES: usize = 1_000_000;

const SCRIPT: &str = "EVAL_RO return{redis.call('get','first'),redis.call('bitpos','large',1),redis.call('get','last')} 0";
/// The commands of each kind of read. The last reply begins and ends with the register's value.
const READS: [&[&str]; 5] = [
    &["MGET first last"],
    &["MGET first large last"],
    &["MULTI", "GET first", "BITPOS large 1", "GET last", "EXEC"],
    &[
        "WATCH large",
        "MULTI",
        "GET first",
        "GET large",
        "GET last",
        "EXEC",
    ],
    &[SCRIPT],
];

#[test]
fn long_reads_of_a_server_are_linearizable() {
    let dir = tempfile::tempdir().unwrap();
    let [addr, _] = free_addrs(1)[0];
    let mut command = Command::new(env!("CARGO_BIN_EXE_test-server"));
    command.arg("--data-dir").arg(dir.path());
    command.args(["--threads=2", &format!("--addr={addr}")]);
    command.stdin(Stdio::piped());
    let mut server = Process::start(command).unwrap();

    check_history(&[addr.port()], |_| {
        server.kill();
        server.restart().unwrap();
    });
}

#[test]
fn long_reads_of_a_cluster_are_linearizable() {
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_test-node"), 3, 3);
    cluster.start_all("");

    check_history(&[1, 2, 3].map(|id| cluster.port(id)), |round| {
        let id = round % 3 + 1;
        cluster.kill(id);
        cluster.restart(id);
    });
}

/// Runs clients against `ports`, and calls `kill_and_restart` with the number of each round.
fn check_history(ports: &[u16], mut kill_and_restart: impl FnMut(usize)) {
    let large = "\0".repeat(Budget::SHORT_BYTES + 1);
    for &port in ports {
        ask(port, &["SET", "large", &large]);
    }

    let history = &History::default();
    thread::scope(|scope| {
        // Dropping the sender stops the clients, also after a panic.
        let (_running, stopped) = tokio::sync::watch::channel(());
        let clients = Vec::from_iter((0..CLIENTS).map(|client| {
            let stopped = stopped.clone();
            let port = ports[client % ports.len()];
            let rng = SmallRng::seed_from_u64(client as u64);
            scope.spawn(move || history.run_client(port, rng, || stopped.has_changed().is_ok()))
        }));

        let run_round = || {
            let goal = history.len() + ROUND_CALLS;
            wait_until("the clients make progress", || {
                assert!(!clients.iter().any(thread::ScopedJoinHandle::is_finished));
                history.len() >= goal
            });
        };
        run_round();
        for round in 0..size(3, 30) {
            kill_and_restart(round);
            run_round();
        }
    });

    let calls = history.calls.lock().unwrap();
    assert_eq!(
        history::search(&calls, MAX_STATES),
        Verdict::Linearizable,
        "{calls:?}"
    );
}

#[derive(Default)]
struct History {
    /// A logical clock that orders all calls and replies.
    clock: AtomicU64,
    calls: Mutex<Vec<Call>>,
}

impl History {
    fn len(&self) -> usize {
        self.calls.lock().unwrap().len()
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst)
    }

    fn run_client(&self, port: u16, mut rng: SmallRng, is_running: impl Fn() -> bool) {
        while is_running() {
            // Wait for a leader, because each failed write enlarges the search.
            ask(port, &["GET", "first"]);
            let mut client = connect(port);
            while is_running() && self.record_call(&mut client, &mut rng) {}
        }
    }

    /// Sends a random write or read. Returns false if it has failed.
    fn record_call(&self, client: &mut Client<TcpStream>, rng: &mut SmallRng) -> bool {
        let called = self.tick();
        let (operation, response) = if rng.random_ratio(1, 3) {
            let reply = send(client, &[&format!("MSET first {called} last {called}")]);
            (
                Operation::Set(called.cast_signed()),
                reply.map(|_| Response::Done),
            )
        } else {
            let commands = READS[rng.random_range(0..READS.len())];
            let Some(Reply::Array(items)) = send(client, commands) else {
                return false;
            };
            assert_eq!(items.first(), items.last(), "{commands:?} is not atomic");
            let value = (items[0] != Reply::Null).then(|| number(&items[0]));
            (Operation::Get, Some(Response::Value(value)))
        };

        let returned = response.map(|response| (self.tick(), response));
        self.calls.lock().unwrap().push(Call {
            operation,
            called,
            returned,
        });
        returned.is_some()
    }
}

/// Returns the reply to the last of `commands`; `None` after a failure that a kill explains.
fn send(client: &mut Client<TcpStream>, commands: &[&str]) -> Option<Reply> {
    let mut last = None;
    for command in commands {
        let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
        match client.call(&words).ok()? {
            Reply::Error(text) => {
                let codes = ["BUSY", "CLUSTERDOWN", "LOADING", "UNKNOWN"];
                assert!(
                    codes.iter().any(|code| text.starts_with(code)),
                    "{command}: {text}"
                );
                return None;
            }
            reply => last = Some(reply),
        }
    }
    last
}
