//! The sizes of records, and how they count towards limits.

use storage::Op;

/// Maximum difference in length between an engine key and the user's key, in bytes.
pub const KEY_OVERHEAD_BYTES: usize = 1 + TIME_BYTES;
/// Maximum difference in length between an engine value and the user's value, in bytes.
pub const VALUE_OVERHEAD_BYTES: usize = 1 + TIME_BYTES;
pub(super) const TIME_BYTES: usize = 8;
/// Number of bytes that a range deletion counts as. Its bounds are short, but it takes as much time
/// as a value of this size.
const RANGE_DELETION_BYTES: usize = 1 << 10;

/// Returns the number of bytes by which a change counts towards the limits on a request.
pub fn op_bytes(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
        Op::DeleteRange { .. } => RANGE_DELETION_BYTES,
    }
}
