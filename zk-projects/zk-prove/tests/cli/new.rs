//! Tests of `zk-prove new`. The module `arkworks` tests the template's code.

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

    done(at, "new my-app --sources sources");
    assert!(at.join("my-app/src/main.rs").exists());
    ends_with(1, at, "new my-app --sources sources");

    let manifest = fs::read_to_string(at.join("my-app/Cargo.toml")).unwrap();
    assert!(manifest.contains("name = \"my-app\""), "{manifest}");
    for rest in manifest.split("path = \"").skip(1) {
        let dependency = Path::new(rest.split('"').next().unwrap());
        assert!(dependency.join("Cargo.toml").exists(), "{dependency:?}");
    }
}
