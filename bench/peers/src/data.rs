//! Test data: all engines of a run get the same pairs, and each run has new pairs.

use std::collections::HashSet;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{Rng, RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

/// Length of the keys of [`Pairs`], in bytes.
const KEY_BYTES: usize = 24;
/// Length of the values of [`Pairs`], in bytes.
pub(crate) const VALUE_BYTES: usize = 100;
/// Size of the random data from which all values are cut, in bytes. Random values cannot be
/// compressed, and the shared data needs little memory.
const POOL_BYTES: usize = 1 << 20;
/// Distance between consecutive values in that data, in bytes. A prime spreads them evenly.
const VALUE_STRIDE: usize = 7919;

/// The sizes of the measurements.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Scale {
    /// Number of pairs with keys of 24 bytes and values of 100 bytes.
    pub(crate) pairs: usize,
    /// Number of pairs per batch.
    pub(crate) batch: usize,
    /// Number of pairs with keys and values of up to 100,000 bytes.
    pub(crate) large_pairs: usize,
    /// Number of requests to a server without pipelining.
    pub(crate) requests: usize,
    /// Number of requests to a server with pipelining.
    pub(crate) pipelined_requests: usize,
    /// Number of elements of a large collection.
    pub(crate) elements: usize,
    /// Number of keys of a large store.
    pub(crate) many_keys: usize,
    /// Number of keys that are overwritten again and again.
    pub(crate) overwritten_keys: usize,
    /// Number of jobs that a queue processes.
    pub(crate) jobs: usize,
    /// Number of jobs in a backlog.
    pub(crate) waiting_jobs: usize,
}

impl Scale {
    pub(crate) const FULL: Self = Self {
        pairs: 1_000_000,
        batch: 1000,
        large_pairs: 1000,
        requests: 100_000,
        pipelined_requests: 500_000,
        elements: 20_000,
        many_keys: 10_000_000,
        overwritten_keys: 150_000,
        jobs: 3000,
        waiting_jobs: 1_000_000,
    };

    pub(crate) const QUICK: Self = Self {
        pairs: 20_000,
        batch: 1000,
        large_pairs: 50,
        requests: 5_000,
        pipelined_requests: 20_000,
        elements: 1000,
        many_keys: 100_000,
        overwritten_keys: 5000,
        jobs: 100,
        waiting_jobs: 2000,
    };
}

/// Random keys of 24 bytes with values of 100 bytes.
pub(crate) struct Pairs {
    keys: Vec<u8>,
    pool: Vec<u8>,
}

impl Pairs {
    /// Creates `count` pairs from the random seed `seed`.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut keys = vec![0; count * KEY_BYTES];
        rng.fill_bytes(&mut keys);
        let mut pool = vec![0; POOL_BYTES];
        rng.fill_bytes(&mut pool);
        Self { keys, pool }
    }

    /// Returns the number of pairs.
    pub(crate) fn len(&self) -> usize {
        self.keys.len() / KEY_BYTES
    }

    /// Returns the key number `index`.
    pub(crate) fn key(&self, index: usize) -> &[u8] {
        &self.keys[index * KEY_BYTES..][..KEY_BYTES]
    }

    /// Returns the value of the pair number `index`.
    pub(crate) fn value(&self, index: usize) -> &[u8] {
        let at = index.wrapping_mul(VALUE_STRIDE) % (POOL_BYTES - VALUE_BYTES);
        &self.pool[at..][..VALUE_BYTES]
    }

    /// Returns the indexes of all pairs in a random order, which depends on `seed`.
    pub(crate) fn shuffled(&self, seed: u64) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.len() as u32).collect();
        order.shuffle(&mut SmallRng::seed_from_u64(seed));
        order
    }
}

/// Returns `count` random pairs like those in the benchmark of the course in `talent-plan`:
/// distinct keys and values, each 1 to `longest` bytes long.
pub(crate) fn large_pairs(count: usize, longest: usize, seed: u64) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut random_bytes = || {
        let mut bytes = vec![0; rng.random_range(1..=longest)];
        rng.fill_bytes(&mut bytes);
        bytes
    };

    let mut seen = HashSet::new();
    let mut pairs = Vec::with_capacity(count);
    while pairs.len() < count {
        let key = random_bytes();
        let value = random_bytes();
        if seen.insert(key.clone()) {
            pairs.push((key, value));
        }
    }
    pairs
}
