//! Reads one event in each line, and prints one answer for each.

use serde_json::{Value, json};

#[derive(Default)]
struct Server {}

impl Server {
    /// Returns the answer to one event. raft-protocol.md of the course lists the fields of both.
    ///
    /// Read a field with `event["now"].as_u64()`. `fastrand::seed(seed)` and
    /// `fastrand::u64(300..600)` give repeatable random numbers.
    fn handle(&mut self, _event: &Value) -> Value {
        json!({"role": "follower", "term": 0, "wake": 0, "send": []})
    }
}

fn main() -> std::io::Result<()> {
    let mut server = Server::default();
    for line in std::io::stdin().lines() {
        println!("{}", server.handle(&serde_json::from_str(&line?)?));
    }
    Ok(())
}
