//! Milestone 3: RESP, with one client at a time.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::running::{bulk, request};
use super::session::{CLOSED, Client, ERROR, NULL, OK, PONG, Session};
use crate::{Hint, Process, Rule, StageResult, Stop, Trial};

const PING: Rule = Rule {
    why: "the reply to PING is the seven bytes +PONG\\r\\n.",
    hint: Hint {
        question: "Which bytes does your server send, and when? The client keeps the connection open while it waits.",
        idea: "Each line of RESP ends with the two bytes \\r\\n. Do not read until the end of the connection. If you write to a buffer, flush it.",
        solution: ("3/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn ping(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &PING)?;
    session.call(client, &["PING"], PONG)?;
    Ok(None)
}

const STAYS_OPEN: Rule = Rule {
    why: "a client can send many requests on one connection.",
    hint: Hint {
        question: "What does your server do after it has sent a reply?",
        idea: "Use two loops. The outer loop accepts connections. The inner loop answers the requests of one connection.",
        solution: ("3/rust/src/server.rs", "fn serve("),
    },
};

const NEXT_CLIENT: Rule = Rule {
    why: "when a client disconnects, the server must serve the next one.",
    hint: Hint {
        question: "What does a read from the socket return after the client has disconnected?",
        idea: "It returns zero bytes. Then leave the loop for this connection, close it, and accept the next one.",
        solution: ("3/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn connections(trial: &Trial) -> StageResult {
    let (mut session, mut client) = Session::start(trial, &PING)?;
    for _ in 0..2 {
        session.call(client, &["PING"], PONG)?;
        session.rule = &STAYS_OPEN;
        session.call(client, &["PING"], PONG)?;
        session.close(client);
        session.rule = &NEXT_CLIENT;
        client = session.connect()?;
    }
    session.call(client, &["PING"], PONG)?;
    Ok(None)
}

const COMMANDS: Rule = Rule {
    why: "SET replies +OK. GET replies with the length and the value, or with $-1 if the key is missing.\nDEL replies :1 if the key existed, and :0 if not. Each line ends with \\r\\n.",
    hint: Hint {
        question: "Which arguments does your server find in the last request, and which bytes does it reply?",
        idea: "Read the line *N. Then read N arguments: each is a line $LENGTH, then LENGTH bytes, then \\r\\n. Choose the command by the first argument, and call your store.",
        solution: ("3/rust/src/commands.rs", "fn execute("),
    },
};

pub(super) fn commands(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &COMMANDS)?;
    for value in ["1", "a longer value"] {
        session.call(client, &["SET", "a", value], OK)?;
        session.call(client, &["GET", "a"], &bulk(value))?;
    }
    session.call(client, &["GET", "b"], NULL)?;
    session.call(client, &["DEL", "a"], ":1\r\n")?;
    session.call(client, &["GET", "a"], NULL)?;
    session.call(client, &["DEL", "a"], ":0\r\n")?;
    Ok(None)
}

const ERRORS: Rule = Rule {
    why: "an unknown command or a wrong number of arguments gets one error reply. The connection stays open.",
    hint: Hint {
        question: "What does your server do if no command matches, or if an argument is missing?",
        idea: "Check the name and the number of arguments before you use them. Reply with one line that begins with -ERR, and read the next request.",
        solution: ("3/rust/src/commands.rs", "fn execute("),
    },
};

pub(super) fn errors(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &ERRORS)?;
    let wrong: [&[&str]; 6] = [
        &["FLY", "a"],
        &["GET"],
        &["GET", "a", "b"],
        &["SET", "a"],
        &["SET", "a", "1", "2"],
        &["DEL"],
    ];
    for words in wrong {
        session.call(client, words, ERROR)?;
        session.call(client, &["PING"], PONG)?;
    }
    Ok(None)
}

const ANY_CASE: Rule = Rule {
    why: "redis-cli sends a command as the user typed it. Case does not matter in the name of a command, but it does in keys and values.",
    hint: Hint {
        question: "Does your server know the command `set`, or only `SET`?",
        idea: "Convert the first argument to upper case before you compare it. Do not change the other arguments.",
        solution: ("3/rust/src/commands.rs", "fn execute("),
    },
};

pub(super) fn redis_cli(trial: &Trial) -> StageResult {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        return Err(Stop::NotInstalled(crate::tools::missing("redis-cli")));
    }

    let (mut session, client) = Session::start(trial, &ANY_CASE)?;
    session.close(client);
    for (words, expected) in [
        ("set lang Rust", "OK"),
        ("Get lang", "\"Rust\""),
        ("get LANG", "(nil)"),
        ("del lang", "(integer) 1"),
    ] {
        session.note(&format!("redis-cli {words}"));
        session.add_command(&format!("timeout 10 redis-cli --no-raw -p $PORT {words}"));

        let mut command = Command::new("redis-cli");
        command.args(["--no-raw", "-p", &session.server.port.to_string()]);
        command.args(words.split(' ')).env_remove("REDISCLI_AUTH");
        let output = Process::run(&mut command, Duration::from_secs(60))?;

        if output.stdout.trim_end() != expected {
            let got = match (output.stdout + &output.stderr).trim_end() {
                "" => format!("no output, {}", output.status),
                printed => printed.to_owned(),
            };
            let got = got + &session.server.last_output();
            return Err(session.fail(expected, &got));
        }
    }
    Ok(None)
}

const SURVIVES: Rule = Rule {
    why: "after the server has replied to SET or DEL, the change must survive a restart.",
    hint: Hint {
        question: "Where is the change at the moment when your server replies?",
        idea: "Open your store of milestone 2 once, in the current directory. Call it for each SET and DEL, and reply after it has returned.",
        solution: ("3/rust/src/commands.rs", "fn execute("),
    },
};

pub(super) fn restart(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &SURVIVES)?;
    session.call(client, &["SET", "a", "1"], OK)?;
    session.call(client, &["SET", "b", "2"], OK)?;

    let (mut session, client) = session.restart()?;
    session.call(client, &["GET", "b"], &bulk("2"))?;
    session.call(client, &["DEL", "b"], ":1\r\n")?;

    let (mut session, client) = session.restart()?;
    session.call(client, &["GET", "b"], NULL)?;
    session.call(client, &["GET", "a"], &bulk("1"))?;
    Ok(None)
}

