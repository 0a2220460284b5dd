//! The lesson `metrics`: the options, the log and the metrics of the learner's server.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::time::{Duration, Instant};

use simulation::Random;

use super::commit::{PAUSE, start_traced};
use super::running::{bulk, reserve_port};
use super::session::{CLOSED, ERROR, NULL, OK, PONG, Session};
use crate::process::last_lines;
use crate::{Failure, Hint, Process, Rule, StageResult, Status, Stop, Trial};

const TIME_LIMIT: Duration = Duration::from_secs(60);

const ARGUMENTS: Rule = Rule {
    why: "`--help` lists the options, and exits with 0. A wrong argument is named on standard error, with exit code 2.",
    hint: Hint {
        question: "What does your program tell a user who mistypes an option or its value?",
        idea: "Let a library parse the arguments: clap in Rust, argparse in Python. Give each option a type, so that a wrong value is refused before anything runs.",
        solution: ("metrics/rust/src/main.rs", "struct Arguments"),
    },
};

pub(super) fn arguments(trial: &Trial) -> StageResult {
    for (line, code, named) in [
        ("--help", 0, "--addr"),
        ("--help", 0, "--log-level"),
        ("--addr nowhere", 2, "nowhere"),
        ("--addr 127.0.0.1:0 --log-level loud", 2, "loud"),
        ("--addr 127.0.0.1:0 --colour", 2, "--colour"),
    ] {
        let mut command = trial.program.command();
        command.args(line.split(' ')).current_dir(&trial.directory);
        let output = Process::run(&mut command, TIME_LIMIT)?;

        let (stream, text) = match code {
            0 => ("output", &output.stdout),
            _ => ("error", &output.stderr),
        };
        if output.status != Status::Code(code) || !text.contains(named) {
            let program = &trial.program;
            return Err(Stop::from(Failure {
                timeline: Vec::new(),
                commands: vec![format!("timeout 5 {program} {line}; echo \"exit code $?\"")],
                expected: format!("exit code {code}, and `{named}` on standard {stream}"),
                got: format!("{}{}", output.status, last_lines(text, 12, "")),
                why: ARGUMENTS.why.into(),
                hint: ARGUMENTS.hint,
            }));
        }
    }
    Ok(None)
}

const LOG: Rule = Rule {
    why: "the level `info` logs the server's address, and `debug` also that of each client. No level logs keys or values.",
    hint: Hint {
        question: "Which lines does an operator need always, and which only during a search for a bug? Who may read the log?",
        idea: "Call `info!` when the server listens, and `debug!` with the address that `accept` returns. Pass the option to `with_max_level`. Never log a request.",
        solution: ("metrics/rust/src/server.rs", "async fn accept"),
    },
};

pub(super) fn log(trial: &Trial) -> StageResult {
    use InLog::{Absent, Present};

    for (options, server_line, client_line) in [
        (&[][..], Present, Absent),
        (&["--log-level", "debug"], Present, Present),
        (&["--log-level", "error"], Absent, Absent),
    ] {
        let trial = with_options(trial, options);
        let (mut session, client) = Session::start(&trial, &LOG)?;
        session.note(&format!("the options are {options:?}"));
        session.call(client, &["SET", "secret-key", "secret-value"], OK)?;

        let server = format!("127.0.0.1:{}", session.server.port);
        let client = session.address(client)?.to_string();
        expect_in_log(&mut session, "the server's address", &server, server_line)?;
        expect_in_log(&mut session, "the client's address", &client, client_line)?;
        expect_in_log(&mut session, "a key or value", "secret-", Absent)?;
        session.server.kill();
    }
    Ok(None)
}

const COUNTERS: Rule = Rule {
    why: "each answered request counts once, under its command in lower case or under `other`. Each error reply counts too.",
    hint: Hint {
        question: "Which single place in your server sees each request with its reply? How many labels can a client create?",
        idea: "Count after the reply is known. Compare the name with the list of your commands, and use `other` for the rest. Serve the numbers on a second listener.",
        solution: ("metrics/rust/src/metrics.rs", "pub fn count"),
    },
};

