//! The lesson `mapreduce`: the ten most frequent URLs of several files.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use simulation::Random;

use super::{Run, Size};
use crate::{Hint, Lesson, Stage, StageResult, Stop, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "mapreduce",
    title: "Go track: MapReduce",
    page: "go-mapreduce.md",
    series: "mapreduce",
    stages: &[
        Stage {
            name: "map",
            title: "a map task counts the URLs of one file",
            run: map,
        },
        Stage {
            name: "partitions",
            title: "each URL belongs to one partition",
            run: partitions,
        },
        Stage {
            name: "reduce",
            title: "a reduce task finds the ten most frequent URLs",
            run: reduce,
        },
        Stage {
            name: "job",
            title: "the whole job, with several workers",
            run: job,
        },
        Stage {
            name: "large",
            title: "a million URLs, uniform and skewed",
            run: large,
        },
    ],
};

const COUNT: Hint = Hint {
    question: "How many lines must a map task print for a URL that occurs a million times?",
    idea: "Count the lines in a hash table from URL to count. Then return one pair for each entry. The end of the last line does not begin another URL.",
    solution: ("mapreduce/go/job.go", "func mapTask("),
};

const PARTITION: Hint = Hint {
    question: "Does your hash function use the whole URL? Does it give the same result in every process?",
    idea: "Use a hash of the URL modulo the number of partitions. Python's `hash`, Go's `maphash` and Rust's `RandomState` have a random seed. Use `zlib.crc32`, `hash/fnv` or `DefaultHasher::new`.",
    solution: ("mapreduce/go/job.go", "func partition("),
};

const REDUCE: Hint = Hint {
    question: "What happens if a URL comes from several map tasks? Which of two URLs with the same count comes first?",
    idea: "Add up the counts of each URL. Order the URLs by descending count, and then by ascending URL. Keep the first ten.",
    solution: ("mapreduce/go/job.go", "func reduceTask("),
};

const JOB: Hint = Hint {
    question: "At which step does a task first know the total count of a URL? Is every file counted exactly once?",
    idea: "Run all map tasks, and keep all of their pairs. Reduce task i gets partition i of every map task. A last reduce task chooses ten URLs from the results of the others.",
    solution: ("mapreduce/go/job.go", "func top("),
};

const SKEW: Hint = Hint {
    question: "How large can one count become? Do two workers change the same hash table?",
    idea: "Use 64 bits for a count. Give each task its own hash table and its own place for the result, and wait for all workers before the next phase.",
    solution: ("mapreduce/go/job.go", "func inParallel["),
};

const ORDER: &str = "The highest count comes first. URLs with the same count are in ascending order. There are at most ten lines.";

fn url(page: u64) -> String {
    format!("example.com/{page}")
}

/// Returns how often each page occurs.
fn count<'a>(pages: impl IntoIterator<Item = &'a u64>) -> BTreeMap<u64, u64> {
    let mut counts = BTreeMap::new();
    for page in pages {
        *counts.entry(*page).or_default() += 1;
    }
    counts
}

/// Returns the lines for the ten most frequent pages.
fn top_ten(counts: BTreeMap<u64, u64>) -> Vec<String> {
    let ranked = counts
        .into_iter()
        .map(|(page, count)| (Reverse(count), url(page)));
    let best = ranked.collect::<BTreeSet<_>>().into_iter().take(10);
    best.map(|(Reverse(count), url)| format!("{url} {count}"))
        .collect()
}

fn write(trial: &Trial, name: &str, pages: &[u64]) -> std::io::Result<()> {
    let text: String = pages.iter().map(|page| url(*page) + "\n").collect();
    fs::write(trial.directory.join(name), text)
}

/// Runs a map task on the new file `name`, and checks its counts. Returns the partition of each
/// URL.
fn map_task(
    trial: &Trial,
    name: &str,
    pages: &[u64],
    partitions: u64,
) -> StageResult<(Run, BTreeMap<String, u64>)> {
    write(trial, name, pages)?;
    let hint = if partitions == 1 { COUNT } else { PARTITION };
    let run = Run::new(
        trial,
        &format!("map {partitions} {name}"),
        Size::Small,
        hint,
    )?;

    let wrong = |expected: &str, got: &str, hint| {
        let why = format!(
            "a map task prints exactly one line `PARTITION URL COUNT` for each different line of the file `{name}`."
        );
        Err(run.wrong(expected, got, &why, hint).into())
    };

    let mut missing: BTreeMap<_, _> = count(pages)
        .into_iter()
        .map(|(page, count)| (url(page), count))
        .collect();
    let mut found = BTreeMap::new();
    for line in run.stdout.trim_end().lines() {
        let got = format!("`{line:.200}`");
        let [partition, url, count] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return wrong("three words in each line", &got, COUNT);
        };
        let Some(partition) = partition.parse().ok().filter(|number| *number < partitions) else {
            return wrong(
                &format!("a partition number below {partitions}"),
                &got,
                hint,
            );
        };

        match missing.remove(url) {
            Some(expected) if count == expected.to_string() => {
                found.insert(url.to_owned(), partition)
            }
            Some(expected) => {
                return wrong(&format!("`{partition} {url} {expected}`"), &got, COUNT);
            }
            None => return wrong("no further line for this URL", &got, COUNT),
        };
    }

    match missing.first_key_value() {
        Some((url, count)) => wrong(
            &format!("a line that ends with `{url} {count}`"),
            "no such line",
            COUNT,
        ),
        None => Ok((run, found)),
    }
}

