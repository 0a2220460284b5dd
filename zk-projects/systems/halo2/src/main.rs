//! The program that `zk-prove halo2` starts.

mod cli;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use merkle_proof::Membership;
use proof::files::json;
use proof::statement::Statement;
use rand::rngs::OsRng;
use serde_json::json;
use systems_common::demo::Demo;
use systems_common::files;
use systems_common::keys::KeyDirectory;
use systems_common::output::{self, Report, progress, timed};
use systems_common::powers::Powers;
use zk_prove_halo2::contract::{self, Deployed, SIZE_LIMIT};
use zk_prove_halo2::keys::{self, K, Keys, PROTOCOL};
use zk_prove_halo2::layout::Layout;
use zk_prove_halo2::{Proof, picture};

const EXAMPLES: &str = "\
Examples:
  zk-prove halo2 demo
  zk-prove halo2 setup --ptau final.ptau --out keys
  zk-prove example-input merkle |
    zk-prove halo2 prove --keys keys --input - --out proof
  zk-prove halo2 verify --keys keys \\
    --proof proof/proof.json --public proof/public.json

Exit codes: 0 done or accepted, 1 failed or rejected, 2 wrong command line.";

/// Prove and verify Merkle membership with Halo2 (KZG commitments over BN254)
#[derive(Parser)]
#[command(version, bin_name = "zk-prove halo2", after_help = EXAMPLES, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,

    /// Print the result as JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Create the keys. Without --ptau they are insecure and for development only
    #[command(after_help = "Example:\n  zk-prove halo2 setup --ptau final.ptau --out keys")]
    Setup {
        /// Universal reference string: powers of tau of size 2^11 or more, from any ceremony. The
        /// whole file is verified, so a small one is faster
        #[arg(long, value_name = "FILE")]
        ptau: Option<PathBuf>,
        /// Directory for the keys; must not contain keys yet
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create a proof, and verify it before it is written
    #[command(
        after_help = "Example:\n  zk-prove halo2 prove --keys keys --input input.json --out proof"
    )]
    Prove {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Input file, in the format of `zk-prove example-input merkle`; - for standard
        /// input
        #[arg(long, value_name = "FILE")]
        input: PathBuf,
        /// Directory for proof.json and public.json
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify a proof; exit code 1 if it is invalid
    #[command(
        after_help = "Example:\n  zk-prove halo2 verify --keys keys \\\n    --proof proof/proof.json --public proof/public.json"
    )]
    Verify(Claim),
    /// Verify a proof with the contract in a local EVM, and print the gas; needs solc
    #[command(
        after_help = "Example:\n  zk-prove halo2 call --keys keys \\\n    --proof proof/proof.json --public proof/public.json"
    )]
    Call(Claim),
    /// Write the verifier contract, in Solidity
    #[command(after_help = "Example:\n  zk-prove halo2 export --keys keys --out Halo2Verifier.sol")]
    Export {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// File to write
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Draw the circuit layout as an SVG image
    #[command(after_help = "Example:\n  zk-prove halo2 draw --levels 2 --out columns.svg")]
    Draw {
        /// Depth of the Merkle tree, 1 to 16
        #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..=16))]
        levels: u8,
        /// File to write
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Prove a random input, verify the proof in another process and in the contract, and check
    /// that tampered proofs are rejected
    #[command(after_help = "Example:\n  zk-prove halo2 demo")]
    Demo,
    /// Aggregate several membership proofs into one, which a contract verifies
    #[command(subcommand, after_help = "Example:\n  zk-prove halo2 aggregation demo")]
    Aggregation(cli::aggregation::Command),
    /// Aggregate proofs of your own circuit, as the rollup does
    #[command(
        subcommand,
        after_help = "Example:\n  zk-prove halo2 r1cs setup my.r1cs --proofs 2 --out keys"
    )]
    R1cs(cli::r1cs::Command),
    /// Incrementally verifiable computation (IVC): each step's proof verifies the previous one
    #[command(subcommand, after_help = "Example:\n  zk-prove halo2 recursion demo")]
    Recursion(cli::recursion::Command),
}

/// The files of a verification.
#[derive(Args)]
struct Claim {
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR")]
    keys: PathBuf,
    /// Proof, such as proof.json
    #[arg(long, value_name = "FILE")]
    proof: PathBuf,
    /// Public inputs, such as public.json
    #[arg(long, value_name = "FILE")]
    public: PathBuf,
}

impl Claim {
    fn read(&self, protocol: &str) -> Result<Proof> {
        Proof::read_files(&self.proof, &self.public, protocol)
    }
}

