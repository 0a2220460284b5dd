//! One vote on the profile. The chain has all its data, except for the tree of voters, which is in a
//! file.

use alloy_primitives::Address;
use alloy_sol_types::{SolCall, SolValue};
use application::{
    Profile, ProfileReader, Error, LoadedProver, OPERATOR, Result, TimedProof, created_from,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use gadgets::identity::Identity;
use gadgets::merkle::Tree;
use proof::circuit::R1csCircuit;
use proof::payload::Payload;
use proof::verify::Verifier;
use smart_contracts::abi::Vote;
use smart_contracts::evm::Evm;
use smart_contracts::contracts::VOTE;
use smart_contracts::words::{number, word};

use super::texts;
use crate::ballot::{self, TREE};
use crate::contract::{Published, account_of, cast_call, join_call, share_call};
use crate::decryption::{self, Step};
use crate::record::Record;
use crate::trustee::TrusteeKey;
use crate::{Ballot, Decryption};

/// The folder with the trees of voters. Each file is named after its root.
const FOLDER: &str = "vote-voters";
/// With more ballots, a command says that it will take some time.
const MANY_BALLOTS: usize = 1_000;

/// The organiser's choices.
pub(super) struct Plan {
    pub(super) question: String,
    pub(super) options: Vec<String>,
    pub(super) leaves: Vec<Fr>,
    /// The trustees' encryption keys.
    pub(super) trustees: Vec<[Fr; 2]>,
    pub(super) threshold: u8,
    /// In seconds.
    pub(super) duration: u32,
}

pub(super) struct Election<'d> {
    profile: &'d mut Profile,
    address: Address,
    pub(super) published: Published,
    ballot_prover: Option<LoadedProver<Ballot>>,
    trustee_prover: Option<LoadedProver<Decryption>>,
}

/// Returns the contract and the state of the vote `name`.
pub(super) fn locate(chain: &Evm, name: &str) -> Result<(Address, Published)> {
    let address = chain.named(&contract_name(name));
    let found = address.and_then(|address| Some((address, Published::read(chain, address)?)));
    found.ok_or_else(|| {
        Error::new(format_args!(
            "there is no vote {name:?}: check --dir and --vote, or run `zk-prove vote deploy`"
        ))
    })
}

/// Checks that a vote and its verifiers were created from the code and with the trustees' accounts
/// that `deploy` uses. Otherwise the organiser could refuse all ballots but one, and read this one
/// in the result.
pub(super) fn check_genuine(
    reader: &ProfileReader,
    chain: &Evm,
    name: &str,
    setup: &Vote::Setup,
) -> Result<()> {
    let verifiers = reader
        .genuine_verifier::<Ballot>(chain)?
        .zip(reader.genuine_verifier::<Decryption>(chain)?);
    let created = verifiers.and_then(|(ballots, trustees)| {
        let arguments = (ballots, trustees, setup.clone()).abi_encode_params();
        created_from(
            chain,
            &contract_name(name),
            &VOTE.creation_code(),
            &arguments,
        )
    });
    let accounts = setup
        .encryptionKeys
        .iter()
        .map(|key| account_of(key.map(number)));
    if created.is_some()
        && accounts.eq(setup.trustees.iter().copied())
        && texts::check(&setup.question, &setup.options).is_ok()
    {
        return Ok(());
    }
    Err(Error::new(format_args!(
        "this version of `zk-prove vote deploy` has not created the vote {name:?}, or not with these keys: do not take part in it"
    )))
}

/// Returns the tree of voters.
pub(super) fn tree_of(leaves: &[Fr]) -> Result<Tree<3>> {
    let mut tree = Tree::new(TREE);
    tree.append(leaves)?;
    Ok(tree)
}

fn contract_name(name: &str) -> String {
    format!("vote/{name}")
}

/// Returns the prover in `slot`. Loads it first if the slot is empty.
fn prover<'s, S: R1csCircuit>(
    profile: &mut Profile,
    slot: &'s mut Option<LoadedProver<S>>,
) -> Result<&'s LoadedProver<S>> {
    let loaded = slot.take().map_or_else(|| profile.load_prover(), Ok)?;
    profile.verifier(&loaded)?;
    Ok(slot.insert(loaded))
}

impl<'d> Election<'d> {
    pub(super) fn find(profile: &'d mut Profile, name: &str) -> Result<Self> {
        let (address, published) = locate(profile.chain(), name)?;
        check_genuine(&profile.reader(), profile.chain(), name, &published.setup)?;
        Ok(Self {
            profile,
            address,
            published,
            ballot_prover: None,
            trustee_prover: None,
        })
    }

