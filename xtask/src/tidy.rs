//! `cargo xtask tidy`: checks the format, links and excerpts in Markdown, the pages that sources
//! name, generated files, and that planted bugs still apply.

use std::path::PathBuf;

use crate::metadata::Metadata;
use crate::run::{Error, output, report, root, rustfmt};
use crate::{excerpts, generated, links, mentions, planted};

/// Checks all files that git does not ignore.
pub(crate) fn run() -> Result<(), Error> {
    let is_page = |file: &PathBuf| file.extension().is_some_and(|extension| extension == "md");
    let (pages, sources): (Vec<_>, Vec<_>) = files()?.into_iter().partition(is_page);

    let metadata = Metadata::read()?;
    let mut findings = planted::findings(&metadata)?;
    findings.extend(generated::findings()?);
    findings.extend(excerpts::findings(&pages)?);
    findings.extend(mentions::findings(&sources));
    report(findings)?;

    links::check(&pages)?;

    rustfmt(&["--check"])
}

/// Returns the paths of all files in the working tree that git does not ignore, relative to the
/// workspace's root.
pub(crate) fn files() -> Result<Vec<PathBuf>, Error> {
    let listing = output(
        "git",
        &[
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ],
    )?;
    Ok(String::from_utf8_lossy(&listing)
        .split_terminator('\0')
        .map(PathBuf::from)
        // Skip files that were deleted but are still in git's index.
        .filter(|file| root().join(file).exists())
        .collect())
}
