//! Witness generation for Circom circuits without Node.js: runs the WebAssembly witness generator
//! that circom 2 emits with the R1CS.
//!
//! An interpreter (`wasmi`) runs the generator with the calling convention of the JavaScript
//! wrapper that circom emits. The generator is patched first, so that native code does its field
//! arithmetic.
//!
//! Before the generator runs, the crate checks that each input signal is present once and has as
//! many values as the circuit declares. The generator is sandboxed: it has no access
//! to files or the network, and [`Limits`] can bound its steps and memory. The output of circom's
//! `log()` may be secret, so it is dropped unless the caller asks for it. The memory is zeroised
//! afterwards.
//!
//! The crate does not check that the witness satisfies the constraints: the prover does that by
//! verifying its own proof. It accepts generators from circom 2.0.0 to 2.3.0, and rejects those of
//! circom 1.
//!
//! The calls for an input `{"a": "3"}`:
//!
//! ```text
//! init(0)
//! getInputSignalSize(hash of "a")         how many values
//! writeSharedRWMemory(j, word j of 3)     for its eight words
//! setInputSignal(hash of "a", 0)          the last input starts the computation
//! getWitness(i)                           for each wire; its value is then in the shared memory
//! ```
//!
//! A name is passed as its 64-bit FNV-1a hash, in two halves.

mod element;
mod host;
mod input;
mod instance;
mod names;
mod native;
mod patch;
mod sizes;

use std::fmt;
use std::sync::Arc;

use ark_ff::BigInt;
use curves::{Curve, CurveName, Fr, ScalarField};
use wasmi::{Engine, Module, TrapCode};
use zeroize::Zeroizing;
use zk_program::{Circuit, Program, WitnessError};

pub use self::input::{Inputs, read_inputs, read_inputs_for};
pub use self::names::template_names;

use self::element::ELEMENT_BYTES;
use self::instance::Run;
use self::native::Initializer;
use self::patch::{Constants, Patched, WireTable};
use self::sizes::{InputSizes, halves_of_hash};

/// Number of 32-bit words in a field element.
const WORDS: usize = 8;
/// Size of a page of WebAssembly's memory.
const PAGE_BYTES: u64 = 1 << 16;
/// Largest number of nested calls in a witness generator.
const MAX_CALL_DEPTH: usize = 100_000;
/// Largest size of the local variables of these calls.
const MAX_STACK_BYTES: usize = 64 << 20;

/// A function that receives each line that a circuit writes with `log()`.
pub type Log = fn(&str);

/// Limits for a witness generator that may be hostile. The default has none.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of the witness generator's memory, in bytes. The witness is smaller.
    pub memory_bytes: Option<usize>,
    /// Maximum number of steps of the interpreter, about one for each instruction.
    pub steps: Option<u64>,
}

impl Limits {
    /// Returns the error for a generator that did not get the memory that it asked for.
    fn memory_error(self) -> CircomError {
        self.memory_bytes
            .map_or(CircomError::OutOfMemory, CircomError::TooLarge)
    }
}

/// An error from a witness computation.
#[derive(Debug, thiserror::Error)]
pub enum CircomError {
    /// The file is not a witness generator of circom 2.
    #[error("the file is not a witness generator of circom 2: {0}")]
    Program(#[source] wasmi::Error),
    /// The file is WebAssembly, but it is malformed. Contains the reason.
    #[error(
        "the witness generator is damaged or incomplete: {0}. Copy the file again, or compile the circuit with `circom --wasm`"
    )]
    Damaged(String),
    /// The witness generator was written by another version of circom.
    #[error("the witness generator was compiled with circom {0}, but only version 2 is supported")]
    Version(i32),
    /// The circuit was compiled for another field than those of the supported curves.
    #[error(
        "the circuit was compiled for another curve than BN254 or BLS12-381: pass `--prime bn128` or `--prime bls12381` to circom"
    )]
    Field,
    /// The circuit was compiled for the other curve.
    #[error(
        "the circuit was compiled for {found}, but must be for {expected}: pass `--prime {}` to circom",
        expected.in_snarkjs()
    )]
    Curve {
        /// The curve of the witness generator.
        found: CurveName,
        /// The curve of the inputs.
        expected: CurveName,
    },
    /// The circuit has no input signal of this name.
    #[error("{signal}: the circuit has no input signal of this name")]
    UnknownSignal {
        /// Name of the signal in the input.
        signal: String,
    },
    /// An input signal has a different number of values than the circuit declares.
    #[error("{signal}: the circuit takes {expected} values, the input has {found}")]
    Length {
        /// Name of the signal in the input.
        signal: String,
        /// Number of values that the circuit declares for the signal.
        expected: usize,
        /// Number of values in the input for the signal.
        found: usize,
    },
    /// The input has no value for these signals.
    #[error("inputs are missing: {}", .0.join(", ").escape_debug())]
    MissingSignals(Vec<String>),
    /// Inputs are missing. Without [`Calculator::with_names`], their names are unknown: the witness
    /// program contains only their hashes.
    #[error(
        "inputs are missing: the circuit takes {expected} values in all, the input has {found}. Compare it with the lines `signal input` of the main template"
    )]
    Missing {
        /// Number of values that the circuit declares for all signals together.
        expected: usize,
        /// Number of values in the input for all signals together.
        found: usize,
    },
    /// The circuit refused the input.
    #[error("{exception}{}{message}", if message.is_empty() { "" } else { ": " })]
    Refused {
        /// The exception with which the witness generator stopped.
        exception: Exception,
        /// The place in the circuit, as circom reports it: template and line.
        message: String,
    },
    /// The witness generator reached the limit of steps. Contains the limit.
    #[error("the witness generator did not end within {0} steps")]
    TooLong(u64),
    /// The witness generator needs more memory than the limit. Contains the limit in bytes.
    #[error("the witness generator needs more than {} MiB of memory", .0 >> 20)]
    TooLarge(usize),
    /// The witness generator needs more memory than the machine has, or than WebAssembly can
    /// address.
    #[error(
        "the witness generator ran out of memory. WebAssembly can address 4 GiB: for a larger circuit, compute the .wtns file with the program from `circom --c`"
    )]
    OutOfMemory,
    /// The calls of the witness generator are nested too deeply.
    #[error("the witness generator has too many nested calls")]
    TooDeep,
    /// The witness generator crashed, for example because of an invalid instruction.
    #[error("the witness generator failed: {0}")]
    Failed(#[source] wasmi::Error),
}