    /// Stores the tree of voters, and deploys the contract. If the same vote exists, only stores
    /// the tree again.
    pub(super) fn deploy(profile: &'d mut Profile, name: &str, plan: &Plan) -> Result<Self> {
        let (tree, keys) = (tree_of(&plan.leaves)?, &plan.trustees);
        let setup = Vote::Setup {
            question: plan.question.clone(),
            options: plan.options.clone(),
            root: word(tree.root()),
            voters: tree.leaves().try_into()?,
            duration: plan.duration,
            threshold: plan.threshold,
            trustees: keys.iter().copied().map(account_of).collect(),
            encryptionKeys: keys.iter().map(|key| key.map(word)).collect(),
        };
        profile.write_file(FOLDER, &tree.root().to_string(), &tree.to_bytes())?;
        let (ballots, trustees) = (profile.load_prover()?, profile.load_prover()?);
        if profile.chain().named(&contract_name(name)).is_none() {
            let arguments = (
                profile.verifier(&ballots)?,
                profile.verifier(&trustees)?,
                setup.clone(),
            );
            profile.deploy(
                &contract_name(name),
                &VOTE.creation_code(),
                &arguments.abi_encode_params(),
            )?;
        }
        let election = Self {
            ballot_prover: Some(ballots),
            trustee_prover: Some(trustees),
            ..Self::find(profile, name)?
        };
        if election.published.setup == setup {
            Ok(election)
        } else {
            Err(Error::new(format_args!(
                "this directory already has another vote with the name {name:?}: pass a new name with --vote"
            )))
        }
    }

    /// Returns whether all trustees have published their polynomials.
    pub(super) fn have_all_joined(&self) -> bool {
        self.published.record.dealings.len() == self.published.setup.trustees.len()
    }

    /// Returns the chain's time in seconds since 1970.
    pub(super) fn now(&self) -> u64 {
        self.profile.chain().block().timestamp
    }

    fn ballot_prover(&mut self) -> Result<&LoadedProver<Ballot>> {
        prover(self.profile, &mut self.ballot_prover)
    }

    /// Publishes a trustee's polynomial, unless it is published.
    pub(super) fn join(&mut self, key: &TrusteeKey) -> Result<()> {
        if self.step_of(key)? < Step::Join as u8 {
            let (dealing, private) = key.deal(&self.published.record.committee())?;
            let public = Payload::of(&private.words());
            let timed = prover(self.profile, &mut self.trustee_prover)?.prove(&public, &private)?;
            let call = join_call(&dealing, public, &timed.proof);
            self.send(account_of(key.encryption_key()), &call)?;
        }
        Ok(())
    }

    /// Checks the shares that a trustee has received, and confirms them, unless they are confirmed.
    pub(super) fn confirm(&mut self, key: &TrusteeKey) -> Result<()> {
        self.audit_key()?;
        key.share(
            &self.published.record.committee(),
            &self.published.dealings(),
        )?;
        if self.step_of(key)? == Step::Join as u8 {
            self.send(account_of(key.encryption_key()), &Vote::confirmCall {})?;
        }
        Ok(())
    }

    /// Returns the private inputs of a voter's ballot for the option with the index `choice`.
    pub(super) fn ballot(&self, voter: &Identity, choice: usize) -> Result<ballot::Private> {
        if self.published.end.is_none() {
            return Err(Error::new(
                "the vote is not open yet: all trustees must run `zk-prove vote join` first",
            ));
        }
        let rules = self.audit_key()?;
        let bytes = self
            .profile
            .reader()
            .file(FOLDER, &rules.root.to_string())
            .unwrap_or_default();
        let stored = Tree::from_bytes(TREE, &bytes).unwrap_or_else(|| Tree::new(TREE));
        let Some(path) = stored
            .path_of(voter.leaf())
            .filter(|path| path.root(voter.leaf()) == rules.root)
        else {
            let tree = tree_of(stored.all_leaves())?;
            return Err(Error::new(
                if tree.root() == rules.root && tree.to_bytes() == bytes {
                    "this member is not on the list of voters"
                } else {
                    "the stored list of voters is missing or damaged: the organiser must repeat `zk-prove vote deploy` with the same arguments"
                },
            ));
        };
        // With too small a number of voters, the vote could be closed after the first ballots.
        if stored.leaves() != u64::from(self.published.record.voters) {
            return Err(Error::new(
                "the contract has another number of voters than the list; nothing was sent",
            ));
        }
        Ok(ballot::Private::new(rules, voter, path, choice, &mut OsRng))
    }

    pub(super) fn prove(
        &mut self,
        ballot: &ballot::Private,
    ) -> Result<(Vote::castCall, TimedProof)> {
        let timed = self.ballot_prover()?.prove(&ballot.public(), ballot)?;
        Ok((cast_call(ballot, &timed.proof), timed))
    }

