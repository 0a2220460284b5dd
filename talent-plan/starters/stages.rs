//! Lets `cargo test` run the stages of your current lesson.

use std::process::Command;

#[test]
fn stages_pass() {
    // If a stage itself runs your tests, this one must not start the stages again.
    if std::env::var_os("KEYPROOF_LESSON_TRIAL").is_some() {
        return;
    }
    let Ok(status) = Command::new("lesson").status() else {
        panic!(
            "the program `lesson` is not installed; in your clone of keyproof, run \
             `cargo install --path talent-plan/lesson --locked --debug`"
        );
    };
    assert!(status.success(), "a stage did not pass; see above");
}
