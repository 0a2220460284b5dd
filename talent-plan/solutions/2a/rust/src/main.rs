//! Reads one event in each line, and prints one answer for each.

mod fields;
mod raft;

use raft::Raft;

fn main() -> std::io::Result<()> {
    let mut raft = Raft::default();
    for line in std::io::stdin().lines() {
        println!("{}", raft.handle(&serde_json::from_str(&line?)?));
    }
    Ok(())
}
