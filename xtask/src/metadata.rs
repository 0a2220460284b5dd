//! The part of the output of `cargo metadata` that the checks need.

use std::path::PathBuf;

use serde::Deserialize;

use crate::run::{Error, cannot, output};

/// The crates of the workspace.
#[derive(Debug, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    /// The ids of the crates that Cargo selects without `--package`.
    pub(crate) workspace_default_members: Vec<String>,
}

/// A crate of the workspace.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Package {
    pub(crate) id: String,
    pub(crate) name: String,
    /// Path of the crate's `Cargo.toml`.
    pub(crate) manifest_path: PathBuf,
    pub(crate) dependencies: Vec<Dependency>,
}

/// A dependency of a crate, inside or outside of the workspace.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// `dev` for a dev-dependency, `build` for a build dependency, `None` for a normal dependency.
    pub(crate) kind: Option<String>,
}

impl Metadata {
    /// Runs `cargo metadata` without network access. Reads only direct dependencies.
    pub(crate) fn read() -> Result<Self, Error> {
        let json = output("cargo", &["metadata", "--format-version=1", "--no-deps"])?;
        serde_json::from_slice(&json).map_err(cannot("parse the output of `cargo metadata`"))
    }
}
