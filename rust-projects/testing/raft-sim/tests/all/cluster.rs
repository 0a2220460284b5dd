//! Tests of the simulated cluster without random clients and faults, and of the core in the stages
//! of the course.

use std::time::Duration;

use raft_sim::{Cluster, Setup, request};
use redis_replica::Answer;
use resp::Reply;

const LONG: Duration = Duration::from_secs(5);

fn started(servers: u64, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&Setup::new(servers, seed));
    assert_eq!(cluster.start_all(), Ok(()));
    let elected = cluster.run_until(LONG, |cluster| cluster.leader().is_some());
    assert_eq!(elected, Ok(true));
    cluster
}

#[test]
fn write_to_one_server_is_readable_on_all() {
    let mut cluster = started(3, 1);
    for id in 1..=3 {
        let value = id.to_string();
        let write = cluster.write(id, request(&["SET", "k", &value])).unwrap();
        let answer = cluster.wait(write, LONG).unwrap();
        assert_eq!(answer, Some(Answer::Replies(vec![Reply::OK])));
        for reader in 1..=3 {
            let read = cluster.read(reader, request(&["GET", "k"])).unwrap();
            let answer = cluster.wait(read, LONG).unwrap();
            let value = Reply::Bulk(value.clone().into());
            assert_eq!(answer, Some(Answer::Replies(vec![value])));
        }
    }
}

#[test]
fn paused_leader_steps_down_when_it_continues() {
    let mut cluster = started(3, 4);
    let paused = cluster.leader().unwrap();
    cluster.pause(paused, Duration::from_secs(2));
    let replaced = cluster.run_until(LONG, |cluster| cluster.leader() != Some(paused));
    assert_eq!(replaced, Ok(true));
    let follows = |cluster: &Cluster| cluster.replica(paused).is_some_and(|r| !r.is_leader());
    assert_eq!(cluster.run_until(LONG, follows), Ok(true));
    let mut alone = started(1, 5);
    alone.pause(1, Duration::from_secs(1));
    alone.run_for(Duration::from_secs(2)).unwrap();
    assert!(
        alone.next_time().is_some(),
        "the server must still have timers after its pause"
    );
}

#[test]
fn core_passes_the_cluster_stages_of_the_course() {
    let words = [env!("CARGO_BIN_EXE_raft-lesson")];
    let program = lesson::Program::new(&words, ".".as_ref()).unwrap();
    for lab in ["2a", "2b", "2c", "2d", "3a", "3b"] {
        let lab = lesson::lessons::find(lab).unwrap();
        let stages = lab.stages.iter();
        let stages: Vec<_> = stages
            .filter(|stage| stage.title.starts_with("Cluster:"))
            .collect();
        assert!(!stages.is_empty(), "{}", lab.title);
        for stage in stages {
            lesson::run::assert_passes_stage(lab, stage, &program);
        }
    }
}
