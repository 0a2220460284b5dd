//! Tests of what commands read and write, in addition to their replies.

mod cursors;
mod eviction;
mod large_values;
mod version_0_1;
