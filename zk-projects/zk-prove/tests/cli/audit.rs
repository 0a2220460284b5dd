//! Tests of the audit of a `.circom` file.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::Value;
use tempfile::TempDir;

use crate::circom::npm_programs;
use crate::{done, ends_with, json};

const SLOPE: &str = "pragma circom 2.1.0;
template Slope() {
    signal input rise, run;
    signal output slope;
    slope <-- rise / run;
    slope * run === rise;
}";

/// Returns a project with the compiler, a library, and a circuit whose main template has this body.
fn project(body: &str) -> Option<TempDir> {
    let packages = npm_programs()?.join("..");
    let place = TempDir::new().unwrap();
    let at = place.path();
    symlink(packages, at.join("node_modules")).unwrap();
    fs::create_dir(at.join("my library")).unwrap();
    fs::write(at.join("my library/slope.circom"), SLOPE).unwrap();
    let source = format!(
        "pragma circom 2.1.0; include \"my library/slope.circom\";
        template Main() {{ signal input x[2]; signal output y; {body} }} component main = Main();"
    );
    fs::write(at.join("my.circom"), source).unwrap();
    Some(place)
}

#[test]
fn source_file_gets_two_witnesses_and_a_sarif_report() {
    let Some(place) = project("signal s <== Slope()(x[0] - 5, x[1] - 9); y <== s * s;") else {
        return;
    };
    let at = place.path();
    let files = "--out build --sarif my.sarif --first-wtns 1.wtns --second-wtns 2.wtns";
    let report = json(&ends_with(
        1,
        at,
        &format!("audit my.circom --json {files}"),
    ));
    assert!(report["wires"].is_number() && report["free_wires"].is_array());
    let inputs = &report["findings"][0]["inputs"];
    assert_eq!([&inputs["2"], &inputs["3"]], ["5", "9"]);

    let sarif = json(&fs::read_to_string(at.join("my.sarif")).unwrap());
    let result = &sarif["runs"][0]["results"][0];
    assert_eq!(result["level"], "error");
    let location = &result["locations"][0]["physicalLocation"];
    assert_eq!(
        location["artifactLocation"]["uri"],
        "my%20library/slope.circom"
    );
    assert_eq!(location["region"]["startLine"], 4);

    done(at, "setup build/my.r1cs");
    let [first, second] = [1, 2].map(|number| -> Value {
        done(
            at,
            &format!("groth16 prove keys/my.zkey {number}.wtns --out proof"),
        );
        done(at, "verify build/my.r1cs");
        json(&fs::read_to_string(at.join("proof/public.json")).unwrap())
    });
    assert_ne!(first, second);
}

#[test]
fn check_that_only_the_witness_program_makes_is_found() {
    let Some(place) = project("assert(x[1] < 1000); y <== x[0] * x[1];") else {
        return;
    };
    let report = ends_with(1, place.path(), "audit my.circom");
    assert!(
        report.contains("program refuses") && report.contains("(main.x[1]) = "),
        "{report}"
    );
}

#[test]
fn compiler_errors_and_the_time_limit_are_reported() {
    let Some(place) = project("y <== x[0] * x[0] * x[1];") else {
        return;
    };
    let at = place.path();
    let error = ends_with(1, at, "audit my.circom");
    assert!(error.contains("Non quadratic"), "{error}");
    assert!(!error.contains("[0m"), "codes for colours in {error}");
    assert!(ends_with(1, at, "audit my.circom --time-limit 0").contains("raise --time-limit"));
    let report = json(&ends_with(1, at, "audit password --time-limit 0 --json"));
    assert_eq!(report["timed_out"], true);
}
