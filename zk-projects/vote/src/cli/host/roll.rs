//! The list of registered voters. Each change is on the disk before a browser learns of it.

use std::path::{Path, PathBuf};

use application::{Error, Result, notice};
use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use serde::{Deserialize, Serialize};

use crate::cli::deploy::name_is_taken;
use crate::cli::parameters::Terms;
use crate::cli::texts::is_invisible;

/// Each open page downloads the whole list every few seconds.
pub(super) const MAX_VOTERS: u16 = 500;
const MAX_NAME_CHARACTERS: usize = 60;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Voter {
    name: String,
    #[serde(with = "proof::field_text")]
    leaf: Fr,
    /// The number by which the organiser can check that a registration belongs to a person. The
    /// roll chooses it, and never uses it again.
    #[serde(default)]
    number: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Roll {
    /// A random text under which browsers store their secrets for this vote.
    pub(super) id: String,
    pub(super) terms: Terms,
    pub(super) voters: Vec<Voter>,
    /// Number of changes so far.
    pub(super) revision: u64,
    pub(super) is_closed: bool,
    /// Number of voters at which the roll closes by itself.
    #[serde(skip)]
    pub(super) expected: Option<u16>,
    #[serde(skip)]
    path: PathBuf,
}

/// The reason why the roll was not changed, for the person at the browser.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("Registration has ended.")]
    Closed,
    #[error("Enter a name of 1 to {MAX_NAME_CHARACTERS} visible characters.")]
    InvalidName,
    #[error(
        "This name is already registered. Add your surname, or tell the organiser if another person pretends to be you."
    )]
    NameTaken,
    #[error("This browser is already registered under another name.")]
    LeafTaken,
    #[error("The list is full: it has {MAX_VOTERS} voters.")]
    Full,
    #[error("No voter has registered yet.")]
    Empty,
    #[error("The list has just changed. Check it, and try again.")]
    Outdated,
    #[error("The server cannot save the list. Tell the organiser.")]
    NotSaved,
}

type Outcome = std::result::Result<(), Refusal>;

impl Roll {
    /// Continues the roll in `path`, or begins one. The terms can change only while it is empty.
    pub(super) fn open(path: &Path, terms: Terms, expected: Option<u16>) -> Result<Self> {
        let saved = Self::read(path)?.filter(|roll| !roll.voters.is_empty());
        let path = path.to_owned();
        let mut roll = match saved {
            Some(saved) if saved.terms != terms => return Err(name_is_taken()),
            Some(saved) => Self {
                expected,
                path,
                ..saved
            },
            None => Self {
                id: super::random_text(),
                terms,
                voters: Vec::new(),
                revision: 0,
                is_closed: false,
                expected,
                path,
            },
        };
        roll.commit()?;
        Ok(roll)
    }

    fn read(path: &Path) -> Result<Option<Self>> {
        if !path.try_exists().map_err(Error::file(path))? {
            return Ok(None);
        }
        serde_json::from_str(&application::read(path)?).map_err(|_| {
            Error::file(path)(
                "the file is damaged: restore it, or name a new vote with --vote NAME",
            )
        })
    }

    pub(super) fn leaves(&self) -> Vec<Fr> {
        self.voters.iter().map(|voter| voter.leaf).collect()
    }

    /// Adds a voter. A browser may repeat this after a lost reply.
    pub(super) fn register(&mut self, new: &Voter) -> Outcome {
        if self
            .voters
            .iter()
            .any(|voter| voter.name == new.name && voter.leaf == new.leaf)
        {
            return Ok(());
        }
        let number = self.revision;
        let voter = Voter {
            number,
            ..new.clone()
        };
        self.change(|roll| roll.check(new).map(|()| roll.voters.push(voter)))?;
        notice(format_args!("Voter {number}: {}", new.name));
        Ok(())
    }

    fn check(&self, Voter { name, leaf, .. }: &Voter) -> Outcome {
        if name.chars().count() > MAX_NAME_CHARACTERS
            || name.chars().any(is_invisible)
            || name.split(' ').any(str::is_empty)
        {
            Err(Refusal::InvalidName)
        } else if *leaf == Fr::ZERO || self.leaves().contains(leaf) {
            // The empty places of the tree have the leaf 0.
            Err(Refusal::LeafTaken)
        } else if self
            .voters
            .iter()
            .any(|voter| voter.name.to_lowercase() == name.to_lowercase())
        {
            Err(Refusal::NameTaken)
        } else if self.voters.len() >= MAX_VOTERS.into() {
            Err(Refusal::Full)
        } else {
            Ok(())
        }
    }

    pub(super) fn remove(&mut self, unwanted: &Voter) -> Outcome {
        self.change(|roll| {
            roll.voters.retain(|voter| voter != unwanted);
            Ok(())
        })
    }

    /// Ends the registration, if the list is still the revision that the organiser has `seen`.
    pub(super) fn close(&mut self, seen: u64) -> Outcome {
        self.change(|roll| {
            if roll.voters.is_empty() {
                return Err(Refusal::Empty);
            }
            if roll.revision != seen {
                return Err(Refusal::Outdated);
            }
            roll.is_closed = true;
            Ok(())
        })
    }

    /// Edits a copy of the open roll, and keeps the copy if it can be saved.
    fn change(&mut self, edit: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        if self.is_closed {
            return Err(Refusal::Closed);
        }
        let mut next = self.clone();
        edit(&mut next)?;
        if let Err(error) = next.commit() {
            notice(error);
            return Err(Refusal::NotSaved);
        }
        *self = next;
        Ok(())
    }

    /// Saves a new revision. It is closed if it has the expected number of voters.
    fn commit(&mut self) -> Result<()> {
        self.revision += 1;
        self.is_closed |= self
            .expected
            .is_some_and(|count| self.voters.len() >= count.into());
        application::write_private(&self.path, &serde_json::to_vec(self)?)
    }
}
