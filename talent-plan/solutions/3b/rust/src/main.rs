//! Reads one event in each line, and prints one answer for each.

mod compaction;
mod fields;
mod raft;
mod store;

use compaction::Server;
use store::request_to_proposal;

fn main() -> std::io::Result<()> {
    let mut server = Server::default();
    for line in std::io::stdin().lines() {
        let event = request_to_proposal(serde_json::from_str(&line?)?);
        println!("{}", server.handle(&event));
    }
    Ok(())
}
