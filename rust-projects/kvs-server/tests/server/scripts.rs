//! Long and large scripts.

use test_support::scripts::{check_kill, check_kill_by_user, check_limits, start_endless_script};
use test_support::{ask, until};

use crate::harness::{on_disk, start};

#[test]
#[ignore = "slow"]
fn endless_script_can_be_killed_and_limits_can_change() {
    let (server, _dir) = on_disk(&["--threads=1"]);

    let ports = [server.addr.port(); 2];
    check_kill_by_user(ports, || server.wait_for_log("SCRIPT KILL stops it"));
    check_kill(ports);
    check_limits(ports);
}

#[test]
#[ignore = "slow"]
fn endless_script_does_not_keep_the_server_from_stopping() {
    let (mut server, dir) = on_disk(&["--threads=1"]);
    let _script = start_endless_script(server.addr.port());
    until("the script has arrived", || {
        let stats = ask(server.addr.port(), &["INFO", "commandstats"]);
        format!("{stats:?}").contains("cmdstat_eval").then_some(())
    });

    assert!(server.terminate().success());
    assert_eq!(start(dir.path(), &[]).keys(), 0);
}
