//! The program that `zk-prove fold` starts.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow};
use ark_bn254::Fr;
use ark_ff::UniformRand;
use clap::{Parser, Subcommand};
use gadgets::merkle::Tree;
use merkle_proof::statement::TREE;
use proof::files::json::read_document;
use rand::Rng;
use rand::rngs::OsRng;
use serde_json::json;
use systems_common::demo::Demo;
use systems_common::files;
use systems_common::keys::KeyDirectory;
use systems_common::output::{self, Report, timed};
use systems_common::powers::Powers;
use zk_prove_fold::claim::Claim;
use zk_prove_fold::keys::{Keys, POWER, PROTOCOL};

const EXAMPLES: &str = "\
Examples:
  zk-prove fold demo --leaves 10
  zk-prove fold setup --ptau final.ptau --out keys
  zk-prove fold prove --keys keys --tree old.txt --leaves new.txt --out proof
  zk-prove fold verify --keys keys --proof proof/proof.json --public proof/public.json

Exit codes: 0 done or accepted, 1 failed or refused, 2 wrong command line.";

/// Proves with Nova that a list of new leaves leads from one Merkle root to another. The proof has
/// 12 kB for any number of leaves.
#[derive(Parser)]
#[command(version, bin_name = "zk-prove fold", after_help = EXAMPLES, arg_required_else_help = true)]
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
    #[command(after_help = "Example:\n  zk-prove fold setup --ptau final.ptau --out keys")]
    Setup {
        /// Powers of tau of size 2^15 or more, from any ceremony. The whole file is verified, so a
        /// small one is faster
        #[arg(long, value_name = "FILE")]
        ptau: Option<PathBuf>,
        /// Directory for the keys; must not contain keys yet
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Create one proof for all new leaves, and verify it before it is written
    #[command(
        after_help = "Example:\n  zk-prove fold prove --keys keys --tree old.txt --leaves new.txt --out proof"
    )]
    Prove {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Leaves that are already in the tree, one number per line. Default: an empty tree
        #[arg(long, value_name = "FILE")]
        tree: Option<PathBuf>,
        /// New leaves, one number per line, as for `zk-prove merkle add`
        #[arg(long, value_name = "FILE")]
        leaves: PathBuf,
        /// Directory for proof.json and public.json
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify a proof without the tree; exit code 1 if it is invalid
    ///
    /// Compare the first root and the size that this command prints with those of the tree that you
    /// trust.
    #[command(
        after_help = "Example:\n  zk-prove fold verify --keys keys --proof proof/proof.json --public proof/public.json"
    )]
    Verify {
        /// Directory that `setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Proof, such as proof.json
        #[arg(long, value_name = "FILE")]
        proof: PathBuf,
        /// Both roots, the old size and the new leaves, such as public.json
        #[arg(long, value_name = "FILE")]
        public: PathBuf,
    },
    /// Append random leaves to a random tree, verify the proof in another process, and try changed
    /// proofs
    #[command(after_help = "Example:\n  zk-prove fold demo --leaves 100")]
    Demo {
        /// Number of new leaves
        #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
        leaves: u32,
    },
}

fn main() -> ExitCode {
    let Arguments { command, json } = Arguments::parse();
    let result = match command {
        Command::Setup { ptau, out } => setup(ptau.as_deref(), &out),
        Command::Prove {
            keys,
            tree,
            leaves,
            out,
        } => prove(&keys, tree.as_deref(), &leaves, &out),
        Command::Verify {
            keys,
            proof,
            public,
        } => verify(&keys, &proof, &public),
        Command::Demo { leaves } => demo(leaves, json),
    };
    output::finish(result, json)
}

/// Runs `work` and discards its standard output. halo2curves 0.9 prints `true` and `false` when it
/// checks a point of G2.
fn silently<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let original = rustix::io::dup(io::stdout())?;
    rustix::stdio::dup2_stdout(File::options().write(true).open("/dev/null")?)?;
    let result = work();
    io::stdout().flush()?;
    rustix::stdio::dup2_stdout(original)?;
    result
}

fn read_leaves(path: &Path) -> Result<Vec<Fr>> {
    proof::field_text::parse_lines(&String::from_utf8_lossy(&files::read(path)?))
        .map_err(|error| anyhow!("{}: {error}", path.display()))
}

fn setup(ptau: Option<&Path>, out: &Path) -> Result<Report> {
    KeyDirectory::refuse_existing(out)?;
    let powers = Powers::from_file_or_insecure(ptau, POWER)?;
    let keys = silently(|| Keys::new(&powers))?;
    keys.save(out)?;
    let ((own, all), (proving, verifying)) = (keys.constraints(), keys.sizes()?);
    let text = format!(
        "created keys in {}; a step has {own} constraints, {all} with those of Nova\npowers of tau: {}",
        out.display(),
        powers.describe()
    );
    let json = json!({
        "constraints": all,
        "contributions": powers.contributions,
        "proving_key_bytes": proving,
        "verifying_key_bytes": verifying,
    });
    Ok(Report::new(text, json).with_key(keys.origin))
}

fn prove(keys: &Path, old: Option<&Path>, new: &Path, out: &Path) -> Result<Report> {
    let mut tree = Tree::new(TREE);
    tree.append(&old.map(read_leaves).transpose()?.unwrap_or_default())?;
    let claim = Claim::new(&tree, read_leaves(new)?).with_context(|| new.display().to_string())?;
    let (keys, loading_ms) = timed(|| silently(|| Keys::load(keys)));
    let keys = keys?;
    let (proof, proving_ms) = timed(|| keys.prove(tree, &claim));
    let proof = proof?;
    let public = serde_json::to_string_pretty(&claim)?;
    let written = files::write_proof(out, PROTOCOL, &proof, &public)?;
    Ok(Report::proved(&written, proof.len(), loading_ms, proving_ms).with_key(keys.origin))
}

fn verify(keys: &Path, proof: &Path, public: &Path) -> Result<Report> {
    let bytes = files::read_proof(proof, PROTOCOL)?;
    let claim: Claim = read_document("public", &files::read(public)?)
        .map_err(|error| anyhow!("{}: {error}", public.display()))?;
    let keys = silently(|| Keys::load(keys))?;
    let (outcome, verifying_ms) = timed(|| keys.verify(&claim, &bytes));
    let report = match outcome {
        Ok(()) => {
            let (from, to, size) = (claim.from, claim.to, claim.size);
            let new_size = claim.last_state().size;
            let text = format!(
                "verified in {verifying_ms} ms\nfrom root {from}, size {size}\nto root   {to}, size {new_size}"
            );
            Report::verdict(proof, Ok(text))
                .with("from", json!({ "root": from.to_string(), "size": size }))
                .with("to", json!({ "root": to.to_string(), "size": new_size }))
        }
        Err(reason) => Report::verdict(proof, Err(reason)),
    };
    let report = report.with("verifying_ms", verifying_ms);
    Ok(report.with_key(keys.origin))
}

fn demo(leaves: u32, json: bool) -> Result<Report> {
    let random_leaves = |count: u32| -> String {
        let line = |_| Fr::rand(&mut OsRng).to_string() + "\n";
        (0..count).map(line).collect()
    };
    let mut demo = Demo::new("fold", json)?;
    demo.write("old.txt", &random_leaves(OsRng.gen_range(0..100)))?;
    demo.write("new.txt", &random_leaves(leaves))?;
    demo.prove_and_verify("--tree old.txt --leaves new.txt")?;
    Ok(demo.finish())
}
