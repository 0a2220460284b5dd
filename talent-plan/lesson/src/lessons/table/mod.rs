//! The lesson `table`: rows and index entries in a transactional key-value store, as in TiDB.

mod model;
mod session;
mod store;

use simulation::Random;

use self::model::{BY_AGE, BY_EMAIL, Between, Row, Statement};
use self::session::Session;
use crate::{Hint, Lesson, Rule, Stage};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "table",
    title: "Lab Table: rows and indexes on transactions",
    page: "lab-table.md",
    series: "table",
    stages: &[
        Stage {
            name: "rows",
            title: "insert rows, and select them by id",
            run: |trial| Session::run(trial, &ROWS),
        },
        Stage {
            name: "index",
            title: "an index on a number",
            run: |trial| Session::run(trial, &INDEX).and_then(|_| Session::run(trial, &MANY_ROWS)),
        },
        Stage {
            name: "unique",
            title: "a unique index on text",
            run: |trial| Session::run(trial, &UNIQUE),
        },
        Stage {
            name: "changes",
            title: "update and delete",
            run: |trial| Session::run(trial, &CHANGES),
        },
        Stage {
            name: "conflicts",
            title: "another client writes at the same time",
            run: |trial| Session::run(trial, &CONFLICTS),
        },
    ],
}];

/// The statements of a stage, and the rules that explain its failures.
struct Workload {
    /// Returns a random statement. The second argument counts the statements before it.
    statement: fn(&mut Random, usize) -> Statement,
    length: usize,
    /// The indexes whose entries this stage does not check.
    later_indexes: &'static [i64],
    /// True if another client commits between the calls of the program.
    has_rival: bool,
    /// The rule for wrong keys or values in the store.
    content: &'static Rule,
    /// The rule for a wrong result of a statement that writes.
    outcome: &'static Rule,
    /// The rule for a wrong result of `select`.
    select: &'static Rule,
}

const ROWS: Workload = Workload {
    statement: |random, number| insert_or_select(random, 1, Some(format!("user{number}"))),
    length: 100,
    later_indexes: &[BY_EMAIL, BY_AGE],
    has_rival: false,
    content: &ROW_KEY,
    outcome: &DUPLICATE,
    select: &RANGE,
};

const INDEX: Workload = Workload {
    statement: |random, number| insert_or_select(random, 2, Some(format!("user{number}"))),
    later_indexes: &[BY_EMAIL],
    content: &AGE_KEY,
    ..ROWS
};

/// Fills one table with rows of few ages, and then selects all of them.
const MANY_ROWS: Workload = Workload {
    statement: |random, number| {
        let table = TABLES[0];
        let between = match number {
            0..130 => {
                let row = Row {
                    id: random.number() as i64,
                    email: Some(format!("user{number}")),
                    age: pick(random, &NUMBERS[..6]),
                };
                return Statement::Insert { table, row };
            }
            130 => Between::Id(i64::MIN, i64::MAX),
            _ => Between::Age(i64::MIN, i64::MAX),
        };
        Statement::Select { table, between }
    },
    length: 132,
    ..INDEX
};

const UNIQUE: Workload = Workload {
    statement: |random, number| {
        // Each email is stored once, before random statements use up the ids.
        if let Some(email) = EMAILS.get(number) {
            let row = Row {
                id: 1000 + number as i64,
                email: Some((*email).into()),
                age: 0,
            };
            return Statement::Insert {
                table: TABLES[1],
                row,
            };
        }
        let email = email(random, EMAILS);
        insert_or_select(random, 3, email)
    },
    length: 200,
    later_indexes: &[],
    content: &EMAIL_KEY,
    ..ROWS
};

const CHANGES: Workload = Workload {
    statement: |random, _| any_statement(random, TABLES, &NUMBERS[..6], &EMAILS[..6]),
    content: &OLD_ENTRIES,
    outcome: &OWN_EMAIL,
    ..UNIQUE
};

