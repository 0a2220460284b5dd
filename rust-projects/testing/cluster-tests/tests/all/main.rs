//! The tests of this crate as one program, so that dependencies are linked once.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod api_version;
mod bank;
mod check_tikv;
mod conformance;
mod engine;
mod examples;
mod first;
mod frameworks;
mod lost;
mod memory;
mod metrics;
mod protocol;
mod redis_crate;
mod service;
mod shared_store;
mod snapshot_reads;
mod support;

// The general tests for all storage engines. They look for these names in the root of the crate.
#[path = "../../../../storage/tests/all/contract/core.rs"]
mod core;
#[path = "../../../../storage/tests/all/contract/snapshots.rs"]
mod snapshots;
#[path = "../../../../storage/tests/all/contract/subject.rs"]
#[allow(dead_code, reason = "this engine has no directory to open anew")]
mod subject;
#[path = "../../../../storage/tests/all/contract/suite.rs"]
#[allow(dead_code, reason = "this engine has no directory to open anew")]
mod suite;

use engine::Tikv;
use subject::Subject;
use suite::{all, cases, contract, fresh, get, keys, pairs, put};

contract!(any_tikv_contract: Tikv => core, snapshots);
