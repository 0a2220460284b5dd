//! Runs circom's witness generator for the audit.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Instant;

use application::Error;
use ark_bn254::Fr;
use circom::{Calculator, CircomError, Inputs, Limits};
use circuit_audit::Answer;
use proof::r1cs::R1cs;
use zeroize::Zeroizing;

use super::Job;
use crate::error::CliError;
use crate::formats::{read_calculator, read_input_signals};
use crate::progress::Bar;
use crate::{paths, source};

/// Number of steps of the witness generator for one input that the audit tries: a fixed number, and
/// a number for each wire. Unusual inputs can make a program run forever.
const BASE_STEPS: u64 = 200_000_000;
const STEPS_PER_WIRE: u64 = 20_000;

/// Computes the witness for the user's file `input`, with the program beside `r1cs`.
pub(super) fn for_input(
    r1cs: &Path,
    input: &Path,
    job: &Job<'_>,
) -> Result<Zeroizing<Vec<Fr>>, CliError> {
    let calculator = read_calculator(&source::require_wasm(r1cs)?, memory_limit(job))?;
    let inputs = read_input_signals(input)?;

    let _spinner = Bar::spinner("computing the witness");
    let too_late =
        || Error::new("the time limit stopped the witness generator: raise --time-limit");
    let result = run_until(job.deadline, Arc::new(calculator), inputs).ok_or_else(too_late)?;
    result.map_err(error_in(input))
}

/// Returns the limit of `--memory-limit`: an audited circuit often comes from a stranger.
fn memory_limit(job: &Job<'_>) -> Limits {
    Limits {
        memory_bytes: Some(usize::from(job.arguments.memory_limit) << 20),
        steps: None,
    }
}

/// Like [`CliError::file`], but names the option if the generator has reached the memory limit.
fn error_in(path: &Path) -> impl FnOnce(CircomError) -> CliError {
    move |error| match error {
        CircomError::TooLarge(_) => Error::new(format!("{error}: raise --memory-limit")).into(),
        _ => CliError::file(path)(error),
    }
}

/// Returns the witness generator beside `r1cs`, or `None` if there is none or an input has no name.
pub(super) fn program(
    r1cs: &Path,
    circuit: &R1cs,
    names: &BTreeMap<u32, String>,
    job: &Job<'_>,
) -> Result<Option<impl Fn(&[Fr]) -> Answer + use<>>, CliError> {
    let path = source::wasm_path(r1cs);
    if !path.exists() {
        return Ok(None);
    }

    let limits = Limits {
        steps: Some(BASE_STEPS + STEPS_PER_WIRE * u64::from(circuit.wires)),
        ..memory_limit(job)
    };
    let calculator = Calculator::new(&paths::map(&path)?, limits);
    let calculator = calculator.map_err(CliError::file(&path))?;
    calculator.check_memory().map_err(error_in(&path))?;
    let calculator = Arc::new(calculator);

    // The program takes whole arrays, so the wire `main.path[2][0]` belongs to the signal `path`.
    let signal = |wire: u32| {
        let mut name = names.get(&wire)?.strip_prefix("main.")?;
        while let Some((array, _)) = name
            .strip_suffix(']')
            .and_then(|rest| rest.rsplit_once('['))
        {
            name = array;
        }
        Some(name.to_owned())
    };

    // The wires begin with the constant 1, the outputs, the public inputs and the private inputs.
    let inputs = 1 + circuit.public_outputs..=circuit.num_public() + circuit.private_inputs;
    let Some(signals) = inputs.map(signal).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };

    let deadline = job.deadline;
    Ok(Some(move |values: &[Fr]| {
        let mut inputs: BTreeMap<String, Vec<Fr>> = BTreeMap::new();
        for (signal, value) in signals.iter().zip(values) {
            inputs.entry(signal.clone()).or_default().push(*value);
        }
        match run_until(deadline, calculator.clone(), inputs.into_iter().collect()) {
            Some(Ok(wires)) => Answer::Witness(wires.to_vec()),
            Some(Err(error @ (CircomError::Refused { .. } | CircomError::Failed(_)))) => {
                Answer::Refused(error.to_string().replace('\n', "; "))
            }
            _ => Answer::Unknown,
        }
    }))
}

/// Returns `None` if the program has not finished at the deadline. Its thread then ends with the
/// command.
fn run_until(
    deadline: Instant,
    calculator: Arc<Calculator>,
    inputs: Inputs,
) -> Option<Result<Zeroizing<Vec<Fr>>, CircomError>> {
    let (sender, result) = mpsc::channel();
    thread::spawn(move || drop(sender.send(calculator.witness(&inputs))));
    let left = deadline.saturating_duration_since(Instant::now());
    result.recv_timeout(left).ok()
}
