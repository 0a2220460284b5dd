//! `demo`: runs applications, or the user's own circuit, on a temporary built-in chain.

use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use application::{CheckedKeyCache, Profile, milliseconds};
use curves::{Curve, Fr, with_curve};
use proof::key::{Origin, VerifyingKey};
use proof::prove::Backend;
use proof::solidity;
use proof::verify::Proof;
use serde_json::json;
use smart_contracts::evm::{Block, Evm};
use smart_contracts::verifier::creation_code;
use zk_program::KeyDirectory;

use crate::applications::{self, Entry};
use crate::commands::CommandStatus;
use crate::error::CliError;
use crate::output::{self, Output};
use crate::paths;
use crate::progress::Bar;
use crate::source::Source;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  zk-prove demo\n  zk-prove demo mixer\n  zk-prove demo capstone"
)]
pub(crate) struct Demo {
    /// One application, `capstone` for the rollup with recursive proofs, or with --input a
    /// circuit. Default: all applications
    name: Option<String>,
    /// Inputs as for `prove`: prove the circuit with a temporary key, and call its verifier
    /// contract
    #[arg(long, value_name = "FILE", requires = "name")]
    input: Option<PathBuf>,
    /// For `capstone`: create new keys and proofs instead of the stored ones. Takes minutes and 3
    /// GB of memory, and needs zk-prove-halo2 and solc
    #[arg(long, conflicts_with = "input")]
    fresh: bool,
}

pub(crate) fn run(demo: &Demo, output: Output) -> Result<CommandStatus, CliError> {
    if demo.name.as_deref() == Some("capstone") && demo.input.is_none() {
        return output.finish(rollup::cli::capstone::run(demo.fresh)?);
    }
    if demo.fresh {
        return Err(CliError::Misuse(
            "--fresh is only for `demo capstone`: the other demos always create new proofs",
        ));
    }

    let Some(name) = &demo.name else {
        return run_applications(applications::APPLICATIONS, output);
    };

    match (&demo.input, applications::find(name)) {
        (Some(input), _) => run_circuit(name.as_ref(), input, output),
        (None, Some(entry)) => run_applications(std::slice::from_ref(entry), output),
        (None, None) => Err(CliError::Misuse(
            "unknown application: see `zk-prove --help`. For a circuit, pass --input",
        )),
    }
}

/// Runs demos, and prints each story when it ends. Among several, skips one that lacks a program.
pub(crate) fn run_applications(
    entries: &[Entry],
    output: Output,
) -> Result<CommandStatus, CliError> {
    let directory = paths::temporary_directory()?;
    let mut rows = Vec::new();
    for Entry { application, .. } in entries {
        let (story, mut row) = match application.check_demo() {
            Err(missing) if entries.len() > 1 => (
                format!("  Skipped   {missing}\n"),
                json!({ "skipped": missing.to_string() }),
            ),
            _ => {
                let _spinner = Bar::spinner("running the next demo");
                let mut profile = Profile::open(directory.path(), CheckedKeyCache::disabled())?;
                let report = application.demo(&mut profile, directory.path())?;
                (report.to_string(), json!(report))
            }
        };

        let command = application.command();
        let name = command.get_name();
        let about = command.get_about().unwrap_or_default();
        if !output.json {
            output::text(&format!("{name}: {about}\n{story}\n"))?;
        }
        row["application"] = name.into();
        rows.push(row);
    }

    let end = "The chain and the keys were temporary. `zk-prove NAME --help` has more examples.";
    output.report(end, &rows.into())
}

fn run_circuit(name: &Path, input: &Path, output: Output) -> Result<CommandStatus, CliError> {
    let source = Source::open(name)?;
    with_curve!(source.curve(), E => prove_and_verify::<E>(source, input, output))
}

fn prove_and_verify<E: Curve>(
    source: Source,
    input: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let program = source.program::<E>()?;
    let input = paths::read_private(input)?;
    let directory = paths::temporary_directory()?;
    let keys = KeyDirectory::new(directory.path());

    let spinner = Bar::spinner("creating the key and the proof");
    keys.create_insecure(program.circuit().expect("a source has its circuit"))?;
    let proved = keys.prove(
        &*program,
        &input,
        Backend::Keyproof,
        &CheckedKeyCache::disabled(),
    )?;
    let (verifier, _) = keys.load_verifier_for(None)?;
    let (gas, _) = call_verifier(verifier.key(), &proved.proof, &proved.public)?;
    drop(spinner);

    let time = milliseconds(proved.proving);
    output.report(
        &format!("Proved in {time} ms. The verifier contract accepted the proof for {gas} gas."),
        &json!({ "proving_ms": time, "gas": gas }),
    )
}

/// Verifies a proof in a new contract. Returns the gas of the call, and the size of the contract in
/// bytes.
pub(crate) fn call_verifier<E: Curve>(
    key: &VerifyingKey<E>,
    proof: &Proof<E>,
    public: &[Fr<E>],
) -> application::Result<(u64, usize)> {
    let sender = Address::repeat_byte(1);
    let block = Block {
        number: 1,
        timestamp: 1,
    };
    let chain_id = 1;
    let mut chain = Evm::new(chain_id, block);
    let code = creation_code(key, Origin::Insecure)?;
    let contract = chain.deploy(sender, &code, &[])?.created;

    let calldata = solidity::calldata(proof, public).into();
    let gas = chain.send(sender, contract, U256::ZERO, calldata)?.gas;
    Ok((gas, chain.code(contract).len()))
}
