//! The commands that prepare a vote, and the lists of voters and trustees.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use application::{Profile, Error, Report, Result, parse_duration, read_secret, write_secret};
use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use ark_std::rand::rngs::OsRng;
use clap::{Args, value_parser};
use command_line::print_to_stderr;
use gadgets::babyjubjub::subgroup_point;
use gadgets::encoding::{decode_checksummed, encode_checksummed, number_bytes, read_number};
use gadgets::identity::Identity;
use smart_contracts::abi::Vote;

use super::election::{self, Election, Plan};
use super::{Status, VoteArgs, texts};
use crate::ballot::max_voters;
use crate::contract::account_of;
use crate::record::Record;
use crate::trustee::TrusteeKey;

/// Beginning of a trustee's public key as text.
const PUBLIC_KEY: &str = "vote-trustee-1-";

#[derive(Debug, Args)]
pub(super) struct Deploy {
    #[command(flatten)]
    vote: VoteArgs,
    /// The question
    #[arg(long, value_name = "TEXT")]
    question: String,
    /// An answer; repeat it for each one. 9 options allow 4,095 voters, 7 allow 65,535, and 5
    /// allow 1,048,576
    #[arg(long = "option", value_name = "TEXT", required = true)]
    options: Vec<String>,
    /// File with the voters' leaves from `zk-prove merkle new-identity`, one on each line
    #[arg(long, value_name = "FILE", required_unless_present = "voters")]
    voter_list: Option<PathBuf>,
    /// Instead of --voter-list, for trying it out: create voter-1.secret to voter-N.secret here
    #[arg(long, value_name = "N", conflicts_with = "voter_list")]
    voters: Option<u8>,
    /// File with the public keys of 1 to 16 trustees from `new-trustee`, one on each line
    #[arg(long, value_name = "FILE", required_unless_present = "trustees")]
    trustee_list: Option<PathBuf>,
    /// Instead of --trustee-list, for trying it out: create trustee-1.key to trustee-N.key here,
    /// and join with them. You can then decrypt every ballot
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=16), conflicts_with = "trustee_list")]
    trustees: Option<u8>,
    /// Number of trustees that can decrypt together. Default: more than half of them
    #[arg(long, value_name = "T", value_parser = value_parser!(u8).range(1..=16))]
    threshold: Option<u8>,
    /// Duration of the vote, such as 20m or 3d
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    until: u32,
}

impl Deploy {
    pub(super) fn run(self) -> Result<Report> {
        let leaves = match &self.voter_list {
            Some(path) => read_leaves(path)?,
            None => (1..=self.voters.unwrap_or_default())
                .map(create_voter)
                .collect::<Result<_>>()?,
        };
        let listed = self
            .trustee_list
            .as_deref()
            .map(read_trustees)
            .transpose()?;
        self.check(
            &leaves,
            listed
                .as_ref()
                .map_or(self.trustees.unwrap_or_default().into(), Vec::len),
        )?;
        self.vote.place.run(|profile| {
            let existing = election::locate(profile.chain(), &self.vote.name).ok();
            let opened = existing
                .map(|(_, vote)| vote)
                .filter(|vote| vote.end.is_some());
            let (own_keys, trustees) = match (listed, opened) {
                (Some(listed), _) => (Vec::new(), listed),
                (None, Some(vote)) => (Vec::new(), vote.record.trustees),
                (None, None) => {
                    let keys = self.create_trustees(profile)?;
                    let public = keys.iter().map(TrusteeKey::encryption_key).collect();
                    (keys, public)
                }
            };
            let majority = (trustees.len() / 2 + 1).try_into()?;
            let plan = Plan {
                question: self.question.clone(),
                options: self.options.clone(),
                leaves,
                trustees,
                threshold: self.threshold.unwrap_or(majority),
                duration: self.until,
            };
            let mut election = Election::deploy(profile, &self.vote.name, &plan)?;
            own_keys.iter().try_for_each(|key| election.join(key))?;
            own_keys.iter().try_for_each(|key| election.confirm(key))?;
            Report::new(&Status::of(&election))
        })
    }

