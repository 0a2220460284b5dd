//! The expansion of a batch into single keys.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::batch::removed_later;
use crate::{Batch, KeyRange, Keys, Op, Result};

/// Expands `batch` into one entry per key: its new value, or `None` for a deletion. `keys` lists
/// the stored keys of a range. Takes memory in proportion to the number of keys, including those
/// that range deletions remove. For engines whose library cannot delete a range.
///
/// # Errors
/// Those of `keys`.
pub fn flatten<'a>(
    batch: &Batch,
    keys: impl Fn(&KeyRange) -> Keys<'a>,
) -> Result<BTreeMap<Bytes, Option<Bytes>>> {
    let mut effect = BTreeMap::new();
    let mut removed = removed_later(batch.ops());

    for (at, op) in batch.ops().iter().enumerate() {
        match op {
            _ if removed.pop_if(|next| *next == at).is_some() => {}
            Op::Put { key, value } => _ = effect.insert(key.clone(), Some(value.clone())),
            Op::Delete { key } => _ = effect.insert(key.clone(), None),
            Op::DeleteRange { range } if range.is_empty() => {}
            Op::DeleteRange { range } => {
                for key in keys(range) {
                    effect.insert(key?, None);
                }
            }
        }
    }
    Ok(effect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_range_deletion_lists_the_stored_keys_once() {
        let mut batch = Batch::new();
        for key in ["a", "b", "c"] {
            batch.delete_range(KeyRange::all()).put(key, "1");
        }
        let scans = std::cell::Cell::new(0);
        let effect = flatten(&batch, |_| {
            scans.update(|scans| scans + 1);
            Box::new(std::iter::once(Ok(Bytes::from("old"))))
        });
        let values: Vec<_> = effect.unwrap().into_values().collect();
        assert_eq!(values, [Some("1".into()), None]);
        assert_eq!(scans.get(), 1);
    }
}
