//! The command `zk-prove merkle`: members of a group send messages without showing which member
//! sent them.

use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, Bytes};
use application::{
    Application, DemoReport, Profile, Error, LoadedProver, OPERATOR, Report, Result,
    SMALL_ANONYMITY_SET, StoreArgs, TimedProof, abbreviate, json, read_secret,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use gadgets::context::keccak;
use gadgets::merkle::Tree;
use smart_contracts::abi::Membership as contract;
use smart_contracts::contracts::MEMBERSHIP;
use smart_contracts::words::{number, proof_argument, word};
use storage::Engine;

use crate::signal::{number_of, scope_of};
use crate::statement::TREE;
use crate::{Group, Identity, Membership, Public, PublicMembership};

const EXAMPLES: &str = "\
Examples:
  zk-prove merkle new-identity --secret ann.secret >> leaves.txt
  zk-prove merkle add --leaves leaves.txt
  ZK_PROVE_MESSAGE=yes zk-prove merkle signal --secret ann.secret --scope budget

Other users of this machine can see arguments, but not environment variables. They also see when you run a command.";

/// Send a message as one of the members of a group
#[derive(Debug, Parser)]
#[command(name = "merkle", after_help = EXAMPLES)]
enum Command {
    /// Create a development key, and deploy the contract. The first use does this too
    Deploy(StoreArgs),
    /// Create an identity: save its secret in a new file, and print its leaf for the group
    #[command(alias = "member")]
    NewIdentity {
        /// File to create for the secret; only you can read it
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
    },
    /// Add leaves to the group, and publish the new root in the contract. Leaves that the group
    /// contains already are skipped
    #[command(alias = "build")]
    Add {
        #[command(flatten)]
        place: StoreArgs,
        /// File with one number on each line
        #[arg(long, value_name = "FILE")]
        leaves: PathBuf,
        /// Add the numbers as public values, not as leaves printed by `new-identity`
        #[arg(long)]
        values: bool,
    },
    /// Prove membership, and send a message to the contract as a member of the group
    #[command(alias = "prove")]
    Signal {
        #[command(flatten)]
        place: StoreArgs,
        /// File with the member's secret
        #[arg(long, value_name = "FILE", required_unless_present = "value")]
        secret: Option<PathBuf>,
        /// Prove that this public value is in the tree, instead of proving membership. Only the
        /// position of the value is hidden
        #[arg(long, value_name = "NUMBER", value_parser = proof::field_text::parse::<Fr>, conflicts_with = "secret")]
        value: Option<Fr>,
        /// Subject of the message. A member can send only one message on each subject
        #[arg(long, alias = "topic", required_unless_present = "value", value_parser = NonEmptyStringValueParser::new())]
        scope: Option<String>,
        /// The message. The proof is valid only for this message
        #[arg(long, required_unless_present = "value", value_parser = NonEmptyStringValueParser::new())]
        message: Option<String>,
    },
}

/// The command `zk-prove merkle`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy(place) => {
                place.run(|profile| Ok(Report::deployed(GroupContract::open(profile)?.address)))
            }
            Command::NewIdentity { secret } => {
                let member = Identity::random(&mut OsRng);
                application::write_secret(&secret, &member.to_text())?;
                Ok(Report::value("leaf", member.leaf()))
            }
            Command::Add {
                place,
                leaves,
                values,
            } => {
                let leaves = leaves_of(&leaves)?;
                place.run(|profile| GroupContract::open(profile)?.add(&leaves, values))
            }
            Command::Signal {
                place,
                secret,
                value,
                scope,
                message,
            } => {
                let (scope, message) = (scope.unwrap_or_default(), message.unwrap_or_default());
                let member = secret.as_deref().map(read_secret).transpose()?;
                place.run(|profile| {
                    let mut list = GroupContract::open(profile)?;
                    match member {
                        Some(member) => list.signal(&member, &scope, &message),
                        None => list.prove_value(value.unwrap_or_default(), &message),
                    }
                })
            }
        }
    }

    fn demo(&self, profile: &mut Profile, _: &Path) -> Result<DemoReport> {
        let members = [(); 10].map(|()| Identity::random(&mut OsRng));
        let mut group = GroupContract::open(profile)?;
        group.add(&members.each_ref().map(Identity::leaf), false)?;
        let (timed, public, gas) = group.send(&members[7], "budget", "yes")?;
        let [root, nullifier] = [public.root, public.nullifier].map(abbreviate);
        Ok(DemoReport {
            story: "Ann, the eighth of ten members, says yes to the budget.".into(),
            hidden: "Ann hides which member she is.",
            chain_sees: format!(
                "\"yes\", from a member of the group with the root {root}
                the nullifier {nullifier}, which stops a second answer"
            ),
            cost: timed.cost(gas),
            next: "merkle new-identity --secret ann.secret",
        })
    }
}