const CONFLICTS: Workload = Workload {
    statement: |random, _| any_statement(random, [TABLES[0]; 2], &NUMBERS[..4], &EMAILS[..3]),
    length: 400,
    has_rival: true,
    content: &ONE_TRANSACTION,
    outcome: &ONE_TRANSACTION,
    select: &ONE_SNAPSHOT,
    ..UNIQUE
};

/// Two tables share the store. The lowest 32 bits of their ids are equal.
const TABLES: [i64; 2] = [7, (1 << 32) + 7];

/// Ids and ages. The encodings of 255, -1 and `i64::MAX` end with 0xff, which tests the end of a
/// scan.
const NUMBERS: &[i64] = &[
    1,
    -1,
    255,
    i64::MAX,
    0,
    i64::MIN,
    2,
    10,
    30,
    256,
    -2,
    -256,
    1 << 32,
];

/// Texts that begin with each other, or end near the end of a group.
const EMAILS: &[&str] = &[
    "al",
    "al@x.org",
    "al\0",
    "",
    "al@x.org.uk",
    "zoë@x.org",
    "al@x.or",
    "Al",
    "b",
    "bob@mail.example",
    "bob@mail.example.org",
    " al ",
    "a.name.that.is.longer.than.eight.groups.of.eight.bytes@mail.example.org",
];

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    random.pick(choices).expect("the lists are not empty")
}

fn email(random: &mut Random, emails: &[&str]) -> Option<String> {
    (!random.chance(250)).then(|| pick(random, emails).into())
}

/// Returns an insert, or a select by one of the first `columns` of id, age and email.
fn insert_or_select(random: &mut Random, columns: u64, email: Option<String>) -> Statement {
    let table = pick(random, &TABLES);
    if random.chance(500) {
        let between = between(random, columns, NUMBERS, EMAILS);
        return Statement::Select { table, between };
    }
    let id = pick(random, NUMBERS);
    let age = pick(random, &NUMBERS[..6]);
    let row = Row { id, email, age };
    Statement::Insert { table, row }
}

/// Returns a statement of any kind. With few values, statements often meet the same keys.
fn any_statement(random: &mut Random, tables: [i64; 2], ids: &[i64], emails: &[&str]) -> Statement {
    let table = pick(random, &tables);
    let id = pick(random, ids);
    let age = pick(random, ids);
    let email = email(random, emails);
    let row = Row { id, email, age };
    match random.below(8) {
        0 | 1 => Statement::Insert { table, row },
        2..=4 => Statement::Update { table, row },
        5 => Statement::Delete { table, id },
        _ => {
            let between = between(random, 3, ids, emails);
            Statement::Select { table, between }
        }
    }
}

fn between(random: &mut Random, columns: u64, numbers: &[i64], emails: &[&str]) -> Between {
    let mut numbers = [pick(random, numbers), pick(random, numbers)];
    let mut emails = [pick(random, emails), pick(random, emails)];
    // A few ranges end before they begin.
    if random.chance(800) {
        numbers.sort_unstable();
        emails.sort_unstable();
    }
    match random.below(columns) {
        0 => Between::Id(numbers[0], numbers[1]),
        1 => Between::Age(numbers[0], numbers[1]),
        _ => Between::Email(emails[0].into(), emails[1].into()),
    }
}

const ROW_KEY: Rule = Rule {
    why: "a row is stored under `t`, the table's id, `_r` and the row's id. An insert of an id that is in use changes nothing.",
    hint: Hint {
        question: "Which eight bytes does the expected key have for the id, and what does `to_be_bytes` return for it?",
        idea: "Flip the highest bit of a number, and write it in big-endian order. Do this for the id of the table too. Call `get` before you write a row, and `commit` afterwards.",
        solution: ("table/rust/src/table.rs", "fn integer("),
    },
};

