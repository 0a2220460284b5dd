//! `zk-prove halo2 recursion`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Subcommand;
use systems_common::output::Report;
use zk_prove_halo2::Proof;
use zk_prove_halo2::outer::Key;
use zk_prove_halo2::recursion::{self, PROTOCOL, SHAPE, STATE};

use super::{keep_or_prove, keys_created, proved, verify};
use crate::Claim;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create insecure keys, and prove two steps; takes minutes
    #[command(after_help = "Example:\n  zk-prove halo2 recursion demo --out ledger")]
    Demo {
        /// Directory for the keys and the proofs
        #[arg(long, value_name = "DIR", default_value = "recursion-demo")]
        out: PathBuf,
    },
    /// Create the keys. Without --ptau they are insecure and for development only
    #[command(
        after_help = "Example:\n  zk-prove halo2 recursion setup --ptau final.ptau --out keys"
    )]
    Setup {
        /// Powers of tau of size 2^19 or more. A prepared file is much faster
        #[arg(long, value_name = "FILE")]
        ptau: Option<PathBuf>,
        /// Directory for the keys
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Add amounts to a ledger, with one recursive proof per amount
    #[command(
        after_help = "Example:\n  zk-prove halo2 recursion prove --keys keys --out ledger 5 7 30"
    )]
    Prove {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Continue after this proof, such as ledger/step-3, instead of the empty ledger
        #[arg(long, value_name = "DIR")]
        previous: Option<PathBuf>,
        /// The proof of step N is written to DIR/step-N
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Unsigned 64-bit integers
        #[arg(required = true, value_name = "AMOUNT")]
        amounts: Vec<u64>,
    },
    /// Verify the last proof, which covers all steps; exit code 1 if it is invalid
    #[command(
        after_help = "Example:\n  zk-prove halo2 recursion verify --keys keys \\\n    --proof ledger/step-3/proof.json --public ledger/step-3/public.json"
    )]
    Verify(Claim),
}

pub(crate) fn run(command: Command) -> Result<Report> {
    if !matches!(command, Command::Verify(_)) {
        SHAPE.announce();
    }
    match command {
        Command::Demo { out } => {
            let keys = out.join("keys");
            recursion::setup(&keys, None)?;
            prove(&keys, None, &out, &[5, 7])
        }
        Command::Setup { ptau, out } => {
            let key = recursion::setup(&out, ptau.as_deref())?;
            Ok(keys_created(&key, &out))
        }
        Command::Prove {
            keys,
            previous,
            out,
            amounts,
        } => prove(&keys, previous.as_deref(), &out, &amounts),
        Command::Verify(claim) => verify(&claim, PROTOCOL, describe),
    }
}

fn describe(proof: &Proof) -> String {
    let steps = proof.public[0];
    let total = proof.public[1];
    format!("the total after step {steps} is {total}")
}

fn prove(keys: &Path, previous: Option<&Path>, out: &Path, amounts: &[u64]) -> Result<Report> {
    let key = Key::load(keys, PROTOCOL)?;
    let mut last = previous
        .map(|path| Proof::read(path, PROTOCOL))
        .transpose()?;
    let mut state = vec![0.into(); STATE];
    if let Some(proof) = &last {
        key.verify(proof).context("the previous proof is refused")?;
        state.clone_from(&proof.public);
    }

    let mut directory = PathBuf::new();
    for &amount in amounts {
        state = recursion::next(&state, amount);
        let step = state[0];
        eprintln!("step {step}: adding {amount}");

        directory = out.join(format!("step-{step}"));
        let prove = || recursion::prove(keys, last.as_ref(), amount);
        last = Some(keep_or_prove(&key, PROTOCOL, &directory, &state, prove)?);
    }

    let last = last.context("pass at least one amount")?;
    Ok(proved(&key, &last, &directory, &describe(&last)))
}
