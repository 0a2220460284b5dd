//! Your coordinator. Run `lesson` to see what it does not do yet.

use std::io;

use my_cluster::Options;

/// Serves Redis clients, with one Percolator client for each transaction.
pub fn run(_options: &Options) -> io::Result<()> {
    todo!("listen, and execute BEGIN, GET, SET and COMMIT")
}
