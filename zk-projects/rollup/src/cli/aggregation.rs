//! One proof for several batches. The separate program `zk-prove-halo2` proves the circuit of each
//! batch, and then proves that it has verified these proofs. `Aggregator.sol` checks the result.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fmt, fs};

use alloy_primitives::{Address, Bytes};
use alloy_sol_types::SolCall;
use application::{
    Blueprint, DeployArgs, Error, Plan, Profile, Report, Result, create_private_directory,
    find_program,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use proof::circuit::{constraints, witness};
use proof::files::r1cs::{self, Labels};
use proof::files::{json, wtns};
use proof::key::Origin;
use proof::statement::Statement;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use smart_contracts::abi::Aggregator::settleCall;
use smart_contracts::evm::{Block, Evm};
use smart_contracts::sources::Creation;
use smart_contracts::words::word;

use super::NAME;
use crate::Batch;
use crate::ledger::Ledger;
use crate::settlement::BATCH_SIZE;
use crate::statement::Steps;

/// Name of the contract `Aggregator.sol` in the rollup's deployment.
pub(super) const AGGREGATOR: &str = "rollup-aggregator";
/// Name of the verifier's deployment, of its contract, and of its keys.
const VERIFIER: &str = "rollup-halo2";

/// The public parameters of a rollup whose batches share a proof.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Aggregation {
    /// Maximum number of batches for one proof.
    pub(super) batches: usize,
    pub(super) verifier: Address,
}

impl Aggregation {
    /// Checks that the deployed verifier is the one for this program's circuit and these powers of
    /// tau. The setup of Halo2 has no secret of its own, so anyone can repeat it.
    pub(super) fn check_verifier(self, profile: &Profile, ptau: &Path) -> Result<()> {
        let deployed = profile.latest()?.code(self.verifier)?;

        let keys = tempfile::tempdir()?;
        let expected = Verifier {
            batches: self.batches,
            ptau: Some(ptau.to_owned()),
            keys: keys.path().to_owned(),
        };
        if deployed == expected.create_keys()?.deployed_code()? {
            return Ok(());
        }

        Err(Error::new(format_args!(
            "the verifier {} has other code than {} gives, and could accept forged proofs: do not use this rollup, or check that the deployer has the same powers of tau and the same versions of zk-prove and solc",
            self.verifier,
            ptau.display()
        )))
    }
}

/// The verifier of the aggregates. It has its own deployment, because one transaction is too small
/// for it and the rollup (EIP-3860).
#[derive(Serialize, Deserialize)]
pub(super) struct Verifier {
    batches: usize,
    ptau: Option<PathBuf>,
    #[serde(skip)]
    keys: PathBuf,
}

/// The result of `zk-prove halo2 r1cs setup`.
#[derive(Deserialize)]
struct Setup {
    creation_code: Bytes,
}

impl Setup {
    /// Returns the code that the creation code leaves on a chain.
    fn deployed_code(&self) -> Result<Bytes> {
        let block = Block {
            number: 1,
            timestamp: 1,
        };
        let mut chain = Evm::new(chain::Network::LOCAL.0, block);
        let contract = chain
            .deploy(Address::ZERO, &self.creation_code, &[])?
            .created;
        Ok(chain.code(contract))
    }
}

impl Verifier {
    pub(super) fn new(profile: &Profile, batches: usize, ptau: Option<PathBuf>) -> Self {
        Self {
            batches,
            ptau,
            keys: profile.reader().keys_path(VERIFIER),
        }
    }

    /// Creates the keys, and deploys the verifier. There are no parameters if `options` only asks
    /// for the cost.
    pub(super) fn deploy(
        &self,
        profile: &mut Profile,
        options: &DeployArgs,
    ) -> Result<(Report, Option<Aggregation>)> {
        if profile.has_deployment(NAME) && !profile.has_deployment(VERIFIER) {
            return Err(Error::new(
                "the directory already has another rollup: choose a new --dir",
            ));
        }

        let options = DeployArgs {
            out: None,
            ..options.clone()
        };
        let report = profile.deploy(VERIFIER, self, &options)?;
        if !profile.has_deployment(VERIFIER) {
            return Ok((report, None));
        }

        let deployment = profile.deployment::<Self>(VERIFIER)?;
        let aggregation = Aggregation {
            batches: self.batches,
            verifier: deployment.contract(VERIFIER).address,
        };
        Ok((report, Some(aggregation)))
    }

    fn origin(&self) -> Origin {
        match self.ptau {
            Some(_) => Origin::Ceremony,
            None => Origin::Insecure,
        }
    }

