//! Long and large scripts.

use test_support::scripts::{check_kill, check_limits, start_endless_script};
use test_support::{ask, until};

use crate::harness::Server;

fn wait_for_warning(server: &Server) {
    let has_warned = || server.log().contains("SCRIPT KILL stops it");
    until("the server warns about the script", || {
        has_warned().then_some(())
    });
}

#[test]
fn endless_script_can_be_killed_and_limits_can_change() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--threads=1"]);

    check_kill([server.addr.port(); 2], || wait_for_warning(&server));
    check_limits([server.addr.port(); 2]);
}

#[test]
fn endless_script_does_not_keep_the_server_from_stopping() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--threads=1"]);
    let _script = start_endless_script(server.addr.port());
    until("the script has arrived", || {
        let stats = ask(server.addr.port(), &["INFO", "commandstats"]);
        format!("{stats:?}").contains("cmdstat_eval").then_some(())
    });

    assert!(server.terminate().success());
    assert_eq!(Server::start(dir.path(), &[]).keys(), 0);
}
