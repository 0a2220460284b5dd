//! Milestone 4: several clients at the same time.

use super::running::{bulk, request};
use super::session::{NULL, OK, PONG, Session};
use crate::{Hint, Rule, StageResult, Trial};

/// The number of clients that are connected at the same time. It is small, so that a thread pool
/// can pass.
const CLIENTS: usize = 8;

const AT_THE_SAME_TIME: Rule = Rule {
    why: "the server must serve a client while other clients are connected. All clients share one store.",
    hint: Hint {
        question: "Where does your server wait while client 1 is connected and sends nothing?",
        idea: "It waits in a read, so it never accepts client 2. Start a thread for each connection. Open the store once, and give it to all threads.",
        solution: ("4/rust/src/server.rs", "fn run("),
    },
};

pub(super) fn two_clients(trial: &Trial) -> StageResult {
    let (mut session, first) = Session::start(trial, &AT_THE_SAME_TIME)?;
    session.call(first, &["SET", "a", "1"], OK)?;
    let second = session.connect()?;
    session.call(second, &["GET", "a"], &bulk("1"))?;
    session.call(second, &["SET", "a", "2"], OK)?;
    session.call(first, &["GET", "a"], &bulk("2"))?;
    Ok(None)
}

const WRITERS: Rule = Rule {
    why: "writes of several clients at the same time must not disturb each other, not even during a compaction.",
    hint: Hint {
        question: "What happens if one thread appends to the log while another thread appends or compacts?",
        idea: "Create one lock for the store. A thread holds it while it executes a command.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn many_writers(trial: &Trial) -> StageResult {
    const ROUNDS: usize = 12;
    let (mut session, first) = Session::start(trial, &AT_THE_SAME_TIME)?;
    let clients = session.group(first, CLIENTS)?;
    session.rule = &WRITERS;
    session.is_race = true;

    let key = |client| format!("key{client}");
    let value = |client, round| format!("{client}-{round}-{}", "x".repeat(50_000));
    for round in 1..=ROUNDS {
        for &client in &clients {
            session.send(client, &["SET", &key(client), &value(client, round)]);
        }
        for &client in &clients {
            session.expect(client, OK)?;
            session.send(client, &["GET", &key(client)]);
        }
        for &client in &clients {
            session.expect(client, &bulk(&value(client, round)))?;
        }
    }

    let (mut session, reader) = session.restart()?;
    for client in clients {
        let last = bulk(&value(client, ROUNDS));
        session.call(reader, &["GET", &key(client)], &last)?;
    }
    Ok(None)
}

const ONE_STEP: Rule = Rule {
    why: "if several clients delete the same key at the same time, exactly one of them gets :1.",
    hint: Hint {
        question: "DEL checks whether the key exists, and then removes it. What can another thread do between these two steps?",
        idea: "It can find the key too. A lock for each step is not enough. Hold the lock from the check until the key is removed.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn atomic_del(trial: &Trial) -> StageResult {
    let (mut session, first) = Session::start(trial, &AT_THE_SAME_TIME)?;
    let clients = session.group(first, CLIENTS)?;
    session.rule = &ONE_STEP;
    session.is_race = true;

    let mut replies = [":0\r\n"; CLIENTS];
    replies[0] = ":1\r\n";
    for _ in 0..100 {
        session.call(first, &["SET", "a", "1"], OK)?;
        for &client in &clients {
            session.send(client, &["DEL", "a"]);
        }
        session.expect_in_any_order(&clients, &replies)?;
    }
    Ok(None)
}

const SILENT: Rule = Rule {
    why: "a client that pauses before or within a request must not block other clients. It may continue later.",
    hint: Hint {
        question: "Does a thread hold the lock while it waits for bytes from its client?",
        idea: "Read the whole request first, into a buffer that belongs to this connection. Take the lock only afterwards.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn silent_clients(trial: &Trial) -> StageResult {
    let (mut session, active) = Session::start(trial, &SILENT)?;
    let whole = request(&["SET", "a", "hello"]).into_bytes();
    let mut silent = Vec::new();
    for length in [0, 4, whole.len() - 4] {
        let client = session.connect()?;
        if length > 0 {
            session.send_bytes(client, &whole[..length]);
        }
        silent.push((client, &whole[length..]));
        session.settle();
        session.call(active, &["SET", "b", "1"], OK)?;
    }

    for (client, rest) in silent {
        session.send_bytes(client, rest);
        session.expect(client, OK)?;
    }
    session.call(active, &["GET", "a"], &bulk("hello"))?;
    Ok(None)
}

const SLOW_READER: Rule = Rule {
    why: "a client that does not read its replies must not block other clients.",
    hint: Hint {
        question: "A write to a socket waits if the buffers of the connection are full. What does the thread hold at that time?",
        idea: "Compute the reply while you hold the lock. Release the lock, and then send the reply.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn slow_reader(trial: &Trial) -> StageResult {
    let (mut session, active) = Session::start(trial, &SLOW_READER)?;
    session.call(active, &["SET", "a", &"x".repeat(1_000_000)], OK)?;
    let slow = session.connect()?;
    session.note("the next bytes are 32 requests `GET a`; their replies are never read");
    session.send_bytes(slow, request(&["GET", "a"]).repeat(32).as_bytes());
    for _ in 0..10 {
        session.settle();
        session.call(active, &["SET", "b", "1"], OK)?;
    }
    Ok(None)
}

const INCOMPLETE: Rule = Rule {
    why: "if a client disconnects within a request, the server must not execute this request.",
    hint: Hint {
        question: "You ask for 12 bytes, and the client disconnects after 5. What does your server do with these 5 bytes?",
        idea: "At the end of a connection, a read returns fewer bytes than you asked for. Check the length of each argument, and drop an incomplete request.",
        solution: ("3/rust/src/resp.rs", "fn read_argument"),
    },
};

const VANISHING: Rule = Rule {
    why: "a client may disconnect at any time. The server must continue to serve other clients.",
    hint: Hint {
        question: "What happens in your server if a read or a write fails with \"connection reset\" or \"broken pipe\"?",
        idea: "End only this connection, and release its thread and all locks. In C, also ignore the signal SIGPIPE.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn vanishing_clients(trial: &Trial) -> StageResult {
    let (mut session, active) = Session::start(trial, &VANISHING)?;
    session.call(active, &["SET", "b", &"x".repeat(100_000)], OK)?;
    let unread = request(&["GET", "b"]).repeat(4);

    // More clients vanish than a usual pool has threads.
    for _ in 0..20 {
        for (bytes, rule) in [
            ("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$10\r\nhello", &INCOMPLETE),
            (&unread, &VANISHING),
        ] {
            let client = session.connect()?;
            session.call(client, &["PING"], PONG)?;
            session.send_bytes(client, bytes.as_bytes());
            session.close(client);
            session.settle();
            session.rule = rule;
            session.call(active, &["GET", "a"], NULL)?;
            session.rule = &VANISHING;
        }
    }
    Ok(None)
}

const PANICS: Rule = Rule {
    why: "a strange request may end its own connection, but the server must continue to serve other clients.",
    hint: Hint {
        question: "The last strange request may have caused an exception or a panic. What happened to the lock and the thread?",
        idea: "Release the lock on every path: use `with` in Python and `defer` in Go. In Rust, a panic poisons the mutex, and in Go it ends the process. So check the request first. A thread of a pool must catch the panics of its jobs.",
        solution: ("4/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn panics(trial: &Trial) -> StageResult {
    let (mut session, active) = Session::start(trial, &PANICS)?;
    let strange: [&[u8]; 6] = [
        b"*0\r\n",
        b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$2\r\n\xff\xfe\r\n",
        b"*1\r\n$0\r\n\r\n",
        b"*2\r\n$3\r\nGET\r\n$-1\r\n",
        b"*2\r\n$3\r\nGET\r\n:1\r\n",
        b"\x00\xff\r\n\r\n",
    ];

    for bytes in strange.repeat(6) {
        let client = session.connect()?;
        session.call(client, &["PING"], PONG)?;
        session.send_bytes(client, bytes);
        session.settle();
        session.close(client);
        session.call(active, &["SET", "a", "1"], OK)?;
    }

    let (mut session, client) = session.restart()?;
    session.call(client, &["GET", "a"], &bulk("1"))?;
    Ok(None)
}