fn map(trial: &Trial) -> StageResult {
    let many: Vec<_> = (0..90).map(|line| line % 25).collect();
    for pages in [&[1][..], &[1, 2, 1, 1], &[], &many] {
        map_task(trial, "urls", pages, 1)?;
    }
    Ok(None)
}

fn partitions(trial: &Trial) -> StageResult {
    let pages: Vec<_> = (100..400).collect();
    let (first_run, first) = map_task(trial, "urls-1", &pages, 4)?;
    let used: BTreeSet<_> = first.values().collect();
    if used.len() < 4 {
        let why = "300 different URLs must spread over all partitions, so that all reduce tasks get work.";
        let got = format!("only the partitions {used:?}");
        let mut failure = first_run.wrong("the partitions {0, 1, 2, 3}", &got, why, PARTITION);
        failure.commands[0] += " | cut -d' ' -f1 | sort | uniq -c";
        return Err(failure.into());
    }

    let pages: Vec<_> = (200..450).rev().chain(300..350).collect();
    let (run, second) = map_task(trial, "urls-2", &pages, 4)?;
    for (url, partition) in &second {
        if let Some(earlier) = first.get(url).filter(|earlier| *earlier != partition) {
            let expected = format!("the same partition for {url} in both map tasks");
            let got = format!("partition {earlier}, and then partition {partition}");
            let why = "all counts of a URL must reach the same reduce task, also if the map tasks are different processes.";
            let mut failure = run.wrong(&expected, &got, why, PARTITION);
            failure.commands = [&first_run, &run]
                .map(|run| format!("{} | grep -F ' {url} '", run.command))
                .into();
            return Err(failure.into());
        }
    }
    Ok(None)
}

fn reduce(trial: &Trial) -> StageResult {
    let many: Vec<_> = (0..70).map(|line| (line * 7 % 30, 1 + line % 4)).collect();
    let ties = [(9, 2), (10, 2), (1, 2), (3, 2), (2, 2)];
    for pairs in [
        &[(1, 9), (2, 10)][..],
        &[(1, 2), (2, 3), (1, 2)],
        &ties,
        &[],
        &many,
    ] {
        let mut text = String::new();
        let mut counts = BTreeMap::new();
        for (page, count) in pairs {
            text += &format!("{} {count}\n", url(*page));
            *counts.entry(*page).or_default() += count;
        }

        fs::write(trial.directory.join("pairs"), text)?;
        let run = Run::new(trial, "reduce pairs", Size::Small, REDUCE)?;
        let why = format!("a reduce task adds up the counts of each URL. {ORDER}");
        run.prints(&top_ten(counts), &why, REDUCE)
            .map_err(|mut failure| {
                failure.commands.insert(0, "cat pairs".into());
                Stop::Failed(failure)
            })?;
    }
    Ok(None)
}

/// Checks the whole job on these files, and returns its time in seconds. A failure shows the
/// `description` of the files.
fn top(
    trial: &Trial,
    files: &[Vec<u64>],
    workers: usize,
    size: Size,
    description: &str,
) -> StageResult<f64> {
    let mut arguments = format!("top {workers}");
    for (number, pages) in (1..).zip(files) {
        write(trial, &format!("urls-{number}"), pages)?;
        arguments += &format!(" urls-{number}");
    }

    let hint = match size {
        Size::Small => JOB,
        Size::Large => SKEW,
    };
    let run = Run::new(trial, &arguments, size, hint)?;
    let expected = top_ten(count(files.iter().flatten()));
    run.prints(&expected, &format!("{description} {ORDER}"), hint)
        .map_err(Stop::Failed)?;
    Ok(run.seconds)
}

fn job(trial: &Trial) -> StageResult {
    let files = [vec![1, 2, 2], vec![], vec![1, 3, 1]];
    for workers in [1, 2, 5] {
        top(
            trial,
            &files,
            workers,
            Size::Small,
            "the job counts the URLs of all files.",
        )?;
    }

    // Each file has 60 pages of its own three times each, and page 7 only twice.
    let file = |file: u64| {
        (0..180)
            .map(|line| 100 * file + line / 3)
            .chain([7, 7])
            .collect()
    };
    let files: Vec<_> = (1..=5).map(file).collect();
    let description = "the most frequent URL of all files is not among the ten most frequent URLs of any one file.";
    top(trial, &files, 3, Size::Small, description)?;

    let run = Run::new(trial, "top 2 urls-1 urls-1", Size::Small, JOB)?;
    let expected = top_ten(count(files[0].iter().chain(&files[0])));
    run.prints(&expected, "a file that is named twice counts twice.", JOB)
        .map_err(Stop::Failed)?;
    Ok(None)
}

fn large(trial: &Trial) -> StageResult {
    let workers = std::thread::available_parallelism()?.get();
    let mut random = Random::new(1);
    let mut skewed = |lines: usize| {
        let page = |_| {
            if random.chance(900) {
                random.below(3)
            } else {
                random.below(50_000)
            }
        };
        (0..lines).map(page).collect()
    };
    let files: Vec<_> = (0..8)
        .map(|file| skewed(if file == 0 { 650_000 } else { 50_000 }))
        .collect();
    let description =
        "three URLs fill 90% of the lines, and the first file is much longer than the others.";
    let skewed = top(trial, &files, workers, Size::Large, description)?;

    let mut uniform = |_| (0..125_000).map(|_| random.below(50_000)).collect();
    let files: Vec<_> = (0..8).map(&mut uniform).collect();
    let description = "50,000 URLs are about equally frequent.";
    let uniform = top(trial, &files, workers, Size::Large, description)?;

    Ok(Some(format!(
        "skewed {skewed:.2} s, uniform {uniform:.2} s (workers: {workers})"
    )))
}
