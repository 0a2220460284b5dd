//! `cargo xtask book`: builds the course with mdbook.
//!
//! The pages link to the documentation and to source files, but mdbook renders only the pages in
//! `SUMMARY.md`. So this command adds each Markdown file that can be reached by links, and writes a
//! page for each other file and directory. All paths stay as in the repository.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::links::{self, links, resolve};
use crate::run::{Error, cannot, read, root, run};
use crate::{formulas, tidy};

const SUMMARY: &str = "talent-plan/SUMMARY.md";
const SOLUTIONS: &str = "talent-plan/solutions";
const BOOK: &str = "target/book";

/// Builds the book, and checks the links in its HTML.
pub(crate) fn build() -> Result<(), Error> {
    let book = root().join(BOOK);
    if book.exists() {
        fs::remove_dir_all(&book).map_err(cannot(format!("remove {BOOK}")))?;
    }

    let (summary, pages) = contents()?;
    for name in ["book.toml", "book.css"] {
        write(name, read(&Path::new("talent-plan").join(name))?)?;
    }
    write("src/SUMMARY.md", summary)?;
    for page in &pages {
        write(
            Path::new("src").join(page),
            with_book_links(page, &read(page)?),
        )?;
    }

    // Replaces mdbook-mermaid's script, which does not find the theme buttons of mdbook 0.5.
    write("mermaid-init.js", read(Path::new("talent-plan/book.js"))?)?;
    if run("mdbook-mermaid", &["install", BOOK]).is_err() {
        eprintln!("diagrams stay text: `cargo install mdbook-mermaid --locked` draws them");
    }
    run("mdbook", &["build", BOOK])?;
    write_sources(&pages)?;
    // mdbook copies the first page to this place, where its relative links are wrong.
    let redirect = r#"<meta http-equiv="refresh" content="0; url=talent-plan/README.html">"#;
    write("html/index.html", redirect)?;

    let html = |page: &PathBuf| book.join("html").join(page).with_extension("html");
    for page in &pages {
        let typeset = formulas::typeset(&read(&html(page))?)
            .map_err(cannot(format!("typeset a formula of {}", page.display())))?;
        write(html(page), typeset)?;
    }

    links::check(&Vec::from_iter(pages.iter().map(html)))?;
    println!("{} pages: open {BOOK}/html/index.html", pages.len());
    Ok(())
}

/// Returns the complete table of contents, and the pages in it.
fn contents() -> Result<(String, Vec<PathBuf>), Error> {
    let mut summary = read(Path::new(SUMMARY))?;
    let mut pages = Vec::new();
    for (link, page) in targets(Path::new(SUMMARY), &summary.clone()) {
        summary = summary.replace(&format!("]({link})"), &format!("]({})", page.display()));
        pages.push(page);
    }

    // Follow the links to further pages. The list grows during the loop.
    let listed = pages.len();
    let mut next = 0;
    while let Some(page) = pages.get(next).cloned() {
        for (_, target) in targets(&page, &read(&page)?) {
            if has_extension(&target, &["md"]) && !pages.contains(&target) {
                pages.push(target);
            }
        }
        next += 1;
    }
    pages[listed..].sort();

    summary.push_str("- [Documentation of keyproof]()\n");
    for page in &pages[listed..] {
        let text = read(page)?;
        let title = text.lines().next().unwrap_or_default();
        let title = title.trim_start_matches(['#', ' ']);
        summary.push_str(&format!("  - [{title}]({})\n", page.display()));
    }
    Ok((summary, pages))
}

/// Returns each link from `page` to another file, with the path of this file in the workspace.
fn targets<'a>(page: &Path, text: &'a str) -> Vec<(&'a str, PathBuf)> {
    let with_target = |link: &'a str| {
        let path = link.split('#').next()?;
        let is_local = !path.is_empty() && !path.contains(':');
        if !is_local {
            return None;
        }
        Some((link, resolve(page, path)?))
    };
    links(text).into_iter().filter_map(with_target).collect()
}

/// Returns `text` with its links to source files and directories changed to the pages that
/// [`write_sources`] writes.
fn with_book_links(page: &Path, text: &str) -> String {
    let mut changed = text.to_owned();
    for (link, target) in targets(page, text) {
        if !has_extension(&target, &["md"]) {
            let new = format!("{link}{}", suffix(&target));
            changed = changed
                .replace(&format!("]({link})"), &format!("]({new})"))
                .replace(&format!("]: {link}\n"), &format!("]: {new}\n"));
        }
    }
    changed
}

/// Returns the text that the book appends to the path of a source file or directory.
fn suffix(path: &Path) -> &'static str {
    if root().join(path).is_dir() {
        "/index.html"
    } else if has_extension(path, &["svg", "png"]) {
        ""
    } else {
        ".html"
    }
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let extension = path.extension().unwrap_or_default();
    extensions.iter().any(|other| extension == *other)
}

