//! Reads the safe points of transactions from the replicated state. Garbage collection may remove
//! old versions below a safe point.

use percolator::SafePoints;
use storage::Reader;

/// The engine key of the safe points. No other key begins with this byte.
pub(crate) const KEY: &[u8] = b"s";

/// Reads the safe points from the replicated state; `None` if they cannot be decoded.
///
/// # Errors
/// Errors of the engine.
pub(crate) fn read(state: &dyn Reader) -> storage::Result<Option<SafePoints>> {
    match state.get(KEY)? {
        Some(bytes) => Ok(SafePoints::decode(&bytes)),
        None => Ok(Some(SafePoints::new())),
    }
}