/// The exception with which a witness generator of circom stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exception {
    /// A constraint or an `assert` of the circuit does not hold for this input.
    AssertionFailed,
    /// Another exception, by its number.
    Other(i32),
}

impl fmt::Display for Exception {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AssertionFailed => out.write_str("the circuit is not satisfied by this input"),
            Self::Other(code) => write!(out, "the witness generator stopped with exception {code}"),
        }
    }
}

impl std::error::Error for Exception {}

/// A witness generator of circom, which computes the witnesses of one circuit.
#[derive(Debug)]
pub struct Calculator {
    module: Module,
    initializers: Arc<[Initializer]>,
    constants: Constants,
    wires: Option<WireTable>,
    /// The curve of the native arithmetic, unless the generator runs unchanged.
    patched_for: Option<CurveName>,
    limits: Limits,
    /// Names of the main component's signals, if they are known.
    signals: Vec<String>,
    log: Option<Log>,
}

impl Calculator {
    /// Reads the `.wasm` program that circom wrote.
    ///
    /// # Errors
    ///
    /// [`CircomError::Program`], [`CircomError::Damaged`], [`CircomError::Version`].
    pub fn new(wasm: &[u8], limits: Limits) -> Result<Self, CircomError> {
        if !wasm.starts_with(b"\0asm") {
            let reason = wasmi::Error::new("it is not WebAssembly");
            return Err(CircomError::Program(reason));
        }

        let mut config = wasmi::Config::default();
        config.consume_fuel(limits.steps.is_some());
        config.allow_start_fn(false);
        config.set_max_recursion_depth(MAX_CALL_DEPTH);
        config.set_max_stack_height(MAX_STACK_BYTES);
        let engine = Engine::new(&config);

        // If the patch fails or gives an invalid module, the original program runs, only slower.
        let patched = patch::patch(wasm)
            .and_then(|patched| Some((Module::new(&engine, &patched.wasm).ok()?, patched)));
        let (module, patched) = match patched {
            Some(patched) => patched,
            None => match Module::new(&engine, wasm) {
                Ok(module) => (module, Patched::default()),
                Err(error) => return Err(CircomError::Damaged(error.to_string())),
            },
        };

        // Only the programs of circom 1 have this function.
        if module.get_export("getSignalOffset32").is_some() {
            return Err(CircomError::Version(1));
        }

        Ok(Self {
            module,
            initializers: patched.initializers.into(),
            constants: patched.constants,
            wires: patched.wires,
            patched_for: patched.curve,
            limits,
            signals: Vec::new(),
            log: None,
        })
    }

    /// Returns whether native code does the field arithmetic. If the generator's field library is
    /// unknown, the interpreter runs that too, and takes 6 to 29 times as long.
    #[must_use]
    pub fn is_patched(&self) -> bool {
        self.patched_for.is_some()
    }

    /// Returns the curve for which the circuit was compiled.
    ///
    /// # Errors
    ///
    /// [`CircomError::Field`], or the generator cannot be started.
    pub fn curve(&self) -> Result<CurveName, CircomError> {
        self.patched_for
            .map_or_else(|| Run::start(self)?.curve(), Ok)
    }

    /// Lets errors name missing inputs. `sym` is the content of the circuit's `.sym` file.
    #[must_use]
    pub fn with_names(self, sym: &[u8]) -> Self {
        Self {
            signals: names::main_signals(sym),
            ..self
        }
    }

    /// Passes the output of circom's `log()` to `log`, line by line, without control characters.
    #[must_use]
    pub fn with_log(self, log: Log) -> Self {
        let log = Some(log);
        Self { log, ..self }
    }

