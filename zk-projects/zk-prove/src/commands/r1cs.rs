//! `r1cs`: describe and export the constraints in a `.r1cs` file.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use ark_ff::PrimeField;
use curves::{Curve, Fr, ScalarField, with_curve};
use proof::files::r1cs::Labels;
use proof::r1cs::{R1cs, Term};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::json;

use super::{CommandStatus, inspect};
use crate::args::snarkjs::{self, R1csExport};
use crate::error::CliError;
use crate::formats::{Kind, Target, curve_of, read_labelled_r1cs};
use crate::output::Output;
use crate::progress::Bar;

pub(super) fn run(command: snarkjs::R1cs, output: Output) -> Result<CommandStatus, CliError> {
    match command {
        snarkjs::R1cs::Info { r1cs, legacy } => inspect::run(Some(&legacy.unwrap_or(r1cs)), output),
        snarkjs::R1cs::Export(R1csExport::Json { r1cs, out }) => {
            with_curve!(curve_of(&[&r1cs]), E => export_json::<E>(&r1cs, &out, output))
        }
    }
}

fn export_json<E: Curve>(
    r1cs: &Path,
    out: &Path,
    output: Output,
) -> Result<CommandStatus, CliError> {
    let target = Target::new(out, Kind::ConstraintsJson)?;
    let (circuit, labels) = read_labelled_r1cs::<E>(r1cs)?;

    let spinner = Bar::spinner("writing the constraints");
    target.write_with(|writer| write_json(&circuit, &labels, writer))?;
    drop(spinner);

    let file = out.to_string_lossy();
    output.report(&format!("{file}: written"), &json!({ "file": file }))
}

/// Writes the fields of snarkjs in its order, which [`Kind::detect`] relies on.
fn write_json<E: Curve>(circuit: &R1cs<E>, labels: &Labels, out: &mut dyn Write) -> io::Result<()> {
    let mut serializer = serde_json::Serializer::pretty(out);
    let mut object = serializer.serialize_map(None)?;

    object.serialize_entry("n8", &Fr::<E>::MODULUS_BIT_SIZE.div_ceil(8))?;
    object.serialize_entry("prime", &Fr::<E>::MODULUS.to_string())?;
    object.serialize_entry("nVars", &circuit.wires)?;
    object.serialize_entry("nOutputs", &circuit.public_outputs)?;
    object.serialize_entry("nPubInputs", &circuit.public_inputs)?;
    object.serialize_entry("nPrvInputs", &labels.private_inputs)?;
    object.serialize_entry("nLabels", &labels.total)?;
    object.serialize_entry("nConstraints", &circuit.constraints())?;
    object.serialize_entry("useCustomGates", &false)?;
    object.serialize_entry("constraints", &Constraints(circuit))?;
    object.serialize_entry("map", &labels.of_wire)?;
    object.serialize_entry("customGates", &json!([]))?;
    object.serialize_entry("customGatesUses", &json!([]))?;
    Ok(object.end()?)
}

/// The rows of A, B and C for each constraint, converted one at a time to save memory.
struct Constraints<'a, E: Curve>(&'a R1cs<E>);

impl<E: Curve> Serialize for Constraints<'_, E> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(R1cs { a, b, c, .. }) = self;
        let constraint = |index| [a, b, c].map(|matrix| coefficients(matrix.row(index)));
        serializer.collect_seq((0..a.len()).map(constraint))
    }
}

fn coefficients<F: ScalarField>(row: &[Term<F>]) -> BTreeMap<u32, String> {
    row.iter()
        .map(|term| (term.wire, term.coefficient.to_string()))
        .collect()
}
