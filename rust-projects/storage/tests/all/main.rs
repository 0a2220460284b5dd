//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod contract;
mod damage;
mod fixtures;
mod hostile_bytes;
mod kvs_bulk;
mod kvs_crash;
mod kvs_deleted_keys;
mod kvs_failed_operation;
mod kvs_full_disk;
mod kvs_memory;
mod kvs_open_cost;
mod kvs_race;
mod kvs_syncs;
mod lost_writes;
mod model;
mod model_crash;
mod overlay;
mod support;
