//! Finds import cycles between the top-level modules of a crate.
//!
//! The check reads the source as text, and leaves out comments and tests. It follows the re-exports
//! of the crate's root, but ignores the items that the root defines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::run::{Error, read, root};
use crate::tidy::files;

/// For each crate or module, the names that it uses directly.
pub(crate) type Graph = BTreeMap<String, BTreeSet<String>>;

/// Returns all names that `start` uses, directly or not.
pub(crate) fn reachable<'a>(graph: &'a Graph, start: &'a str) -> BTreeSet<&'a String> {
    let mut reached = BTreeSet::new();
    let mut stack = vec![start];
    while let Some(name) = stack.pop() {
        for used in graph.get(name).into_iter().flatten() {
            if reached.insert(used) {
                stack.push(used);
            }
        }
    }
    reached
}

/// Returns a message for each import in the folder `src` that is part of a cycle.
pub(crate) fn findings(src: &Path) -> Result<Vec<String>, Error> {
    let mut sources = BTreeMap::new();
    for file in files()? {
        if let Ok(path) = root().join(&file).strip_prefix(src)
            && let Some(module) = path.to_string_lossy().strip_suffix(".rs")
            && !module.contains("tests")
        {
            sources.insert(module.trim_end_matches("/mod").to_owned(), read(&file)?);
        }
    }

    let message = |import| format!("{}: import cycle: {import}", src.display());
    Ok(cyclic_imports(&sources).into_iter().map(message).collect())
}

/// Describes the imports that are part of a cycle. `sources` has the text of each module, by a path
/// such as `copy/place`.
fn cyclic_imports(sources: &BTreeMap<String, String>) -> Vec<String> {
    // The module from which the root re-exports each name.
    let mut origins = BTreeMap::new();
    let library = sources.get("lib").map_or("", String::as_str);
    for module in sources.keys() {
        for name in names_after(library, &format!("use {module}::")) {
            origins.insert(name, module.clone());
        }
    }

    let mut graph = Graph::new();
    for (path, source) in sources {
        let module = path.split('/').next().unwrap_or(path);
        let to_root = "super::".repeat(path.split('/').count());
        let mut names = names_after(source, "crate::");
        names.extend(names_after(source, &to_root));
        for name in names {
            let used = origins.get(&name).unwrap_or(&name);
            if used != module {
                graph.entry(module.into()).or_default().insert(used.clone());
            }
        }
    }

    // An import is part of a cycle if the imported module leads back to the importing one.
    let mut imports = Vec::new();
    for (module, all_used) in &graph {
        for used in all_used {
            if reachable(&graph, used).contains(module) {
                imports.push(format!("`{module}` uses `{used}`"));
            }
        }
    }
    imports
}

/// Returns the name that follows each `prefix` in `source`. For `{a, b::c}`, these are `a` and `b`.
fn names_after(source: &str, prefix: &str) -> Vec<String> {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code = String::from_iter(lines.filter_map(|line| line.split("//").next()));

    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        let paths = match rest.strip_prefix('{') {
            Some(group) => group
                .split(';')
                .next()
                .unwrap_or(group)
                .split(',')
                .collect(),
            None => vec![rest],
        };
        for path in paths {
            let name = path
                .trim_start()
                .chars()
                .take_while(|c| c.is_alphanumeric() || *c == '_');
            names.push(name.collect());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cycle_is_found_through_groups_and_re_exports() {
        for (import, count) in [
            ("use crate::a::Item;", 3),
            ("use crate::{\n    Other,\n    Item,\n};", 3),
            ("use super::super::a;", 3),
            ("use super::a;", 0),
            ("/// See [`crate::a`].", 0),
            ("mod tests {\n    use crate::a;\n}", 0),
        ] {
            let sources = [
                ("lib", "pub use a::Item;"),
                ("a", "use super::b;"),
                ("b", "crate::c::run();"),
                ("c/inner", import),
            ];
            let sources = sources.map(|(path, text)| (path.into(), text.into()));
            assert_eq!(cyclic_imports(&sources.into()).len(), count, "{import}");
        }
    }
}
