//! Your map-reduce job. Run `lesson` to see what it does not do yet.

use crate::Pair;

/// Counts the lines of the text. Returns one list for each partition.
pub fn map_task(_text: &str, _partitions: usize) -> Vec<Vec<Pair>> {
    todo!("map_task")
}

/// Adds up the counts of each URL in all lists. Returns the ten most frequent URLs.
pub fn reduce_task(_lists: &[&[Pair]]) -> Vec<Pair> {
    todo!("reduce_task")
}

/// Returns the ten most frequent URLs of all files.
pub fn top(_paths: &[String], _workers: usize) -> std::io::Result<Vec<Pair>> {
    todo!("top")
}
