//! The lesson `join`: the sum of a column over the equi-join of two CSV files.

use std::collections::HashMap;
use std::fs;

use simulation::Random;

use super::{Run, Size};
use crate::{Hint, Lesson, Stage, StageResult, Stop, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "join",
    title: "Go track: parallel hash join",
    page: "go-join.md",
    series: "join",
    stages: &[
        Stage {
            name: "match",
            title: "join on one column",
            run: one_column,
        },
        Stage {
            name: "duplicates",
            title: "several rows have the same key",
            run: duplicates,
        },
        Stage {
            name: "columns",
            title: "join on several columns",
            run: columns,
        },
        Stage {
            name: "large",
            title: "a million rows",
            run: large,
        },
    ],
};

const MATCH: Hint = Hint {
    question: "Which rows of the left table have a partner? Which of their columns belongs in the sum?",
    idea: "Put the keys of the right table into a hash table. For each left row whose key is in it, add the row's first field. Columns are numbered from 0.",
    solution: ("join/go/join.go", "func probe("),
};

const DUPLICATES: Hint = Hint {
    question: "How many pairs does a left row form with three right rows that have its key?",
    idea: "Store for each key the number of right rows that have it. Multiply the first field of the left row by this number.",
    solution: ("join/go/join.go", "func build("),
};

const KEY: Hint = Hint {
    question: "Can two different lists of fields give the same key in your hash table?",
    idea: "Build the key from the fields in the order of the argument. Use a tuple, or put a separator between the fields.",
    solution: ("join/go/join.go", "func forEachRow("),
};

const PARALLEL: Hint = Hint {
    question: "Does the sum fit into its type? Does each row belong to exactly one thread?",
    idea: "Use 64 bits. Cut the left table between lines. Each thread computes its own sum, and only reads the hash table. Add the sums at the end.",
    solution: ("join/go/join.go", "func join("),
};

/// The rows of a table, and the columns that the join compares.
type Table<'a> = (&'a [[u64; 3]], &'a [usize]);

fn one_column(trial: &Trial) -> StageResult {
    let left = [[100, 1, 7], [20, 2, 8], [3, 3, 9]];
    let right = [[1, 9, 20], [3, 5, 0], [4, 8, 6]];
    let why = "the result is the sum of column 0 of the left rows that have a matching right row.";
    for (left_key, right_key) in [(1, 0), (2, 1), (0, 2), (1, 2)] {
        join(
            trial,
            (&left, &[left_key]),
            (&right, &[right_key]),
            why,
            MATCH,
        )?;
    }
    join(trial, (&left, &[0]), (&[], &[0]), why, MATCH)?;
    join(trial, (&[], &[0]), (&right, &[0]), why, MATCH)?;
    Ok(None)
}

fn duplicates(trial: &Trial) -> StageResult {
    let left = [[100, 1, 0], [10, 2, 0], [10, 2, 0], [1, 3, 0]];
    let right = [[1, 0, 0], [2, 0, 0], [1, 5, 0], [1, 0, 0], [2, 6, 0]];
    let why = "each pair of matching rows counts once, so a left row with three partners counts three times.";
    join(trial, (&left, &[1]), (&right, &[0]), why, DUPLICATES)?;
    Ok(None)
}

fn columns(trial: &Trial) -> StageResult {
    let left = [[1000, 1, 23], [100, 4, 5], [10, 5, 4], [1, 4, 6]];
    let right = [[12, 3, 0], [4, 5, 100], [7, 6, 1]];
    let why = "rows match if the first columns of both lists are equal, and the second columns, and so on.";
    for (left_key, right_key) in [
        (&[1, 2][..], &[0, 1][..]),
        (&[1, 2], &[1, 0]),
        (&[2, 0, 1], &[1, 2, 0]),
    ] {
        join(trial, (&left, left_key), (&right, right_key), why, KEY)?;
    }

    let right = [31, 1000, 10_000, 65_536, 100_000].map(|factor| [0, factor, 0]);
    let why =
        "a key such as `a * 1000 + b` is not unique, because a field can be as large as 999999.";
    join(trial, (&[[7, 1, 0]], &[1, 2]), (&right, &[0, 1]), why, KEY)?;
    Ok(None)
}

fn large(trial: &Trial) -> StageResult {
    let mut random = Random::new(1);
    // This many rows per thousand get the hot key (7, 7).
    let mut row = |hot_per_mille: u64| match (random.below(1_000_000), random.chance(hot_per_mille))
    {
        (value, true) => [value, 7, 7],
        (value, false) => [value, random.below(500), random.below(500)],
    };
    let left: Vec<_> = (0..1_000_000).map(|_| row(100)).collect();
    let right: Vec<_> = (0..100_000).map(|_| row(1)).collect();

    let why = "the sum is above 2^32, and one key occurs in every tenth row of the left table.";
    let seconds = join(trial, (&left, &[1, 2]), (&right, &[2, 1]), why, PARALLEL)?;
    Ok(Some(format!("{seconds:.2} s")))
}

/// Checks the join of two tables, and returns its time in seconds.
fn join(
    trial: &Trial,
    left: Table<'_>,
    right: Table<'_>,
    why: &str,
    hint: Hint,
) -> StageResult<f64> {
    let mut arguments = Vec::new();
    for (name, (rows, columns)) in [("left.csv", left), ("right.csv", right)] {
        let text: String = rows
            .iter()
            .map(|[a, b, c]| format!("{a},{b},{c}\n"))
            .collect();
        fs::write(trial.directory.join(name), text)?;
        let columns: Vec<_> = columns.iter().map(usize::to_string).collect();
        arguments.push(format!("{name} {}", columns.join(",")));
    }

    let (left_rows, _) = left;
    let size = if left_rows.len() < 100 {
        Size::Small
    } else {
        Size::Large
    };
    let run = Run::new(trial, &arguments.join(" "), size, hint)?;
    run.prints(&[sum(left, right).to_string()], why, hint)
        .map_err(|mut failure| {
            failure.commands.insert(0, "head left.csv right.csv".into());
            Stop::Failed(failure)
        })?;
    Ok(run.seconds)
}

fn sum((left_rows, left_columns): Table<'_>, (right_rows, right_columns): Table<'_>) -> u64 {
    // Each field is below 2^20, and a key has at most three fields.
    let key = |row: &[u64; 3], columns: &[usize]| {
        columns
            .iter()
            .fold(0, |key, column| key << 20 | row[*column])
    };

    let mut matches = HashMap::<u64, u64>::new();
    for row in right_rows {
        *matches.entry(key(row, right_columns)).or_default() += 1;
    }
    left_rows
        .iter()
        .map(|row| row[0] * matches.get(&key(row, left_columns)).unwrap_or(&0))
        .sum()
}
