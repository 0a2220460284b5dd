//! The command `zk-prove merkle`: members of a group send messages without showing which member
//! sent them.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, B256, Bytes, U256};
use application::{
    Application, CheckedKeyCache, DemoReport, Devnet, Error, LoadedProver, OPERATOR, Report,
    Result, SMALL_ANONYMITY_SET, StoreArgs, TimedProof, milliseconds, read_secret,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use gadgets::context::keccak;
use gadgets::merkle::Tree;
use serde::Serialize;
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
  ZK_PROVE_SCOPE=budget ZK_PROVE_MESSAGE=yes zk-prove merkle signal --secret ann.secret

Other users of this machine can see arguments, but not environment variables. They also see when you run a command.";

/// Membership: send a message as a member of a group, without showing which member
#[derive(Debug, Parser)]
#[command(name = "merkle", after_help = EXAMPLES)]
enum Command {
    /// Create an identity: save its secret in a new file, and print its leaf for the group
    #[command(alias = "member", after_help = EXAMPLES)]
    NewIdentity {
        /// File to create for the secret; only you can read it
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
    },
    /// Add leaves to the group, and publish the new root in the contract. Leaves that the group
    /// contains already are skipped
    #[command(alias = "build", after_help = EXAMPLES)]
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
    #[command(alias = "prove", after_help = EXAMPLES)]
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

    fn run(&self, arguments: &ArgMatches, checked_keys: CheckedKeyCache) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::NewIdentity { secret } => Report::new(&new_member(&secret)?),
            Command::Add {
                place,
                leaves,
                values,
            } => {
                let leaves = leaves_of(&leaves)?;
                place.run(checked_keys, |devnet| {
                    Report::new(&GroupContract::open(devnet)?.add(&leaves, values)?)
                })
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
                place.run(checked_keys, |devnet| {
                    let mut list = GroupContract::open(devnet)?;
                    Report::new(&match member {
                        Some(member) => list.signal(&member, &scope, &message)?,
                        None => list.prove_value(value.unwrap_or_default(), &message)?,
                    })
                })
            }
        }
    }

    fn demo(&self, devnet: &mut Devnet, _: &Path) -> Result<DemoReport> {
        demo(devnet)
    }
}

/// A group of members on the devnet: the members' tree, and the contract that stores the tree's
/// root.
struct GroupContract<'w> {
    devnet: &'w mut Devnet,
    loaded: LoadedProver<Membership>,
    address: Address,
    group: Group<Box<dyn Engine>>,
}

/// The result of creating an identity.
#[derive(Debug, Serialize)]
struct NewMember {
    leaf: String,
}

impl fmt::Display for NewMember {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.leaf)
    }
}

/// The result of adding leaves to the tree.
#[derive(Debug, Serialize)]
struct RootUpdate {
    added: u64,
    leaves: u64,
    root: String,
    gas: u64,
}

impl fmt::Display for RootUpdate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (added, leaves) = (self.added, self.leaves);
        writeln!(
            out,
            "{added} leaves added, {leaves} in all; root {}; {} gas",
            self.root, self.gas
        )
    }
}

/// The result of sending a message, or of proving that a public value is in the tree.
#[derive(Debug, Serialize)]
struct SignalReceipt {
    scope: String,
    message: String,
    leaves: u64,
    /// Number of leaves that are not public values.
    members: u64,
    /// Gas of the contract call. `None` if no contract was called.
    #[serde(skip_serializing_if = "Option::is_none")]
    gas: Option<u64>,
    witness_ms: f64,
    proving_ms: f64,
}

impl fmt::Display for SignalReceipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (message, leaves) = (self.message.escape_debug(), self.leaves);
        let (members, proving) = (self.members, self.proving_ms);
        let scope = self.scope.escape_debug();
        match self.gas {
            Some(gas) => {
                writeln!(
                    out,
                    "one of {members} members signals \"{message}\" about \"{scope}\" ({gas} gas); proved in {proving} ms"
                )?;
                if members < SMALL_ANONYMITY_SET {
                    writeln!(
                        out,
                        "WARNING: the group is so small that an observer can guess the sender."
                    )?;
                }
                Ok(())
            }
            None => writeln!(
                out,
                "the value is one of {leaves}, with the message \"{message}\"; proved in {proving} ms and verified here. This does not show who proved it: anyone with the list can."
            ),
        }
    }
}

impl<'w> GroupContract<'w> {
    /// Opens the group. The first call creates the proving key and deploys the contracts.
    fn open(devnet: &'w mut Devnet) -> Result<Self> {
        let loaded = devnet.load_prover()?;
        let arguments = (
            devnet.verifier(&loaded)?,
            OPERATOR,
            word(Tree::new(TREE).root()),
        );
        let address = devnet.contract("membership", MEMBERSHIP, &arguments)?;
        if devnet
            .chain()
            .view(OPERATOR, address, &contract::graceCall {})
            .is_err()
        {
            return Err(Error::new(
                "the group's contract is from an earlier version: add the group's files again, in a new directory with --dir",
            ));
        }
        // The contract's root decides who is a member. Other stored leaves come from an intruder,
        // or from an `add` that did not finish.
        let root = devnet
            .chain()
            .view(OPERATOR, address, &contract::rootCall {})?;
        let changes = devnet.chain().events_of::<contract::RootChanged>(address);
        let group = Group::at_root(devnet.shared_store("merkle-proof")?, number(root));
        Ok(Self {
            group: group.with_earlier_roots(changes.map(|change| number(change.root))),
            devnet,
            loaded,
            address,
        })
    }

