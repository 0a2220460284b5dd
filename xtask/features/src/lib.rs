//! An empty crate that keeps `.ci/run` from compiling most crates twice.
//!
//! Cargo derives the features of each dependency from the selected packages. Without this crate,
//! `cargo test` and `cargo test --workspace --all-features` would give `serde` different features,
//! and everything above it would compile again.
//!
//! The dev-dependencies of this default member ask for the features of the larger selection. Cargo
//! does not build them for this crate, because it has no tests.
