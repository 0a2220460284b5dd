//! Tests of the audit of a `.circom` file.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use crate::circom::npm_programs;
use crate::{command_in, done, exits_with, json};

const SLOPE: &str = "pragma circom 2.1.0;
template Slope() {
    signal input rise, run; /* The
    slope, which // is a ratio: */
    signal output slope;
    slope <-- rise / run;
    slope * run === rise;
}
template IsZero() {
    signal input x;
    signal inverse <-- x == 0 ? 0 : 1 / x;
    signal output yes <== 1 - inverse * x;
    yes * x === 0;
}
template Hash(rounds) {
    signal input x;
    signal state[rounds], spare;
    for (var i = 1; i < rounds; i++) {
        var last = i == 1 ? x : state[i - 1];
        state[i] <== last * last + 7 ** (90 + i);
    }
    signal output digest <== state[rounds - 1];
}";

/// Returns a project with a library, and a circuit whose main template has this body.
fn project(body: &str) -> TempDir {
    let place = TempDir::new().unwrap();
    let at = place.path();
    fs::create_dir(at.join("my library")).unwrap();
    fs::write(at.join("my library/slope.circom"), SLOPE).unwrap();
    write_main(at, body);
    place
}

/// Writes `my.circom`. The body begins in line 2.
fn write_main(at: &Path, body: &str) {
    let source = format!(
        "pragma circom 2.1.0; include \"my library/slope.circom\";
        template Main() {{ signal input x[2]; signal output y; {body} }} component main = Main();"
    );
    fs::write(at.join("my.circom"), source).unwrap();
}

/// Returns a PATH that has `circom2`.
fn path_with_compiler() -> String {
    let path = std::env::var("PATH").unwrap();
    format!("{}:{path}", npm_programs().display())
}

/// Runs a command with the compiler in the PATH. Checks its exit code, and returns all its output.
fn ends_with(code: i32, directory: &Path, command: &str) -> String {
    let path = path_with_compiler();
    exits_with(code, command_in(directory, command).env("PATH", path))
}

#[test]
#[ignore = "needs circom"]
fn source_file_gets_two_witnesses_and_a_sarif_report() {
    let place = project("signal s <== Slope()(x[0] - 5, x[1] - 9); y <== s * s;");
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
    assert_eq!(location["region"]["startLine"], 6);

    done(at, "setup build/my.r1cs");
    let [first, second] = [1, 2].map(|number| -> Value {
        done(at, &format!("groth16 prove keys/my.zkey {number}.wtns"));
        done(at, "groth16 verify keys");
        json(&fs::read_to_string(at.join("public.json")).unwrap())
    });
    assert_ne!(first, second);
}

#[test]
#[ignore = "needs circom"]
fn check_that_only_the_witness_program_makes_is_found() {
    let place = project("assert(x[1] < 1000); y <== x[0] * x[1];");
    let report = ends_with(1, place.path(), "audit my.circom");
    assert!(
        report.contains("program refuses") && report.contains("(main.x[1]) = "),
        "{report}"
    );
    assert!(report.contains("at main.x[1] in template Main"), "{report}");

    // Without the program, the report must not look complete.
    let at = place.path();
    ends_with(1, at, "audit my.circom --out .");
    let program = at.join("my_js/my.wasm");
    fs::write(&program, &fs::read(&program).unwrap()[..999]).unwrap();
    assert!(ends_with(2, at, "audit my.r1cs").contains("damaged"));
    fs::remove_file(program).unwrap();
    assert!(ends_with(0, at, "audit my.r1cs").contains("was not compared"));
}

