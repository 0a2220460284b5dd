//! The components of the lesson `properties`, with the planted bugs.
//!
//! Usage: `echo BUG | planted STAGE`. It runs the learner's property, and prints `passed` or
//! `failed: REASON`. The name of the bug comes from standard input, so the property cannot see it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic;

use properties::{Codec, Merkle, Operation, Record, Store, properties as learner};

fn main() {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).expect("a line");
    let bug: Bug = line.leak().trim();
    let new_store = || Box::new(LogStore::new(bug)) as Box<dyn Store>;

    // The property panics again for each step of shrinking. Only the last message matters.
    panic::set_hook(Box::new(|_| {}));
    let result = panic::catch_unwind(|| match std::env::args().nth(1).as_deref() {
        Some("round-trip") => learner::round_trip(&Checksummed { bug }),
        Some("damage") => learner::damage(&Checksummed { bug }),
        Some("model") => learner::model(&new_store),
        Some("shrinking") => print_counterexample(bug, learner::counterexample(&new_store)),
        _ => learner::merkle(&Tree { bug }),
    });
    let Err(panic) = result else {
        return println!("\npassed");
    };

    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied());
    // proptest prints the input on many lines, and then its statistics.
    let text = text.and_then(|text| text.split("successes:").next());
    let words: Vec<_> = text.unwrap_or("a panic").split_whitespace().collect();
    let line = words.join(" ").replace("( ", "(").replace(", )", ")");
    println!("\nfailed: {}", line.replace("[ ", "[").replace(", ]", "]"));
}

/// The name of a planted bug, or `none`.
type Bug = &'static str;

/// A record is its kind (1 byte), the lengths of key and value (4 bytes each), the key, the value,
/// and a checksum of all this (4 bytes).
struct Checksummed {
    bug: Bug,
}

const HEADER: usize = 9;

impl Checksummed {
    /// Returns the FNV-1a hash, which changes whenever one byte changes.
    fn checksum(&self, bytes: &[u8]) -> [u8; 4] {
        let covered = match self.bug {
            "short-checksum" => bytes.len().min(128),
            "last-byte" => bytes.len() - 1,
            _ => bytes.len(),
        };
        let mut hash: u32 = 0x811c_9dc5;
        for byte in &bytes[..covered] {
            hash = (hash ^ *byte as u32).wrapping_mul(0x0100_0193);
        }
        hash.to_le_bytes()
    }
}

impl Codec for Checksummed {
    fn encode(&self, Record { key, value }: &Record) -> Vec<u8> {
        let bytes = value.as_deref().unwrap_or_default();
        let mut has_value = value.is_some();
        let mut lengths = [key.len(), bytes.len()];
        match self.bug {
            "empty-value" => has_value = !bytes.is_empty(),
            "characters" => lengths[0] = key.chars().count(),
            "long-value" => lengths[1] %= 256,
            _ => {}
        }

        let [key_length, value_length] = lengths.map(|length| (length as u32).to_le_bytes());
        let body = [
            &[has_value.into()][..],
            &key_length,
            &value_length,
            key.as_bytes(),
            bytes,
        ]
        .concat();
        [&body[..], &self.checksum(&body)].concat()
    }

    fn decode(&self, bytes: &[u8]) -> Option<(Record, usize)> {
        let length =
            |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
        let key_length = length(1)?;
        let value_length = length(5)?;
        let end = HEADER + key_length + value_length;

        let stored = match self.bug {
            "cut-off" if bytes.len() == end + 3 => &bytes[end..],
            "following-bytes" => bytes.get(end..)?,
            _ => bytes.get(end..end + 4)?,
        };
        let checksum = self.checksum(&bytes[..end]);
        let is_valid = match self.bug {
            "cut-off" => checksum.starts_with(stored),
            "removal" if bytes[0] == 0 && value_length == 0 => true,
            _ => checksum == stored,
        };

        let (key, value) = bytes[HEADER..end].split_at(key_length);
        let record = Record {
            key: String::from_utf8(key.to_vec()).ok()?,
            value: (bytes[0] != 0).then(|| value.to_vec()),
        };
        is_valid.then_some((record, end + 4))
    }
}

