//! Finds the ten most frequent URLs. Write your code in job.rs.

mod job;

use std::error::Error;
use std::fs;

/// A URL and how often it occurs.
type Pair = (String, u64);

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [command, partitions, path] if command == "map" => {
            let lists = job::map_task(&fs::read_to_string(path)?, partitions.parse()?);
            for (partition, pairs) in lists.iter().enumerate() {
                show(pairs, &format!("{partition} "));
            }
        }
        [command, path] if command == "reduce" => {
            let mut pairs = Vec::new();
            for line in fs::read_to_string(path)?.lines() {
                let (url, count) = line.split_once(' ').ok_or("expected `URL COUNT`")?;
                pairs.push((url.to_owned(), count.parse()?));
            }
            show(&job::reduce_task(&[&pairs]), "");
        }
        [command, workers, paths @ ..] if command == "top" => {
            show(&job::top(paths, workers.parse()?)?, "");
        }
        _ => Err("usage: map PARTITIONS FILE | reduce FILE | top WORKERS FILE...")?,
    }
    Ok(())
}

fn show(pairs: &[Pair], prefix: &str) {
    for (url, count) in pairs {
        println!("{prefix}{url} {count}");
    }
}
