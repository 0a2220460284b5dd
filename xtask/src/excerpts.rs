//! Checks that the code that a page quotes is still in its source file.
//!
//! A line `<!-- excerpt: PATH -->` directly above a fenced block names the source, relative to the
//! workspace's root. The block's lines must occur there consecutively, with any indentation. A line
//! `// ...` skips any number of lines.

use std::path::{Path, PathBuf};

use crate::run::{Error, read};

const FENCE: &str = "```";
const GAP: &str = "// ...";

/// Returns a message for each excerpt in `pages` that differs from its source.
pub(crate) fn findings(pages: &[PathBuf]) -> Result<Vec<String>, Error> {
    let mut findings = Vec::new();
    for page in pages {
        let text = read(page)?;
        let lines = trimmed_lines(&text);
        for (index, line) in lines.iter().enumerate() {
            let Some(path) = source_path(line) else {
                continue;
            };

            let source = read(Path::new(path)).unwrap_or_default();
            if !is_excerpt(&lines[index + 1..], &source) {
                findings.push(format!(
                    "{}:{}: the excerpt is not in {path}: update it and the text around it",
                    page.display(),
                    index + 1
                ));
            }
        }
    }
    Ok(findings)
}

fn trimmed_lines(text: &str) -> Vec<&str> {
    text.lines().map(str::trim).collect()
}

fn source_path(line: &str) -> Option<&str> {
    line.strip_prefix("<!-- excerpt: ")?.strip_suffix(" -->")
}

/// Returns true if `lines` begin with a fenced block that quotes `source`.
fn is_excerpt(lines: &[&str], source: &str) -> bool {
    if !lines.first().is_some_and(|line| line.starts_with(FENCE)) {
        return false;
    }
    let Some(end) = lines[1..].iter().position(|line| *line == FENCE) else {
        return false;
    };

    let source = trimmed_lines(source);
    let mut rest = source.as_slice();
    for part in lines[1..=end].split(|line| *line == GAP) {
        if part.is_empty() {
            return false;
        }
        let Some(start) = rest.windows(part.len()).position(|found| found == part) else {
            return false;
        };
        rest = &rest[start + part.len()..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotes(block: &str) -> bool {
        is_excerpt(&trimmed_lines(block), "a\n    b\n    c\nd\n")
    }

    #[test]
    fn excerpt_must_match_consecutive_lines_in_order() {
        assert!(quotes("```rust\nb\nc\n```\ntext"));
        assert!(quotes("```rust\na\n// ...\nd\n```"));

        assert!(!quotes("```rust\na\nc\n```"));
        assert!(!quotes("```rust\nd\n// ...\na\n```"));
        assert!(!quotes("```rust\n```"));
        assert!(!quotes("text\nb\n```"));
    }
}
