//! A key-value store. Write it in this library, and keep only the command line in `main.rs`.
//!
//! After `pub mod store;` here, `main.rs` finds the items of `store.rs` in `kvs::store`.