/// A group of members on the profile: the members' tree, and the contract that stores the tree's
/// root.
struct GroupContract<'w> {
    profile: &'w mut Profile,
    loaded: LoadedProver<Membership>,
    address: Address,
    group: Group<Box<dyn Engine>>,
}

impl<'w> GroupContract<'w> {
    /// Opens the group. The first call creates the proving key and deploys the contracts.
    fn open(profile: &'w mut Profile) -> Result<Self> {
        let loaded = profile.load_prover()?;
        let arguments = (
            profile.verifier(&loaded)?,
            OPERATOR,
            word(Tree::new(TREE).root()),
        );
        let address = profile.contract("membership", MEMBERSHIP, &arguments)?;
        // The contract's root decides who is a member. Other stored leaves come from an intruder,
        // or from an `add` that did not finish.
        let root = profile
            .chain()
            .view(OPERATOR, address, &contract::rootCall {})?;
        let changes = profile.chain().events_of::<contract::RootChanged>(address);
        let group = Group::at_root(profile.shared_store("merkle")?, number(root));
        Ok(Self {
            group: group.with_earlier_roots(changes.map(|change| number(change.root))),
            profile,
            loaded,
            address,
        })
    }

    /// Adds leaves to the tree, and stores the new root in the contract.
    fn add(&mut self, leaves: &[Fr], are_values: bool) -> Result<Report> {
        let before = self.group.leaves()?;
        let root = if are_values {
            self.group.add_values(leaves)?
        } else {
            self.group.add(leaves)?
        };
        let after = self.group.leaves()?;
        let call = contract::setRootCall { root_: word(root) };
        let gas = self.profile.send(self.address, &call)?;
        let added = after.saturating_sub(before);
        Ok(Report::from_parts(
            format!("Leaves added: {added}, in all: {after} ({gas} gas).\nRoot: {root}"),
            &json!({ "added": added, "leaves": after, "root": root.to_string(), "gas": gas }),
        ))
    }

    /// Sends a member's message on the subject `topic`. Returns the proof, its public inputs, and
    /// the gas of the call.
    fn send(
        &mut self,
        member: &Identity,
        topic: &str,
        message: &str,
    ) -> Result<(TimedProof, Public, u64)> {
        let topic = keccak(topic.as_bytes());
        let chain_id = self.profile.chain().chain_id();
        let scope = scope_of(chain_id, self.address.into_array(), topic);
        let signal = number_of(message.as_bytes());
        let (public, private) = self.group.prepare_signal(member, scope, signal)?;
        let timed = self.loaded.prove(&public, &private)?;
        let call = contract::signalCall {
            proof: proof_argument(&timed.proof),
            provedRoot: word(public.root),
            nullifier: word(public.nullifier),
            topic: B256::from(topic),
            message: Bytes::copy_from_slice(message.as_bytes()),
        };
        Ok((timed, public, self.profile.send(self.address, &call)?))
    }

    fn signal(&mut self, member: &Identity, scope: &str, message: &str) -> Result<Report> {
        let (timed, _, gas) = self.send(member, scope, message)?;
        let (leaves, members) = (self.group.leaves()?, self.group.members()?);
        let mut text =
            format!("One of {members} members says {message:?} about {scope:?} ({gas} gas).");
        if members < SMALL_ANONYMITY_SET {
            text += "\nWARNING: the group is so small that an observer can guess the sender.";
        }
        let json = json!({
            "scope": scope, "message": message, "leaves": leaves, "members": members, "gas": gas,
        });
        Ok(Report::proved(&text, json, &timed))
    }

    /// Proves that a public value is in the tree. Only the position of the value is hidden.
    fn prove_value(&mut self, value: Fr, message: &str) -> Result<Report> {
        let loaded = self.profile.load_prover::<PublicMembership>()?;
        let signal = number_of(message.as_bytes());
        let (public, private) = self.group.prepare_value_proof(value, signal)?;
        let (timed, leaves) = (loaded.prove(&public, &private)?, self.group.leaves()?);
        let text = format!(
            "The value is one of {leaves}, with the message {message:?}. This does not show who proved it: anyone with the list can."
        );
        let json = json!({ "message": message, "leaves": leaves });
        Ok(Report::proved(&text, json, &timed))
    }
}

/// Reads the leaves in a file.
fn leaves_of(path: &Path) -> Result<Vec<Fr>> {
    proof::field_text::parse_lines(&application::read(path)?).map_err(Error::file(path))
}
