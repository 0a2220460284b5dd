//! Tests the programs `kvs-server` and `kvs-client` from outside: by sockets, signals and exit
//! codes.

#![allow(clippy::unwrap_used)] // clippy exempts test functions only, not their helpers

mod bad_input;
mod certificates;
mod client;
mod clock;
mod command_line;
mod data_set;
mod differential;
mod durability;
mod eviction;
mod harness;
mod memory;
mod monitoring;
mod operation;
mod programs;
mod redis_config;
mod save;
mod scripts;
mod session;
mod status_page;
mod tour;
mod waiting;
