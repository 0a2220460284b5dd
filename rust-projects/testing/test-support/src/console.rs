//! Helpers for tests that repeat the console sessions in Markdown pages, and for the output of
//! programs.

use std::io::Write;
use std::process::Output;

/// Returns the commands in those code blocks of a Markdown page that are marked with `marker`, each
/// with its expected output. `prompt` is the text before each command.
pub fn session(page: &'static str, marker: &str, prompt: &str) -> Vec<(&'static str, String)> {
    let mut steps: Vec<(&str, String)> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        if let Some(found) = line.strip_prefix("```") {
            inside = found == marker;
        } else if let Some(command) = line.strip_prefix(prompt).filter(|_| inside) {
            steps.push((command, String::new()));
        } else if inside {
            let (_, expected) = steps.last_mut().expect("a block begins with a command");
            expected.push_str(line);
            expected.push('\n');
        }
    }
    steps
}

/// Returns true if `text` matches `pattern`, in which `...` stands for any text.
pub fn matches(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.trim_end(), text.trim_end());
    let Some((first, others)) = pattern.split_once("...") else {
        return text == pattern;
    };
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    let mut others: Vec<_> = others.split("...").collect();
    let last = others.pop().unwrap_or_default();
    for part in others {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    rest.ends_with(last)
}

/// Returns what a program wrote to its standard output.
pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns what a program wrote to its standard error.
pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Prints that the current test, or a part of it, is skipped. The line appears even if the test
/// passes.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let line = format!("SKIPPED: {reason}: {test}\n");
    // Write to stderr directly, because the test runner hides the output of `eprintln!` if a test
    // passes. Ignore errors.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_pattern_must_match_the_whole_text() {
        assert!(matches("a ... c ...\n", "a b c d\n"));
        assert!(matches("a (...) b\n", "a (x y) b\n"));
        assert!(matches("", ""));
        assert!(matches("...b", "a\nb\n"));
        assert!(!matches("a", "a b\n"));
        assert!(!matches("a", "a\nb"));
        assert!(!matches("", "noise\n"));
        assert!(!matches("a ... c", "a b d\n"));
    }
}