const COMPACTS: Rule = Rule {
    why: "a server runs for months, so it must compact whenever enough garbage has accumulated, not only at startup.",
    hint: Hint {
        question: "In milestone 2, each process made one write. Is your garbage count still right after the second write?",
        idea: "Update the count in each write, compare it with the threshold each time, and reset it after a compaction.",
        solution: ("2/rust/src/store.rs", "pub fn write"),
    },
};

const SURVIVES_COMPACTION: Rule = Rule {
    why: "after a compaction, the keydir needs the offsets in the new log, and later writes must survive a restart too.",
    hint: Hint {
        question: "Compaction renames a new file over the log. Which file does your open handle refer to afterwards?",
        idea: "It still refers to the old file, which has lost its name and disappears with the process. Reopen the log after the rename, and give the keydir the offsets in the new file.",
        solution: ("2/rust/src/store.rs", "fn compact"),
    },
};

pub(super) fn compaction(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &COMPACTS)?;
    session.call(client, &["SET", "before", "1"], OK)?;
    session.call(client, &["SET", "removed", "1"], OK)?;

    // If one value exceeds the store's threshold, only smaller ones show that garbage adds up.
    let mut value = String::new();
    for bytes in [500_000, 50_000, 5000, 500] {
        let overwrites = overwrite_until_freed(&mut session, client, bytes)?;
        value = overwrites.last_value;
        if overwrites.has_grown {
            break;
        }
    }

    session.rule = &SURVIVES_COMPACTION;
    session.call(client, &["GET", "before"], &bulk("1"))?;
    session.call(client, &["GET", "large"], &bulk(&value))?;
    session.call(client, &["SET", "after", "2"], OK)?;
    session.call(client, &["GET", "after"], &bulk("2"))?;
    session.call(client, &["DEL", "removed"], ":1\r\n")?;

    let (mut session, client) = session.restart()?;
    session.call(client, &["GET", "after"], &bulk("2"))?;
    session.call(client, &["GET", "before"], &bulk("1"))?;
    session.call(client, &["GET", "removed"], NULL)?;
    session.call(client, &["GET", "large"], &bulk(&value))?;
    Ok(None)
}

