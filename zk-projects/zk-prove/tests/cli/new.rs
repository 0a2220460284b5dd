//! Tests of `zk-prove new`. The modules `arkworks` and `template` test the templates' code.

use super::*;

#[test]
fn new_project_refers_only_to_files_that_exist() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    std::os::unix::fs::symlink(sources, at.join("sources")).unwrap();
    assert!(ends_with(1, at, "new my-app --sources .").contains("cannot find"));
    assert!(ends_with(1, at, "new proof --sources sources").contains("another name"));
    ends_with(2, at, "new ../elsewhere");
    done(at, "new my-circuit --sources sources");
    assert!(at.join("my-circuit/src/main.rs").exists());
    assert!(!at.join("my-circuit/contracts").exists());
    done(at, "new my-app --application --sources sources");
    ends_with(1, at, "new my-app --sources sources");

    let read = |file| fs::read_to_string(at.join("my-app").join(file)).unwrap();
    let manifest = read("Cargo.toml") + &read("../my-circuit/Cargo.toml");
    assert!(manifest.contains("name = \"my-app\""), "{manifest}");
    for rest in manifest.split("path = \"").skip(1) {
        let dependency = Path::new(rest.split('"').next().unwrap());
        assert!(dependency.join("Cargo.toml").exists(), "{dependency:?}");
    }
    assert!(read("src/main.rs").contains("my_app::"));
    for path in ["\"artifacts/Bounty.json\"", "\"../artifacts/Bounty.json\""] {
        assert!(read("src/cli.rs").contains(path), "{path}");
    }
    assert!(read("artifacts/Bounty.json").contains("creation"));
}
