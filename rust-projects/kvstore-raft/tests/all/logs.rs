//! The log format of a node.

use resp::Reply;
use serde_json::Value;

use crate::support::{EXIT_MISUSE, NODE, prepare_cluster, start_cluster};

/// Parses each line as a JSON object, and checks the fields that every line has.
fn lines(text: &str) -> Vec<Value> {
    let line = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"));
        let timestamp = line["timestamp"].as_str().unwrap();
        assert!(
            timestamp.contains('T') && timestamp.ends_with('Z'),
            "{line}"
        );
        for name in ["level", "target"] {
            assert!(line[name].is_string(), "{name}: {line}");
        }
        assert!(line["fields"]["message"].is_string(), "{line}");
        line
    };
    text.lines().map(line).collect()
}

#[test]
fn json_log_has_one_object_per_line() {
    let mut cluster = start_cluster(1, "--log-format=json");
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
    cluster.stop(1);
    let lines = lines(&cluster.log(1));
    let listening = lines
        .iter()
        .find(|line| line["fields"]["message"] == "listening")
        .expect("the log has a line `listening`");
    assert_eq!(listening["level"], "INFO");
    assert_eq!(listening["fields"]["id"], 1);
    assert_eq!(listening["fields"]["addr"], cluster.addr(1));
}

#[test]
fn json_log_contains_the_reason_of_a_failed_start() {
    let mut cluster = prepare_cluster(1, 1);
    cluster.assert_refuses(
        "--log-format=json --password-file=missing",
        EXIT_MISUSE,
        "ERROR",
    );
    let last = lines(&cluster.log(1)).pop().unwrap();
    assert_eq!(last["level"], "ERROR");
    let error = last["fields"]["error"].as_str().unwrap();
    assert!(error.contains("--password-file"), "{error}");

    cluster.assert_refuses(
        "--log-format=json --peer=2=192.0.2.1:1",
        EXIT_MISUSE,
        "ERROR",
    );
    let warnings = usize::from(command_line::DEBUG_BUILD_WARNING.is_some());
    assert_eq!(lines(&cluster.log(1)).len(), warnings + 1);
}

#[test]
fn text_log_in_a_file_has_no_colours() {
    let cluster = start_cluster(1, "");
    cluster.wait_for_log(1, "listening id=1");
}

#[test]
fn exit_code_is_kept_if_stderr_is_unwritable() {
    for (args, code) in [
        (
            "run --id 1 --peer 2=192.0.2.1:1 --data-dir /dev/null/data",
            2,
        ),
        ("dev --port 0 --data-dir /dev/null/data", 1),
    ] {
        let mut command = std::process::Command::new(NODE);
        let (_, closed_pipe) = std::io::pipe().unwrap();
        command.args(args.split(' ')).stderr(closed_pipe);
        assert_eq!(command.status().unwrap().code(), Some(code), "{args}");
    }
}
