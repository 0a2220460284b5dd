//! Redis clients that send random operations, and record their outcomes.

use std::collections::{BTreeMap, HashSet};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rand::random_range;
use resp::{Client, Reply};
use test_support::{DEADLINE, ask, connect, number, poll, until};

use crate::failure;
use crate::history::{self, ACCOUNTS, COUNTERS, Data, Event, Failure, Operation, WATCHED_COUNTER};

/// Size of the sorted set `ranking`, which is stored as many records.
const MEMBERS: i64 = 500;

/// A transfer whose keys are not declared, so that the server first guesses that they are absent.
const TRANSFER_SCRIPT: &str =
    "redis.call('DECR',ARGV[1]);redis.call('INCR',ARGV[2]);redis.call('RPUSH',ARGV[3],ARGV[4])";

type Connection = Client<TcpStream>;

pub(crate) struct Workload {
    pub(crate) ports: [u16; 2],
    clients: usize,
    clock: AtomicU64,
    events: Mutex<Vec<Event>>,
}

impl Workload {
    /// Writes the initial data.
    pub(crate) fn prepare(ports: [u16; 2], clients: u16) -> Self {
        let accounts = numbered(" account", ACCOUNTS, " 0");
        let counters = numbered(" counter", COUNTERS, " 0");
        let members = String::from_iter((0..MEMBERS).map(|member| format!(" {member} {member}")));
        // The key `middle` lets the nemesis separate the lists `finished` and `queue`.
        for request in [
            format!("MSET middle 0{accounts}{counters}"),
            format!("ZADD ranking{members}"),
        ] {
            ask(ports[0], &Vec::from_iter(request.split(' ')));
        }
        Self {
            ports,
            clients: clients.into(),
            clock: AtomicU64::new(1),
            events: Mutex::default(),
        }
    }

    /// Runs the clients until `faults` returns or panics.
    pub(crate) fn run_during<T>(&self, faults: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            let running = Arc::new(());
            for client in 0..self.clients {
                let running = Arc::downgrade(&running);
                scope.spawn(move || self.run_client(client, || running.strong_count() > 0));
            }
            faults()
        })
    }

    /// Waits until each kind of operation has succeeded once more. Fails at once after an invalid
    /// reply, because damaged data can keep an operation from ever succeeding again.
    pub(crate) fn await_each_operation(&self) -> test_support::Result<()> {
        let mut seen = self.events().len();
        let mut kinds = HashSet::new();
        let done = poll(DEADLINE, || {
            let events = self.events();
            for event in &events[seen..] {
                match event.outcome {
                    Ok(_) => _ = kinds.insert(event.operation.kind()),
                    Err(Failure::Invalid(_)) => {
                        return Some(Err(failure("stopped after an invalid reply")));
                    }
                    Err(_) => {}
                }
            }

            seen = events.len();
            (kinds.len() == Operation::KINDS).then_some(Ok(()))
        });
        done.unwrap_or_else(|| {
            Err(failure(format!(
                "only these operations succeeded within {DEADLINE:?}: {kinds:?}"
            )))
        })
    }

    /// Prints the number of operations by outcome, and describes the violations in the history.
    pub(crate) fn check(&self) -> Vec<String> {
        let events = self.events();
        let mut counts = BTreeMap::<_, BTreeMap<_, u64>>::new();
        for event in events.iter() {
            let outcome = match event.outcome {
                Ok(_) => "acknowledged",
                Err(Failure::Rejected(reason)) => reason,
                Err(Failure::Unknown) => "unknown",
                Err(Failure::Invalid(_)) => "invalid",
            };
            *counts
                .entry(event.operation.kind())
                .or_default()
                .entry(outcome)
                .or_default() += 1;
        }
        for (kind, outcomes) in counts {
            let outcomes = Vec::from_iter(
                outcomes
                    .iter()
                    .map(|(name, count)| format!("{count} {name}")),
            );
            println!("{kind}: {}", outcomes.join(", "));
        }

        history::check(
            &events,
            &until("the final data is read", || self.read_data()),
        )
    }

    fn run_client(&self, client: usize, is_running: impl Fn() -> bool) {
        let port = self.ports[client % 2];
        let mut connection = None;
        while is_running() {
            let open = connection.get_or_insert_with(|| connect(port));
            let operation = random_operation();
            let called = self.clock.fetch_add(1, SeqCst);
            let outcome = execute(open, operation, client, called);
            let returned = self.clock.fetch_add(1, SeqCst);

            // A failure can leave the connection closed, or with a watched key.
            if outcome.is_err() {
                connection = None;
            }
            self.events().push(Event {
                operation,
                called,
                returned,
                outcome,
            });
        }
    }

    fn read_data(&self) -> Option<Data> {
        let mut requests = vec![
            format!("MGET{}", numbered(" account", ACCOUNTS, "")),
            format!("MGET{}", numbered(" counter", COUNTERS, "")),
            "LRANGE finished 0 -1".into(),
            "LRANGE queue 0 -1".into(),
        ];
        requests.extend((0..self.clients).map(|client| format!("LRANGE receipts{client} 0 -1")));
        let replies = transact(&mut connect(self.ports[0]), &requests).ok()?;

        let mut lists = replies.iter().map(numbers);
        Some(Data {
            accounts: lists.next()?,
            counters: lists.next()?,
            finished: lists.next()?,
            queue: lists.next()?,
            receipts: lists.flatten().collect(),
        })
    }

    fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn random_operation() -> Operation {
    match random_range(0..14) {
        0..3 => Operation::Transfer {
            from: random_range(0..ACCOUNTS),
            to: random_range(0..ACCOUNTS),
        },
        3..7 => Operation::Increment {
            counter: random_range(0..COUNTERS),
        },
        7..9 => Operation::Push,
        9..11 => Operation::Pop,
        11 => Operation::Audit,
        12 => Operation::Rescore,
        _ => Operation::Scan,
    }
}

