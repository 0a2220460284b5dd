//! Checks the pages that comments, error messages and scripts name, such as `docs/glossary.md`.

use std::path::{Path, PathBuf};

use crate::run::{read, root};

const PREFIX: &str = "docs/";
/// These tests name the pages of a learner's repository.
const TESTS_OF_THE_COURSE: &str = "talent-plan/lesson/tests";

/// Returns a message for each page that one of the `sources` names, but that does not exist.
pub(crate) fn findings(sources: &[PathBuf]) -> Vec<String> {
    let mut findings = Vec::new();
    for source in sources {
        if source.starts_with(TESTS_OF_THE_COURSE) {
            continue;
        }

        // A file that is not text names no page.
        let text = read(source).unwrap_or_default();
        for page in pages(&text).filter(|page| !root().join(page).exists()) {
            findings.push(format!(
                "{} names {}, which does not exist",
                source.display(),
                page.display()
            ));
        }
    }
    findings
}

/// Returns the paths of the Markdown files below [`PREFIX`] that occur in `text`.
fn pages(text: &str) -> impl Iterator<Item = &Path> {
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/-.".contains(c);
    text.split(move |c| !is_in_path(c))
        .map(|word| word.trim_matches(['.', '/']))
        .filter(|word| word.starts_with(PREFIX) && word.ends_with(".md"))
        .map(Path::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_found_in_sentences_and_relative_paths() {
        let text = "See docs/zk/noir.md. Or `../../docs/glossary.md#cluster`, but not a/docs/b.md.";
        let expected = ["docs/zk/noir.md", "docs/glossary.md"].map(Path::new);
        assert_eq!(Vec::from_iter(pages(text)), expected);
    }
}
