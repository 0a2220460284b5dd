//! The log format of a node.

use resp::Reply;
use serde_json::Value;

use crate::support::place;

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
    let place = place(1, 1);
    let mut node = place.start_with(1, &["--log-format=json".to_owned()]);
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
    assert_eq!(node.terminate().unwrap().code(), Some(0));
    let lines = lines(&std::fs::read_to_string(place.log(1)).unwrap());
    let listening = lines
        .iter()
        .find(|line| line["fields"]["message"] == "listening")
        .expect("the log has a line `listening`");
    assert_eq!(listening["level"], "INFO");
    assert_eq!(listening["fields"]["id"], 1);
    assert_eq!(
        listening["fields"]["addr"],
        format!("127.0.0.1:{}", place.port(1))
    );
}

#[test]
fn json_log_contains_the_reason_of_a_failed_start() {
    let place = place(1, 1);
    let json = "--log-format=json".to_owned();
    let (code, said) = place.refusal(&[json.clone(), "--password-file=/nonexistent".to_owned()]);
    assert_eq!(code, Some(2), "{said}");
    let last = lines(&said).pop().unwrap();
    assert_eq!(last["level"], "ERROR");
    let error = last["fields"]["error"].as_str().unwrap();
    assert!(error.contains("--password-file"), "{error}");
    let (code, said) = place.refusal(&[json, "--peer=2=192.0.2.1:1".to_owned()]);
    assert_eq!(code, Some(2), "{said}");
    assert_eq!(lines(&said).len(), 1, "{said}");
}

#[test]
fn text_log_in_a_file_has_no_colours() {
    let place = place(1, 1);
    let _node = place.start(1);
    place.logs(1, "listening id=1");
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
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kvs-node"));
        let (_, closed_pipe) = std::io::pipe().unwrap();
        command.args(args.split(' ')).stderr(closed_pipe);
        assert_eq!(command.status().unwrap().code(), Some(code), "{args}");
    }
}
