//! Tests the viewer of Raft runs with our Python solution.

use std::fs;
use std::path::Path;
use std::process::Command;

use lesson::project::Project;
use lesson::{Series, course, lessons, run};
use serde_json::{Value, json};

/// A server that saves its real log after each event, and ends the run by a crash at the time
/// `END_MS`.
const OBSERVED_SERVER: &str = r#"
import json, sys
from compaction import Compaction

class Server(Compaction):
    def handle(self, event):
        assert event["now"] < END_MS
        answer = super().handle(event)
        log = [[index, entry["term"]] for index, entry in sorted(self.log.items()) if index > self.snapshot["index"]]
        with open(f"log-{self.id}.json", "w") as file:
            json.dump(log, file)
        return answer
"#;

fn read_log(path: &Path) -> Vec<Value> {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Returns the steps in the viewer at `path`.
fn steps(path: &Path) -> Vec<Value> {
    let page = fs::read_to_string(path).unwrap();
    let (_, rest) = page.split_once(r#"type="application/json">"#).unwrap();
    let (json, _) = rest.split_once("</script>").unwrap();

    let run: Value = serde_json::from_str(json).unwrap();
    run["steps"].as_array().unwrap().clone()
}

#[test]
#[ignore = "needs Python"]
fn inferred_logs_of_a_correct_raft_are_its_real_logs() {
    let last = lessons::find("3b").unwrap();

    for (name, end_ms) in [("2c", 3000), ("2c", 6500), ("2d", 6000), ("3a", 5000)] {
        let directory = tempfile::tempdir().unwrap();
        let project = Project::create(directory.path(), last, &last.with_earlier(), "python");
        let project = project.unwrap();
        let server = OBSERVED_SERVER.replace("END_MS", &end_ms.to_string());
        fs::write(project.directory.join("server.py"), server).unwrap();

        let lesson = lessons::find(name).unwrap();
        let stage = lesson.stage("bad-network").unwrap();
        run::stage(lesson, stage, &project.program().unwrap(), directory.path());
        let files = directory.path().join(format!("{name}-bad-network"));
        let steps = steps(&files.join("viewer.html"));

        let is_surprise = |step: &&Value| {
            let effects = step["effects"].as_str().unwrap();
            effects.contains("no longer has") || effects.contains("is not the one")
        };
        assert_eq!(steps.iter().find(is_surprise), None, "{name}");

        for id in 1..=3 {
            let last = steps.iter().rfind(|step| step["server"]["id"] == id);
            let server = &last.unwrap()["server"];
            let log = server["log"].as_array().unwrap().iter();
            let inferred = Vec::from_iter(log.map(|it| json!([it["index"], it["term"]])));

            let mut real = read_log(&files.join(format!("log-{id}.json")));
            let unseen = real.split_off(inferred.len());
            assert_eq!(inferred, real, "{name}, server {id}");

            // A leader's own entries stay unseen until it sends them.
            let has_led = |entry: &Value| {
                let mut states = steps.iter().map(|step| &step["server"]);
                states.any(|it| it["id"] == id && it["role"] == "leader" && it["term"] == entry[1])
            };
            assert!(
                unseen.iter().all(has_led),
                "{name}, server {id}: {unseen:?}"
            );
        }
    }
}

#[test]
#[ignore = "needs Python, Node.js and Chromium"]
fn viewer_works_with_the_keyboard_and_on_a_phone() {
    let script = "zk-projects/browser/tests/raft-viewer.mjs";
    let mut node = Command::new("node");
    node.arg(course::root().unwrap().join(script));

    let output = node.arg(env!("CARGO_BIN_EXE_lesson")).output();

    let output = output.expect("Node.js is missing: run `.ci/install`");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
}
