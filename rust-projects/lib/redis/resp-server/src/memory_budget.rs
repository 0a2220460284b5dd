//! The memory budget of a server, and the shares that its parts take from it.
//!
//! Each share is a ceiling, not an allocation. The budget affects only whether a request is
//! accepted. In a cluster the leader decides that, and replicates the effects, so nodes with
//! different budgets cannot diverge.

use std::sync::LazyLock;

use commands::eviction::{MemoryLimit, Policy};
use storage::kvs;

use crate::process::available_memory_bytes;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Memory of a record in the engine's index, in bytes, if its key has about 40 bytes.
const INDEX_ENTRY_BYTES: u64 = 128;
/// Charge for the position of a key in the LRU order, in bytes.
const LRU_ENTRY_BYTES: u64 = 384;
/// Charge for each further byte of a long key in that order.
const LRU_KEY_FACTOR: u64 = 3;

/// Memory of the container or the machine in bytes; `None` if the system does not report it.
static AVAILABLE_BYTES: LazyLock<Option<u64>> = LazyLock::new(available_memory_bytes);
/// The budget in bytes if neither the operator nor the system gives one.
const FALLBACK_BYTES: u64 = 8 * GIB;

/// The way in which a server keeps its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deployment {
    /// `kvs-server`, which has one engine.
    Standalone,
    /// `kvs-node`, which has two engines while it installs a snapshot.
    Replicated,
}

impl Deployment {
    /// Returns the ratio of the budget to the share of one index. All indexes together get half.
    fn index_divisor(self) -> u64 {
        match self {
            Self::Standalone => 2,
            Self::Replicated => 4,
        }
    }
}

/// The memory that a server may use.
#[derive(Debug, Clone, Copy)]
pub struct MemoryBudget {
    /// The setting `maxmemory` in bytes, unless it is 0.
    configured: Option<u64>,
    /// The bytes that are divided into shares. They never exceed the available memory.
    pub(crate) bytes: u64,
}

impl MemoryBudget {
    /// Returns the budget for the setting `max_memory`, in bytes; 0 selects all available memory.
    #[inline]
    pub(crate) fn new(max_memory: u64) -> Self {
        let configured = (max_memory != 0).then_some(max_memory);
        let least = configured.into_iter().chain(*AVAILABLE_BYTES).min();
        Self {
            configured,
            bytes: least.unwrap_or(FALLBACK_BYTES),
        }
    }

    /// Returns the default options of the engine, with its shares. `cache_mib` overrides the size
    /// of the cache.
    pub fn engine_options(self, deployment: Deployment, cache_mib: Option<u32>) -> kvs::Options {
        let defaults = kvs::Options::default();
        let cache_bytes = cache_mib.map_or(self.bytes / 8, |mib| u64::from(mib) * MIB);
        kvs::Options {
            cache_bytes: cache_bytes.try_into().unwrap_or(usize::MAX),
            index_bytes: self.bytes / deployment.index_divisor(),
            // The deleted keys of one segment and their compaction take up to eight times its size.
            segment_bytes: (self.bytes / 128).clamp(MIB, defaults.segment_bytes),
            ..defaults
        }
    }

    /// Returns the size at which the Raft log is compacted, in bytes. Very small entries take
    /// three times their size in memory.
    pub fn raft_log_bytes(self) -> u64 {
        (self.bytes / 32).clamp(MIB, 64 * MIB)
    }

    /// Returns the share of all connections together, in bytes.
    pub(crate) fn client_bytes(self) -> usize {
        (self.bytes / 8).clamp(32 * MIB, GIB) as usize
    }

    /// Returns the value for [`commands::ScriptLimits::memory_bytes`].
    #[inline]
    pub fn script_bytes(self) -> usize {
        (self.bytes / 16).clamp(16 * MIB, GIB) as usize
    }

    /// Returns the limit on the data. Each record is charged so much that the data reaches the
    /// limit before the index outgrows its share.
    #[inline]
    pub(crate) fn data_limit(self, deployment: Deployment, policy: Policy) -> MemoryLimit {
        let lru_entries = u64::from(matches!(policy, Policy::AllKeysLru | Policy::VolatileLru));
        MemoryLimit {
            max_bytes: self.configured.unwrap_or(self.bytes),
            policy,
            record_bytes: INDEX_ENTRY_BYTES * deployment.index_divisor()
                + lru_entries * LRU_ENTRY_BYTES,
            // The allocator and the unused room in leaves add up to half of a key's length.
            long_key_factor: deployment.index_divisor() * 3 / 2 + lru_entries * LRU_KEY_FACTOR,
            charges_length: self.configured.is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::Usage;

    use super::*;

    #[test]
    fn shares_of_a_node_fit_into_its_budget() {
        for bytes in [256 * MIB, 512 * MIB, 2 * GIB, 8 * GIB, 64 * GIB] {
            let budget = MemoryBudget {
                configured: None,
                bytes,
            };
            let engine = budget.engine_options(Deployment::Replicated, None);

            let indexes = 2 * engine.index_bytes;
            let compaction = 8 * engine.segment_bytes;
            let log = 3 * budget.raft_log_bytes();
            let buffers = engine.cache_bytes + budget.client_bytes() + budget.script_bytes();
            assert!(
                indexes + compaction + log + buffers as u64 <= bytes,
                "{bytes}"
            );
        }
    }

    #[test]
    fn keys_of_any_length_reach_the_limit_before_they_outgrow_the_index() {
        let budget = MemoryBudget::new(0);
        for deployment in [Deployment::Standalone, Deployment::Replicated] {
            let limit = budget.data_limit(deployment, Policy::NoEviction);
            let index_bytes = budget.engine_options(deployment, None).index_bytes;

            for len in [1, 40, 41, 300, 60_000] {
                let keys = limit.max_bytes / limit.charge(Usage::of_pair(&vec![0; len], 0));
                assert!(keys * (len as u64 + 80) <= index_bytes, "{len}");
            }
        }
    }

    #[test]
    fn default_budget_limits_records_but_not_their_size() {
        let budget = MemoryBudget::new(0);
        let limit = budget.data_limit(Deployment::Standalone, Policy::NoEviction);
        let fits = |keys, bytes| {
            limit.charge(Usage {
                keys,
                bytes,
                ..Usage::default()
            }) <= limit.max_bytes
        };

        assert!(fits(1000, 100 * budget.bytes));
        assert!(!fits(budget.bytes / INDEX_ENTRY_BYTES, 0));
    }
}
