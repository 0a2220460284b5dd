//! Describes the bugs in `planted.rs` to the learner.

use crate::Hint;

/// A version of a component.
pub(super) struct Bug {
    /// The name in `planted.rs`.
    pub name: &'static str,
    /// A description of the bug.
    pub why: &'static str,
    pub hint: Hint,
}

pub(super) const CORRECT: Bug = Bug {
    name: "none",
    why: "this component is correct. A property may demand only what the contract in lib.rs promises.",
    hint: FALSE_ALARM,
};

/// Explains a run that hangs or crashes, with whichever version.
pub(super) const NO_RESULT: Bug = Bug {
    name: "none",
    why: "a property must end by itself, and report a bug with a panic. Our components neither hang nor end the program.",
    hint: Hint {
        question: "How much work does one case take, and does each of your loops end?",
        idea: "proptest runs 256 cases, and more while it shrinks. Keep values below 400 bytes and lists below 40 operations, and print nothing in a loop.",
        solution: ("properties/rust/src/properties.rs", "pub fn damage"),
    },
};

pub(super) const ROUND_TRIP: &[Bug] = &[
    Bug {
        name: "empty-value",
        why: "this codec confuses two kinds of record that have no bytes in their value.",
        hint: INPUTS,
    },
    Bug {
        name: "long-value",
        why: "this codec stores the length of a value in one byte.",
        hint: INPUTS,
    },
    Bug {
        name: "characters",
        why: "this codec counts the characters of a key instead of its bytes.",
        hint: INPUTS,
    },
    Bug {
        name: "following-bytes",
        why: "this codec can decode only the last record of a log.",
        hint: FOLLOWING,
    },
];

pub(super) const DAMAGE: &[Bug] = &[
    Bug {
        name: "last-byte",
        why: "the checksum of this codec leaves out one byte.",
        hint: EVERY_BYTE,
    },
    Bug {
        name: "short-checksum",
        why: "the checksum of this codec covers only the first 128 bytes.",
        hint: EVERY_BYTE,
    },
    Bug {
        name: "removal",
        why: "this codec does not verify the checksum of a removal.",
        hint: EVERY_BYTE,
    },
    Bug {
        name: "cut-off",
        why: "this codec accepts a record whose last byte is missing.",
        hint: EVERY_BYTE,
    },
];

pub(super) const MODEL: &[Bug] = &[
    Bug {
        name: "tombstone",
        why: "in this store, a removed key returns after a restart.",
        hint: COMPARE,
    },
    Bug {
        name: "second-removal",
        why: "in this store, `remove` can return true for a key that is already removed.",
        hint: COMPARE,
    },
    Bug {
        name: "old-file",
        why: "after a compaction, this store appends to the old file, which a restart does not read.",
        hint: OPERATIONS,
    },
    Bug {
        name: "compaction",
        why: "the compaction of this store leaves out empty values. A restart shows the loss.",
        hint: OPERATIONS,
    },
];

pub(super) const MERKLE: &[Bug] = &[
    Bug {
        name: "short-proof",
        why: "this tree makes wrong proofs if the number of leaves is not a power of two.",
        hint: CLAIMS,
    },
    Bug {
        name: "sorted-pairs",
        why: "this tree accepts a proof for a leaf at the wrong index.",
        hint: CLAIMS,
    },
    Bug {
        name: "large-index",
        why: "this tree accepts an index far after the end of the list.",
        hint: CLAIMS,
    },
    Bug {
        name: "repeated-leaf",
        why: "this tree fills a level with a copy of its last node, so a longer list can have the same root.",
        hint: CLAIMS,
    },
];

pub(super) const SHRINKING: Bug = Bug {
    name: "old-file",
    why: "three operations are enough to show this bug. proptest must be able to remove the others.",
    hint: SHRINK,
};

const INPUTS: Hint = Hint {
    question: "Which inputs does the contract allow that your strategy never or hardly ever produces?",
    idea: "Use `prop_oneof!` to give each kind of value its own share of the cases: none, empty, and up to several hundred bytes. The pattern `.{0,8}` produces any characters.",
    solution: ("properties/rust/src/properties.rs", "fn records"),
};

const FOLLOWING: Hint = Hint {
    question: "In a log, what comes after a record?",
    idea: "Generate a few more bytes, and append them to the encoding. `decode` must return the same record and the same length.",
    solution: ("properties/rust/src/properties.rs", "pub fn round_trip"),
};

const EVERY_BYTE: Hint = Hint {
    question: "Which bytes of which records does your test damage, and in which two ways?",
    idea: "Use all kinds of record, also long ones. For each position, cut the encoding there, and change a bit there. `decode` must return `None` each time.",
    solution: ("properties/rust/src/properties.rs", "pub fn damage"),
};

const COMPARE: Hint = Hint {
    question: "Which answers of the store do you compare with the model, and when?",
    idea: "Apply each operation to the store and to a `HashMap`. Compare the result of `remove`. After each operation, compare `get` for all keys, also for removed ones.",
    solution: ("properties/rust/src/properties.rs", "fn compare"),
};

const OPERATIONS: Hint = Hint {
    question: "Can your strategy produce each kind of operation and of value, several times for the same key?",
    idea: "Use three keys, values that may be empty, and lists of up to 40 operations of all four kinds.",
    solution: ("properties/rust/src/properties.rs", "fn operations"),
};

const CLAIMS: Hint = Hint {
    question: "What does the contract say that `verify` and `root` must never do? Would a random input come close to it?",
    idea: "Use few different leaves, and lists of all lengths up to 10. Check each true proof. Use it again for false claims, also with an index after the end. Append a leaf, and compare the roots.",
    solution: ("properties/rust/src/properties.rs", "pub fn merkle"),
};

const SHRINK: Hint = Hint {
    question: "proptest can only make the values of your strategies simpler. Does a smaller seed give a shorter list?",
    idea: "Write a strategy for one operation with `prop_oneof!`, and pass it to `prop::collection::vec`. Its range of lengths must begin at 0 or 1.",
    solution: ("properties/rust/src/properties.rs", "fn operations"),
};

const FALSE_ALARM: Hint = Hint {
    question: "Read the minimal failing input. What does the contract promise for exactly this input?",
    idea: "Check your expectation in the special cases: a change that changes nothing, a false claim that happens to be true, an empty list, a key that was never set.",
    solution: ("properties/rust/src/properties.rs", "pub fn merkle"),
};
