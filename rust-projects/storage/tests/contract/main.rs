//! The contract suite: one file of tests for each capability. The tests run against every engine
//! with this capability. Tests are named `engine::capability::behaviour`.

// The lint's own exception for tests covers only functions with `#[test]`, not their helpers.
#![allow(clippy::unwrap_used)]

mod checkpoint;
mod core;
mod directory;
mod durability;
mod engines;
mod snapshots;
mod subject;
mod suite;
mod visibility;

use engines::{Fjall, Kvs, KvsSmall, Memory, Sled};
use subject::Subject;
use suite::{all, cases, contract, fresh, get, keys, open, pairs, put};

contract!(memory: Memory => core, snapshots, durability, visibility);
contract!(sled: Sled => core, directory, durability);
contract!(fjall: Fjall => core, directory, snapshots, durability, visibility, checkpoint);
contract!(kvs: Kvs => core, directory, snapshots, durability, visibility, checkpoint);
contract!(kvs_small: KvsSmall => core, directory, snapshots, durability, visibility, checkpoint);
