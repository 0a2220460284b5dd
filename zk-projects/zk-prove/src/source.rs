//! The argument CIRCUIT: a built-in statement, a `.r1cs` file or a Noir program.

use std::any::Any;
use std::path::{Path, PathBuf};

use circom::{Calculator, Limits};
use curves::{Curve, CurveName, Fr};
use proof::files::wtns;
use zeroize::Zeroizing;
use zk_program::{Circuit, Program, WitnessError};

use crate::error::CliError;
use crate::formats::{Kind, curve_of, read_calculator, read_labelled_r1cs, read_names};
use crate::paths;
use crate::statements::{self, BuiltIn};

/// The help of the argument.
pub(crate) const HELP: &str = "A built-in name (see `zk-prove inspect`), FILE.r1cs from arkworks or circom, or Noir's target/NAME.json";

/// The source of a circuit.
pub(crate) enum Source {
    BuiltIn(&'static dyn BuiltIn),
    R1cs(PathBuf),
    #[cfg(feature = "noir")]
    Noir(Box<noir::NoirProgram>),
}

impl Source {
    /// Returns the circuit that `argument` names, or `None` if it is the path of something else. A
    /// built-in name takes precedence over a file.
    pub(crate) fn detect(argument: &Path) -> Result<Option<Self>, CliError> {
        match statements::find(&argument.to_string_lossy()) {
            Ok(statement) => return Ok(Some(Self::BuiltIn(statement))),
            Err(_) if argument == Path::new("-") => return Ok(None),
            Err(unknown) if argument.extension().is_none() && !argument.exists() => {
                return Err(unknown);
            }
            Err(_) if !argument.is_file() => return Ok(None),
            Err(_) => {}
        }

        match Kind::detect(&paths::map(argument)?) {
            Some(Kind::Constraints) => Ok(Some(Self::R1cs(argument.to_owned()))),
            #[cfg(feature = "noir")]
            Some(Kind::Noir) => Ok(Some(Self::Noir(crate::commands::noir::load(argument)?))),
            #[cfg(not(feature = "noir"))]
            Some(Kind::Noir) => Err(CliError::WithoutNoir),
            _ => Ok(None),
        }
    }

    /// Like [`Self::detect`]. Any other file counts as `.r1cs`, whose reader says what is wrong.
    pub(crate) fn open(argument: &Path) -> Result<Self, CliError> {
        Ok(Self::detect(argument)?.unwrap_or_else(|| Self::R1cs(argument.to_owned())))
    }

    /// Returns the circuit's curve.
    pub(crate) fn curve(&self) -> CurveName {
        match self {
            Self::R1cs(path) => curve_of(&[path]),
            _ => CurveName::Bn254,
        }
    }

    /// Returns the constraints, with the names of the public inputs.
    pub(crate) fn circuit<E: Curve>(self) -> Result<Circuit<E>, CliError> {
        match self {
            Self::BuiltIn(statement) => from_bn254(statement.circuit()?),
            Self::R1cs(path) => read_circuit(&path),
            #[cfg(feature = "noir")]
            Self::Noir(program) => from_bn254(noir::NoirProgram::circuit(&program).clone()),
        }
    }

    /// Returns the program that computes witnesses. It always contains its circuit.
    pub(crate) fn program<E: Curve>(self) -> Result<Box<dyn Program<E>>, CliError> {
        match self {
            Self::BuiltIn(statement) => from_bn254(statement.program()?),
            Self::R1cs(path) => Ok(Box::new(Circom {
                circuit: read_circuit(&path)?,
                calculator: read_calculator(&require_wasm(&path)?, Limits::default())?,
            })),
            #[cfg(feature = "noir")]
            Self::Noir(program) => from_bn254::<Box<dyn Program>, _>(program),
        }
    }

    /// Returns a program whose input is the finished witness, in the format `.wtns`.
    pub(crate) fn witness_reader<E: Curve>(self) -> Result<Box<dyn Program<E>>, CliError> {
        Ok(Box::new(WitnessReader(self.circuit()?)))
    }
}

/// Returns a circuit or a program over BN254 as `U`, if that is its type.
fn from_bn254<T: Any, U: Any>(value: T) -> Result<U, CliError> {
    let value: Box<dyn Any> = Box::new(value);
    value
        .downcast()
        .map(|value| *value)
        .or(Err(CliError::Misuse(
            "the key is for BLS12-381, but built-in statements and Noir programs are for BN254",
        )))
}

struct WitnessReader<E: Curve>(Circuit<E>);

impl<E: Curve> Program<E> for WitnessReader<E> {
    fn circuit(&self) -> Option<&Circuit<E>> {
        Some(&self.0)
    }

    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr<E>>>, WitnessError> {
        let wires = wtns::read_for(input).map_err(|error| format!("--wtns: {error}"))?;
        Ok(Zeroizing::new(wires))
    }
}

struct Circom<E: Curve> {
    circuit: Circuit<E>,
    calculator: Calculator,
}

impl<E: Curve> Program<E> for Circom<E> {
    fn circuit(&self) -> Option<&Circuit<E>> {
        Some(&self.circuit)
    }

    fn witness(&self, input: &[u8]) -> Result<Zeroizing<Vec<Fr<E>>>, WitnessError> {
        Program::<E>::witness(&self.calculator, input)
    }
}

/// Returns the witness generator of `NAME.r1cs`: circom's `NAME_js/NAME.wasm`, or else `NAME.wasm`.
pub(crate) fn wasm_path(r1cs: &Path) -> PathBuf {
    let name = r1cs.file_stem().unwrap_or_default().display();
    let usual = r1cs.with_file_name(format!("{name}_js/{name}.wasm"));
    let beside = r1cs.with_extension("wasm");
    if beside.exists() && !usual.exists() {
        beside
    } else {
        usual
    }
}

/// Like [`wasm_path`], but fails if the file does not exist.
pub(crate) fn require_wasm(r1cs: &Path) -> Result<PathBuf, application::Error> {
    let path = wasm_path(r1cs);
    if !path.exists() {
        return Err(application::Error::new(format!(
            "--input needs {} from `circom --wasm`. For an arkworks circuit, pass its witness with --wtns",
            path.display()
        )));
    }
    Ok(path)
}

/// Reads a `.r1cs` file. Takes the names of the public inputs from the `.sym` file beside it, if
/// that belongs to the circuit.
fn read_circuit<E: Curve>(path: &Path) -> Result<Circuit<E>, CliError> {
    let (r1cs, labels) = read_labelled_r1cs(path)?;
    let names = read_names(&path.with_extension("sym"), &labels).unwrap_or_default();

    let mut circuit = Circuit::new(path.file_stem().unwrap_or_default().to_string_lossy(), r1cs);
    for (wire, input) in (1..).zip(&mut circuit.public_inputs) {
        if let Some(name) = names.get(&wire).and_then(|name| name.strip_prefix("main.")) {
            name.clone_into(&mut input.name);
        }
    }
    Ok(circuit)
}
