//! READONLY: a node without a majority still answers reads from its own state, for clients that
//! asked for this.

use resp::Reply;
use test_support::{call, connect, leader, until};

use crate::support::place;

#[test]
fn node_without_majority_answers_only_stale_reads() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| Some(place.start(id))).collect();
    assert_eq!(place.ask(1, &["SET", "key", "value"]), Reply::OK);
    let survivor = leader(place.port(1)) % 3 + 1;
    assert_eq!(place.ask(survivor, &["GET", "key"]), Reply::bulk("value"));
    let mut stale = connect(place.port(survivor));
    assert_eq!(call(&mut stale, &["READONLY"]), Reply::OK);
    for other in (1..=3).filter(|&id| id != survivor) {
        nodes[other - 1].take().unwrap().kill();
    }
    let mut strict = connect(place.port(survivor));
    let is_refused =
        |reply: &Reply| matches!(reply, Reply::Error(text) if text.starts_with("CLUSTERDOWN"));
    until("the node notices that no node leads", || {
        is_refused(&call(&mut strict, &["GET", "key"])).then_some(())
    });
    assert_eq!(call(&mut stale, &["GET", "key"]), Reply::bulk("value"));
    assert_eq!(call(&mut stale, &["MULTI"]), Reply::OK);
    call(&mut stale, &["GET", "key"]);
    call(&mut stale, &["EXISTS", "other"]);
    assert_eq!(
        call(&mut stale, &["EXEC"]),
        Reply::Array(vec![Reply::bulk("value"), Reply::Integer(0)])
    );
    let written = call(&mut stale, &["SET", "key", "other"]);
    assert!(is_refused(&written), "{written:?}");
    assert_eq!(call(&mut stale, &["READWRITE"]), Reply::OK);
    let read = call(&mut stale, &["GET", "key"]);
    assert!(is_refused(&read), "{read:?}");
}