    /// Adds leaves to the tree, and stores the new root in the contract.
    fn add(&mut self, leaves: &[Fr], are_values: bool) -> Result<RootUpdate> {
        let before = self.group.leaves()?;
        let root = match are_values {
            true => self.group.add_values(leaves)?,
            false => self.group.add(leaves)?,
        };
        let after = self.group.leaves()?;
        let call = contract::setRootCall { root_: word(root) };
        Ok(RootUpdate {
            added: after.saturating_sub(before),
            leaves: after,
            root: root.to_string(),
            gas: self
                .devnet
                .submit(OPERATOR, self.address, U256::ZERO, &call)?
                .gas,
        })
    }

    /// Creates the proof for a member's message on the subject `topic`.
    fn prove(&self, member: &Identity, topic: &str, message: &str) -> Result<(TimedProof, Public)> {
        let topic = keccak(topic.as_bytes());
        let chain_id = self.devnet.chain().chain_id();
        let scope = scope_of(chain_id, self.address.into_array(), topic);
        let (public, private) =
            self.group
                .prepare_signal(member, scope, number_of(message.as_bytes()))?;
        Ok((self.loaded.prove(&public, &private)?, public))
    }

    /// Sends a message and its proof to the contract, and returns the gas of the call.
    fn send(
        &mut self,
        topic: &str,
        message: &str,
        (timed, public): &(TimedProof, Public),
    ) -> Result<u64> {
        let call = contract::signalCall {
            proof: proof_argument(&timed.proof),
            provedRoot: word(public.root),
            nullifier: word(public.nullifier),
            topic: B256::from(keccak(topic.as_bytes())),
            message: Bytes::copy_from_slice(message.as_bytes()),
        };
        Ok(self
            .devnet
            .submit(OPERATOR, self.address, U256::ZERO, &call)?
            .gas)
    }

    /// Creates the proof for a member's message, and sends both to the contract.
    fn signal(&mut self, member: &Identity, topic: &str, message: &str) -> Result<SignalReceipt> {
        let proved = self.prove(member, topic, message)?;
        let gas = self.send(topic, message, &proved)?;
        Ok(SignalReceipt {
            scope: topic.to_owned(),
            ..self.receipt(message, &proved.0, Some(gas))?
        })
    }

    /// Proves that a public value is in the tree. Only the position of the value is hidden.
    fn prove_value(&mut self, value: Fr, message: &str) -> Result<SignalReceipt> {
        let loaded = self.devnet.load_prover::<PublicMembership>()?;
        let (public, private) = self
            .group
            .prepare_value_proof(value, number_of(message.as_bytes()))?;
        let timed = loaded.prove(&public, &private)?;
        self.receipt(message, &timed, None)
    }

    fn receipt(
        &self,
        message: &str,
        timed: &TimedProof,
        gas: Option<u64>,
    ) -> Result<SignalReceipt> {
        Ok(SignalReceipt {
            scope: String::new(),
            message: message.to_owned(),
            leaves: self.group.leaves()?,
            members: self.group.members()?,
            gas,
            witness_ms: milliseconds(timed.witness),
            proving_ms: milliseconds(timed.proving),
        })
    }
}

/// Creates an identity, and saves its secret in a new file of mode 0600.
fn new_member(path: &Path) -> Result<NewMember> {
    let member = Identity::random(&mut OsRng);
    application::write_secret(path, &member.to_text())?;
    Ok(NewMember {
        leaf: member.leaf().to_string(),
    })
}

/// Reads the leaves in a file.
fn leaves_of(path: &Path) -> Result<Vec<Fr>> {
    proof::field_text::parse_lines(&application::read(path)?).map_err(Error::file(path))
}

/// Creates a group of ten members, and sends a message from one of them. The contract must refuse
/// two attacks: a second message on the same subject, and reuse of the proof for a different
/// message.
fn demo(devnet: &mut Devnet) -> Result<DemoReport> {
    let members: Vec<Identity> = (0..10).map(|_| Identity::random(&mut OsRng)).collect();
    let leaves: Vec<Fr> = members.iter().map(Identity::leaf).collect();
    let mut list = GroupContract::open(devnet)?;
    let built = list.add(&leaves, false)?;
    let proved = list.prove(&members[7], "budget", "yes")?;
    let mut shown = DemoReport::new(&list.loaded, &proved.0)?;
    let other = list.send("budget", "no", &proved);
    let gas = list.send("budget", "yes", &proved)?;
    let again = list.signal(&members[7], "budget", "yes, twice");
    shown.accepted = true;
    shown.attack("change the vote of a copied proof", &other);
    shown.attack("vote twice", &again);
    shown.gas("setRoot", built.gas);
    shown.gas("signal", gas);
    Ok(shown)
}