#[derive(Default)]
struct LogStore {
    bug: Bug,
    values: BTreeMap<String, String>,
    log: Vec<(String, Option<String>)>,
    /// True from a compaction until the next restart.
    has_new_file: bool,
}

impl LogStore {
    fn new(bug: Bug) -> Self {
        Self {
            bug,
            ..Self::default()
        }
    }

    fn append(&mut self, key: &str, value: Option<&str>) {
        if !(self.bug == "old-file" && self.has_new_file) {
            self.log.push((key.into(), value.map(String::from)));
        }
    }
}

impl Store for LogStore {
    fn set(&mut self, key: &str, value: &str) {
        self.append(key, Some(value));
        self.values.insert(key.into(), value.into());
    }

    fn remove(&mut self, key: &str) -> bool {
        let is_in_log = self.log.iter().any(|(logged, _)| logged == key);
        let existed = self.values.remove(key).is_some();
        if existed {
            self.append(key, None);
        }
        existed || self.bug == "second-removal" && is_in_log
    }

    fn get(&self, key: &str) -> Option<String> {
        self.values.get(key).cloned()
    }

    fn compact(&mut self) {
        let records = self.values.clone().into_iter();
        let kept = records.filter(|(_, value)| !(self.bug == "compaction" && value.is_empty()));
        self.log = kept.map(|(key, value)| (key, Some(value))).collect();
        self.has_new_file = true;
    }

    fn restart(&mut self) {
        self.values.clear();
        self.has_new_file = false;
        for (key, value) in self.log.clone() {
            match value {
                Some(value) => self.values.insert(key, value),
                None if self.bug == "tombstone" => None,
                None => self.values.remove(&key),
            };
        }
    }
}

/// Prints the operations if they really make the store with `bug` differ from a correct one.
fn print_counterexample(bug: Bug, operations: Option<Vec<Operation>>) {
    let operations = operations.unwrap_or_default();
    let mut stores = [bug, "none"].map(LogStore::new);
    for operation in &operations {
        for store in &mut stores {
            match operation {
                Operation::Set(key, value) => store.set(key, value),
                Operation::Remove(key) => drop(store.remove(key)),
                Operation::Compact => store.compact(),
                Operation::Restart => store.restart(),
            }
        }
        if stores[0].values != stores[1].values {
            return println!(
                "\ncounterexample: {} operations: {operations:?}",
                operations.len()
            );
        }
    }
}

/// A binary tree. A node without a right neighbour is paired with 0.
struct Tree {
    bug: Bug,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Tree {
    fn parent(&self, left: u64, right: u64) -> u64 {
        match self.bug {
            "sorted-pairs" => hash((left.min(right), left.max(right))),
            _ => hash((left, right)),
        }
    }

    /// Returns the root, and the proof for the leaf at `index`.
    fn climb(&self, leaves: &[u8], mut index: usize) -> (u64, Vec<u64>) {
        assert!(
            index < leaves.len(),
            "the list has no leaf at index {index}"
        );

        let mut level = Vec::from_iter(leaves.iter().map(hash));
        let mut proof = Vec::new();
        while let [_, .., last] = level[..] {
            let is_short = self.bug == "short-proof" && index ^ 1 == level.len();
            // On a level of even length, `chunks_exact` drops this padding again.
            level.push(if self.bug == "repeated-leaf" { last } else { 0 });
            if !is_short {
                proof.push(level[index ^ 1]);
            }
            let pairs = level.chunks_exact(2);
            level = pairs.map(|pair| self.parent(pair[0], pair[1])).collect();
            index /= 2;
        }
        (level[0], proof)
    }
}

impl Merkle for Tree {
    fn root(&self, leaves: &[u8]) -> u64 {
        let (root, _) = self.climb(leaves, 0);
        root
    }

    fn prove(&self, leaves: &[u8], index: usize) -> Vec<u64> {
        let (_, proof) = self.climb(leaves, index);
        proof
    }

    fn verify(&self, root: u64, mut index: usize, leaf: u8, proof: &[u64]) -> bool {
        let mut node = hash(leaf);
        for &sibling in proof {
            node = match index % 2 {
                0 => self.parent(node, sibling),
                _ => self.parent(sibling, node),
            };
            index /= 2;
        }
        node == root && (index == 0 || self.bug == "large-index")
    }
}
