//! Long and large scripts.

use resp::Reply;
use test_support::ask;
use test_support::scripts::{check_kill, check_kill_by_user, check_limits};

use crate::support::start_cluster;

#[test]
#[ignore = "slow"]
fn followers_can_kill_a_script_and_change_its_limits() {
    // The script must stay on one leader.
    let cluster = start_cluster(3, "--election-timeout-ms=5000");
    for id in 1..=3 {
        cluster.ask(id, &["SET", "has", "started"]);
    }
    let id = cluster.leader();
    let followers = [id, id + 1].map(|id| cluster.port(id % 3 + 1));

    check_kill_by_user(followers, || {
        cluster.wait_for_log(id, "SCRIPT KILL stops it");
        assert_eq!(ask(followers[1], &["GET", "has"]), Reply::bulk("started"));
    });
    check_kill(followers);
    check_limits(followers);
}