fn execute(
    connection: &mut Connection,
    operation: Operation,
    client: usize,
    id: u64,
) -> Result<i64, Failure> {
    let receipt = format!("RPUSH receipts{client} {id}");
    match operation {
        Operation::Transfer { from, to } if from % 2 == 0 => {
            let arguments = format!("account{from} account{to} receipts{client} {id}");
            call(connection, &format!("EVAL {TRANSFER_SCRIPT} 0 {arguments}")).map(|_| 0)
        }
        Operation::Transfer { from, to } => {
            let requests = [
                format!("DECR account{from}"),
                format!("INCR account{to}"),
                receipt,
            ];
            transact(connection, &requests).map(|_| 0)
        }
        Operation::Audit => {
            let request = format!("MGET{}", numbered(" account", ACCOUNTS, ""));
            Ok(numbers(&call(connection, &request)?).iter().sum())
        }
        Operation::Increment {
            counter: WATCHED_COUNTER,
        } => {
            let key = format!("counter{WATCHED_COUNTER}");
            call(connection, &format!("WATCH {key}"))?;
            let value = number(&call(connection, &format!("GET {key}"))?) + 1;
            transact(connection, &[format!("SET {key} {value}")]).map(|_| value)
        }
        Operation::Increment { counter } => Ok(number(&call(
            connection,
            &format!("INCR counter{counter}"),
        )?)),
        Operation::Push => call(connection, &format!("RPUSH queue {id}")).map(|_| 0),
        Operation::Pop => match call(connection, "LMOVE queue finished LEFT RIGHT")? {
            Reply::Null => Err(Failure::Rejected("empty")),
            item => Ok(number(&item)),
        },
        Operation::Rescore => {
            let [score, member] = [(); 2].map(|()| random_range(0..MEMBERS));
            transact(
                connection,
                &[format!("ZADD ranking {score} {member}"), receipt],
            )
            .map(|_| 0)
        }
        Operation::Scan => {
            let requests = ["ZRANGE", "ZREVRANGE"].map(|name| format!("{name} ranking 0 -1"));
            let scans = transact(connection, &requests)?;
            history::check_scans(numbers(&scans[0]), &numbers(&scans[1]), MEMBERS).map(|()| 0)
        }
    }
}

fn transact(connection: &mut Connection, requests: &[String]) -> Result<Vec<Reply>, Failure> {
    call(connection, "MULTI")?;
    for request in requests {
        call(connection, request)?;
    }
    match call(connection, "EXEC")? {
        Reply::Array(replies) if !replies.iter().any(|it| matches!(it, Reply::Error(_))) => {
            Ok(replies)
        }
        Reply::Null | Reply::NullArray => Err(Failure::Rejected("aborted")),
        other => Err(Failure::Invalid(format!("{other:?}"))),
    }
}

fn call(connection: &mut Connection, request: &str) -> Result<Reply, Failure> {
    match connection.call(&Vec::from_iter(request.split(' ').map(str::as_bytes))) {
        Ok(Reply::Error(text)) => Err(match text.split(' ').next() {
            Some("BUSY") => Failure::Rejected("BUSY"),
            Some("CLUSTERDOWN") => Failure::Rejected("CLUSTERDOWN"),
            Some("UNKNOWN") => Failure::Unknown,
            // Several outages in a row can use up the time of a long read.
            _ if text.contains("would read for more than") => Failure::Rejected("timeout"),
            _ => Failure::Invalid(text.to_string()),
        }),
        Ok(reply) => Ok(reply),
        Err(_) => Err(Failure::Unknown),
    }
}

fn numbers(reply: &Reply) -> Vec<i64> {
    match reply {
        Reply::Array(items) => items.iter().map(number).collect(),
        other => panic!("{other:?} is not an array"),
    }
}

/// Concatenates the numbers below `count`, each between `prefix` and `suffix`.
fn numbered(prefix: &str, count: usize, suffix: &str) -> String {
    (0..count)
        .map(|index| format!("{prefix}{index}{suffix}"))
        .collect()
}