    /// Checks that the memory that the generator declares is within the limit. Otherwise every
    /// call of [`Self::witness`] fails.
    ///
    /// # Errors
    ///
    /// [`CircomError::TooLarge`].
    pub fn check_memory(&self) -> Result<(), CircomError> {
        let memory = self.module.get_export("memory");
        let pages = memory.and_then(|export| Some(export.memory()?.minimum()));
        let declared = pages.unwrap_or(0) * PAGE_BYTES;

        match self.limits.memory_bytes {
            Some(limit) if declared > limit as u64 => Err(CircomError::TooLarge(limit)),
            _ => Ok(()),
        }
    }

    /// Computes the values of all wires. The first wire is the constant 1.
    ///
    /// # Errors
    ///
    /// [`CircomError`].
    #[inline(never)]
    pub fn witness<F: ScalarField>(
        &self,
        inputs: &Inputs<F>,
    ) -> Result<Zeroizing<Vec<F>>, CircomError> {
        let mut program = Run::start(self)?;
        let wires = self.run(&mut program, inputs);
        program.wipe();
        wires
    }

    fn run<F: ScalarField>(
        &self,
        program: &mut Run,
        inputs: &Inputs<F>,
    ) -> Result<Zeroizing<Vec<F>>, CircomError> {
        let found = program.curve()?;
        let expected = F::CURVE;
        if found != expected {
            return Err(CircomError::Curve { found, expected });
        }

        program.call::<_, ()>("init", (0_i32,))?;
        check_inputs(program, inputs, &self.signals)?;
        for (signal, values) in inputs.iter() {
            let (high, low) = halves_of_hash(signal);
            for (index, value) in (0_i32..).zip(values) {
                program.set_shared_number(*value)?;
                program.call::<_, ()>("setInputSignal", (high, low, index))?;
            }
        }
        self.wires(program)
    }

    fn wires<F: ScalarField>(&self, program: &mut Run) -> Result<Zeroizing<Vec<F>>, CircomError> {
        let count = program
            .call::<_, i32>("getWitnessSize", ())?
            .cast_unsigned();
        // Each wire is a signal in the generator's memory.
        if count as usize > program.memory().len() / ELEMENT_BYTES {
            return Err(CircomError::Damaged(format!(
                "it cannot have {count} wires"
            )));
        }

        // Reserve the full capacity at once: a vector that grows would leave copies of secrets in
        // memory.
        let mut wires = Zeroizing::new(Vec::with_capacity(count as usize));
        program.read_wires(self.wires, count, &mut wires)?;
        Ok(wires)
    }
}

impl<E: Curve> Program<E> for Calculator {
    /// Returns `None`: circom writes the constraints to another file.
    fn circuit(&self) -> Option<&Circuit<E>> {
        None
    }

    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr<E>>>, WitnessError> {
        Ok(Self::witness(self, &read_inputs_for(input)?)?)
    }
}

/// Checks names and numbers of values before any input is set, because the last input starts the
/// computation.
fn check_inputs<F: ScalarField>(
    program: &mut Run,
    inputs: &Inputs<F>,
    signals: &[String],
) -> Result<(), CircomError> {
    let sizes = InputSizes::read(program)?;
    let mut found = 0;
    for (signal, values) in inputs.iter() {
        let expected = sizes.get(program, signal)?;
        if expected == 0 && !values.is_empty() {
            return Err(CircomError::UnknownSignal {
                signal: signal.to_owned(),
            });
        }
        if values.len() != expected {
            return Err(CircomError::Length {
                signal: signal.to_owned(),
                expected,
                found: values.len(),
            });
        }
        found += values.len();
    }

    let expected = sizes.total;
    if found == expected {
        return Ok(());
    }

    let mut missing = Vec::new();
    for signal in signals {
        let is_given = inputs.iter().any(|(given, _)| given == signal);
        if !is_given && sizes.get(program, signal)? > 0 {
            missing.push(signal.clone());
        }
    }
    if missing.is_empty() {
        Err(CircomError::Missing { expected, found })
    } else {
        Err(CircomError::MissingSignals(missing))
    }
}

/// Converts an error of the interpreter. `message` is the text that the program printed before it
/// stopped.
fn run_error(error: wasmi::Error, limits: Limits, message: &str) -> CircomError {
    if let Some(&host::Thrown(exception)) = error.downcast_ref::<host::Thrown>() {
        if exception == Exception::Other(host::OUT_OF_MEMORY) {
            return limits.memory_error();
        }
        return CircomError::Refused {
            exception,
            message: message.trim().to_owned(),
        };
    }
    match error.as_trap_code() {
        Some(TrapCode::OutOfFuel) => CircomError::TooLong(limits.steps.unwrap_or(u64::MAX)),
        Some(TrapCode::StackOverflow) => CircomError::TooDeep,
        _ => CircomError::Failed(error),
    }
}

fn number_from_words(words: [u32; WORDS]) -> BigInt<4> {
    let limb = |i: usize| u64::from(words[2 * i]) | u64::from(words[2 * i + 1]) << 32;
    BigInt([limb(0), limb(1), limb(2), limb(3)])
}

curves::compile_for_each_curve!(E => Calculator::witness::<Fr<E>>, read_inputs_for::<Fr<E>>);

#[cfg(test)]
mod tests;
