//! A connection that sends further writes while its replies wait.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;

use resp::Reply;
use test_support::{DEADLINE, info_number, size, wait_until};

use crate::support::start_cluster;

#[test]
fn writes_keep_their_order_while_the_leader_changes() {
    let mut cluster = start_cluster(3, "");
    let first = cluster.leader();
    let mut stream = TcpStream::connect(cluster.addr(first)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let replies = BufReader::new(stream.try_clone().unwrap()).lines();
    let replies = thread::spawn(|| Vec::from_iter(replies.map(Result::unwrap)));

    let mut sent = 0;
    let mut push = || {
        for _ in 0..10 {
            sent += 1;
            let request = format!("RPUSH jobs {sent}\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            thread::yield_now();
        }
    };
    for _ in 0..size(1, 4) {
        // The other nodes depose the leader while it has uncommitted writes. It may lead again.
        let leader = cluster.leader();
        let other = cluster.port(leader % 3 + 1);
        let term = info_number(other, "raft_term");
        (0..20).for_each(|_| push());
        assert!(cluster.node(leader).pause());
        wait_until("another node leads", || {
            push();
            info_number(other, "raft_term") > term
        });
        cluster.node(leader).resume();
        (0..20).for_each(|_| push());
    }
    stream.shutdown(Shutdown::Write).unwrap();

    // Each reply is the position of its job.
    let replies = replies.join().unwrap();
    assert_eq!(replies.len(), sent);
    let Reply::Array(jobs) = cluster.ask(first, &["LRANGE", "jobs", "0", "-1"]) else {
        panic!("LRANGE has failed");
    };
    let mut last = 0;
    for (job, reply) in (1..).zip(&replies) {
        // A slow machine can make a request time out.
        if let Some(position) = reply.strip_prefix(':') {
            let position: usize = position.parse().unwrap();
            assert!(position > last, "job {job} is at {position}");
            assert_eq!(jobs[position - 1], Reply::bulk(job.to_string()));
            last = position;
        }
    }
    assert!(last > 0 && jobs.len() <= sent);
}
