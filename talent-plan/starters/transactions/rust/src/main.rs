//! Percolator on a Raft cluster. With `--id`, the process is a node, and otherwise a coordinator.

mod coordinator;
mod machine;

use my_cluster::Options;

fn main() -> std::io::Result<()> {
    let options = Options::from_command_line();
    match options.id {
        Some(id) => my_cluster::run(id, &options, machine::Machine::default()),
        None => coordinator::run(&options),
    }
}
