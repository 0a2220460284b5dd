//! Long and large scripts.

use resp::Reply;
use test_support::scripts::{check_kill, check_limits};
use test_support::{ask, leader};

use crate::support::place;

#[test]
fn followers_can_kill_a_script_and_change_its_limits() {
    let place = place(3, 3);
    let _nodes = [1, 2, 3].map(|id| place.start(id));
    for id in 1..=3 {
        place.ask(id, &["SET", "has", "started"]);
    }
    let id = leader(place.port(1));
    let followers = [id, id + 1].map(|id| place.port(id % 3 + 1));

    check_kill(followers, || {
        place.logs(id, "SCRIPT KILL stops it");
        assert_eq!(ask(followers[1], &["GET", "has"]), Reply::bulk("started"));
    });
    check_limits(followers);
}
