//! One node of the replicated key-value store.

use std::collections::BTreeMap;
use std::io;

use my_cluster::Options;

fn main() -> io::Result<()> {
    let options = Options::from_command_line();
    let Some(id) = options.id else {
        Options::exit_with_usage();
    };
    my_cluster::run(id, &options, BTreeMap::new())
}