fn main() -> ExitCode {
    let Arguments { command, json } = Arguments::parse();
    #[cfg(target_arch = "x86_64")]
    if !(is_x86_feature_detected!("adx") && is_x86_feature_detected!("bmi2")) {
        eprintln!("zk-prove: Halo2 needs the instructions ADX and BMI2: use a newer processor");
        return ExitCode::FAILURE;
    }

    let result = match command {
        Command::Setup { ptau, out } => setup(ptau.as_deref(), &out),
        Command::Prove { keys, input, out } => prove(&keys, &input, &out),
        Command::Verify(claim) => verify(&claim),
        Command::Call(claim) => call(&claim),
        Command::Export { keys, out } => export(&keys, &out),
        Command::Draw { levels, out } => write(&out, &picture::svg(&Layout::new(levels.into()))),
        Command::Demo => demo(json),
        Command::Aggregation(command) => cli::aggregation::run(command),
        Command::R1cs(command) => cli::r1cs::run(command),
        Command::Recursion(command) => cli::recursion::run(command),
    };
    output::finish(result, json)
}

fn setup(ptau: Option<&Path>, out: &Path) -> Result<Report> {
    KeyDirectory::refuse_existing(out)?;
    let powers = Powers::from_file_or_insecure(ptau, K)?;
    progress("computing the keys");
    let keys = Keys::new(&powers)?;
    keys.save(out)?;

    let rows = keys::layout().rows();
    let text = format!(
        "merkle-proof: created keys for {rows} of {} rows in {}\npowers of tau: {}",
        1 << K,
        out.display(),
        powers.describe()
    );
    let json = json!({
        "rows": rows,
        "contributions": powers.contributions,
        "proving_key_bytes": keys.prover()?.key_bytes(),
        "verifying_key_bytes": keys.verifying_key_bytes(),
    });
    Ok(Report::new(text, json).with_key(keys.origin))
}

fn prove(keys: &Path, input: &Path, out: &Path) -> Result<Report> {
    let input =
        proof::input::read::<Membership>(&files::read_secret_text(input)?).context("input")?;

    progress("proving");
    let (keys, loading_ms) = timed(|| Keys::load(keys));
    let keys = keys?;
    let (prover, computing_ms) = timed(|| keys.prover());
    let (proof, proving_ms) = timed(|| prover?.prove(&input.public, &input.private));
    let proof = proof?;

    let public = json::write_public(&Membership::public_inputs(&input.public));
    let written = files::write_proof(out, PROTOCOL, &proof, &public)?;
    let loading_ms = (loading_ms + computing_ms).round();
    Ok(Report::proved(&written, proof.len(), loading_ms, proving_ms).with_key(keys.origin))
}

fn verify(claim: &Claim) -> Result<Report> {
    let proof = claim.read(PROTOCOL)?;
    let keys = Keys::load(&claim.keys)?;

    let (outcome, verifying_ms) = timed(|| keys.verify(&proof.public, &proof.bytes));
    let outcome = outcome.map(|()| format!("verified in {verifying_ms} ms"));
    let report = Report::verdict(&claim.proof, outcome).with("verifying_ms", verifying_ms);
    Ok(report.with_key(keys.origin))
}

fn call(claim: &Claim) -> Result<Report> {
    let keys = Keys::load(&claim.keys)?;
    Ok(call_contract(claim, PROTOCOL, &contract::source(&keys)?)?.with_key(keys.origin))
}

fn call_contract(claim: &Claim, protocol: &str, source: &str) -> Result<Report> {
    let proof = claim.read(protocol)?;
    let calldata = contract::calldata(&proof.public, &proof.bytes);

    progress("compiling the contract");
    let code = contract::compile(contract::compiler()?, source)?;
    let mut contract = Deployed::new(&code)?;
    let bytes = contract.code_bytes();

    let outcome = contract.call(&calldata);
    let gas = outcome.as_ref().ok().copied();
    let outcome =
        outcome.map(|gas| format!("{gas} gas; the contract has {bytes} of {SIZE_LIMIT} bytes"));
    Ok(Report::verdict(&claim.proof, outcome)
        .with("gas", gas)
        .with("contract_bytes", bytes)
        .with("calldata", format!("0x{}", hex::encode(calldata))))
}

fn export(keys: &Path, out: &Path) -> Result<Report> {
    let keys = Keys::load(keys)?;
    Ok(write(out, &contract::source(&keys)?)?.with_key(keys.origin))
}

fn write(path: &Path, content: &str) -> Result<Report> {
    files::write(path, content)?;
    let name = path.to_string_lossy();
    Ok(Report::new(
        format!("wrote {name}"),
        json!({ "file": name }),
    ))
}

fn demo(json: bool) -> Result<Report> {
    let mut demo = Demo::new("halo2", json)?;
    let (public, private) = Membership::example(&mut OsRng);
    let test_only = true;
    let input = proof::input::write::<Membership>(&public, &private, test_only);
    demo.write("input.json", &input)?;
    demo.prove_and_verify("--input input.json")?;

    if let Err(reason) = contract::compiler() {
        eprintln!("The contract is skipped, because {reason}.");
    } else {
        demo.run("call --keys keys --proof proof.json --public public.json")?;
        demo.run_refused("call --keys keys --proof proof.json --public changed-public.json")?;
    }
    Ok(demo.finish())
}