/// Writes a page for each text file and directory of the repository, and copies the images.
fn write_sources(pages: &[PathBuf]) -> Result<(), Error> {
    let mut texts = BTreeMap::new();
    let mut listings: BTreeMap<&Path, BTreeSet<String>> = BTreeMap::new();
    let files = tidy::files()?;
    for file in files.iter().filter(|file| root().join(file).is_file()) {
        let bytes =
            fs::read(root().join(file)).map_err(cannot(format!("read {}", file.display())))?;
        if suffix(file).is_empty() {
            write(Path::new("html").join(file), bytes)?;
        } else if !pages.contains(file) {
            let Ok(text) = String::from_utf8(bytes) else {
                continue;
            };
            texts.insert(file, text);
        }

        // List the file in its directory, and each directory in its parent.
        for (entry, directory) in file.ancestors().zip(file.ancestors().skip(1)) {
            let name = entry.file_name().unwrap_or_default().to_string_lossy();
            let link = match name.strip_suffix(".md") {
                Some(stem) if pages.contains(file) => format!("{stem}.html"),
                _ => format!("{name}{}", suffix(entry)),
            };
            let line = format!("<a href=\"{link}\">{name}</a>\n");
            listings.entry(directory).or_default().insert(line);
        }
    }

    let template = source_template()?;
    for (directory, listing) in &listings {
        let frame = source_frame(&template, directory, listing);
        let write_page = |path: &Path, code: &str| {
            let page = frame.replace("{{title}}", &path.to_string_lossy());
            let target = format!("html/{}{}", path.display(), suffix(path));
            write(target, page.replace("{{code}}", code))
        };

        // The page of a solution shows all its files, so that one can read it without clicking.
        let is_solution = directory
            .ancestors()
            .skip(2)
            .any(|it| it == Path::new(SOLUTIONS));
        let mut solution = String::new();
        for (file, text) in &texts {
            let Ok(name) = file.strip_prefix(directory) else {
                continue;
            };
            if is_solution {
                solution += &code_block(name, text);
            }
            if file.parent() == Some(directory) {
                write_page(file, &code_block(name, text))?;
            }
        }
        write_page(directory, &solution)?;
    }
    Ok(())
}

/// Returns the template for source files, which uses mdbook's copy of highlight.js.
fn source_template() -> Result<String, Error> {
    let mut template = include_str!("source.html").to_owned();
    let entries = fs::read_dir(root().join(BOOK).join("html")).map_err(cannot("read the book"))?;
    for entry in entries.flatten() {
        // mdbook adds a hash to these names.
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some((stem, extension)) = name.split_once('.')
            && stem.starts_with("highlight")
        {
            template = template.replace(&format!("highlight.{extension}"), &name);
        }
    }
    Ok(template)
}

/// Fills in the navigation for the pages in `directory`: the way up, and the files beside them.
fn source_frame(template: &str, directory: &Path, listing: &BTreeSet<String>) -> String {
    let depth = directory.iter().count();
    let parents = directory.iter().zip((0..depth).rev()).map(|(name, up)| {
        let up = "../".repeat(up);
        format!(" / <a href=\"{up}index.html\">{}</a>", name.display())
    });

    template
        .replace("{{top}}", &"../".repeat(depth))
        .replace("{{parents}}", &String::from_iter(parents))
        .replace("{{listing}}", &String::from_iter(listing.iter().cloned()))
}

fn code_block(name: &Path, text: &str) -> String {
    let extension = name.extension().unwrap_or_default().to_string_lossy();
    // For languages that highlight.js lacks, a relative has the same comments and literals.
    let language = match &*extension {
        "circom" | "sol" => "js",
        "nr" => "rs",
        other => other,
    };

    let name = name.display();
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;");
    format!("<h3>{name}</h3><pre><code class=\"language-{language}\">{escaped}</code></pre>\n")
}

/// Writes a file below [`BOOK`].
fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> Result<(), Error> {
    let path = root().join(BOOK).join(path);
    fs::create_dir_all(path.parent().unwrap_or(root()))
        .and_then(|()| fs::write(&path, content))
        .map_err(cannot(format!("write {}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_sources_lead_to_their_pages() {
        let text =
            "[a](../Cargo.toml) [b](../xtask) [c](other.md#x) ![d](p.svg) [e](https://example.org)";
        assert_eq!(
            with_book_links(Path::new("docs/glossary.md"), text),
            "[a](../Cargo.toml.html) [b](../xtask/index.html) [c](other.md#x) ![d](p.svg) [e](https://example.org)"
        );
    }
}
