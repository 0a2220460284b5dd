//! Milestone 5: tasks instead of threads.

use std::thread::available_parallelism;
use std::time::Duration;

use super::commit::{PAUSE, read_trace, start_crowded, start_traced};
use super::running::{bulk, request};
use super::session::{OK, PONG, Session};
use crate::{Hint, Rule, StageResult, Trial};

const FEW_THREADS: Rule = Rule {
    why: "the number of threads must not grow with the number of connections.",
    hint: Hint {
        question: "What does a thread of your server do while its client is silent?",
        idea: "It only waits. Start a task for each connection instead: `tokio::spawn` in Rust, `asyncio` in Python. Use the sockets of this library, and await each read and write.",
        solution: ("5/rust/src/server.rs", "async fn accept"),
    },
};

pub(super) fn few_threads(trial: &Trial) -> StageResult {
    // A runtime starts a thread for each core, and some more for blocking work.
    let limit = available_parallelism()?.get() + 100;
    let (mut session, _) = start_crowded(trial)?;
    session.rule = &FEW_THREADS;
    let threads = session.server.threads();
    if threads <= limit {
        return Ok(Some(format!("threads: {threads}")));
    }

    session.add_command("grep Threads /proc/$PID/status");
    let expected = format!("at most {limit} threads for 1,000 connections");
    Err(session.fail(&expected, &format!("{threads} threads")))
}

const SLOW_REQUEST: Rule = Rule {
    why: "a client may pause within a request. The server must keep the bytes that it has read, and serve other clients meanwhile.",
    hint: Hint {
        question: "A timeout or `select!` drops the future that reads a request. Where are the bytes that this future has already read?",
        idea: "They are dropped with it. Await the whole request, or collect its bytes in a buffer that outlives the future. Hold no lock while you wait.",
        solution: ("5/rust/src/server.rs", "async fn serve"),
    },
};

const SLOW_REPLY: Rule = Rule {
    why: "a client may read its replies late. It must get all their bytes, and the server must serve other clients meanwhile.",
    hint: Hint {
        question: "The socket has room for only a part of the reply. What does your write call do with the rest?",
        idea: "`write` sends what fits, and returns this number. Use `write_all`, and await it in the task of this connection, without a lock.",
        solution: ("5/rust/src/server.rs", "async fn serve"),
    },
};

pub(super) fn slow_clients(trial: &Trial) -> StageResult {
    // Together, the replies exceed the buffers of a socket.
    const READS: usize = 16;
    let (mut session, slow) = Session::start(trial, &SLOW_REQUEST)?;
    let active = session.connect()?;
    let value = "x".repeat(1_000_000);
    let set = request(&["SET", "a", &value]);
    let (start, rest) = set.as_bytes().split_at(15);

    session.send_bytes(slow, start);
    session.note("the client pauses for more than a second");
    session.pause(Duration::from_millis(1100));
    session.call(active, &["PING"], PONG)?;
    session.send_bytes(slow, rest);
    session.expect(slow, OK)?;

    session.rule = &SLOW_REPLY;
    session.send_bytes(slow, request(&["GET", "a"]).repeat(READS).as_bytes());
    session.settle();
    session.call(active, &["SET", "b", "1"], OK)?;
    for _ in 0..READS {
        session.expect(slow, &bulk(&value))?;
    }
    Ok(None)
}

const NOT_BLOCKED: Rule = Rule {
    why: "a sync must not stop the tasks. In this stage, each sync takes 200 ms longer, and Tokio has one worker thread.",
    hint: Hint {
        question: "On which thread does your sync run? Which other tasks need this thread?",
        idea: "A task gives up its thread only at an await. Run the sync on a thread of its own, or with `spawn_blocking` in Rust and `asyncio.to_thread` in Python.",
        solution: ("5/rust/src/server.rs", "pub fn run"),
    },
};

pub(super) fn blocking(trial: &Trial) -> StageResult {
    // On a busy machine, the requests of a round can miss the sync. One hit is enough.
    const ROUNDS: usize = 12;
    let (mut session, clients) = start_traced(trial, &NOT_BLOCKED, 5)?;
    for round in 1..=ROUNDS {
        session.send(clients[0], &["SET", "a", &round.to_string()]);
        for &client in &clients[1..] {
            session.pause(PAUSE);
            session.send(client, &["PING"]);
        }
        session.expect(clients[0], OK)?;
        session.expect_in_any_order(&clients[1..], &[PONG; 4])?;
        if read_trace(&mut session, clients[0], round)?.receives_during_sync() {
            return Ok(None);
        }
    }

    let event = "one client sends SET, and four others send PING during its sync";
    session.show_trace(vec![format!("{ROUNDS} times, {event}")]);
    let expected = "the server reads a request while a sync runs";
    Err(session.fail(expected, "it reads requests only between the syncs"))
}
