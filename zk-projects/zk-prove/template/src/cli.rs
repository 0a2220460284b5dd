//! The command `bounty`, which runs the contract on a local chain.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use application::{
    Application, CheckedKeyCache, DemoReport, Devnet, DevnetArgs, Error, LoadedProver, OPERATOR,
    Report, Result, TimedProof, parse_address, read_secret_text,
};
use ark_bn254::Fr;
use ark_std::UniformRand;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use gadgets::context::{self, abi_encode_address, abi_encode_uint};
use gadgets::poseidon::hash;
use serde::Serialize;
use smart_contracts::contracts::Artifact;
use smart_contracts::words::{proof_argument, word};
use zeroize::Zeroizing;

use super::statement::{Preimage, Private, Public};

alloy_sol_types::sol!(Bounty, "../../smart-contracts/out/Bounty.json");
const CONTRACT: Artifact =
    Artifact::new(include_str!("../../../../smart-contracts/out/Bounty.json"));

/// The reward in wei: one ether.
const REWARD: u128 = 1_000_000_000_000_000_000;

/// Offer a reward for a secret, or claim it without showing the secret
#[derive(Parser)]
#[command(name = "bounty")]
enum Command {
    /// Create a secret, and offer one ether for it
    Offer {
        #[command(flatten)]
        place: DevnetArgs,
        /// File to create for the secret; only you can read it
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
    },
    /// Prove that you know a secret, and get its reward
    Claim {
        #[command(flatten)]
        place: DevnetArgs,
        /// File with the secret
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
        /// Account that receives the reward
        #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
        to: Address,
    },
}

/// The result of a command. With `--json`, it is printed as JSON.
#[derive(Serialize)]
struct Done {
    action: &'static str,
    gas: u64,
}

impl fmt::Display for Done {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} 1 ether ({} gas)", self.action, self.gas)
    }
}

pub(crate) struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches, checked_keys: CheckedKeyCache) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Offer { place, secret } => place.run(checked_keys, |devnet| {
                Report::new(&Contract::open(devnet)?.offer(&secret)?)
            }),
            Command::Claim { place, secret, to } => place.run(checked_keys, |devnet| {
                let mut contract = Contract::open(devnet)?;
                let proved = contract.prove(&secret, to)?;
                Report::new(&contract.claim(&proved, to)?)
            }),
        }
    }

    fn demo(&self, devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
        let mut contract = Contract::open(devnet)?;
        let (secret, to) = (directory.join("secret"), Address::repeat_byte(0xb0));
        let offered = contract.offer(&secret)?;
        let proved = contract.prove(&secret, to)?;
        let mut report = DemoReport::new(&contract.prover, &proved)?;
        let stolen = contract.claim(&proved, Address::repeat_byte(0xee));
        let claimed = contract.claim(&proved, to)?;
        let again = contract.claim(&proved, to);
        report.accepted = contract.devnet.chain().balance(to) == U256::from(REWARD);
        report.attack("send a copied proof with another recipient", &stolen);
        report.attack("claim the reward twice", &again);
        report.gas("offer", offered.gas);
        report.gas("claim", claimed.gas);
        Ok(report)
    }
}

/// The deployed contract, with the key for its proofs.
struct Contract<'d> {
    devnet: &'d mut Devnet,
    prover: LoadedProver<Preimage>,
    address: Address,
}

impl<'d> Contract<'d> {
    /// Opens the contract. The first call creates an insecure key, and deploys its verifier and the
    /// contract.
    fn open(devnet: &'d mut Devnet) -> Result<Self> {
        let prover = devnet.load_prover()?;
        let verifier = devnet.verifier(&prover)?;
        let address = devnet.contract("bounty", CONTRACT, &(verifier,))?;
        Ok(Self {
            devnet,
            prover,
            address,
        })
    }

    /// Saves a new secret before it sends the reward, so that the reward is not lost if the program
    /// stops.
    fn offer(&mut self, file: &Path) -> Result<Done> {
        let secret = Zeroizing::new(Fr::rand(&mut OsRng));
        application::write_secret(file, &Zeroizing::new(secret.to_string()))?;
        let call = Bounty::offerCall {
            hash: word(hash(&[*secret])),
        };
        let receipt = self
            .devnet
            .submit(OPERATOR, self.address, U256::from(REWARD), &call)?;
        Ok(Done {
            action: "Offered",
            gas: receipt.gas,
        })
    }

    fn prove(&self, file: &Path, recipient: Address) -> Result<TimedProof> {
        let secret = proof::field_text::parse(read_secret_text(file)?.trim());
        let private = Private {
            secret: secret.map_err(Error::file(file))?,
        };
        let public = Public {
            hash: hash(&[private.secret]),
            // The same values in the same order as in the contract.
            context: context::hash(&[
                abi_encode_uint(self.devnet.chain().chain_id().into()),
                abi_encode_address(self.address.into_array()),
                abi_encode_address(recipient.into_array()),
            ]),
        };
        self.prover.prove(&public, &private)
    }

    fn claim(&mut self, proved: &TimedProof, recipient: Address) -> Result<Done> {
        let call = Bounty::claimCall {
            proof: proof_argument(&proved.proof),
            hash: word(proved.public[0]),
            recipient,
        };
        let receipt = self
            .devnet
            .submit(OPERATOR, self.address, U256::ZERO, &call)?;
        Ok(Done {
            action: "Claimed",
            gas: receipt.gas,
        })
    }
}
