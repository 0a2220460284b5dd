//! The file that describes a deployment. `docs/zk/file-formats.md` explains its fields.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, keccak256};
use chain::Snapshot;
use proof::digest::Digest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Blueprint;
use crate::format::UNKNOWN_FORMAT;
use crate::{Error, Result, files};

/// The folder of a profile that contains the records.
pub(crate) const DEPLOYMENTS: &str = "deployments";
pub(super) const FORMAT: u32 = 3;
const MAX_NAME_BYTES: usize = 128;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Record {
    pub(super) format: u32,
    pub(super) application: String,
    pub(super) name: String,
    pub(super) chain_id: u64,
    pub(super) deployer: Address,
    pub(super) nonce: u64,
    pub(super) salt: B256,
    pub(super) first_block: u64,
    pub(super) parameters: Value,
    pub(super) contracts: BTreeMap<String, Address>,
    pub(crate) keys: BTreeMap<String, Digest>,
    pub(super) files: BTreeMap<String, Digest>,
    pub(super) digest: B256,
}

/// The progress of a deployment, which is part of the name of its file.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    /// The transaction may have been sent.
    Planned,
    /// The contracts were seen on the chain.
    Created,
}

impl Stage {
    pub(super) fn path(self, directory: &Path, name: &str) -> Result<PathBuf> {
        let folder = files::entry(directory, DEPLOYMENTS)?;
        let extension = match self {
            Self::Planned => "planned",
            Self::Created => "json",
        };
        Ok(folder
            .join(checked_name(name)?)
            .with_added_extension(extension))
    }
}

impl Record {
    /// Returns the records of a profile, in both stages.
    pub(crate) fn all(directory: &Path) -> Result<Vec<Self>> {
        let folder = files::entry(directory, DEPLOYMENTS)?;
        if !files::exists(&folder)? {
            return Ok(Vec::new());
        }

        let mut records = Vec::new();
        for file in fs::read_dir(&folder).map_err(Error::file(&folder))? {
            let path = file.map_err(Error::file(&folder))?.path();
            let extension = path.extension().unwrap_or_default();
            if extension == "json" || extension == "planned" {
                records.extend(Self::read(&path)?);
            }
        }
        Ok(records)
    }

    pub(super) fn load(directory: &Path, name: &str, stage: Stage) -> Result<Option<Self>> {
        Self::read(&stage.path(directory, name)?)
    }

    fn read(path: &Path) -> Result<Option<Self>> {
        let advice =
            "restore it from a backup, or replace it with the public folder's deployment.json";
        let bytes = files::read_if_exists(path)?;
        bytes
            .map(|bytes| Self::parse(&bytes, path, advice))
            .transpose()
    }

    pub(super) fn parse(bytes: &[u8], path: &Path, advice: &str) -> Result<Self> {
        let text = command_line::text::decode(bytes).map_err(Error::file(path))?;
        let fields = serde_json::from_slice::<Value>(&text).unwrap_or_default();
        if fields["format"].is_u64() && fields["format"] != FORMAT {
            return Err(Error::file(path)(UNKNOWN_FORMAT));
        }

        let problem = match serde_json::from_slice::<Self>(&text) {
            Ok(record) if record.digest == record.computed_digest() => return Ok(record),
            Ok(_) => "the content does not match the digest".to_owned(),
            Err(error) => http_client::printable(&error.to_string()),
        };

        Err(Error::file(path)(format_args!(
            "the file is damaged ({problem}): {advice}"
        )))
    }

    pub(super) fn save(&self, directory: &Path, stage: Stage) -> Result<()> {
        let path = stage.path(directory, &self.name)?;
        files::create_private_directory(&directory.join(DEPLOYMENTS))?;
        files::write(&path, self.to_text()?.as_bytes())?;

        match stage {
            Stage::Planned => Ok(()),
            Stage::Created => files::remove(&Stage::Planned.path(directory, &self.name)?),
        }
    }

    pub(super) fn to_text(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }

    /// Returns the hash of all fields but `digest`.
    pub(super) fn computed_digest(&self) -> B256 {
        let mut fields = json!(self);
        fields["digest"] = Value::Null;
        fields.sort_all_objects();
        keccak256(fields.to_string())
    }

    /// Returns the address of `Creator.sol`.
    pub(super) fn creator(&self) -> Address {
        self.deployer.create(self.nonce)
    }

    /// Returns whether all contracts have code.
    pub(crate) fn exists_on(&self, chain: &Snapshot) -> Result<bool> {
        for address in self.contracts.values() {
            if chain.code(*address)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn parameters<B: Blueprint>(&self) -> Result<B> {
        let name = &self.name;
        let expected = B::APPLICATION;
        if self.application != expected {
            return Err(Error::new(format_args!(
                "the deployment is for `{}`, not for `{expected}`: use that application's command",
                self.application
            )));
        }

        B::deserialize(&self.parameters).map_err(|error| {
            Error::new(format_args!(
                "the deployment `{name}` has invalid parameters: {error}"
            ))
        })
    }

    /// Returns indented lines with the parameters and the addresses.
    pub(super) fn describe(&self, parameters: &str) -> String {
        let addresses = self
            .contracts
            .iter()
            .map(|(name, address)| format!("{name}: {address}"));
        let lines = parameters
            .lines()
            .map(|line| line.replace(char::is_control, " "));
        lines
            .chain(addresses)
            .map(|line| format!("\n  {line}"))
            .collect()
    }

    /// Returns the fields that `deploy` and `attach` print with `--json`.
    pub(super) fn summary(&self) -> Value {
        json!({
            "name": self.name, "chain_id": self.chain_id, "deployer": self.deployer,
            "parameters": self.parameters, "contracts": self.contracts,
        })
    }
}

/// Returns `name` if it is safe as the name of a file.
pub(super) fn checked_name(name: &str) -> Result<&str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(is_allowed)
    {
        return Ok(name);
    }

    Err(Error::new(format_args!(
        "invalid name `{}`: expected up to {MAX_NAME_BYTES} letters, digits, hyphens and underscores",
        http_client::printable(name)
    )))
}