    /// Checks that the arguments fit together.
    fn check(&self, leaves: &[Fr], trustees: usize) -> Result<()> {
        texts::check(&self.question, &self.options)?;
        let different: BTreeSet<&Fr> = leaves.iter().filter(|leaf| **leaf != Fr::ZERO).collect();
        let (options, voters) = (self.options.len(), leaves.len());
        let problem = match max_voters(options) {
            None => "a vote needs 2 to 9 options".to_owned(),
            _ if usize::from(self.threshold.unwrap_or(1)) > trustees => {
                "--threshold is larger than the number of trustees".to_owned()
            }
            _ if voters == 0 || different.len() != voters => {
                "a vote needs at least one voter, and each line of --voter-list needs a different number other than 0".to_owned()
            }
            Some(most) if voters as u64 > most => {
                format!("{options} options allow at most {most} voters, but there are {voters}")
            }
            Some(_) => return Ok(()),
        };
        Err(Error::new(problem))
    }

    /// Creates the trustees' key files. Keeps those of an interrupted command, but refuses those of
    /// another vote.
    fn create_trustees(&self, profile: &Profile) -> Result<Vec<TrusteeKey>> {
        let own = election::locate(profile.chain(), &self.vote.name)
            .ok()
            .map(|(address, _)| address);
        let others = profile
            .chain()
            .events()
            .iter()
            .filter(|event| Some(event.log.address) != own);
        let others = others.filter_map(|event| event.decode::<Vote::Created>(event.log.address));
        let taken: Vec<_> = others.flat_map(|event| event.setup.trustees).collect();
        let mut keys = Vec::new();
        for number in 1..=self.trustees.unwrap_or_default() {
            let path = PathBuf::from(format!("trustee-{number}.key"));
            if !path.try_exists().map_err(Error::file(&path))? {
                write_secret(&path, &TrusteeKey::random(&mut OsRng).to_text())?;
            }
            let key: TrusteeKey = read_secret(&path)?;
            if taken.contains(&account_of(key.encryption_key())) {
                return Err(Error::file(&path)(
                    "this is the key of a trustee of another vote: move the files trustee-N.key away, so that new ones are created",
                ));
            }
            keys.push(key);
        }
        print_to_stderr(
            "WARNING: you have all the files trustee-N.key, so you can decrypt every ballot. For a real vote, use --trustee-list.",
        );
        Ok(keys)
    }
}

/// Creates the file with a voter's secret unless it exists, and returns the voter's leaf.
fn create_voter(number: u8) -> Result<Fr> {
    let path = PathBuf::from(format!("voter-{number}.secret"));
    if !path.try_exists().map_err(Error::file(&path))? {
        write_secret(&path, &Identity::random(&mut OsRng).to_text())?;
    }
    Ok(read_secret::<Identity>(&path)?.leaf())
}

/// Returns a trustee's public key as text.
pub(super) fn public_key_text(key: [Fr; 2]) -> String {
    encode_checksummed(PUBLIC_KEY, key.map(number_bytes).as_flattened()).to_string()
}

/// Checks that a vote has exactly the trustees in a file.
pub(super) fn check_trustees(path: &Path, actual: &[[Fr; 2]]) -> Result<()> {
    if read_trustees(path)? == actual {
        Ok(())
    } else {
        Err(Error::file(path)(
            "the vote has other trustees, or has them in another order",
        ))
    }
}

fn read_leaves(path: &Path) -> Result<Vec<Fr>> {
    proof::field_text::parse_lines(&application::read(path)?).map_err(Error::file(path))
}

/// Reads the public keys of the trustees.
fn read_trustees(path: &Path) -> Result<Vec<[Fr; 2]>> {
    let text = application::read(path)?;
    let keys = text.split_whitespace().map(|word| {
        let bytes = decode_checksummed::<64>(PUBLIC_KEY, word).map_err(Error::file(path))?;
        let key = read_number(&bytes[..32])
            .zip(read_number(&bytes[32..]))
            .map(<[Fr; 2]>::from);
        let key = key.filter(|key| key[0] != Fr::ZERO && subgroup_point(*key).is_some());
        key.ok_or_else(|| Error::file(path)("a public key is invalid"))
    });
    keys.collect()
}

/// Checks that a vote was opened with the voters in a file.
pub(super) fn check_voters(path: &Path, record: &Record) -> Result<()> {
    let tree = election::tree_of(&read_leaves(path)?)?;
    if (tree.root(), tree.leaves()) == (record.root, record.voters.into()) {
        Ok(())
    } else {
        Err(Error::file(path)(
            "the vote was opened with other voters, or with another order of them",
        ))
    }
}

/// Creates a trustee's key in a new file, and returns its public part.
pub(super) fn new_trustee(path: &Path) -> Result<Report> {
    let key = TrusteeKey::random(&mut OsRng);
    write_secret(path, &key.to_text())?;
    let public_key = public_key_text(key.encryption_key());
    Ok(Report::value("public_key", public_key))
}
