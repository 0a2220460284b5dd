//! An empty package that keeps Cargo from compiling most crates twice.
//!
//! Cargo derives the features of each dependency from the selected packages. Halo2, for example,
//! turns on a feature of `serde`. After a build without Halo2, a build with it would compile
//! `serde` again, and so everything above it.
//!
//! This default member depends on what the larger builds add, so the smaller builds get the same
//! features. They do not compile these dependencies, because nothing in this package is built.
