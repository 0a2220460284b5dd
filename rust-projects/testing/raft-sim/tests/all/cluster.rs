//! Tests of the simulated cluster without random clients and faults.

use std::time::Duration;

use executor::Request;
use raft_sim::{Cluster, Setup, Stop};
use redis_replica::Answer;
use replica::Evidence;
use resp::Reply;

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

#[test]
fn rolled_back_server_gives_no_reply_of_an_old_request() {
    let mut cluster = cluster_with_leader(3, 4);
    let increment = |cluster: &mut Cluster, amount: &'static str| {
        let words = ["INCRBY", amount, amount].map(Into::into);
        let request = Request::command(Default::default(), words.into()).unwrap();
        let client = cluster.write(3, vec![request]).unwrap();
        cluster.wait(client, TIMEOUT).unwrap()
    };

    let copy = cluster.copy_disks(3);
    cluster.stop(3, Stop::Kill);
    cluster.start(3).unwrap();
    let first = increment(&mut cluster, "7");
    assert_eq!(first, Some(Answer::Replies(vec![Reply::Integer(7)])));

    // A new leader does not know what server 3 has acknowledged, and sends it the old request.
    (1..=3).for_each(|id| cluster.stop(id, Stop::Kill));
    cluster.roll_back(copy);
    cluster.start_all().unwrap();

    assert_eq!(increment(&mut cluster, "8"), None);
    let evidence = Evidence::ForgottenStart { boot: 2 };
    assert_eq!(cluster.evidence(3), Some(evidence));
}
