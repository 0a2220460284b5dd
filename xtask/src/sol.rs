//! `cargo xtask sol`: compiles the contracts with npm's solc. This is the only command that needs
//! Node.
//!
//! `smart-contracts/compile.mjs` compiles into a temporary directory. Then the command updates
//! `smart-contracts/artifacts`, and removes files without a source. With `--check`, it changes
//! nothing, and reports all differences.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use crate::run::{Error, cannot, report, root, run};

/// Arguments of the command `cargo xtask sol`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Change nothing; fail if `smart-contracts/artifacts` differs from the compiled sources
    #[arg(long)]
    check: bool,
}

/// Compiles the contracts, then updates `smart-contracts/artifacts`. With `--check`, only reports
/// the differences.
pub(crate) fn run_verb(arguments: &Arguments) -> Result<(), Error> {
    let out = root().join("smart-contracts/artifacts");
    let scratch = tempfile::tempdir().map_err(cannot("create a temporary folder"))?;
    let compiler = "smart-contracts/compile.mjs";
    run("node", &[compiler, &scratch.path().to_string_lossy()])?;
    let compiled = files(scratch.path())?;

    if !arguments.check {
        return replace(&out, &compiled);
    }
    report(differences(&files(&out)?, &compiled))
}

/// Makes the directory `folder` contain exactly the files in `wanted`.
fn replace(folder: &Path, wanted: &BTreeMap<String, Vec<u8>>) -> Result<(), Error> {
    for name in files(folder)?.keys() {
        if !wanted.contains_key(name) {
            let path = folder.join(name);
            std::fs::remove_file(&path).map_err(cannot(format!("delete {}", path.display())))?;
        }
    }

    for (name, bytes) in wanted {
        let path = folder.join(name);
        std::fs::write(&path, bytes).map_err(cannot(format!("write {}", path.display())))?;
    }
    Ok(())
}

fn files(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>, Error> {
    let read_error = |error: io::Error| cannot(format!("read {}", folder.display()))(error);
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder).map_err(read_error)? {
        let entry = entry.map_err(read_error)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.insert(name, std::fs::read(entry.path()).map_err(read_error)?);
    }
    Ok(files)
}

fn differences(
    checked_in: &BTreeMap<String, Vec<u8>>,
    compiled: &BTreeMap<String, Vec<u8>>,
) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, bytes) in compiled {
        match checked_in.get(name) {
            None => findings.push(format!("smart-contracts/artifacts/{name} is missing")),
            Some(found) if found != bytes => {
                findings.push(format!(
                    "smart-contracts/artifacts/{name} differs from the compiled sources"
                ));
            }
            Some(_) => {}
        }
    }

    let extra = checked_in
        .keys()
        .filter(|name| !compiled.contains_key(*name));
    findings.extend(extra.map(|name| format!("smart-contracts/artifacts/{name} has no source")));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_directory_has_exactly_the_compiled_contract_files() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["Changed", "Gone"] {
            std::fs::write(folder.path().join(name), "old").unwrap();
        }
        let wanted = BTreeMap::from([
            ("Changed".to_owned(), b"new".to_vec()),
            ("New".to_owned(), Vec::new()),
        ]);
        replace(folder.path(), &wanted).unwrap();
        assert_eq!(files(folder.path()).unwrap(), wanted);
    }

    #[test]
    fn every_difference_from_the_compiled_contracts_is_reported() {
        let of = |pairs: &[(&str, &str)]| -> BTreeMap<String, Vec<u8>> {
            let pairs = pairs.iter();
            pairs
                .map(|(name, text)| ((*name).to_owned(), text.as_bytes().to_vec()))
                .collect()
        };
        let compiled = of(&[("A", "1"), ("B", "2"), ("C", "3")]);
        assert!(differences(&compiled, &compiled).is_empty());
        let findings = differences(&of(&[("A", "1"), ("B", "x"), ("D", "4")]), &compiled);
        assert_eq!(findings.len(), 3);
        for (finding, name) in findings
            .iter()
            .zip(["artifacts/B ", "artifacts/C ", "artifacts/D "])
        {
            assert!(finding.contains(name), "{finding}");
        }
    }
}
