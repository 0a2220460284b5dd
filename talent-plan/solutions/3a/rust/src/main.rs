//! Reads one event in each line, and prints one answer for each.

mod fields;
mod raft;
mod store;

use raft::Raft;
use store::{Store, request_to_proposal};

fn main() -> std::io::Result<()> {
    let mut raft = Raft::default();
    let mut store = Store::default();
    for line in std::io::stdin().lines() {
        let event = request_to_proposal(serde_json::from_str(&line?)?);
        let mut answer = raft.handle(&event);
        store.apply(&mut answer);
        println!("{answer}");
    }
    Ok(())
}
