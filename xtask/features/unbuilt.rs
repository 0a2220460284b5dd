//! Unifies features across the workspace, so that each crate is compiled once per profile.
//!
//! Cargo derives the features of each dependency from the selected packages. Halo2, for example,
//! turns on a feature of `serde`. After a build without Halo2, a build with it would compile
//! `serde` again, and so everything above it.
//!
//! This package depends on everything that affects features, and takes part in every command: as a
//! default member, and through `unify-features`, a dev-dependency of every crate. It has no
//! library, so Cargo resolves the features of its dependencies, but compiles none of them for it.
//! `cargo xtask builds` reports a feature that is missing here.
//!
//! These features also apply to `cargo build --release`. A test hook therefore belongs behind
//! `cfg(debug_assertions)`, never behind a feature.
//!
//! Cargo's `resolver.feature-unification` can replace both packages once it is stable.
