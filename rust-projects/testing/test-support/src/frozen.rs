//! The fixtures in `rust-projects/formats`, which freeze each version of the stored and replicated
//! formats. See `docs/internals/testing.md`.

use std::fs;
use std::path::{Path, PathBuf};

const ADVICE: &str = "see \"Change a format\" in docs/internals/testing.md";

/// Returns the directory of all fixtures.
pub fn fixtures() -> PathBuf {
    crate::root().join("rust-projects/formats")
}

/// Returns the path of a fixture. With `BLESS=1`, calls `create` if it is missing. An existing
/// fixture is never replaced.
///
/// # Panics
/// Panics if the fixture stays missing.
#[track_caller]
pub fn fixture(name: &str, create: impl FnOnce(&Path)) -> PathBuf {
    let path = fixtures().join(name);
    if !path.exists() && std::env::var_os("BLESS").is_some() {
        let parent = path.parent().expect("a fixture has a directory");
        fs::create_dir_all(parent).expect("the repository can be written");
        create(&path);
    }

    assert!(path.exists(), "the fixture {name} is missing: {ADVICE}");
    path
}

/// Asserts that a [`fixture`] consists of `lines`. Its `name` must contain the format's version.
#[track_caller]
pub fn assert_frozen(name: &str, lines: &[String]) {
    let current = lines.join("\n") + "\n";
    let path = fixture(name, |path| {
        fs::write(path, &current).expect("the repository can be written");
    });
    let frozen = fs::read_to_string(path).expect("the fixture is text");

    // Both end with an empty part, so a different number of lines is a difference too.
    for (line, (frozen, current)) in (1..).zip(frozen.split('\n').zip(current.split('\n'))) {
        assert!(
            frozen == current,
            "{name}:{line}: the format changed without a new version: {ADVICE}\n frozen: {frozen}\ncurrent: {current}"
        );
    }
}
