//! `rollup fold`: one proof for all batches. The separate program `zk-prove-fold` creates and
//! verifies it.

use std::fmt;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use application::{Error, Report, Result, StoreArgs, find_program};
use chain::Snapshot;
use clap::Args;
use command_line::print_to_stderr;
use proof::files::r1cs::{self, Labels};
use proof::files::wtns;
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;

use super::deployment::Deployed;
use super::{NAME, show};
use crate::folding;
use crate::ledger::Ledger;
use crate::operator::Store;

/// Gas of a transaction that only verifies a proof with three inputs, from
/// `smart-contracts/tests/golden/gas.txt`.
const GROTH16_GAS: u64 = 227_753;
/// Gas of a Poseidon hash of four numbers, from the same file.
const HASH_GAS: u64 = 26_031;
/// Gas of the Halo2 verifier in `docs/benchmarks-systems.md`. Nova has no verifier contract, so
/// this figure stands in for one.
const FOLDED_GAS: u64 = 385_372;

#[derive(Debug, Args)]
pub(super) struct Fold {
    #[command(flatten)]
    place: StoreArgs,
    /// Directory for proof.json, public.json and costs.html
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Do not prove: check the proof in --out against the chain's current data. This needs no
    /// store
    #[arg(long)]
    verify: bool,
    /// Powers of tau of size 2^15 or more; prover and verifier must pass the same file. Without
    /// it, an insecure key in --dir is used
    #[arg(long, value_name = "FILE")]
    ptau: Option<PathBuf>,
}

#[derive(Serialize)]
struct Folded {
    batches: usize,
    operations: usize,
    /// The gas that all batches have cost.
    gas: u64,
    /// The estimated gas with one folded proof instead.
    folded_gas: u64,
    /// The result of the prover; `None` with `--verify`.
    proof: Option<Value>,
    verdict: Value,
    /// True if the key does not come from `--ptau`.
    insecure: bool,
}

impl fmt::Display for Folded {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            batches,
            operations,
            gas,
            folded_gas,
            ..
        } = self;
        let verifying = &self.verdict["verifying_ms"];
        writeln!(
            out,
            "One proof covers all {batches} batches with their {operations} operations. It matches the chain; without loading the key, this check took {verifying} ms."
        )?;
        if let Some(proof) = &self.proof {
            writeln!(
                out,
                "It has {} bytes, and took {} ms.",
                proof["proof_bytes"], proof["proving_ms"]
            )?;
        }
        writeln!(
            out,
            "The batches have cost {gas} gas. With one folded proof, the estimate is {folded_gas}."
        )?;
        if self.insecure {
            writeln!(
                out,
                "WARNING: this is an insecure development key. The person who created it can forge proofs."
            )?;
        }
        Ok(())
    }
}

impl Fold {
    pub(super) fn run(&self) -> Result<Report> {
        // Read all data first, so that other commands can run while the proof is created.
        let (chain, ledger) = Deployed::new(self.place.reader()?)?.read()?;
        let profile = self.place.open()?;
        let (keys, store) = (
            profile.reader().keys_path("rollup-fold"),
            profile.store_handle(NAME),
        );
        if !self.verify && !store.was_used() {
            return Err(Error::new(
                "only the operator has the signatures for this proof: pass its --dir, or check its proof with --verify",
            ));
        }
        let transfers = (!self.verify)
            .then(|| store.with(|engine| Ok(Store::new(engine, &ledger).transfers()?)))
            .transpose()?;
        let costs = Costs::of(&chain, &ledger)?;
        drop(profile);
        if costs.operations == 0 {
            return Err(Error::new("the rollup has no batch yet"));
        }
        let mut folder = Folder::new(keys)?;
        if self.ptau.is_some() {
            folder.keys = folder.scratch.path().join("keys");
        }
        if !folder.keys.join("manifest.json").exists() {
            if self.verify && self.ptau.is_none() {
                return Err(Error::new(
                    "this directory has no key for folding: pass the prover's powers of tau with --ptau",
                ));
            }
            print_to_stderr("Creating the key for folding ...");
            let mut setup = folder.command("setup");
            setup.arg("--out").arg(&folder.keys).args(
                self.ptau
                    .iter()
                    .flat_map(|path| ["--ptau".as_ref(), path.as_os_str()]),
            );
            result_of(setup.spawn()?)?;
        }
        let proof = transfers
            .map(|transfers| folder.prove(folding::witnesses(&ledger, transfers), &self.out));
        let proof = proof.transpose()?;
        let verdict = folder.verify(&ledger, &self.out)?;
        if !self.verify {
            // Never write to an existing file: it could be a link to another one.
            let page = self.out.join("costs.html");
            let _ = fs::remove_file(&page);
            let written = fs::File::create_new(&page)
                .and_then(|mut file| file.write_all(costs.to_string().as_bytes()));
            written.map_err(Error::file(&page))?;
        }
        Report::new(&Folded {
            batches: costs.batches,
            operations: costs.operations,
            gas: costs.gas,
            folded_gas: costs.folded_parts().iter().sum(),
            proof,
            verdict,
            insecure: self.ptau.is_none(),
        })
    }
}

