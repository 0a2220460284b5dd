//! The status page of a server that is full, or was down.

use serde_json::Value;
use test_support::status_page::{rendered, wait_for, with_outage};
use test_support::{Server, SmallDisk};

use crate::eviction::write_values;
use crate::harness::{start, without_sync};
use crate::monitoring::metrics_port;

const PAGE: &str = "--metrics-addr=127.0.0.1:0";
const STATE: &str = "/nodes/0/state";
const FULL: &str = "/nodes/0/load/capacity/full";

fn page_addr(server: &Server) -> String {
    format!("127.0.0.1:{}", metrics_port(server))
}

#[test]
fn page_and_log_show_rejected_writes() {
    let (mut server, _dir) = without_sync(&[PAGE, "--max-data-size=1mb"]);
    let addr = page_addr(&server);
    wait_for(&addr, STATE, "serving");

    assert_eq!(write_values(&server, 14), 11);
    let node = &wait_for(&addr, FULL, "data")["nodes"][0];
    assert_eq!(node["state"], "full");
    assert_eq!(node["load"]["capacity"]["rejected_writes"], 3);
    assert_eq!(node["load"]["capacity"]["data_limit_bytes"], 1 << 20);

    server.call(&["FLUSHALL"]);
    wait_for(&addr, FULL, Value::Null);
    server.terminate();
    server.wait_for_log("has stopped");
    assert_eq!(server.log().matches("writes are rejected").count(), 1);
}

#[test]
fn server_is_full_before_it_has_rejected_a_write() {
    for policy in ["noeviction", "volatile-lru"] {
        let policy = format!("--max-memory-policy={policy}");
        let (server, _dir) = without_sync(&[PAGE, &policy, "--max-data-size=0"]);
        server.call(&["SET", &"k".repeat(40_000), "1"]);
        server.call(&["CONFIG", "SET", "maxmemory", "1kb"]);
        let status = wait_for(&page_addr(&server), FULL, "memory");
        assert_eq!(status["nodes"][0]["state"], "full");
    }
}

#[test]
fn cache_that_evicts_is_not_full() {
    let (server, _dir) = without_sync(&[PAGE, "--maxmemory=1mb", "--maxmemory-policy=allkeys-lru"]);
    write_values(&server, 30);
    let evicted = "/nodes/0/load/capacity/evicted_keys";
    let status = wait_for(&page_addr(&server), evicted, 20);
    assert_eq!(status["nodes"][0]["state"], "serving");
}

#[test]
#[ignore = "needs root and Chromium"]
fn browser_shows_a_full_disk_until_it_has_space() {
    let dir = tempfile::tempdir().unwrap();
    let Ok(disk) = SmallDisk::mount(dir.path(), 32) else {
        return test_support::skip("no disk can be mounted");
    };
    let server = start(dir.path(), &[PAGE]);
    let addr = page_addr(&server);
    wait_for(&addr, STATE, "serving");

    disk.fill().unwrap();
    wait_for(&addr, FULL, "disk");
    let page = rendered(&addr);
    assert!(page.contains("rejected: the disk is full"), "{page}");

    disk.free().unwrap();
    wait_for(&addr, STATE, "serving");
}

#[test]
#[ignore = "needs Chromium"]
fn browser_shows_a_full_server() {
    let (server, _dir) = without_sync(&[PAGE, "--max-data-size=1mb"]);
    write_values(&server, 14);

    let page = rendered(&page_addr(&server));
    for text in [
        "Writes are rejected: the data is at its size limit</h1>",
        r#"<article data-state="full">"#,
        r#""rejected_writes">3<"#,
        "1 MiB of 1 MiB",
        "raise --max-data-size",
    ] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn browser_shows_an_outage_as_a_gap() {
    let (server, _dir) = without_sync(&[PAGE]);
    let addr = page_addr(&server);
    wait_for(&addr, STATE, "serving");

    for (outage, expected) in [
        (2..4, &["serving", "no data", "serving"][..]),
        (2..usize::MAX, &["serving", "no data"]),
    ] {
        let page = rendered(&with_outage(&addr, outage));
        let bars = page.split(r#"<span data-state=""#).skip(1);
        let states = bars.filter_map(|bar| bar.split('"').next());
        assert_eq!(Vec::from_iter(states), expected, "{page}");

        let card = format!(r#"<article data-state="{}">"#, expected.last().unwrap());
        assert!(page.contains(&card), "{page}");
    }
}
