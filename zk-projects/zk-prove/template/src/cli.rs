//! The command `my-statement`, which runs the contract on a local chain.

use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use application::{
    Amount, Application, DemoReport, Profile, ProfileArgs, Error, LoadedProver, OPERATOR, Report,
    Result, TimedProof, abbreviate, json, parse_address, read_secret_text,
};
use ark_bn254::Fr;
use ark_std::UniformRand;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use gadgets::context::{self, abi_encode_address, abi_encode_uint};
use gadgets::poseidon::hash;
use smart_contracts::contracts::Artifact;
use smart_contracts::words::{proof_argument, word};
use zeroize::Zeroizing;

use super::statement::{Preimage, Private, Public};

alloy_sol_types::sol!(Bounty, "../../smart-contracts/out/Bounty.json");
const CONTRACT: Artifact =
    Artifact::new(include_str!("../../../../smart-contracts/out/Bounty.json"));

/// The reward in wei: one ether.
const REWARD: u128 = Amount::whole(1).0;

/// Offer a reward for a secret, or claim it without showing the secret
#[derive(Parser)]
#[command(name = "my-statement")]
enum Command {
    /// Create a development key, and deploy the contract. The first use does this too
    Deploy(ProfileArgs),
    /// Create a secret, and offer one ether for it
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
    let text = format!("{action} 1 ether ({gas} gas)");
    Report::from_parts(text, &json!({ "action": action, "gas": gas }))
}

pub(crate) struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy(place) => {
                place.run(|profile| Ok(Report::deployed(Contract::open(profile)?.address)))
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
}

impl<'d> Contract<'d> {
    /// Opens the contract. The first call creates an insecure key, and deploys its verifier and the
    /// contract.
    pub(super) fn open(profile: &'d mut Profile) -> Result<Self> {
        let prover = profile.load_prover()?;
        let verifier = profile.verifier(&prover)?;
        let address = profile.contract("bounty", CONTRACT, &(verifier,))?;
        Ok(Self {
            profile,
            prover,
            address,
        })
    }

    /// Saves a new secret before it sends the reward, so that the reward is not lost if the program
    /// stops.
    pub(super) fn offer(&mut self, file: &Path) -> Result<u64> {
        let secret = Zeroizing::new(Fr::rand(&mut OsRng));
        application::write_secret(file, &Zeroizing::new(secret.to_string()))?;
        let call = Bounty::offerCall {
            hash: word(hash(&[*secret])),
        };
        let receipt = self
            .profile
            .submit(OPERATOR, self.address, U256::from(REWARD), &call)?;
        Ok(receipt.gas)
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
                abi_encode_uint(self.profile.chain().chain_id().into()),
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
        self.profile.send(self.address, &call)
    }
}