/// The program `zk-prove-fold`, with the circuit of a step.
struct Folder {
    program: PathBuf,
    keys: PathBuf,
    scratch: TempDir,
}

impl Folder {
    fn new(keys: PathBuf) -> Result<Self> {
        let missing = "the program zk-prove-fold is missing: run `cargo build --release -p zk-prove-fold` in the repository";
        let program = find_program("zk-prove-fold").ok_or_else(|| Error::new(missing))?;
        let (scratch, step, mut bytes) =
            (tempfile::tempdir()?, folding::constraints()?, Vec::new());
        r1cs::write(&step, &Labels::identity(&step), &mut bytes)?;
        fs::write(scratch.path().join("step.r1cs"), bytes)?;
        Ok(Self {
            program,
            keys,
            scratch,
        })
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args([verb, "--json", "--r1cs"])
            .arg(self.scratch.path().join("step.r1cs"));
        command.stdout(Stdio::piped());
        command
    }

    fn prove(
        &self,
        witnesses: impl Iterator<Item = std::result::Result<Vec<ark_bn254::Fr>, folding::HistoryError>>,
        out: &Path,
    ) -> Result<Value> {
        print_to_stderr("Folding. Each operation takes about half a second ...");
        let mut command = self.command("prove");
        command.arg("--keys").arg(&self.keys).arg("--out").arg(out);
        let mut child = command.stdin(Stdio::piped()).spawn()?;
        for wires in witnesses {
            let mut bytes = Vec::new();
            match wires {
                Ok(wires) => wtns::write(&wires, &mut bytes)?,
                Err(error) => {
                    // Otherwise the program would prove the steps that it has got.
                    child.kill().and_then(|()| child.wait())?;
                    return Err(error.into());
                }
            }
            // If the program has stopped, it has printed the reason.
            if child
                .stdin
                .as_mut()
                .is_none_or(|input| input.write_all(&bytes).is_err())
            {
                break;
            }
        }
        result_of(child)
    }

    /// Verifies the proof in `directory` for the statement that the chain gives. Ignores the
    /// prover's `public.json`.
    fn verify(&self, ledger: &Ledger, directory: &Path) -> Result<Value> {
        let public = self.scratch.path().join("public.json");
        fs::write(&public, serde_json::to_vec(&folding::statement(ledger))?)?;
        let mut command = self.command("verify");
        command
            .arg("--keys")
            .arg(&self.keys)
            .arg("--public")
            .arg(public);
        result_of(
            command
                .arg("--proof")
                .arg(directory.join("proof.json"))
                .spawn()?,
        )
    }
}

/// Waits for `zk-prove-fold`, and returns its result.
fn result_of(child: std::process::Child) -> Result<Value> {
    let output = child.wait_with_output()?;
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    match result["reason"].as_str() {
        _ if output.status.success() => Ok(result),
        Some(reason) => Err(Error::new(format_args!(
            "the proof does not match the chain, which may have newer batches: {reason}"
        ))),
        None => Err(Error::new("zk-prove-fold has failed")),
    }
}

/// The gas of all batches. It is displayed as a web page.
#[derive(askama::Template)]
#[template(path = "costs.html")]
struct Costs {
    batches: usize,
    operations: usize,
    gas: u64,
}

impl Costs {
    fn of(chain: &Snapshot, ledger: &Ledger) -> Result<Self> {
        Ok(Self {
            batches: ledger.batches.len(),
            operations: ledger.operations().count(),
            gas: show::batch_gas(chain, ledger)?.iter().sum(),
        })
    }

    /// Returns the gas for proofs, and for data and storage.
    fn parts(&self) -> [u64; 2] {
        let proofs = self.gas.min(GROTH16_GAS * self.batches as u64);
        [proofs, self.gas - proofs]
    }

    /// Returns the estimated gas for one folded proof, for data and storage, and for the digest of
    /// the operations.
    fn folded_parts(&self) -> [u64; 3] {
        [
            FOLDED_GAS,
            self.parts()[1],
            HASH_GAS * self.operations as u64,
        ]
    }
}
