//! The lesson after milestone 6: a store for large data, sled as a second engine, and a benchmark.

use super::{Check, compiler_error, failure, in_directory, repository, run_cargo};
use crate::process::last_lines;
use crate::{Hint, Lesson, Rule, Stage, StageResult, Status, Trial};

pub(crate) const LESSON: Lesson = Lesson {
    name: "bitcask",
    title: "Bitcask: large data, benchmarked against sled",
    page: "rust-bitcask.md",
    series: "store",
    stages: &[
        Stage {
            name: "merge",
            title: "compaction bounds memory, space and writes",
            run: |trial| MERGE.run(trial),
        },
        Stage {
            name: "bit-rot",
            title: "a value is corrupted while the store is open",
            run: |trial| BIT_ROT.run(trial),
        },
        Stage {
            name: "sled",
            title: "sled is a second durable engine",
            run: |trial| SLED.run(trial),
        },
        Stage {
            name: "benchmark",
            title: "criterion runs both engines",
            run: benchmark,
        },
    ],
};

const MERGE: Check = Check {
    name: "merge",
    source: include_str!("checks/large_data.rs"),
    rule: Rule {
        why: "64 MB of values are written in each of four rounds. Compaction must stream them, update their offsets, and keep space amplification within 3 and write amplification within 5. Removed values are garbage too.",
        hint: Hint {
            question: "How many bytes does one compaction copy, and how many does it free? Which file do your offsets refer to afterwards?",
            idea: "Count each overwritten or removed record as garbage, and compact when the garbage exceeds both 1 MB and the live data. Copy one record at a time, and note its new offset. After the rename, replace the file handle and the keydir together.",
            solution: ("bitcask/rust/src/store.rs", "fn compact("),
        },
    },
};

const BIT_ROT: Check = Check {
    name: "bit-rot",
    source: include_str!("checks/bit_rot.rs"),
    rule: Rule {
        why: "a file can become corrupt after recovery has checked it. `get` must then return `Err`, not a wrong value or `None`.",
        hint: Hint {
            question: "Which checksum covers the bytes that `get` reads?",
            idea: "Give each record its own checksum. Read the whole record in `get`, and verify it before you return the value.",
            solution: ("bitcask/rust/src/store.rs", "pub fn get"),
        },
    },
};

const SLED: Check = Check {
    name: "sled",
    source: include_str!("checks/sled.rs"),
    rule: Rule {
        why: "`SledEngine` implements `Engine` with sled, and its `write` returns only when the batch is durable.",
        hint: Hint {
            question: "Where is a batch when sled's `apply_batch` returns?",
            idea: "It is in sled's own buffer, which a crash loses. Call `flush` before `write` returns.",
            solution: ("bitcask/rust/src/sled_engine.rs", "fn write"),
        },
    },
};

const BENCHMARK: Rule = Rule {
    why: "benches/engines.rs has the criterion benchmarks write/kvs, write/sled, read/kvs and read/sled.",
    hint: Hint {
        question: "Does Cargo.toml say `harness = false`? What are your groups and functions called?",
        idea: "A benchmark's name is GROUP/FUNCTION. Write one function that is generic over `Engine`, and call it for both engines.",
        solution: ("bitcask/rust/benches/engines.rs", "fn measure"),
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
            &BENCHMARK,
            &command,
            "benchmarks that compile and run",
            got,
        ));
    }

    for name in ["write/kvs", "write/sled", "read/kvs", "read/sled"] {
        if !output.stdout.contains(&format!("Testing {name}")) {
            let expected = format!("a benchmark named {name}");
            let got = format!("this output:{}", last_lines(&output.stdout, 12, ""));
            return Err(failure(&BENCHMARK, &command, &expected, &got));
        }
    }
    Ok(None)
}
