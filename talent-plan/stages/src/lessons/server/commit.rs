//! Milestone 5: many clients, and syncs that they share.

use std::fs;
use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};

use super::running::bulk;
use super::session::{Client, ERROR, NULL, OK, PONG, Session};
use super::trace::{CALLS, Call, Trace};
use crate::{Hint, Rule, StageResult, Stop, Trial, quote, strace};

/// Makes each sync take 200 ms longer. Then requests arrive during a sync, whatever the speed of
/// the disk.
const SLOW_SYNCS: &str = "inject=fsync,fdatasync,sync,syncfs:delay_enter=200000";

/// Limits Tokio to one worker thread. Otherwise the other workers would hide that one is blocked.
const ONE_WORKER: &str = "TOKIO_WORKER_THREADS=1";

/// A part of the time of a slow sync.
pub(super) const PAUSE: Duration = Duration::from_millis(40);

const INCR: Rule = Rule {
    why: "INCR adds 1 to the value, stores the result as text, and replies with it as an integer.\nA missing key counts as 0. If the value is not an integer, INCR replies with an error.",
    hint: Hint {
        question: "What does your INCR do if the key is missing, and what if its value is not a number?",
        idea: "Get the value, or use 0. Parse it, and reply with an error if that fails. Add 1, set the key, and reply with a colon and the number.",
        solution: ("5/rust/src/commands.rs", "fn increment("),
    },
};

pub(super) fn incr(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &INCR)?;
    session.call(client, &["INCR", "a"], ":1\r\n")?;
    session.call(client, &["INCR", "a"], ":2\r\n")?;
    session.call(client, &["GET", "a"], &bulk("2"))?;

    session.call(client, &["SET", "a", "-10"], OK)?;
    session.call(client, &["INCR", "a"], ":-9\r\n")?;

    for value in ["ten", ""] {
        session.call(client, &["SET", "a", value], OK)?;
        session.call(client, &["INCR", "a"], ERROR)?;
        session.call(client, &["GET", "a"], &bulk(value))?;
    }
    Ok(None)
}

const MANY_CONNECTIONS: Rule = Rule {
    why: "the server must serve a new client while up to 1,000 others are connected, and keep their connections open.",
    hint: Hint {
        question: "What does an idle connection occupy in your server, and how many of these exist?",
        idea: "A pool with a fixed number of threads is full after as many connections. Give each connection its own task or thread. A task of an event loop needs much less memory.",
        solution: ("5/rust/src/server.rs", "fn serve("),
    },
};

const EXACT: Rule = Rule {
    why: "64 clients send INCR at the same time. Each must get a different number, and no increment may be lost.",
    hint: Hint {
        question: "Two INCRs read the counter before one of them has stored its result. What do they reply?",
        idea: "Execute one command at a time, from its read to its write. If changes wait for the disk in a batch, a later command must read from this batch first.",
        solution: ("5/rust/src/commands.rs", "fn get"),
    },
};

pub(super) fn exact_incr(trial: &Trial) -> StageResult {
    const CLIENTS: usize = 64;
    const ROUNDS: usize = 10;
    let (mut session, first) = Session::start(trial, &MANY_CONNECTIONS)?;
    let clients = session.group(first, CLIENTS)?;
    session.rule = &EXACT;
    session.is_race = true;

    for round in 0..ROUNDS {
        for &client in &clients {
            session.send(client, &["INCR", "n"]);
        }
        let reply = |number| format!(":{}\r\n", round * CLIENTS + number);
        let replies: Vec<_> = (1..=CLIENTS).map(reply).collect();
        session.expect_in_any_order(&clients, &replies)?;
    }

    let total = (ROUNDS * CLIENTS).to_string();
    session.call(first, &["GET", "n"], &bulk(&total))?;
    Ok(None)
}

/// Starts the server, and connects 1,000 clients.
pub(super) fn start_crowded(trial: &Trial) -> StageResult<(Session<'_>, Vec<Client>)> {
    // The server inherits this limit. It may need several file descriptors for each connection.
    const FILES: u64 = 4096;
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.current.map(|current| current.max(FILES));
    if setrlimit(Resource::Nofile, limit).is_err() {
        let reason = format!("this stage needs {FILES} open files; raise the limit `ulimit -Hn`");
        return Err(Stop::CannotTest(reason));
    }

    let (mut session, first) = Session::start(trial, &MANY_CONNECTIONS)?;
    let clients = session.group(first, 1000)?;
    Ok((session, clients))
}

pub(super) fn idle_connections(trial: &Trial) -> StageResult {
    let (mut session, idle) = start_crowded(trial)?;
    let active = session.connect()?;
    session.call(active, &["SET", "a", "1"], OK)?;
    for client in idle.into_iter().step_by(111) {
        session.call(client, &["GET", "a"], &bulk("1"))?;
    }
    Ok(None)
}