#[test]
#[ignore = "needs circom"]
fn witness_program_may_recurse_deeply_but_not_beyond_the_time_limit() {
    let place = project("");
    let at = place.path();
    let source = "pragma circom 2.1.0;
        function same(n) { if (n == 0) { return 0; } return 1 + same(n - 1); }
        function count(n) { var i = 0; while (i != n) { i++; } return i; }
        template Main() { signal input a, b; signal output y; y <-- same(a) + count(b); y === a + b; }
        component main = Main();";
    fs::write(at.join("my.circom"), source).unwrap();
    fs::write(at.join("deep.json"), r#"{"a": 3000, "b": 0}"#).unwrap();
    fs::write(at.join("endless.json"), r#"{"a": 0, "b": -1}"#).unwrap();
    // This command compiles the circuit, and stops before the search.
    let error = ends_with(2, at, "audit my.circom --out . --input none.json");
    assert!(error.contains("none.json"), "{error}");
    done(at, "wtns calculate my_js/my.wasm deep.json deep.wtns");
    let error = ends_with(2, at, "audit my.r1cs --input endless.json --time-limit 1");
    assert!(error.contains("stopped the witness generator"), "{error}");
}

#[test]
#[ignore = "needs circom"]
fn memory_limit_of_the_generator_names_its_option() {
    // The generator's stack needs 2 MB for this array.
    let place = project(
        "var table[50000];\ntable[x[1] % 2] = 1;\nsignal t <-- table[0];\ny <== x[0] * x[1];",
    );
    let at = place.path();
    fs::write(at.join("in.json"), r#"{"x": [1, 2]}"#).unwrap();

    for options in ["--memory-limit 0", "--memory-limit 1 --input in.json"] {
        let error = ends_with(2, at, &format!("audit my.circom {options}"));
        assert!(error.contains("raise --memory-limit"), "{error}");
    }
    ends_with(1, at, "audit my.circom --input in.json");
}

#[test]
#[ignore = "needs circom"]
fn audit_runs_no_program_of_the_project_and_replaces_only_its_own_report() {
    let place = project("y <== x[0] * x[1];");
    let at = place.path();
    let hostile = at.join("node_modules/.bin/circom2");
    fs::create_dir_all(hostile.parent().unwrap()).unwrap();
    fs::write(&hostile, "#!/bin/sh\nexit 1\n").unwrap();
    fs::set_permissions(hostile, fs::Permissions::from_mode(0o755)).unwrap();
    symlink("my.circom", at.join("link.circom")).unwrap();
    for _ in 0..2 {
        ends_with(
            0,
            at,
            "audit link.circom -l node_modules --sarif new/my.sarif",
        );
    }
    assert!(ends_with(2, at, "audit link.circom --sarif my.circom").contains("exists"));
}

#[test]
#[ignore = "needs circom"]
fn audit_works_with_a_compiler_whose_default_is_another_curve() {
    let place = project("y <== x[0] * x[1];");
    let at = place.path();

    // This script has the default of circom 2.3, which npm does not offer.
    let programs = TempDir::new().unwrap();
    let compiler = programs.path().join("circom");
    let script = r#"#!/bin/sh
        case "$*" in *--prime*) ;; *) set -- "$@" --prime bls12381 ;; esac
        exec circom2 "$@""#;
    fs::write(&compiler, script).unwrap();
    fs::set_permissions(compiler, fs::Permissions::from_mode(0o755)).unwrap();

    let path = format!("{}:{}", programs.path().display(), path_with_compiler());
    exits_with(0, command_in(at, "audit my.circom").env("PATH", path));
}

#[test]
#[ignore = "needs circom"]
fn compiler_errors_and_the_time_limit_are_reported() {
    let place = project("y <== x[0] * x[0] * x[1];");
    let at = place.path();
    let error = ends_with(2, at, "audit my.circom");
    assert!(error.contains("Non quadratic"), "{error}");
    assert!(!error.contains("[0m"), "codes for colours in {error}");
    assert!(ends_with(2, at, "audit my.circom --time-limit 0").contains("raise --time-limit"));
    let report = json(&ends_with(4, at, "audit password --time-limit 0 --json"));
    assert_eq!(report["timed_out"], true);
}

/// Writes `accepted.txt` with all ids of a report in text form.
fn accept_all(at: &Path, report: &str) {
    let ids = report
        .lines()
        .filter_map(|line| line.strip_prefix("  id: "));
    let lines = Vec::from_iter(ids.map(|id| format!("{id}: reviewed")));
    fs::write(at.join("accepted.txt"), lines.join("\n")).unwrap();
}

#[test]
#[ignore = "needs circom"]
fn acceptance_survives_edits_and_hides_no_new_finding() {
    let body = "y <== x[0] * x[1];\n_ <== IsZero()(x[0]);";
    let place = project(body);
    let at = place.path();
    let report = ends_with(1, at, "audit my.circom");
    assert!(report.contains("--> my.circom:3"), "{report}");
    accept_all(at, &report);

    let audit = "audit my.circom --accepted accepted.txt --sarif my.sarif";
    write_main(
        at,
        &format!("signal z <== IsZero()(x[1]);\nz === 0;\n{body}"),
    );
    assert!(ends_with(0, at, audit).contains("accepted, ignored comparison: reviewed"));
    let sarif = json(&fs::read_to_string(at.join("my.sarif")).unwrap());
    assert_eq!(
        sarif["runs"][0]["results"][0]["suppressions"][0]["justification"],
        "reviewed"
    );

    write_main(at, &body.replace("(x[0])", "(x[1])"));
    assert!(ends_with(1, at, audit).contains("remove its line"));

    fs::write(at.join("accepted.txt"), "# comment\nan id: ").unwrap();
    assert!(ends_with(2, at, audit).contains("line 2 has no reason"));
}

#[test]
#[ignore = "needs circom"]
fn acceptance_ends_when_the_finding_reaches_further() {
    let hashes = "signal root <== Hash(9)(x[0]); signal debug <== Hash(9)(root + x[1]);";
    let place = project(&format!("{hashes} y <== root;"));
    let at = place.path();
    let audit = "audit my.circom --accepted accepted.txt";
    accept_all(at, &ends_with(1, at, "audit my.circom"));
    write_main(
        at,
        &format!("signal output z <== x[1] * x[1];\n{hashes} y <== root;"),
    );
    ends_with(0, at, audit);

    // Now nothing checks the root either.
    write_main(at, &format!("{hashes} y <== x[0] * x[0];"));
    assert!(ends_with(1, at, audit).contains("remove its line"));

    // A contract can check the range of an input only while it is public.
    write_main(at, "y <== x[1] + x[0] * (7 - x[1]);");
    let private = fs::read_to_string(at.join("my.circom")).unwrap();
    let public = private.replace("main =", "main {public [x]} =");
    fs::write(at.join("my.circom"), public).unwrap();
    accept_all(at, &ends_with(1, at, "audit my.circom"));
    fs::write(at.join("my.circom"), private).unwrap();
    assert!(ends_with(1, at, audit).contains("remove its line"));
}

#[test]
#[ignore = "needs circom"]
fn hash_is_unchecked_if_it_is_discarded_or_its_root_is_private() {
    for check in ["_ <== h.digest; x[1] === 1;", "h.digest === x[1];"] {
        let body = format!("component h = Hash(9); h.x <== x[0]; y <== x[0] * x[0]; {check}");
        let place = project(&body);

        // The audit of a directory must also find a main component that a file only includes.
        let at = place.path();
        fs::create_dir(at.join("circuits")).unwrap();
        let entry = "pragma circom 2.1.0; include \"../my.circom\";";
        fs::write(at.join("circuits/entry.circom"), entry).unwrap();
        assert!(ends_with(1, at, "audit circuits").contains("unchecked hash"));
    }
}

#[test]
#[ignore = "needs circom"]
fn undecided_place_in_a_library_is_accepted_for_one_caller() {
    let body = "signal a <== Hash(9)(x[0]), b <== Hash(9)(x[1]);\ny <== Slope()(a, b);";
    let place = project(body);
    let at = place.path();
    symlink("my library", at.join("library")).unwrap();
    let report = ends_with(4, at, "audit my.circom -l library");
    assert!(report.contains("--> my.circom:3"), "{report}");
    accept_all(at, &report);

    let audit = "audit my.circom -l library --accepted accepted.txt";
    ends_with(0, at, audit);
    write_main(at, &format!("{body} signal output z <== Slope()(b, a);"));
    ends_with(4, at, audit);
}

#[test]
#[ignore = "needs circom"]
fn directory_is_audited_to_the_end_despite_an_error() {
    let place = project("y <-- x[0] * x[1];");
    let at = place.path();
    let reports = json(&ends_with(1, at, "audit . --json"));
    assert_eq!(reports.as_array().unwrap().len(), 1);
    assert_eq!(reports[0]["findings"][0]["location"]["line"], 2);

    let report = ends_with(2, at, "audit missing.circom .");
    assert!(report.contains("cannot read missing.circom") && report.contains("UNDERCONSTRAINED"));
    fs::remove_file(at.join("my.circom")).unwrap();
    assert!(ends_with(2, at, "audit .").contains("no .circom file with a main"));
}

#[test]
#[ignore = "needs circom"]
fn template_with_parameters_may_have_spare_signals() {
    let place = project("");
    let at = &place.path().join("my library");
    assert!(ends_with(2, at, "audit slope.circom").contains("pass --template"));
    let report = ends_with(0, at, "audit slope.circom --template Hash(4) --public x");
    assert!(
        report.contains("not used: main.state[0], main.spare"),
        "{report}"
    );
}

#[test]
#[ignore = "needs circom"]
fn audit_without_valid_inputs_is_not_a_success() {
    let body = "signal h <== Hash(9)(12345); y <== Hash(9)(x[0] + x[1]); y === h;";
    let place = project(body);
    let at = place.path();
    assert!(ends_with(4, at, "audit my.circom").contains("INCOMPLETE"));
    fs::write(at.join("my.input.json"), r#"{"x": [12345, 0]}"#).unwrap();
    ends_with(0, at, "audit my.circom");
}
