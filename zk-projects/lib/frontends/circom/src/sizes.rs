//! The number of values that each input signal takes.
//!
//! Programs of circom 2.0.4 and later have functions that return these numbers. Older programs do
//! not check the length of an input: they write surplus values to the next signal. For them, the
//! numbers are read from the table in which the program looks up names. It follows the shared
//! memory, at the same distance in circom 2.0.0 to 2.0.3:
//!
//! ```text
//! + 40     256 entries: hash of a name (u64), number of its first signal (u32); unused ones are 0
//! + 5160   number of values that are not set yet (u32)
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::CircomError;
use super::instance::Run;

const TABLE_OFFSET: usize = 40;
const ENTRIES: usize = 256;
const ENTRY_BYTES: usize = 12;
const COUNTER_OFFSET: usize = 5160;

const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x100_0000_01b3;

/// The sizes of a circuit's inputs.
pub(super) struct InputSizes {
    /// Number of values of all inputs together.
    pub(super) total: usize,
    /// For an old program, the number of values by the hash of the signal's name.
    table: Option<BTreeMap<u64, usize>>,
}

impl InputSizes {
    /// Reads the sizes from a program that is initialised and has no input yet.
    pub(super) fn read(program: &mut Run) -> Result<Self, CircomError> {
        if program.exports("getInputSignalSize") {
            let total = program.call::<_, u32>("getInputSize", ())? as usize;
            return Ok(Self { total, table: None });
        }

        let shared = program.call::<_, u32>("getSharedRWMemoryStart", ())? as usize;
        let sizes = program.memory().get(shared..).and_then(Self::from_memory);
        sizes.ok_or_else(|| CircomError::Damaged("its table of inputs is invalid".to_owned()))
    }

    /// Reads the table of an old program. The inputs have consecutive numbers, so each input ends
    /// where the next one begins.
    fn from_memory(memory: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u32::from_le_bytes(*memory.get(at..)?.first_chunk()?));
        let total = word(COUNTER_OFFSET)?;

        let mut starts = BTreeMap::new();
        for at in (TABLE_OFFSET..).step_by(ENTRY_BYTES).take(ENTRIES) {
            let hash = u64::from_le_bytes(*memory.get(at..)?.first_chunk()?);
            if hash != 0 {
                starts.insert(hash, word(at + size_of::<u64>())?);
            }
        }

        let mut bounds: BTreeSet<u32> = starts.values().copied().collect();
        // The last input ends `total` signals after the start of the first.
        bounds.insert(bounds.first().unwrap_or(&0).checked_add(total)?);
        let size = |(hash, start): (u64, u32)| {
            let end = bounds.range(start..).nth(1).unwrap_or(&start);
            (hash, (end - start) as usize)
        };
        Some(Self {
            total: total as usize,
            table: Some(starts.into_iter().map(size).collect()),
        })
    }

    /// Returns the number of values of an input. It is 0 for an unknown name and for an empty
    /// array.
    pub(super) fn get(&self, program: &mut Run, signal: &str) -> Result<usize, CircomError> {
        if let Some(table) = &self.table {
            return Ok(table.get(&hash(signal)).copied().unwrap_or(0));
        }
        let size: i32 = program.call("getInputSignalSize", halves_of_hash(signal))?;
        Ok(usize::try_from(size).unwrap_or(0))
    }
}

/// Returns the FNV-1a hash of a name.
fn hash(name: &str) -> u64 {
    name.bytes().fold(FNV_OFFSET_BASIS, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME)
    })
}

/// Returns the upper and the lower half of a name's hash, as the program's functions take it.
pub(super) fn halves_of_hash(name: &str) -> (u32, u32) {
    let hash = hash(name);
    ((hash >> 32) as u32, hash as u32)
}
