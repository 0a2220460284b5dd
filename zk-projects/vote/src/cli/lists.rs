//! The lists of voters and trustees.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, keccak256};
use application::{Error, Profile, Result, parse_address};
use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::babyjubjub::subgroup_point;
use gadgets::encoding::{decode_checksummed, encode_checksummed, number_bytes, read_number};
use gadgets::merkle::Tree;
use serde::{Deserialize, Serialize};

use crate::ballot::TREE;
use crate::record::Record;
use crate::trustee::TrusteeKey;

/// Beginning of a trustee's public key as text.
const PUBLIC_KEY: &str = "vote-trustee-1-";

/// One line in the list of trustees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Trustee {
    /// See [`TrusteeKey::encryption_key`].
    #[serde(with = "proof::field_text")]
    pub(super) key: [Fr; 2],
    /// The account that signs the trustee's transactions. The built-in chain needs none.
    pub(super) account: Option<Address>,
}

impl Trustee {
    /// Returns the line of the profile's user.
    pub(super) fn from_profile(profile: &Profile, key: &TrusteeKey) -> Result<Self> {
        let account = if profile.is_built_in() {
            None
        } else {
            Some(profile.sender()?)
        };
        Ok(Self {
            key: key.encryption_key(),
            account,
        })
    }

    /// Returns the address by which the contract knows this trustee.
    pub(super) fn address(&self) -> Address {
        let hash = keccak256(self.key.map(number_bytes).as_flattened());
        self.account.unwrap_or(Address::from_word(hash))
    }

    fn parse(line: &str) -> Result<Self> {
        let (key, account) = line.split_once(char::is_whitespace).unzip();
        let bytes = decode_checksummed::<64>(PUBLIC_KEY, key.unwrap_or(line))?;
        let key = read_number(&bytes[..32])
            .zip(read_number(&bytes[32..]))
            .map(<[Fr; 2]>::from);
        // In the subgroup, only the neutral element has x = 0. Its secret key is 0.
        let key = key.filter(|key| key[0] != Fr::ZERO && subgroup_point(*key).is_some());

        let account = account.map(str::trim).map(parse_address).transpose();
        Ok(Self {
            key: key.ok_or_else(|| Error::new("the public key is invalid"))?,
            account: account.map_err(Error::new)?,
        })
    }
}

impl fmt::Display for Trustee {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&public_key_text(self.key))?;
        if let Some(account) = self.account {
            write!(out, " {account}")?;
        }
        Ok(())
    }
}

/// Returns a trustee's public key as text.
pub(super) fn public_key_text(key: [Fr; 2]) -> String {
    encode_checksummed(PUBLIC_KEY, key.map(number_bytes).as_flattened()).to_string()
}

pub(super) fn read_trustees(path: &Path) -> Result<Vec<Trustee>> {
    let text = application::read(path)?;
    let lines = (1..).zip(text.lines().map(str::trim));
    let trustees = lines
        .filter(|(_, line)| !line.is_empty())
        .map(|(number, line)| {
            Trustee::parse(line)
                .map_err(|error| Error::file(path)(format!("line {number}: {error}")))
        });
    trustees.collect()
}

/// Checks that a vote has exactly the trustees in a file.
pub(super) fn check_trustees(path: &Path, actual: &[Trustee]) -> Result<()> {
    if read_trustees(path)? == actual {
        Ok(())
    } else {
        Err(Error::file(path)(
            "the vote has other trustees, or has them in another order",
        ))
    }
}

pub(super) fn read_leaves(path: &Path) -> Result<Vec<Fr>> {
    proof::field_text::parse_lines(&application::read(path)?).map_err(Error::file(path))
}

/// Returns the tree of voters.
pub(super) fn tree_of(leaves: &[Fr]) -> Result<Tree<3>> {
    let different: BTreeSet<&Fr> = leaves.iter().filter(|leaf| **leaf != Fr::ZERO).collect();
    if leaves.is_empty() || different.len() != leaves.len() {
        return Err(Error::new(
            "a vote needs at least one voter, and each line of --voter-list needs a different number other than 0",
        ));
    }

    let mut tree = Tree::new(TREE);
    tree.append(leaves)?;
    Ok(tree)
}

/// Checks that a vote was opened with the voters in a file.
pub(super) fn check_voters(path: &Path, record: &Record) -> Result<()> {
    let tree = tree_of(&read_leaves(path)?)?;
    if (tree.root(), tree.leaves()) == (record.root, record.voters.into()) {
        Ok(())
    } else {
        Err(Error::file(path)(
            "the vote was opened with other voters, or with another order of them",
        ))
    }
}