pub(super) fn counters(trial: &Trial) -> StageResult {
    // A request, its reply, and its label.
    const CALLS: [(&[&str], &str, &str); 5] = [
        (&["SET", "a", "ten"], OK, "set"),
        (&["get", "b"], NULL, "get"),
        (&["INCR", "a"], ERROR, "incr"),
        (&["PING"], PONG, "ping"),
        (&["FLY"], ERROR, "other"),
    ];

    let page = Page::new(trial)?;
    let (mut session, client) = Session::start(&page.trial, &COUNTERS)?;
    let mut random = Random::new(1);
    let mut counts = [0.0; CALLS.len()];
    for _ in 0..3 {
        for ((words, reply, label), count) in CALLS.iter().zip(&mut counts) {
            for _ in 0..random.between(1, 5) {
                session.call(client, words, reply)?;
                *count += 1.0;
            }
            let name = format!("kvs_requests_total{{command=\"{label}\"}}");
            page.expect(&mut session, &name, *count)?;
        }

        let errors = CALLS
            .iter()
            .zip(counts)
            .filter(|((_, reply, _), _)| *reply == ERROR);
        let errors = errors.map(|(_, count)| count).sum();
        page.expect(&mut session, "kvs_errors_total", errors)?;
    }
    Ok(None)
}

const GAUGE: Rule = Rule {
    why: "`kvs_connections` is the number of connected clients, however the others have left.",
    hint: Hint {
        question: "Through how many `return`s and `?`s can the task of a connection end?",
        idea: "Count outside the function that serves the client: add 1 before the call, and subtract 1 after it, whatever its result.",
        solution: ("metrics/rust/src/server.rs", "async fn serve_counted"),
    },
};

pub(super) fn connections(trial: &Trial) -> StageResult {
    let page = Page::new(trial)?;
    let (mut session, first) = Session::start(&page.trial, &GAUGE)?;
    let clients = session.group(first, 5)?;
    page.expect(&mut session, "kvs_connections", 5.0)?;

    // The last client leaves before its replies, so a write of the server fails.
    let unread = "*1\r\n$4\r\nPING\r\n".repeat(1000);
    let last_bytes = ["", "*2\r\n$3\r\nGE", "*x\r\n", &unread];
    for ((&client, bytes), left) in clients.iter().zip(last_bytes).zip([4.0, 3.0, 2.0, 1.0]) {
        session.send_bytes(client, bytes.as_bytes());
        session.close(client);
        page.expect(&mut session, "kvs_connections", left)?;
    }
    Ok(None)
}

const HISTOGRAM: Rule = Rule {
    why: "`kvs_commit_seconds` measures the write and sync of each batch with changes. In this stage, each sync takes 0.2 s longer.",
    hint: Hint {
        question: "Does your measurement include the sync? What is its unit? Does a batch of reads count?",
        idea: "If the batch has changes, read the clock before and after its write and sync. Observe the difference in seconds. A bucket counts all times up to its bound.",
        solution: ("metrics/rust/src/server.rs", "fn commit"),
    },
};

pub(super) fn histogram(trial: &Trial) -> StageResult {
    let page = Page::new(trial)?;
    let (mut session, clients) = start_traced(&page.trial, &HISTOGRAM, 1)?;
    let start = Instant::now();
    for value in ["1", "2", "3"] {
        session.call(clients[0], &["SET", "a", value], OK)?;
        session.call(clients[0], &["GET", "a"], &bulk(value))?;
    }

    let bucket = |bound| format!("kvs_commit_seconds_bucket{{le=\"{bound}\"}}");
    page.expect(&mut session, "kvs_commit_seconds_count", 3.0)?;
    page.expect(&mut session, &bucket("+Inf"), 3.0)?;
    // Each of the three syncs takes at least 0.2 s.
    let possible = 0.6..=start.elapsed().as_secs_f64();
    page.expect_in(&mut session, "kvs_commit_seconds_sum", &possible)?;
    page.expect(&mut session, &bucket("0.1"), 0.0)?;
    Ok(None)
}

const DISK_ERROR: Rule = Rule {
    why: "if a write fails, the client must not get +OK, and the log must name the cause, also at the level `error`.",
    hint: Hint {
        question: "What do the client and the operator learn when the write of a batch fails?",
        idea: "Release no reply of this batch. Log the error of the operating system with `error!`, and stop: the next start removes the incomplete record.",
        solution: ("metrics/rust/src/main.rs", "fn main"),
    },
};

