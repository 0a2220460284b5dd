//! Finds the links in Markdown, and checks links with lychee.

use std::path::{Component, Path, PathBuf};

use crate::run::{Error, run};

/// Checks that the files and headings exist to which `pages` link. The pages are Markdown or HTML.
/// Web links are not checked.
pub(crate) fn check(pages: &[PathBuf]) -> Result<(), Error> {
    let mut arguments = vec!["--offline", "--include-fragments", "--no-progress"];
    arguments.extend(pages.iter().filter_map(|page| page.to_str()));
    run("lychee", &arguments)
}

/// Converts `link` in `file` to a path relative to the workspace's root. Returns `None` if the link
/// leads out of the workspace.
pub(crate) fn resolve(file: &Path, link: &str) -> Option<PathBuf> {
    let mut resolved = file.parent()?.to_owned();
    for part in Path::new(link).components() {
        match part {
            Component::Normal(name) => resolved.push(name),
            Component::CurDir => {}
            Component::ParentDir => {
                if !resolved.pop() {
                    return None;
                }
            }
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(resolved)
}

/// Returns the target of each link, `[text](target)` or `[text]: target`, outside of code.
pub(crate) fn links(text: &str) -> Vec<&str> {
    let mut links = Vec::new();
    let mut is_in_code = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            is_in_code = !is_in_code;
        }
        if is_in_code {
            continue;
        }

        if let Some((_, target)) = line
            .strip_prefix('[')
            .and_then(|rest| rest.split_once("]: "))
        {
            links.push(target.trim());
        }
        // After a split at backticks, every second piece is code. The text of a link may contain
        // code, but its target does not.
        for piece in line.split('`').step_by(2) {
            for after in piece.split("](").skip(1) {
                if let Some((target, _)) = after.split_once([')', ' ']) {
                    links.push(target);
                }
            }
        }
    }
    links
}