    /// Sends a ballot, and returns the gas. All ballots come from the same account, which therefore
    /// does not show the voter.
    pub(super) fn cast(&mut self, call: &Vote::castCall) -> Result<u64> {
        // Without this key, the trustees could not decrypt the total.
        self.profile.check_key::<Decryption>()?;
        let gas = self.profile.send(self.address, call)?;
        self.refresh();
        Ok(gas)
    }

    /// Closes the vote, unless it is closed.
    pub(super) fn close(&mut self) -> Result<()> {
        let Published {
            record,
            end,
            is_closed,
            ..
        } = &self.published;
        let missing = record.voters as usize - record.ballots.len();
        match end.map(|end| end.saturating_sub(self.now())) {
            Some(seconds @ 1..) if missing > 0 => Err(Error::new(format_args!(
                "the vote is still open: it ends in {} min, or when all voters have voted (missing: {missing})",
                seconds.div_ceil(60)
            ))),
            _ if *is_closed => Ok(()),
            _ => self.send(OPERATOR, &Vote::closeCall {}),
        }
    }

    /// Publishes a trustee's share of the decryption, unless it is already published. `approve`
    /// gets the checked record before the trustee uses its key.
    pub(super) fn share(
        &mut self,
        key: &TrusteeKey,
        approve: impl FnOnce(&Record) -> Result<()>,
    ) -> Result<()> {
        let committee = self.published.record.committee();
        let context = Step::Share.context(committee.scope, key.number(&committee)?);
        self.close()?;
        if self.step_of(key)? == Step::Share as u8 {
            return Ok(());
        }
        self.audit_ballots()?;
        approve(&self.published.record)?;
        let secret = key.share(&committee, &self.published.dealings())?;
        let private =
            decryption::Private::new(context, self.published.record.totals()?[0], *secret);
        let public = Payload::of(&private.words());
        let timed = prover(self.profile, &mut self.trustee_prover)?.prove(&public, &private)?;
        let call = share_call(&private, &timed.proof);
        self.send(account_of(key.encryption_key()), &call)
    }

    /// Publishes the result, unless shares are missing or the
    /// result is already published.
    pub(super) fn tally(&mut self) -> Result<()> {
        let record = &self.published.record;
        if record.shares.len() < record.threshold.into() || !record.counts.is_empty() {
            return Ok(());
        }
        if record.ballots.len() > MANY_BALLOTS {
            command_line::print_to_stderr("Decrypting the totals. This can take some seconds ...");
        }
        let call = self.published.tally_call(&record.tally()?);
        self.send(OPERATOR, &call)
    }

    fn audit_key(&self) -> Result<ballot::Rules> {
        let trustees = self.profile.reader().verifier::<Decryption>()?;
        Ok(self.published.record.audit_key(&trustees)?)
    }

    /// Checks the key and the ballots so far. This does not rely on the verifiers on the chain.
    pub(super) fn audit_ballots(&self) -> Result<()> {
        let (reader, record) = (self.profile.reader(), &self.published.record);
        if record.ballots.len() > MANY_BALLOTS {
            command_line::print_to_stderr(format_args!(
                "Verifying {} ballots ...",
                record.ballots.len()
            ));
        }
        record.audit_ballots(
            &reader.verifier::<Ballot>()?,
            &reader.verifier::<Decryption>()?,
        )?;
        Ok(())
    }

    /// Checks the whole record, and returns the verifiers of ballots and of trustees.
    pub(super) fn audit(&mut self) -> Result<[Verifier; 2]> {
        if self.published.record.counts.is_empty() {
            return Err(Error::new(
                "the vote has no result yet: the trustees must run `zk-prove vote tally` first",
            ));
        }
        let ballots = self.ballot_prover()?.verifier().clone();
        let trustees = prover(self.profile, &mut self.trustee_prover)?
            .verifier()
            .clone();
        self.published.record.audit(&ballots, &trustees)?;
        Ok([ballots, trustees])
    }

    /// Returns whether one of the loaded keys is for development only.
    pub(super) fn is_insecure(&self) -> bool {
        let ballots = self
            .ballot_prover
            .as_ref()
            .is_some_and(LoadedProver::is_insecure);
        ballots
            || self
                .trustee_prover
                .as_ref()
                .is_some_and(LoadedProver::is_insecure)
    }

    /// Returns the number of the last step that a trustee has taken.
    fn step_of(&self, key: &TrusteeKey) -> Result<u8> {
        let call = Vote::trusteesCall(account_of(key.encryption_key()));
        Ok(self
            .profile
            .chain()
            .view(OPERATOR, self.address, &call)?
            .step)
    }

    /// Sends a transaction that the command may repeat, and reads the new state.
    fn send(&mut self, from: Address, call: &impl SolCall) -> Result<()> {
        self.profile.call(from, self.address, call)?;
        self.refresh();
        Ok(())
    }

    fn refresh(&mut self) {
        self.published =
            Published::read(self.profile.chain(), self.address).expect("the contract is a vote");
    }
}
