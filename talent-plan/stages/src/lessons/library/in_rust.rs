//! The last stages of milestones 3 and 4, which only a store in Rust takes.

use super::{Check, compiler_error, failure, in_directory, repository, run_cargo};
use crate::process::last_lines;
use crate::{Hint, Rule, Stage, StageResult, Status, Trial};

pub(crate) const CLIENT: Stage = Stage {
    name: "client",
    title: "a client gets split, broken and late replies",
    run: |trial| CLIENT_CHECK.run(trial),
};

pub(crate) const ENGINES: Stage = Stage {
    name: "engines",
    title: "two engines behave like one model",
    run: |trial| ENGINES_CHECK.run(trial),
};

pub(crate) const SLED: Stage = Stage {
    name: "sled",
    title: "sled is a second durable engine",
    run: |trial| SLED_CHECK.run(trial),
};

pub(crate) const BENCHMARK: Stage = Stage {
    name: "benchmark",
    title: "criterion runs both engines",
    run: benchmark,
};

pub(crate) const POOL: Stage = Stage {
    name: "pool",
    title: "a thread pool survives panics",
    run: |trial| POOL_CHECK.run(trial),
};

/// The stages of this module, by the names of their lessons.
pub(crate) const STAGES: &[(&str, &[Stage])] =
    &[("3", &[CLIENT, ENGINES, SLED, BENCHMARK]), ("4", &[POOL])];

const CLIENT_CHECK: Check = Check {
    name: "client",
    source: include_str!("checks/client.rs"),
    rule: Rule {
        why: "`call` returns the reply to its own request, or an error. After an error, all later calls fail.",
        hint: Hint {
            question: "A call has timed out, and then its reply arrives. What does the next call read?",
            idea: "Set both timeouts of the socket. Keep the connection in an `Option`: take it out for a call, and put it back only after a whole reply. Read a value with `read_exact`.",
            solution: ("3/rust/src/client.rs", "pub fn call"),
        },
    },
};

const ENGINES_CHECK: Check = Check {
    name: "engines",
    source: include_str!("checks/engines.rs"),
    rule: Rule {
        why: "`Store` and `BTreeMap<String, String>` implement the trait `Engine`, and give the same results. A store keeps its files in its own directory.",
        hint: Hint {
            question: "Does lib.rs export the names of the page? What does `None` in a batch do to `get` and `keys`?",
            idea: "Copy the trait from the page, implement it twice, and export it with `pub use`. `None` removes the key. Call your own method as `Store::get(self, key)`, or the trait's calls itself. Join each file name to the directory, also in the compaction.",
            solution: ("3/rust/src/engine.rs", "impl Engine for BTreeMap"),
        },
    },
};

const SLED_CHECK: Check = Check {
    name: "sled",
    source: include_str!("checks/sled.rs"),
    rule: Rule {
        why: "`SledEngine` implements `Engine` with sled, and its `write` returns only when the batch is durable.",
        hint: Hint {
            question: "Where is a batch when sled's `apply_batch` returns?",
            idea: "It is in sled's own buffer, which a crash loses. Call `flush` before `write` returns.",
            solution: ("3/rust/src/sled_engine.rs", "fn write"),
        },
    },
};

const POOL_CHECK: Check = Check {
    name: "pool",
    source: include_str!("checks/pool.rs"),
    rule: Rule {
        why: "a pool of n threads runs n closures at the same time, also after panics. `spawn` never waits, and `drop` waits for all closures.",
        hint: Hint {
            question: "Does a worker hold the lock of the queue while it works? What ends its loop?",
            idea: "Receive in a `let` statement of its own: `while let` keeps the guard. Call the closure inside `catch_unwind`. In `drop`, drop the sender first, and then join the threads.",
            solution: ("4/rust/src/pool.rs", "fn run_worker"),
        },
    },
};

const BENCHMARK_RULE: Rule = Rule {
    why: "benches/engines.rs has the criterion benchmarks write/kvs, write/sled, read/kvs and read/sled.",
    hint: Hint {
        question: "Does Cargo.toml say `harness = false`? What are your groups and functions called?",
        idea: "A benchmark's name is GROUP/FUNCTION. Write one function that is generic over `Engine`, and call it for both engines.",
        solution: ("3/rust/benches/engines.rs", "fn measure"),
    },
};

/// Runs each benchmark once, in criterion's test mode. Times are not judged.
fn benchmark(trial: &Trial) -> StageResult {
    let command = in_directory(
        &repository(trial)?,
        "cargo test -q --target-dir target -p kvs --bench engines",
    );
    let output = run_cargo(trial, &command)?;

    if output.status != Status::Code(0) {
        let got = compiler_error(&output);
        return Err(failure(
            &BENCHMARK_RULE,
            &command,
            "benchmarks that compile and run",
            got,
        ));
    }

    for name in ["write/kvs", "write/sled", "read/kvs", "read/sled"] {
        if !output.stdout.contains(&format!("Testing {name}")) {
            let expected = format!("a benchmark named {name}");
            let got = format!("this output:{}", last_lines(&output.stdout, 12, ""));
            return Err(failure(&BENCHMARK_RULE, &command, &expected, &got));
        }
    }
    Ok(None)
}
