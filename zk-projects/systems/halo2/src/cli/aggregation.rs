//! `zk-prove halo2 aggregation`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use merkle_proof::{Membership, Private, Public};
use proof::statement::Statement;
use rand::rngs::OsRng;
use systems_common::files;
use systems_common::output::Report;
use zk_prove_halo2::aggregation::{self, PROTOCOL};
use zk_prove_halo2::keys::{self, K};
use zk_prove_halo2::outer::Key;
use zk_prove_halo2::{Proof, inner};

use super::{keep_or_prove, keys_created, proved, verify};
use crate::{Claim, call_contract, write};

#[derive(Args)]
pub(crate) struct Count {
    /// Number of proofs in an aggregate, 2 to 6
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(2..=6))]
    pub(super) proofs: u8,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create insecure keys and proofs of random members, and aggregate them; takes minutes
    #[command(after_help = "Example:\n  zk-prove halo2 aggregation demo --proofs 4")]
    Demo {
        #[command(flatten)]
        count: Count,
        /// Directory for the keys and the proofs
        #[arg(long, value_name = "DIR", default_value = "aggregation-demo")]
        out: PathBuf,
    },
    /// Create the keys. Without --ptau they are insecure and for development only
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation setup --proofs 4 --ptau final.ptau --out keys"
    )]
    Setup {
        #[command(flatten)]
        count: Count,
        /// Powers of tau: at least 2^19 for two proofs, 2^20 for four, 2^21 for six. A prepared
        /// file is much faster
        #[arg(long, value_name = "FILE")]
        ptau: Option<PathBuf>,
        /// Directory for the keys
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create one member's inner proof, for aggregation
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation member --keys keys --input input.json --out alice"
    )]
    Member {
        /// Directory with the files key.json and powers-11.bin that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Input file, in the format of `zk-prove example-input merkle`; - for standard input
        #[arg(long, value_name = "FILE")]
        input: PathBuf,
        /// Directory for proof.json and public.json
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Aggregate the members' proofs into one; needs none of their witnesses
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation prove --keys keys --out all alice bob"
    )]
    Prove {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Directory for proof.json and public.json
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Directories that `member` wrote
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<PathBuf>,
    },
    /// Verify an aggregate; exit code 1 if it is invalid
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation verify --keys keys \\\n    --proof all/proof.json --public all/public.json"
    )]
    Verify(Claim),
    /// Verify an aggregate with the contract in a local EVM, and print the gas; needs solc
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation call --keys keys \\\n    --proof all/proof.json --public all/public.json"
    )]
    Call(Claim),
    /// Write the verifier contract, in Solidity
    #[command(
        after_help = "Example:\n  zk-prove halo2 aggregation export --keys keys --out Halo2Verifier.sol"
    )]
    Export {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// File to write
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
}

pub(crate) fn run(command: Command) -> Result<Report> {
    match command {
        Command::Demo { count, out } => demo(&count, &out),
        Command::Setup { count, ptau, out } => {
            Ok(keys_created(&setup(&count, ptau.as_deref(), &out)?, &out))
        }
        Command::Member { keys, input, out } => {
            let input = proof::input::read::<Membership>(&files::read_secret_text(&input)?)
                .context("input")?;
            member(&keys, &input.public, &input.private, &out)
        }
        Command::Prove { keys, out, members } => prove(&keys, &members, &out),
        Command::Verify(claim) => verify(&claim, PROTOCOL, describe),
        Command::Call(claim) => {
            let key = Key::load(&claim.keys, PROTOCOL)?;
            let report = call_contract(&claim, PROTOCOL, &aggregation::contract(&key)?)?;
            Ok(report.with_key(key.origin))
        }
        Command::Export { keys, out } => {
            let key = Key::load(&keys, PROTOCOL)?;
            Ok(write(&out, &aggregation::contract(&key)?)?.with_key(key.origin))
        }
    }
}

pub(super) fn describe(proof: &Proof) -> String {
    format!("an aggregate with {} public inputs", proof.public.len())
}

fn setup(count: &Count, ptau: Option<&Path>, out: &Path) -> Result<Key> {
    aggregation::setup(out, ptau, K, count.proofs.into(), &keys::inner_key)
}

fn member(keys: &Path, public: &Public, private: &Private, out: &Path) -> Result<Report> {
    let key = Key::load(keys, PROTOCOL)?;
    let proof = keys::prove_inner(&key.params(keys, K)?, public, private)?;
    proof.write(out, inner::PROTOCOL)?;
    Ok(proved(&key, &proof, out, "ready for `aggregation prove`"))
}

fn prove(keys: &Path, members: &[PathBuf], out: &Path) -> Result<Report> {
    let key = Key::load(keys, PROTOCOL)?;
    let proofs: Vec<_> = members
        .iter()
        .map(|path| Proof::read(path, inner::PROTOCOL))
        .collect::<Result<_>>()
        .context("expected directories that `aggregation member` wrote")?;
    let public: Vec<_> = proofs
        .iter()
        .flat_map(|proof| proof.public.clone())
        .collect();

    let proof = keep_or_prove(&key, PROTOCOL, out, &public, || {
        let inner = keys::inner_key(&key.params(keys, K)?)?;
        aggregation::prove(keys, &inner, &proofs)
    })?;
    Ok(proved(&key, &proof, out, &describe(&proof)))
}

fn demo(count: &Count, out: &Path) -> Result<Report> {
    let keys = out.join("keys");
    setup(count, None, &keys)?;

    let members = (1..=count.proofs).map(|number| out.join(format!("member-{number}")));
    let members: Vec<_> = members.collect();
    for directory in &members {
        if !directory.join("proof.json").exists() {
            eprintln!("{}: proving a random input", directory.display());
            let (public, private) = Membership::example(&mut OsRng);
            member(&keys, &public, &private, directory)?;
        }
    }

    prove(&keys, &members, &out.join("all"))
}