struct Overwrites {
    last_value: String,
    /// False if the store has freed each old value at once.
    has_grown: bool,
}

/// Overwrites one key with values of about this many `bytes`, until the store frees old ones.
fn overwrite_until_freed(
    session: &mut Session<'_>,
    client: Client,
    bytes: u64,
) -> StageResult<Overwrites> {
    /// Enough for an engine that compacts large segments in the background.
    const MAX_OVERWRITES: u64 = 600;

    let mut first_size = None;
    let mut previous_size = 0;
    for count in 1..=MAX_OVERWRITES {
        let last_value = format!("{count}{}", "x".repeat(bytes as usize));
        session.call(client, &["SET", "large", &last_value], OK)?;
        session.settle();

        // The directory shrinks, unless the store frees or reuses the space of old values at once.
        let size = disk_usage(&session.trial.directory.join("data"));
        let growth = size.saturating_sub(*first_size.get_or_insert(size));
        let has_shrunk = size + bytes / 2 < previous_size;
        let stays_small = count >= 10 && growth < count * bytes / 10;
        if has_shrunk || stays_small {
            return Ok(Overwrites {
                last_value,
                has_grown: has_shrunk || growth >= bytes,
            });
        }
        previous_size = size;
    }

    session.add_command("du --bytes --summarize");
    let kilobytes = previous_size / 1000;
    let got = format!("{kilobytes} kB after {MAX_OVERWRITES} overwrites of one key");
    Err(session.fail("a directory that shrinks", &got))
}

/// Returns the bytes in the files below `path`, ignoring those that disappear meanwhile.
fn disk_usage(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| disk_usage(&it.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |metadata| metadata.len()),
    }
}

const PIPELINING: Rule = Rule {
    why: "a client may send several requests before it reads a reply. Each request gets its reply, in the same order.",
    hint: Hint {
        question: "One read from the socket returns three requests. What happens to the second and the third?",
        idea: "Keep one buffer for the whole connection. Take one request from it, and leave the rest for the next time. A buffered reader does this, if you create it only once.",
        solution: ("3/rust/src/server.rs", "fn serve("),
    },
};

pub(super) fn pipelining(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &PIPELINING)?;
    for values in [0..1, 1..10] {
        let pair = |n: u32| request(&["SET", "a", &n.to_string()]) + &request(&["GET", "a"]);
        let requests: String = values.clone().map(pair).collect();
        session.note(&format!("the next bytes are {} requests", 2 * values.len()));
        session.send_bytes(client, requests.as_bytes());
        for value in values {
            session.expect(client, OK)?;
            session.expect(client, &bulk(&value.to_string()))?;
        }
    }
    Ok(None)
}

const PIECES: Rule = Rule {
    why: "TCP may deliver a request in several pieces. The server must wait for the rest.",
    hint: Hint {
        question: "You ask the socket for 7 bytes, and only 2 have arrived. What does the read return?",
        idea: "It returns these 2 bytes. Read again until the line or the argument is complete. Use a function that does this for you: `read` of `makefile(\"rb\")` in Python, `read_exact` in Rust, `io.ReadFull` in Go.",
        solution: ("3/rust/src/resp.rs", "fn read_argument"),
    },
};

pub(super) fn split_requests(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &PIECES)?;
    session.call(client, &["PING"], PONG)?;
    for (pieces, value) in [
        ("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$5\r\nhe|llo\r\n", "hello"),
        (
            "*|3\r|\n$3\r\nSET\r\n|$1\r\na\r\n$1|1\r\nhello again|\r|\n",
            "hello again",
        ),
    ] {
        for piece in pieces.split('|') {
            session.send_bytes(client, piece.as_bytes());
            session.settle();
        }
        session.expect(client, OK)?;
        session.call(client, &["GET", "a"], &bulk(value))?;
    }

    session.rule = &PIPELINING;
    session.note("the next bytes are a whole request and the beginning of another");
    session.send_bytes(client, b"*1\r\n$4\r\nPING\r\n*2\r\n$3\r\nGE");
    session.settle();
    session.send_bytes(client, b"T\r\n$1\r\na\r\n");
    session.expect(client, PONG)?;
    session.expect(client, &bulk("hello again"))?;
    Ok(None)
}

