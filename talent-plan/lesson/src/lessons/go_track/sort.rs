//! The lesson `sort`: a parallel merge sort of files of 64-bit integers.

use std::fs;
use std::io::ErrorKind;

use simulation::Random;

use super::{Run, Size};
use crate::{Hint, Lesson, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "sort",
    title: "Go track: parallel merge sort",
    page: "go-sort.md",
    series: "sort",
    stages: &[
        Stage {
            name: "merge",
            title: "merge two sorted lists",
            run: merge,
        },
        Stage {
            name: "sort",
            title: "sort with one thread",
            run: one_thread,
        },
        Stage {
            name: "threads",
            title: "sort with several threads",
            run: threads,
        },
        Stage {
            name: "large",
            title: "16 million integers",
            run: large,
        },
    ],
};

const MERGE: Hint = Hint {
    question: "Where can the smallest remaining number be? What is left when one list is used up?",
    idea: "Keep one position in each list. Copy the smaller of the two numbers, and advance only its position. Then copy the rest of both lists. Compare with `<=`: a subtraction can overflow.",
    solution: ("sort/go/sort.go", "func merge("),
};

const SPLIT: Hint = Hint {
    question: "Which lists are sorted already? Does each number belong to exactly one half?",
    idea: "A list of at most one number is sorted. Split a longer list in the middle, sort both halves, and merge them into other memory.",
    solution: ("sort/go/sort.go", "func sortInto("),
};

const THREADS: Hint = Hint {
    question: "Does the merge wait for both halves? What happens if the length is not a multiple of the number of threads?",
    idea: "Give one half and half of the threads to a new thread, and sort the other half yourself. Wait for the new thread, and then merge. Two threads must never write to the same memory.",
    solution: ("sort/go/sort.go", "func sortInto("),
};

const MEMORY: Hint = Hint {
    question: "Which buffer, stack or number of threads has a limit that a long list exceeds?",
    idea: "Allocate one second buffer on the heap, as long as the input. Start only as many threads as the command allows.",
    solution: ("sort/go/sort.go", "func mergeSort("),
};

const STANDARD: Hint = Hint {
    question: "Does your program have the command `standard INPUT OUTPUT`?",
    idea: "This command reads and writes like `sort`, but calls the sort of your standard library. The starters contain it.",
    solution: ("../starters/sort/go/main.go", "func main("),
};

fn merge(trial: &Trial) -> StageResult {
    let cases: [(&[i64], &[i64]); 9] = [
        (&[1, 3], &[2, 4]),
        (&[7, 8, 9], &[1]),
        (&[1, 2, 2], &[2, 3]),
        (&[], &[5, 6]),
        (&[5], &[]),
        (&[], &[]),
        (&[i64::MIN, 0, i64::MAX], &[1, i64::MAX]),
        (&[1], &[i64::MAX, i64::MAX]),
        (&[i64::MAX, i64::MAX], &[1]),
    ];

    for (left, right) in cases {
        write(trial, "left", left)?;
        write(trial, "right", right)?;
        let run = run(trial, "merge left right", Size::Small, MERGE)?;
        let input = format!("`left` holds {left:?} and `right` holds {right:?}");
        check(trial, &run, &[left, right].concat(), &input, MERGE)?;
    }
    Ok(None)
}

fn one_thread(trial: &Trial) -> StageResult {
    let mut inputs = vec![vec![2, 1], vec![3, 1, 2], vec![], vec![7], vec![4; 50]];
    inputs.extend([(0..99).rev().collect(), random(37), random(1000)]);
    for numbers in inputs {
        sort(trial, &numbers, 1, Size::Small, SPLIT)?;
    }
    Ok(None)
}

fn threads(trial: &Trial) -> StageResult {
    for (length, threads) in [(40, 2), (41, 2), (100, 3), (3, 8), (0, 4), (20_011, 7)] {
        sort(trial, &random(length), threads, Size::Small, THREADS)?;
    }
    Ok(None)
}

