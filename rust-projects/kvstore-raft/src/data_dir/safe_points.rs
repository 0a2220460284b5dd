//! Reads the safe points of transactions from the replicated state. Garbage collection may remove
//! old versions below a safe point.

use percolator::SafePoints;
use replica::SAFE_POINTS_KEY;
use storage::Reader;

/// Reads the safe points from the replicated state; `None` if they cannot be decoded.
///
/// # Errors
/// Errors of the engine.
pub(crate) fn read(state: &dyn Reader) -> storage::Result<Option<SafePoints>> {
    match state.get(SAFE_POINTS_KEY)? {
        Some(bytes) => Ok(SafePoints::decode(&bytes)),
        None => Ok(Some(SafePoints::new())),
    }
}
