//! Connects the library to the simulator: reads one event in each line, and prints its answer.

use my_raft::Service;
use my_raft::protocol::Event;
use serde::Deserialize;

#[derive(Deserialize)]
struct Line {
    now: u64,
    #[serde(flatten)]
    event: Event,
}

fn main() -> std::io::Result<()> {
    let mut service = Service::default();
    for line in std::io::stdin().lines() {
        let Line { now, event } = serde_json::from_str(&line?)?;
        let answer = service.handle(now, event);
        println!("{}", serde_json::to_string(&answer)?);
    }
    Ok(())
}