fn large(trial: &Trial) -> StageResult {
    let numbers = random(16_000_000);
    let threads = std::thread::available_parallelism()?.get();
    let own = sort(trial, &numbers, threads, Size::Large, MEMORY)?;
    let standard = run(trial, "standard input", Size::Large, STANDARD)?;
    check(trial, &standard, &numbers, &describe(&numbers), STANDARD)?;
    Ok(Some(format!(
        "{own:.2} s (threads: {threads}), standard library {:.2} s",
        standard.seconds
    )))
}

fn random(length: usize) -> Vec<i64> {
    let mut random = Random::new(length as u64);
    // A short list has numbers from -128 to 127, which are easy to read in a failure.
    let shift = if length <= 100 { 56 } else { 0 };
    (0..length)
        .map(|_| random.number() as i64 >> shift)
        .collect()
}

fn describe(numbers: &[i64]) -> String {
    match numbers.len() {
        ..=10 => format!("`input` holds {numbers:?}"),
        length => format!("`input` holds {length} numbers"),
    }
}

/// Checks that the program sorts `numbers`, and returns its time in seconds.
fn sort(
    trial: &Trial,
    numbers: &[i64],
    threads: usize,
    size: Size,
    hint: Hint,
) -> StageResult<f64> {
    write(trial, "input", numbers)?;
    let run = run(trial, &format!("sort {threads} input"), size, hint)?;
    check(trial, &run, numbers, &describe(numbers), hint)?;
    Ok(run.seconds)
}

fn write(trial: &Trial, name: &str, numbers: &[i64]) -> std::io::Result<()> {
    let bytes: Vec<_> = numbers.iter().map(|number| number.to_le_bytes()).collect();
    fs::write(trial.directory.join(name), bytes.as_flattened())
}

/// Runs a command whose last argument is the new file `output`.
fn run(trial: &Trial, arguments: &str, size: Size, hint: Hint) -> StageResult<Run> {
    // The file does not exist before the first run.
    let _ = fs::remove_file(trial.directory.join("output"));
    Run::new(trial, &format!("{arguments} output"), size, hint)
}

/// Checks that the file `output` holds `numbers` in ascending order. `input` describes the input
/// files.
fn check(trial: &Trial, run: &Run, numbers: &[i64], input: &str, hint: Hint) -> StageResult<()> {
    let wrong = |expected: &str, got: &str, show: &str| {
        let why =
            format!("{input}. The file `output` must hold the same numbers in ascending order.");
        let mut failure = run.wrong(expected, got, &why, hint);
        failure.commands.push(show.into());
        Err(failure.into())
    };

    let bytes = match fs::read(trial.directory.join("output")) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return wrong("a file `output`", "no such file", "ls");
        }
        bytes => bytes?,
    };
    if bytes.len() != 8 * numbers.len() {
        let expected = format!("{} bytes, 8 for each number", 8 * numbers.len());
        return wrong(&expected, &format!("{} bytes", bytes.len()), "wc -c output");
    }

    let (words, _) = bytes.as_chunks();
    let got = || words.iter().copied().map(i64::from_le_bytes);
    // Sorting a long list would take longer than the learner's program.
    if got().is_sorted() && checksum(got()) == checksum(numbers.iter().copied()) {
        return Ok(());
    }

    let got: Vec<_> = got().collect();
    let mut expected = numbers.to_vec();
    expected.sort_unstable();
    let equal = expected
        .iter()
        .zip(&got)
        .take_while(|(a, b)| a == b)
        .count();

    let first = if got.len() <= 8 { 0 } else { equal };
    let part = |numbers: &[i64]| match &numbers[first..numbers.len().min(first + 8)] {
        all if all.len() == numbers.len() => format!("{all:?}"),
        part => format!("from index {first}: {:?}", &part[..part.len().min(3)]),
    };
    let show = format!("od -An -v -td8 -w8 -j{} -N64 output", 8 * first);
    wrong(&part(&expected), &part(&got), &show)
}

/// Returns a hash of the numbers that does not depend on their order.
fn checksum(numbers: impl Iterator<Item = i64>) -> u64 {
    let hashes = numbers.map(|number| Random::new(number as u64).number());
    hashes.fold(0, u64::wrapping_add)
}
