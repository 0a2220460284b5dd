//! The source code and compiler settings of deployed contracts, as a Foundry project.
//!
//! A block explorer shows a contract's source only after it has compiled that source to the
//! deployed code. [`project`] returns all that it needs for this.

use std::collections::BTreeMap;

use alloy_primitives::{Address, Bytes};

use crate::contracts::Artifact;

const FOUNDRY_TOML: &str = include_str!("../foundry.toml");
const PACKAGE_JSON: &str = include_str!("../package.json");

/// The lines of `foundry.toml` on which the bytecode depends.
const SETTINGS: [&str; 5] = [
    "optimizer",
    "optimizer_runs",
    "evm_version",
    "bytecode_hash",
    "cbor_metadata",
];
/// The npm package from which some contracts import.
const OPENZEPPELIN: &str = "@openzeppelin/contracts";

macro_rules! sources {
    ($($path:literal,)*) => {
        &[$(($path, include_str!(concat!("../", $path)))),*]
    };
}

/// The path and the text of each source file that a deployment can use.
const SOURCES: &[(&str, &str)] = sources![
    "contracts/Aggregator.sol",
    "contracts/BabyJubjub.sol",
    "contracts/Bls12381Verifier.sol",
    "contracts/EventChecksum.sol",
    "contracts/GenericVerifier.sol",
    "contracts/IVerifier.sol",
    "contracts/LightClient.sol",
    "contracts/Membership.sol",
    "contracts/MerkleTree.sol",
    "contracts/Mixer.sol",
    "contracts/Pass.sol",
    "contracts/Payload.sol",
    "contracts/Registry.sol",
    "contracts/Rollup.sol",
    "contracts/RootImporter.sol",
    "contracts/Roots.sol",
    "contracts/ShieldedToken.sol",
    "contracts/Vote.sol",
    "contracts/demo/DemoToken.sol",
    "contracts/demo/Validium.sol",
    "contracts/generated/Poseidon2.sol",
    "contracts/generated/Poseidon3.sol",
    "contracts/generated/Poseidon4.sol",
];

/// The code that creates a contract, and the source from which it was compiled.
#[derive(Debug, Clone, Default)]
pub struct Creation {
    /// The creation code, followed by the arguments of the constructor.
    pub code: Vec<u8>,
    source: Option<Source>,
}

#[derive(Debug, Clone)]
struct Source {
    contract: &'static str,
    /// The text of a file that is not among [`SOURCES`].
    generated: Option<String>,
    arguments: Bytes,
}

impl Creation {
    /// Describes a compiled contract with the ABI-encoded arguments of its constructor.
    #[must_use]
    pub fn new(artifact: Artifact, arguments: &[u8]) -> Self {
        let source = Source {
            contract: artifact.name,
            generated: None,
            arguments: Bytes::copy_from_slice(arguments),
        };
        Self {
            code: [&artifact.creation_code(), arguments].concat(),
            source: Some(source),
        }
    }

    /// Describes code that has no Solidity source.
    #[must_use]
    pub fn without_source(code: Vec<u8>) -> Self {
        Self { code, source: None }
    }

    /// Describes a contract without arguments, whose source is the single file `text`.
    pub(crate) fn generated(code: Vec<u8>, contract: &'static str, text: String) -> Self {
        let source = Source {
            contract,
            generated: Some(text),
            arguments: Bytes::new(),
        };
        Self {
            code,
            source: Some(source),
        }
    }
}

/// A contract of a deployment.
#[derive(Debug, Clone)]
pub struct Deployed {
    /// The contract's name in the deployment, which must be valid as the name of a file.
    pub name: String,
    /// The contract's address.
    pub address: Address,
    /// The contract's code and source.
    pub creation: Creation,
}

/// Returns the version of solc and its settings, as a phrase.
#[must_use]
pub fn compiler() -> String {
    let settings = compiler_settings().collect::<Vec<_>>().join(", ");
    format!("solc {}, {settings}", dependency("solc"))
}

