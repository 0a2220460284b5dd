//! The lesson after milestone 6: a store for large data.

use super::Check;
use crate::{Hint, Lesson, Rule, Stage};

pub(crate) const LESSON: Lesson = Lesson {
    name: "bitcask",
    title: "Bitcask: large data and bit rot",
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
