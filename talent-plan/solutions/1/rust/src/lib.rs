//! A key-value store.

pub mod store;