const ACKNOWLEDGED: Rule = Rule {
    why: "a write whose reply has arrived must survive `kill -9`.",
    hint: Hint {
        question: "Can your server reply to SET, DEL or INCR while the change is only in its own memory?",
        idea: "All three commands must write to the log. Send a reply only after this write has left the buffers of your process.",
        solution: ("5/rust/src/server.rs", "fn commit("),
    },
};

pub(super) fn kill(trial: &Trial) -> StageResult {
    let (mut session, mut first) = Session::start(trial, &ACKNOWLEDGED)?;
    session.is_race = true;
    for round in 1..=3 {
        let clients = session.group(first, 32)?;
        let keys: Vec<_> = clients.iter().map(|id| format!("key{id}")).collect();
        session.call(first, &["SET", "old", "1"], OK)?;

        // Each write, its reply, and the reply to a later GET.
        let mut writes = vec![
            (
                vec!["INCR", "n"],
                format!(":{round}\r\n"),
                bulk(&round.to_string()),
            ),
            (vec!["DEL", "old"], ":1\r\n".into(), NULL.into()),
        ];
        writes.extend(
            keys.iter()
                .map(|key| (vec!["SET", key, "1"], OK.into(), bulk("1"))),
        );
        for (&client, (arguments, ..)) in clients.iter().zip(&writes) {
            session.send(client, arguments);
        }

        // The server is killed while it may still be working on the other writes.
        writes.truncate(8 * round);
        for (&client, (_, reply, _)) in clients.iter().zip(&writes) {
            session.expect(client, reply)?;
        }

        (session, first) = session.restart()?;
        for (arguments, reply, value) in &writes {
            let request = arguments.join(" ");
            let reply = reply.trim_end();
            session.note(&format!("before the kill, {request} got the reply {reply}"));
            session.call(first, &["GET", arguments[1]], value)?;
        }
    }
    Ok(None)
}

/// Starts the server under `strace`, with slow syncs, and connects `count` clients.
pub(super) fn start_traced<'a>(
    trial: &'a Trial,
    rule: &'static Rule,
    count: usize,
) -> StageResult<(Session<'a>, Vec<Client>)> {
    let options = ["--seccomp-bpf", "-y", "-s", "256", "-o", "../trace"];
    let filters = ["-e", CALLS, "-e", SLOW_SYNCS];
    let options = [&options[..], &filters, &["-E", ONE_WORKER]].concat();
    strace::check(&options)?;

    let quoted: Vec<_> = options.iter().map(|option| quote(option)).collect();
    let prefix = format!("strace -f -qq {} ", quoted.join(" "));
    let command = trial.program.under_strace(&options);
    let (mut session, first) = Session::start_with(trial, rule, command, &prefix)?;
    let clients = session.group(first, count)?;
    Ok((session, clients))
}

/// Returns the calls of the server so far. It must contain `replies` replies after the PINGs.
pub(super) fn read_trace(
    session: &mut Session<'_>,
    first: Client,
    replies: usize,
) -> StageResult<Trace> {
    // After one more reply, `strace` has printed the earlier ones.
    session.call(first, &["PING"], PONG)?;
    let output = fs::read(session.trial.directory.join("trace"))?;
    let trace = Trace::parse(&String::from_utf8_lossy(&output), "/data/");
    if trace.exchanges().len() < replies {
        return Err(cannot_follow(trace.hidden_by.unwrap_or("its sockets")));
    }
    Ok(trace)
}

fn cannot_follow(technique: &str) -> Stop {
    Stop::CannotTest(format!(
        "strace cannot follow how your server uses {technique}; for this stage, use read, write and fsync"
    ))
}

/// Checks that the server wrote to a file and synced it between `request` and `reply`.
fn check_order(
    session: &mut Session<'_>,
    trace: &Trace,
    request: &Call,
    reply: &Call,
) -> StageResult<()> {
    let Some(got) = trace.missing_step(request, reply) else {
        return Ok(());
    };
    if let Some(technique) = trace.hidden_by {
        return Err(cannot_follow(technique));
    }

    session.show_trace(trace.story(request, reply));
    let expected = "a write to a file, a sync of this file, and then the reply";
    Err(session.fail(expected, got))
}

/// Checks the order for each of the first `count` requests after the PINGs.
fn check_writes(session: &mut Session<'_>, trace: &Trace, count: usize) -> StageResult<()> {
    session.rule = &SYNC_FIRST;
    let mut exchanges = trace.exchanges().into_iter().take(count);
    exchanges.try_for_each(|(request, reply)| check_order(session, trace, request, reply))
}

