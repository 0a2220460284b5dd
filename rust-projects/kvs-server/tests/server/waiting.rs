//! Clients that wait in a blocking command, or for messages.

use test_support::info_number;
use test_support::waiting::{Players, check_waiting_clients};

use crate::harness::Server;

#[test]
fn clients_wait_and_receive() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    check_waiting_clients([server.addr.port(); 2]);
}

#[test]
fn idle_timeout_spares_a_waiting_client() {
    let (server, _dir) = Server::in_memory(&[]);
    let mut players = Players::new([server.addr.port(); 2]);
    players.play("a1 BLPOP q 0 => waits\n a2 CONFIG SET timeout 2\n a2 => is closed");
    assert_eq!(info_number(server.addr.port(), "blocked_clients"), 1);
}
