//! Clusters of this build's `kvs-node`.

pub(crate) mod certificates;

use test_support::Place;

/// Reserves a directory and addresses for `nodes` nodes. The first `founders` of them create the
/// cluster.
pub(crate) fn place(nodes: usize, founders: usize) -> Place {
    Place::new(env!("CARGO_BIN_EXE_kvs-node"), nodes, founders)
}