const AGE_KEY: Rule = Rule {
    why: "the commit of a row also writes its entry in index 2: the key ends with 03, the age, 03 and the id, and the value is the byte 30.",
    hint: Hint {
        question: "Two rows have the same age. What keeps their index entries apart?",
        idea: "The key is `t`, the table's id, `_i`, the index's id, the age and the row's id. Only the last two have a flag before them.",
        solution: ("table/rust/src/table.rs", "fn pairs("),
    },
};

const EMAIL_KEY: Rule = Rule {
    why: "an entry in index 1 has the email in its key and the id in its value; only for NULL, the key has the id. An insert of an email that is in use changes nothing.",
    hint: Hint {
        question: "How many groups does an email of exactly eight bytes need? Is the sign bit of an id flipped in a value?",
        idea: "The last group always has padding, so it may consist only of padding. The value is the id in plain big-endian order. Read the email's key before you write it.",
        solution: ("table/rust/src/table.rs", "fn bytes("),
    },
};

const DUPLICATE: Rule = Rule {
    why: "an insert returns `duplicate` if the table has a row with this id or this email, and otherwise `done`. NULL is never a duplicate.",
    hint: Hint {
        question: "Which key exists if the id is in use? Which one if the email is in use?",
        idea: "Read the keys that you are going to write. If one exists, return without a commit.",
        solution: ("table/rust/src/table.rs", "fn add("),
    },
};

const RANGE: Rule = Rule {
    why: "a select returns the rows between both limits, including them, sorted by this column and then by id.",
    hint: Hint {
        question: "A scan excludes its end. Which key is above all keys of the upper limit, and below those of the next value?",
        idea: "Encode the upper limit, and append the byte ff. Adding 1 fails for the largest number. An index entry gives you the id, with which you get the row.",
        solution: ("table/rust/src/table.rs", "fn select("),
    },
};

const NARROW_SCAN: Rule = Rule {
    why: "a statement must not read the whole table: a scan may find at most one key more than the result has rows.",
    hint: Hint {
        question: "In which range of keys are the matching rows, or their index entries, next to each other?",
        idea: "Encode both limits as keys of the column's index, and scan only between them. To look for a duplicate, get one key.",
        solution: ("table/rust/src/table.rs", "fn select("),
    },
};

const OLD_ENTRIES: Rule = Rule {
    why: "after each commit, each row has exactly its two index entries, and there are no others. A refused statement changes nothing.",
    hint: Hint {
        question: "The statement does not contain the old email and the old age. How do you find their index entries?",
        idea: "Read the old row, and delete the keys that an insert of this row would write. Then write the new keys. Do not commit if the new email is in use.",
        solution: ("table/rust/src/table.rs", "fn remove("),
    },
};

const OWN_EMAIL: Rule = Rule {
    why: "update and delete return `not_found` if no row has the id. An update returns `duplicate` only if another row has the email.",
    hint: Hint {
        question: "An update keeps the email. To which row does the index entry that you find belong?",
        idea: "Delete the old keys first. The transaction sees its own writes, so an entry that is still there belongs to another row.",
        solution: ("table/rust/src/table.rs", "fn update("),
    },
};

const ONE_TRANSACTION: Rule = Rule {
    why: "a statement reads and writes in one transaction. After a conflict, it starts again with `begin`, and repeats its reads, as often as it takes.",
    hint: Hint {
        question: "Which of the values that you read before the other client's commit are still true after it?",
        idea: "Put the whole statement into a loop: begin, read, decide, write, commit. Keep nothing from an earlier attempt, and do not limit the attempts.",
        solution: ("table/rust/src/table.rs", "fn run("),
    },
};

const ONE_SNAPSHOT: Rule = Rule {
    why: "a select returns the rows of one moment, so it reads the index and the rows in the same transaction.",
    hint: Hint {
        question: "What can happen to a row after you have found its index entry?",
        idea: "Call `begin` once, and pass the transaction to each read.",
        solution: ("table/rust/src/table.rs", "fn select("),
    },
};
