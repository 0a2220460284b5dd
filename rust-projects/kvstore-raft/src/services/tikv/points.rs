//! Reads and changes the safe points. Garbage collection may remove old versions below a safe
//! point.

use std::sync::Arc;

use percolator::SafePoints;
use storage::Batch;

use crate::data_dir::safe_points;

use super::failure::Failure;
use super::store::{Store, safe_points};
use super::work::detached;

impl Store {
    /// Returns the current safe points.
    ///
    /// # Errors
    /// [`Failure`].
    pub(super) async fn safe_points(&self) -> Result<SafePoints, Failure> {
        safe_points(self.lead().await?.engine.latest())
    }

    /// Changes the safe points under a lock. Keeps the lock until the write is applied, even if the
    /// client cancels the request.
    ///
    /// # Errors
    /// [`Failure`]: nothing was changed, or the outcome is unknown.
    pub(super) async fn change_safe_points<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut SafePoints) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let store = Arc::clone(self);
        let alone = Arc::clone(&self.changing_points).lock_owned().await;
        detached(async move {
            let _alone = alone;
            let lead = store.lead().await?;
            let mut points = safe_points(lead.engine.latest())?;
            let changed = change(&mut points);

            let mut batch = Batch::new();
            batch.put(safe_points::KEY, points.encode());
            store.apply_anywhere(lead.term, batch).await?;
            Ok(changed)
        })
        .await
    }
}
