//! Writes the same files as Circom, so that `zk-prove` and snarkjs can read them too.

use std::fs;

use ark_relations::gr1cs::Matrix;

use crate::{BigInteger, Fr, Inputs, PrimeField, Result};

/// Writes the matrices A, B and C to `circuit.r1cs`, and the names of the inputs to `circuit.sym`.
pub fn write_constraints(inputs: &Inputs, matrices: &[Matrix<Fr>]) -> Result<()> {
    let wires = inputs.system.num_variables();
    let count = matrices[0].len();
    let sizes = [
        wires,
        0, // outputs
        inputs.public.len(),
        inputs.private.len(),
        wires, // labels: the low half of 64 bits
        0,     // labels: the high half
        count,
    ];
    let header = [field(), sizes.map(integer).concat()].concat();

    let mut constraints = Vec::new();
    for sum in (0..count).flat_map(|row| matrices.iter().map(move |matrix| &matrix[row])) {
        constraints.extend(integer(sum.len()));
        for (factor, wire) in sum {
            constraints.extend(integer(*wire));
            constraints.extend(number(factor));
        }
    }

    let labels = (0..wires as u64).flat_map(u64::to_le_bytes).collect();
    write(
        "circuit.r1cs",
        b"r1cs\x01\0\0\0",
        &[header, constraints, labels],
    )?;

    let names = (1..).zip(inputs.public.iter().chain(&inputs.private));
    let lines = names.map(|(wire, name)| format!("{wire},{wire},0,main.{name}\n"));
    Ok(fs::write("circuit.sym", lines.collect::<String>())?)
}

pub fn write_witness(witness: &[Fr]) -> Result<()> {
    let header = [field(), integer(witness.len()).into()].concat();
    let values = witness.iter().flat_map(number).collect();
    write("witness.wtns", b"wtns\x02\0\0\0", &[header, values])
}

/// Writes `format` (four letters and a version), the number of sections, and each section after its
/// kind and length.
fn write(path: &str, format: &[u8], sections: &[Vec<u8>]) -> Result<()> {
    let mut file = [format, &integer(sections.len())].concat();
    for (kind, section) in (1..).zip(sections) {
        file.extend(integer(kind));
        file.extend((section.len() as u64).to_le_bytes());
        file.extend(section);
    }
    Ok(fs::write(path, file)?)
}

/// Encodes the size of a field element in bytes, and the prime.
fn field() -> Vec<u8> {
    [integer(32).into(), Fr::MODULUS.to_bytes_le()].concat()
}

fn integer(value: usize) -> [u8; 4] {
    (value as u32).to_le_bytes()
}

fn number(value: &Fr) -> Vec<u8> {
    value.into_bigint().to_bytes_le()
}