    fn create_keys(&self) -> Result<Setup> {
        let (public, private) = Batch::<BATCH_SIZE>::example(&mut OsRng);
        let circuit = constraints::<Batch<BATCH_SIZE>>(&public, &private)?;
        let file = tempfile::NamedTempFile::new()?;
        let mut bytes = Vec::new();
        r1cs::write(&circuit, &Labels::identity(&circuit), &mut bytes)?;
        fs::write(&file, bytes)?;

        create_private_directory(&self.keys)?;
        let mut command = halo2("setup", &self.keys)?;
        command.arg(file.path());
        command.args(["--proofs", &self.batches.to_string()]);
        if let Some(ptau) = &self.ptau {
            command.arg("--ptau").arg(ptau);
        }
        result_of(command)
    }
}

impl fmt::Display for Verifier {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let batches = self.batches;
        write!(
            out,
            "the verifier for {batches} batches; the rollup needs a second transaction"
        )
    }
}

impl Blueprint for Verifier {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = true;
    const IS_SHARED: bool = false;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        plan.note_origin(self.origin()).map_err(|_| {
            Error::new("a development key is refused on this chain: pass --ptau, or --allow-insecure-keys for a test")
        })?;
        let setup = self.create_keys()?;
        let creation = Creation::without_source(setup.creation_code.into());
        plan.create(VERIFIER, creation).map(drop)
    }
}

/// The operator's prover of aggregates.
pub(super) struct AggregateProver {
    /// Number of proofs in an aggregate.
    pub(super) capacity: usize,
    keys: PathBuf,
}

impl AggregateProver {
    pub(super) fn new(profile: &Profile, aggregation: Aggregation) -> Result<Self> {
        let keys = profile.reader().keys_path(VERIFIER);
        if !keys.exists() {
            return Err(Error::file(&keys)(
                "the keys are missing: copy this folder from the --dir of `deploy`",
            ));
        }

        // Report a missing program now, and not at the first batch.
        program()?;
        Ok(Self {
            capacity: aggregation.batches,
            keys,
        })
    }

    /// Proves the batches that follow `ledger`, and returns the call that submits them.
    pub(super) fn prove(&self, ledger: &Ledger, batches: &[Steps]) -> Result<settleCall> {
        // Copies fill the aggregate. They are neither proved again nor submitted.
        let filled = Vec::from_iter(batches.iter().cycle().take(self.capacity));
        let inputs = Vec::from_iter(filled.iter().flat_map(|batch| batch.public().to_vec()));
        let calls = ledger.submit_calls(batches);
        Ok(settleCall {
            rollup: ledger.contract,
            proof: self.aggregate(&filled, &inputs)?,
            publicInputs: inputs.into_iter().map(word).collect(),
            calls: calls.iter().map(|call| call.abi_encode().into()).collect(),
        })
    }

    fn aggregate(&self, batches: &[&Steps], inputs: &[Fr]) -> Result<Bytes> {
        #[derive(Deserialize)]
        struct ProofFile {
            proof: Bytes,
        }

        // Finished proofs stay in `out`, so that a restarted operator continues with them.
        let out = self.keys.join("latest");
        let witnesses = tempfile::tempdir()?;
        let proof = out.join("proof.json");
        let earlier = fs::read_to_string(out.join("public.json"));
        if proof.exists() && earlier.ok() != Some(json::write_public(inputs)) {
            fs::remove_file(&proof).map_err(Error::file(&proof))?;
        }

        let mut command = halo2("prove", &out)?;
        command.arg("--keys").arg(&self.keys);
        for (index, batch) in batches.iter().enumerate() {
            let path = witnesses.path().join(format!("{index}.wtns"));
            let values = witness::<Batch<BATCH_SIZE>>(&batch.public(), batch)?;
            let mut bytes = Vec::new();
            wtns::write(&values, &mut bytes)?;
            fs::write(&path, bytes)?;
            command.arg(path);
        }

        result_of::<serde::de::IgnoredAny>(command)?;
        let file: ProofFile = serde_json::from_slice(&fs::read(proof)?)?;
        Ok(file.proof)
    }
}

fn program() -> Result<PathBuf> {
    find_program("zk-prove-halo2").ok_or_else(|| {
        Error::new(
            "the program zk-prove-halo2 is missing: run `cargo xtask install` in the repository",
        )
    })
}

fn halo2(verb: &str, out: &Path) -> Result<Command> {
    let mut command = Command::new(program()?);
    command.args(["r1cs", verb, "--json", "--out"]).arg(out);
    Ok(command)
}

/// Runs `zk-prove-halo2`, which prints its own progress and errors.
fn result_of<T: DeserializeOwned>(mut command: Command) -> Result<T> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(Error::new(format_args!(
            "zk-prove-halo2 has failed ({})",
            output.status
        )));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
