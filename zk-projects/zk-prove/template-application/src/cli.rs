//! The command `my-statement`, which runs the contract on the built-in chain or on a node.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolValue;
use application::{
    Amount, Application, AttachArgs, Blueprint, DemoReport, DeployArgs, Error, LoadedProver, Plan,
    Profile, ProfileArgs, Report, Result, TimedProof, abbreviate, json, parse_address,
    read_secret_text,
};
use ark_bn254::Fr;
use ark_std::UniformRand;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use gadgets::context::{self, abi_encode_address, abi_encode_uint};
use gadgets::poseidon::hash;
use serde::{Deserialize, Serialize};
use smart_contracts::contracts::Artifact;
use smart_contracts::words::{proof_argument, word};
use zeroize::Zeroizing;

use super::statement::{Preimage, Private, Public};

alloy_sol_types::sol!(Bounty, "../../smart-contracts/artifacts/Bounty.json");
const CONTRACT: Artifact = Artifact::new(include_str!(
    "../../../../smart-contracts/artifacts/Bounty.json"
));

const NAME: &str = "my-statement";
const DEFAULT_REWARD: Amount = Amount::whole(1);

/// The public parameters of a deployment.
#[derive(Serialize, Deserialize)]
struct Parameters {
    reward: Amount,
}

impl Blueprint for Parameters {
    const APPLICATION: &'static str = NAME;
    // With `true`, the commands run only on local chains and test networks.
    const HOLDS_MONEY: bool = true;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let verifier = plan.verifier::<Preimage>()?;
        plan.contract("bounty", CONTRACT, &verifier.abi_encode())?;
        Ok(())
    }
}

impl fmt::Display for Parameters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "reward: {} ether", self.reward)
    }
}

/// Offer a reward for a secret, or claim it without showing the secret
#[derive(Parser)]
#[command(name = "my-statement")]
enum Command {
    /// Deploy the contract. On the built-in chain, the first use does this too
    Deploy {
        #[command(flatten)]
        place: ProfileArgs,
        #[command(flatten)]
        options: DeployArgs,
        /// Reward of each offer
        #[arg(long, value_name = "ETHER", default_value_t = DEFAULT_REWARD)]
        reward: Amount,
    },
    /// Check another person's deployment, and use it from now on
    Attach {
        #[command(flatten)]
        place: ProfileArgs,
        #[command(flatten)]
        options: AttachArgs,
    },
    /// Create a secret, and offer the reward for it
    Offer {
        #[command(flatten)]
        place: ProfileArgs,
        /// File to create for the secret; only you can read it
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
    },
    /// Prove that you know a secret, and get its reward
    Claim {
        #[command(flatten)]
        place: ProfileArgs,
        /// File with the secret
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
        /// Account that receives the reward
        #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
        to: Address,
    },
}

/// Returns the result of a command, as text and for `--json`.
fn report(action: &str, gas: u64) -> Report {
    let text = format!("{action} the reward ({gas} gas)");
    Report::from_parts(text, &json!({ "action": action, "gas": gas }))
}

pub(crate) struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy {
                place,
                options,
                reward,
            } => place.run(|profile| profile.deploy(NAME, &Parameters { reward }, &options)),
            Command::Attach { place, options } => {
                place.run(|profile| profile.attach::<Parameters>(&options))
            }
            Command::Offer { place, secret } => {
                place.run(|profile| Ok(report("Offered", Contract::open(profile)?.offer(&secret)?)))
            }
            Command::Claim { place, secret, to } => place.run(|profile| {
                let mut contract = Contract::open(profile)?;
                let proved = contract.prove(&secret, to)?;
                Ok(report("Claimed", contract.claim(&proved, to)?))
            }),
        }
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        let mut contract = Contract::open(profile)?;
        let (secret, to) = (directory.join("secret"), Address::repeat_byte(0xb0));
        contract.offer(&secret)?;
        let proved = contract.prove(&secret, to)?;
        Ok(DemoReport {
            story: "Ann claims a reward of 1 ether for the secret behind a hash.".into(),
            hidden: "Ann hides the secret.",
            chain_sees: format!("the hash {}", abbreviate(proved.public[0])),
            cost: proved.cost(contract.claim(&proved, to)?),
            next: "my-statement offer --secret my.secret",
        })
    }
}

/// The deployed contract, with the key for its proofs.
pub(super) struct Contract<'d> {
    profile: &'d mut Profile,
    prover: LoadedProver<Preimage>,
    address: Address,
    reward: Amount,
}

impl<'d> Contract<'d> {
    /// Opens the contract. On the built-in chain, the first call deploys it.
    pub(super) fn open(profile: &'d mut Profile) -> Result<Self> {
        profile.explain_errors_of(CONTRACT);
        let reward = DEFAULT_REWARD;
        let deployment = profile.deployment_or(NAME, |_| Ok(Parameters { reward }))?;
        Ok(Self {
            prover: profile.load_prover()?,
            address: deployment.contract("bounty").address,
            reward: deployment.parameters.reward,
            profile,
        })
    }

    /// Saves a new secret before it sends the reward, so that the reward is not lost if the program
    /// stops.
    pub(super) fn offer(&mut self, file: &Path) -> Result<u64> {
        let secret = Zeroizing::new(Fr::rand(&mut OsRng));
        let call = Bounty::offerCall {
            hash: word(hash(&[*secret])),
        };
        let what = format!("the offer for {}", file.display());
        let value = U256::from(self.reward.0);
        let prepared = self.profile.prepare(&what, self.address, value, &call)?;
        application::write_secret(file, &Zeroizing::new(secret.to_string()))?;
        Ok(self.profile.send(prepared)?.gas)
    }

    pub(super) fn prove(&self, file: &Path, recipient: Address) -> Result<TimedProof> {
        let secret = proof::field_text::parse(read_secret_text(file)?.trim());
        let private = Private {
            secret: secret.map_err(Error::file(file))?,
        };
        let public = Public {
            hash: hash(&[private.secret]),
            // The same values in the same order as in the contract.
            context: context::hash(&[
                abi_encode_uint(self.profile.latest()?.chain_id().into()),
                abi_encode_address(self.address.into_array()),
                abi_encode_address(recipient.into_array()),
            ]),
        };
        self.prover.prove(&public, &private)
    }

    pub(super) fn claim(&mut self, proved: &TimedProof, recipient: Address) -> Result<u64> {
        let call = Bounty::claimCall {
            proof: proof_argument(&proved.proof),
            hash: word(proved.public[0]),
            recipient,
        };
        let what = format!("the claim of {}", abbreviate(proved.public[0]));
        let receipt = self
            .profile
            .submit(&what, self.address, U256::ZERO, &call)?;
        Ok(receipt.gas)
    }
}