/// Returns the path and the text of each file of a Foundry project that compiles to `contracts`.
/// Its `publish.sh` submits them to the block explorer of the chain. Returns no file if none of
/// them has a source.
#[must_use]
pub fn project(chain_id: u64, contracts: &[Deployed]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut commands = String::new();
    for deployed in contracts {
        let Some(source) = &deployed.creation.source else {
            continue;
        };
        let path = match &source.generated {
            Some(text) => {
                let path = format!("contracts/{}.sol", deployed.name);
                files.insert(path.clone(), text.clone());
                path
            }
            None => add_source(&format!("{}.sol", source.contract), &mut files).to_owned(),
        };

        let Source { contract, .. } = source;
        let address = deployed.address;
        commands +=
            &format!("forge verify-contract {address} {path}:{contract} --chain {chain_id}");
        if !source.arguments.is_empty() {
            commands += &format!(" --constructor-args {}", source.arguments);
        }
        commands += " --watch \"$@\"\n";
    }
    if files.is_empty() {
        return files;
    }

    if files.values().any(|text| text.contains(OPENZEPPELIN)) {
        let dependencies = serde_json::json!({ OPENZEPPELIN: dependency(OPENZEPPELIN) });
        let package = serde_json::json!({ "private": true, "dependencies": dependencies });
        files.insert("package.json".to_owned(), format!("{package:#}\n"));
        commands.insert_str(0, "npm install\n");
    }
    files.insert("foundry.toml".to_owned(), foundry_toml());
    files.insert(
        "publish.sh".to_owned(),
        format!("{SCRIPT_HEADER}{commands}"),
    );
    files
}

const SCRIPT_HEADER: &str = r#"# Publishes the source of each contract on a block explorer. Arguments are passed on to forge:
#   sh publish.sh --verifier sourcify
#   sh publish.sh --verifier etherscan    # with ETHERSCAN_API_KEY in the environment
# To fill in an explorer's form instead, `--show-standard-json-input` prints the files to upload.
set -e
cd "$(dirname "$0")"

"#;

/// Adds the source file with the name `file` and those that it imports. Returns its path.
fn add_source(file: &str, files: &mut BTreeMap<String, String>) -> &'static str {
    let has_name = |path: &str| path.rsplit('/').next() == Some(file);
    let found = SOURCES.iter().find(|(path, _)| has_name(path));
    let (path, text) = found.expect("SOURCES has each contract that can be deployed");
    files.insert((*path).to_owned(), (*text).to_owned());

    let imports = text.lines().filter(|line| line.starts_with("import "));
    let imported = imports.filter_map(|line| line.split('"').nth(1));
    for relative in imported.filter(|path| path.starts_with('.')) {
        add_source(relative.rsplit('/').next().unwrap_or(relative), files);
    }
    path
}

fn foundry_toml() -> String {
    let solc = dependency("solc");
    let settings = compiler_settings().collect::<Vec<_>>().join("\n");
    format!(
        r#"[profile.default]
src = "contracts"
libs = ["node_modules"]
remappings = ["{OPENZEPPELIN}/=node_modules/{OPENZEPPELIN}/"]
solc = "{solc}"
{settings}

[lint]
lint_on_build = false
"#
    )
}

fn compiler_settings() -> impl Iterator<Item = &'static str> {
    let is_setting = |line: &&str| SETTINGS.contains(&line.split(' ').next().unwrap_or_default());
    FOUNDRY_TOML.lines().filter(is_setting)
}

/// Returns the version of an npm package with which the contracts were compiled.
fn dependency(package: &str) -> String {
    let manifest: serde_json::Value = serde_json::from_str(PACKAGE_JSON).expect("npm reads it");
    let version = manifest["devDependencies"][package].as_str();
    version.expect("the contracts use this package").to_owned()
}
