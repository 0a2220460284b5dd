//! Tests of the simulated cluster without random clients and faults.

use std::time::Duration;

use raft_sim::{Cluster, Setup};

const TIMEOUT: Duration = Duration::from_secs(5);

fn cluster_with_leader(servers: u64, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&Setup::new(servers, seed));
    assert_eq!(cluster.start_all(), Ok(()));
    let elected = cluster.run_until(TIMEOUT, |cluster| cluster.leader().is_some());
    assert_eq!(elected, Ok(true));
    cluster
}

#[test]
fn paused_leader_steps_down_when_it_continues() {
    let mut cluster = cluster_with_leader(3, 4);
    let paused = cluster.leader().unwrap();
    cluster.pause(paused, Duration::from_secs(2));
    let replaced = cluster.run_until(TIMEOUT, |cluster| cluster.leader() != Some(paused));
    assert_eq!(replaced, Ok(true));
    let follows = |cluster: &Cluster| cluster.replica(paused).is_some_and(|r| !r.is_leader());
    assert_eq!(cluster.run_until(TIMEOUT, follows), Ok(true));

    let mut alone = cluster_with_leader(1, 5);
    alone.pause(1, Duration::from_secs(1));
    alone.run_for(Duration::from_secs(2)).unwrap();
    assert!(
        alone.next_time().is_some(),
        "the server must still have timers after its pause"
    );
}