const ANY_TEXT: Rule = Rule {
    why: "a key or a value can contain any characters, even \\r\\n. A value can be empty or have a million bytes.\nOnly its length says where it ends.",
    hint: Hint {
        question: "How does your server find the end of an argument?",
        idea: "Do not search for \\r\\n, and do not strip spaces. Read exactly as many bytes as the line $LENGTH says, and then two more.",
        solution: ("3/rust/src/resp.rs", "fn read_argument"),
    },
};

const COUNTS_BYTES: Rule = Rule {
    why: "a length counts bytes, not characters. In UTF-8, the character \u{e9} has two bytes.",
    hint: Hint {
        question: "Do you count the length before or after you convert between bytes and text?",
        idea: "Parse the request as bytes, and decode each argument afterwards. For a reply, encode the value first, and then take its length.",
        solution: ("3/rust/src/resp.rs", "pub fn bulk"),
    },
};

pub(super) fn binary_safe(trial: &Trial) -> StageResult {
    let (mut session, client) = Session::start(trial, &ANY_TEXT)?;
    let large = "x".repeat(1_000_000);
    let pairs = [
        ("a", "one\r\ntwo", &ANY_TEXT),
        ("b", "", &ANY_TEXT),
        ("c\r\n$1", " \0\t*1\r\n", &ANY_TEXT),
        ("d", "caf\u{e9}", &COUNTS_BYTES),
        ("e", &large, &ANY_TEXT),
    ];
    for (key, value, rule) in pairs {
        session.rule = rule;
        session.call(client, &["SET", key, value], OK)?;
        session.call(client, &["GET", key], &bulk(value))?;
    }

    session.rule = &COUNTS_BYTES;
    session.note("the next request arrives in two pieces, which divide the character \u{e9}");
    session.send_bytes(client, b"*3\r\n$3\r\nSET\r\n$1\r\nd\r\n$5\r\ncaf\xc3");
    session.settle();
    session.send_bytes(client, b"\xa9\r\n");
    session.expect(client, OK)?;
    session.call(client, &["GET", "d"], &bulk("caf\u{e9}"))?;

    session.rule = &STORED_TEXT;
    let (mut session, client) = session.restart()?;
    for (key, value, _) in pairs {
        session.call(client, &["GET", key], &bulk(value))?;
    }
    Ok(None)
}

const STORED_TEXT: Rule = Rule {
    why: "keys and values with any characters must survive a restart.",
    hint: Hint {
        question: "Which characters have a special meaning in your log file?",
        idea: "Escape these characters in keys and values, or store the length in front of each key and value.",
        solution: ("2/rust/src/store.rs", "fn encode("),
    },
};

const LENGTHS: Rule = Rule {
    why: "if a length is too large, negative or not a number, the server must reply with an error at once,\nclose this connection, and serve the next client.",
    hint: Hint {
        question: "What does your server do with a length before it knows that the length is reasonable?",
        idea: "Compare each length with a limit before you allocate memory or wait for the bytes. After an invalid length, you cannot find the start of the next request, so close the connection.",
        solution: ("3/rust/src/resp.rs", "fn read_length"),
    },
};

pub(super) fn hostile_lengths(trial: &Trial) -> StageResult {
    let (mut session, mut client) = Session::start(trial, &LENGTHS)?;
    for bytes in [
        "*2\r\n$3\r\nGET\r\n$1000000000000000\r\n",
        "*2\r\n$3\r\nGET\r\n$1000000001\r\n",
        "*1000000000000000\r\n",
        "*2\r\n$3\r\nGET\r\n$99999999999999999999\r\n",
        "*2\r\n$3\r\nGET\r\n$-5\r\n",
        "*two\r\n",
    ] {
        session.send_bytes(client, bytes.as_bytes());
        session.expect(client, ERROR)?;
        session.expect(client, CLOSED)?;
        session.close(client);
        client = session.connect()?;
    }

    session.call(client, &["PING"], PONG)?;
    Ok(None)
}
