//! Helpers shared by the tests.

pub(crate) mod draw;
pub(crate) mod script;
pub(crate) mod world;

/// Returns the size of a random test: `full` with `KEYPROOF_FULL_TESTS=1`, and otherwise a quarter.
pub(crate) fn test_size(full: u32) -> u32 {
    test_support::size(full.div_ceil(4), full)
}