const SYNC_FIRST: Rule = Rule {
    why: "until a sync has finished, a power failure can lose the write. Only a sync that starts after the write counts.",
    hint: Hint {
        question: "The power fails just after your server has sent the reply. Is the change on the disk?",
        idea: "The order is: write, flush your buffer, fsync, reply. A request that arrives during a sync must wait for the next sync.",
        solution: ("5/rust/src/server.rs", "fn commit("),
    },
};

pub(super) fn sync_before_reply(trial: &Trial) -> StageResult {
    let (mut session, clients) = start_traced(trial, &SYNC_FIRST, 1)?;
    session.call(clients[0], &["SET", "a", "6"], OK)?;
    session.call(clients[0], &["INCR", "a"], ":7\r\n")?;
    session.call(clients[0], &["DEL", "a"], ":1\r\n")?;
    let trace = read_trace(&mut session, clients[0], 3)?;
    check_writes(&mut session, &trace, 3)?;
    Ok(None)
}

const SHARED: Rule = Rule {
    why: "writes that arrive during a sync must share the next sync. In this stage, each sync takes 200 ms longer.",
    hint: Hint {
        question: "While one sync runs, 31 more writes arrive. How many syncs do they need?",
        idea: "One. Put all requests into a queue. One thread or task takes all waiting requests, executes them, writes their changes, syncs once, and then releases all replies. With an event loop, sync on another thread, so that the tasks can fill the queue.",
        solution: ("5/rust/src/server.rs", "fn commit("),
    },
};

pub(super) fn shared_syncs(trial: &Trial) -> StageResult {
    const WRITES: usize = 32;
    let (mut session, clients) = start_traced(trial, &SHARED, WRITES)?;
    for &client in &clients {
        session.send(client, &["SET", &format!("key{client:02}"), "1"]);
        if client == clients[0] {
            session.pause(PAUSE);
        }
    }
    session.expect_in_any_order(&clients, &[OK; WRITES])?;

    let trace = read_trace(&mut session, clients[0], WRITES)?;
    check_writes(&mut session, &trace, WRITES)?;

    session.rule = &SHARED;
    let requests = trace
        .exchanges()
        .into_iter()
        .map(|(request, _)| request.end);
    let syncs = trace.syncs_after(requests.min().unwrap_or_default());
    let got = format!("syncs for {WRITES} writes: {syncs}");
    if syncs <= WRITES / 2 {
        return Ok(Some(got));
    }

    if !trace.synchronous.is_empty() {
        return Err(cannot_follow("O_SYNC or O_DSYNC"));
    }
    let event = format!("{WRITES} clients send SET at almost the same time, and get +OK");
    session.show_trace(vec![event]);
    Err(session.fail(&format!("at most {} syncs", WRITES / 2), &got))
}

const DURABLE_READS: Rule = Rule {
    why: "GET must not return a value that a power failure can still remove. It may wait, or return the old value.",
    hint: Hint {
        question: "One client's SET waits for its sync. What does another client's GET of this key return, and when?",
        idea: "Treat the reply to GET like the reply to a write: release it after the sync. Or let GET read only changes that are on the disk.",
        solution: ("5/rust/src/server.rs", "fn commit("),
    },
};

pub(super) fn durable_reads(trial: &Trial) -> StageResult {
    const MOST_READS: usize = 100;
    let (mut session, clients) = start_traced(trial, &DURABLE_READS, 3)?;
    let other = clients[0];
    let writer = clients[1];
    let reader = clients[2];
    let mut replies = 0;
    for round in 1..=3 {
        let key = format!("key{round}");
        let value = format!("value{round}");

        // The first write keeps the disk busy, so the second write and the read wait together.
        session.send(other, &["SET", "other", &round.to_string()]);
        session.pause(PAUSE);
        session.send(writer, &["SET", &key, &value]);

        // Read during the whole sync of the second write, however long it takes.
        for _ in 0..MOST_READS {
            session.pause(PAUSE);
            session.send(reader, &["GET", &key]);
            replies += 1;
            if session.expect_one_of(reader, &[NULL, &bulk(&value)])? != NULL {
                break;
            }
        }
        session.expect_in_any_order(&[other, writer], &[OK; 2])?;
        session.call(reader, &["GET", &key], &bulk(&value))?;
        replies += 3;

        let trace = read_trace(&mut session, other, replies)?;
        // If the server reads or writes in small pieces, the value is not visible in one call.
        let exchanges = trace.exchanges();
        let set = exchanges
            .iter()
            .find(|(request, _)| request.text.contains(&value));
        let (Some((set, _)), Some(reply)) = (set, trace.first_send_of(&value)) else {
            return Err(cannot_follow("its sockets without a buffer"));
        };
        check_order(&mut session, &trace, set, reply)?;
    }
    Ok(None)
}
