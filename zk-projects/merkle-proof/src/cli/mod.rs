//! The command `zk-prove merkle`: members of a group send messages without showing which member
//! sent them.

mod group;
mod relay;
mod standalone;

use std::path::{Path, PathBuf};

use application::{
    Application, AttachCommand, DemoReport, DeployArgs, Error, ListSource, Profile, ProfileArgs,
    Report, Result, abbreviate, notice, read_secret,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use gadgets::identity::reject_addresses;
use proof::field_text::parse_lines;
use relayer::RouteArgs;

pub use self::group::Parameters;
use self::group::{GroupContract, NAME, SentSignal};
pub use self::relay::offer;
use crate::Identity;

const EXAMPLES: &str = "\
Examples:
  zk-prove merkle new-identity --secret ann.secret >> leaves.txt
  zk-prove merkle add --leaves leaves.txt
  ZK_PROVE_MESSAGE=yes zk-prove merkle signal --secret ann.secret --scope budget
  zk-prove merkle messages --scope budget
  zk-prove merkle remove --leaves former-members.txt

Other users of this machine can see arguments, but not environment variables. They also see when you run a command.";

const NODE_EXAMPLES: &str = "\
Examples, with the node's URL in ETH_RPC_URL:
  zk-prove merkle deploy --dir olga --account olga --broadcast
  zk-prove merkle export --dir olga --out members.txt
  zk-prove merkle attach merkle-deployment --dir ann";

const IDENTITY_EXAMPLES: &str = "\
Examples:
  zk-prove merkle new-identity --secret ann.secret
  zk-prove merkle new-identity --secret ben.secret --label example.com \\
      --seed <(cast wallet sign --account ben 'My secret key at example.com')
  zk-prove merkle leaf --secret ben.secret";

/// Signal anonymously in a group, with a Merkle membership proof
#[derive(Debug, Parser)]
#[command(name = "merkle", after_help = EXAMPLES)]
enum Command {
    /// As the administrator: deploy the contracts. The built-in chain does this at the first use
    #[command(after_help = NODE_EXAMPLES)]
    Deploy {
        #[command(flatten)]
        options: DeployArgs,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Check the administrator's public folder against the chain, and use its contracts
    #[command(after_help = NODE_EXAMPLES)]
    Attach(AttachCommand),
    /// Create an identity: save its secret in a new file, and print its commitment (the leaf)
    #[command(after_help = IDENTITY_EXAMPLES)]
    NewIdentity(NewIdentity),
    /// Print the leaf of an existing identity
    #[command(after_help = IDENTITY_EXAMPLES)]
    Leaf {
        /// File with the member's secret
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
    },
    /// Add leaves to the group's Merkle tree, and publish the new root on-chain. Existing and
    /// removed leaves are skipped
    Add(Change),
    /// Remove leaves for good, and publish the new root on-chain. Proofs for earlier roots are then
    /// rejected
    Remove(Change),
    /// As the administrator: write the current list into a public file, which the members need
    #[command(after_help = NODE_EXAMPLES)]
    Export {
        /// File to write; an earlier export is replaced
        #[arg(long, value_name = "FILE", default_value = "members.txt")]
        out: PathBuf,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Prove membership, and send an anonymous message (a signal) to the contract
    Signal {
        #[command(flatten)]
        place: ProfileArgs,
        /// File with the member's secret
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
        /// Scope of the message, such as a poll. The nullifier limits each member to one message
        /// per scope
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        scope: String,
        /// Message to which the proof is bound
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        message: String,
        /// The administrator's list from `export`. It is checked against the on-chain root, and
        /// stored; pass it again when the group has changed
        #[arg(long, value_name = "FILE_OR_URL")]
        list: Option<ListSource>,
        #[command(flatten)]
        route: RouteArgs,
    },
    /// Print the messages that members have sent in a scope
    Messages {
        /// Scope of the messages
        #[arg(long)]
        scope: String,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// For your own contract or server: print the Merkle root of a list
    #[command(after_help = standalone::EXAMPLES)]
    Root(standalone::Root),
    /// For your own contract or server: write a membership proof, and print its calldata and its
    /// nullifier
    #[command(after_help = standalone::EXAMPLES)]
    Prove(standalone::Prove),
    /// For your own contract or server: print a member's nullifier for a scope, without a proof
    #[command(after_help = standalone::EXAMPLES)]
    Nullifier(standalone::Nullifier),
}

#[derive(Debug, Args)]
struct NewIdentity {
    /// File to create for the secret; only you can read it
    #[arg(long, value_name = "FILE")]
    secret: PathBuf,
    /// Private file with 32 to 65 secret bytes in hexadecimal, such as a wallet's signature, from
    /// which to derive the identity. Default: a random identity
    #[arg(long, value_name = "FILE", requires = "label")]
    seed: Option<PathBuf>,
    /// Name of the group or site. Each label gives an unrelated identity for the same seed
    #[arg(long, value_name = "NAME", requires = "seed", value_parser = NonEmptyStringValueParser::new())]
    label: Option<String>,
}

impl NewIdentity {
    /// Creates an identity. Standard output gets only its leaf, so that it can be appended to a
    /// list.
    fn run(&self) -> Result<Report> {
        let member = match (&self.seed, &self.label) {
            (Some(seed), Some(label)) => Identity::derive(&read_secret(seed)?, label),
            _ => Identity::random(&mut OsRng),
        };

        application::write_secret(&self.secret, &member.to_text())?;
        notice(format_args!(
            "Saved the secret in {}. The output is its public leaf, for the group's list.",
            self.secret.display()
        ));
        Ok(Report::value("leaf", member.leaf()))
    }
}

#[derive(Debug, Args)]
struct Change {
    #[command(flatten)]
    place: ProfileArgs,
    /// File with one leaf from `new-identity` per line
    #[arg(long, value_name = "FILE")]
    leaves: PathBuf,
    /// The last list from `export`, to restore a lost store
    #[arg(long, value_name = "FILE_OR_URL")]
    list: Option<ListSource>,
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
            Command::Deploy { options, place } => place.run(|profile| {
                let parameters = Parameters::of_sender(profile)?;
                profile.deploy(NAME, &parameters, &options)
            }),
            Command::Attach(attach) => attach.run::<Parameters>(),
            Command::NewIdentity(identity) => identity.run(),
            Command::Leaf { secret } => {
                let member: Identity = read_secret(&secret)?;
                Ok(Report::value("leaf", member.leaf()))
            }
            Command::Add(change) => {
                let leaves = read_leaves(&change.leaves)?;
                reject_addresses(&leaves).map_err(Error::file(&change.leaves))?;
                change.place.run(|profile| {
                    profile.deployment_or(NAME, Parameters::of_sender)?;
                    GroupContract::open(profile, change.list.as_ref())?.add(&leaves)
                })
            }
            Command::Remove(change) => {
                let leaves = read_leaves(&change.leaves)?;
                change.place.run(|profile| {
                    GroupContract::open(profile, change.list.as_ref())?.remove(&leaves)
                })
            }
            Command::Export { out, place } => {
                place.run(|profile| GroupContract::open(profile, None)?.export(&out))
            }
            Command::Messages { scope, place } => {
                place.run(|profile| GroupContract::open(profile, None)?.messages(&scope))
            }
            Command::Signal {
                place,
                secret,
                scope,
                message,
                list,
                route,
            } => {
                let member = read_secret(&secret)?;
                route.run(&place, |profile| {
                    let mut group = GroupContract::open(profile, list.as_ref())?;
                    group.signal(&member, &scope, &message, &route)
                })
            }
            Command::Root(root) => root.run(),
            Command::Prove(prove) => prove.run(),
            Command::Nullifier(nullifier) => nullifier.run(),
        }
    }

    fn demo(&self, profile: &mut Profile, _: &Path) -> Result<DemoReport> {
        profile.deployment_or(NAME, Parameters::of_sender)?;
        let members = [(); 10].map(|()| Identity::random(&mut OsRng));
        let leaves = members.each_ref().map(Identity::leaf);
        GroupContract::open(profile, None)?.add(&leaves)?;

        let mut group = GroupContract::open(profile, None)?;
        let SentSignal {
            timed,
            public,
            included,
        } = group.send(&members[7], "budget", "yes", &RouteArgs::default())?;

        let [root, nullifier] = [public.root, public.nullifier].map(abbreviate);
        Ok(DemoReport {
            story: "Ann, the eighth of ten members, says yes to the budget.".into(),
            hidden: "Ann hides which member she is.",
            chain_sees: format!(
                "\"yes\", from a member of the group with the root {root}
                the nullifier {nullifier}, which stops a second answer"
            ),
            cost: timed.cost(included.gas.unwrap_or_default()),
            next: "merkle new-identity --secret ann.secret >> leaves.txt",
        })
    }
}

fn read_leaves(path: &Path) -> Result<Vec<Fr>> {
    let leaves = parse_lines(&application::read(path)?).map_err(Error::file(path))?;
    require_entries(leaves).map_err(Error::file(path))
}

/// Refuses an empty list, which a failed export leaves.
fn require_entries(list: Vec<Fr>) -> Result<Vec<Fr>> {
    if list.is_empty() {
        return Err(Error::new(
            "the list is empty: check the command that has written it",
        ));
    }
    Ok(list)
}