pub(super) fn disk_error(trial: &Trial) -> StageResult {
    const FILE_SIZE_LIMIT: u64 = 100_000;
    // Without this option, a write beyond the limit would kill the server instead of failing.
    const IGNORE: &str = "--ignore-signal=XFSZ";

    let trial = with_options(trial, &["--log-level", "error"]);
    let mut env = Command::new("env");
    let server = trial.program.command();
    env.arg(IGNORE).arg(server.get_program());
    env.args(server.get_args());
    let env = trial.program.with_environment(env);
    let prefix = format!("env {IGNORE} ");

    let (mut session, client) = Session::start_with(&trial, &DISK_ERROR, env, &prefix)?;
    session.call(client, &["SET", "a", "1"], OK)?;

    session.limit_file_size(FILE_SIZE_LIMIT)?;
    session.send(client, &["SET", "a", &"x".repeat(1_000_000)]);
    session.expect_one_of(client, &[ERROR, CLOSED])?;
    expect_in_log(&mut session, "the cause", "file too large", InLog::Present)?;

    let (mut session, client) = session.restart()?;
    session.call(client, &["GET", "a"], &bulk("1"))?;
    Ok(None)
}

fn with_options(trial: &Trial, options: &[&str]) -> Trial {
    Trial {
        program: trial.program.with_arguments(options),
        directory: trial.directory.clone(),
        seeds: trial.seeds,
    }
}

/// Repeats `check` until it passes, because a server may log and count after its reply. `check`
/// returns what it got instead of `expected`.
fn eventually(
    session: &mut Session<'_>,
    expected: &str,
    check: impl Fn() -> Result<(), String>,
) -> StageResult<()> {
    for _ in 0..25 {
        session.server.settle();
        if check().is_ok() {
            return Ok(());
        }
        std::thread::sleep(PAUSE);
    }

    session.settle();
    check().map_err(|got| session.fail(expected, &got))
}

#[derive(Clone, Copy, PartialEq)]
enum InLog {
    Present,
    Absent,
}

/// Checks whether the output of the server contains `text`, which must be in lower case.
fn expect_in_log(
    session: &mut Session<'_>,
    name: &str,
    text: &str,
    wanted: InLog,
) -> StageResult<()> {
    let is_wanted = wanted == InLog::Present;
    let path = session.trial.directory.join("output");
    let article = if is_wanted { "a" } else { "no" };
    let expected = format!("{article} line in the log with {name}, `{text}`");
    eventually(session, &expected, || {
        let log = fs::read(&path).map_err(|error| error.to_string())?;
        let log = String::from_utf8_lossy(&log);
        if log.to_lowercase().contains(text) == is_wanted {
            return Ok(());
        }
        Err(format!(
            "{} lines{}",
            log.lines().count(),
            last_lines(&log, 6, "")
        ))
    })
}

/// The page with the metrics of a server.
struct Page {
    /// A trial whose program has the option `--metrics-addr`.
    trial: Trial,
    address: String,
    _reservation: UnixListener,
}

impl Page {
    fn new(trial: &Trial) -> io::Result<Self> {
        let (port, _reservation) = reserve_port()?;
        let address = format!("127.0.0.1:{port}");
        Ok(Self {
            trial: with_options(trial, &["--metrics-addr", &address]),
            address,
            _reservation,
        })
    }

    fn expect(&self, session: &mut Session<'_>, name: &str, value: f64) -> StageResult<()> {
        self.expect_in(session, name, &(value..=value))
    }

    fn expect_in(
        &self,
        session: &mut Session<'_>,
        name: &str,
        values: &RangeInclusive<f64>,
    ) -> StageResult<()> {
        let url = format!("http://{}/metrics", self.address);
        let low = values.start();
        let high = values.end();
        let mut expected = format!("{name} {low}");
        if low < high {
            expected += &format!(" to {high:.2}");
        }

        session.add_command(&format!(
            "sleep 0.1; curl -sS --noproxy '*' {url} | grep -F '{name}'"
        ));
        eventually(session, &expected, || {
            let page = self.read().map_err(|error| format!("{url}: {error}"))?;
            let prefix = format!("{name} ");
            let Some(value) = page.lines().find_map(|line| line.strip_prefix(&prefix)) else {
                let lines = page.lines().filter(|line| !line.starts_with('#'));
                let lines = Vec::from_iter(lines).join("\n");
                return Err(format!("no such line in:{}", last_lines(&lines, 20, "")));
            };
            match value.parse() {
                Ok(number) if values.contains(&number) => Ok(()),
                _ => Err(format!("{name} {value}")),
            }
        })
    }

    /// Returns the body of the page. With HTTP/1.0, it ends with the connection.
    fn read(&self) -> io::Result<String> {
        let mut stream = TcpStream::connect(&self.address)?;
        let mut reply = String::new();
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.take(1 << 20).read_to_string(&mut reply)?;

        match reply.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.into()),
            _ => Err(io::Error::other(format!(
                "not an HTTP reply with status 200: {reply:.80}"
            ))),
        }
    }
}
