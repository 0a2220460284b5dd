//! Constraint systems as circom writes them, `.r1cs`.
//!
//! The layout is in `docs/zk/file-formats.md`. A file that is read and written again has the same
//! bytes: the order of the terms in a row is kept, and the sections come in circom's order
//! (constraints, header, labels). Files with custom gates, which only PlonK supports, are refused.

use std::collections::BTreeSet;
use std::io::{self, Write};

use curves::{Curve, Fr, ScalarField};

use crate::r1cs::{Matrix, R1cs, Term};
use curves::encoding::{SCALAR_BYTES, read_plain, write_plain};
use ptau::binary::{Cursor, FormatError, Sections, Writer};
use ptau::elements::{read_modulus, write_modulus};

const MAGIC: &str = "r1cs";
const VERSION: u32 = 1;
const HEADER: u32 = 1;
const CONSTRAINTS: u32 = 2;
const LABELS: u32 = 3;
const CUSTOM_GATES: [u32; 2] = [4, 5];
/// Number of sections that every file has: header, constraints and labels.
const SECTION_COUNT: usize = 3;
const LABEL_BYTES: usize = 8;
/// Size of a term in bytes: the wire's number and the coefficient.
const TERM_BYTES: usize = 4 + SCALAR_BYTES;
/// Size in bytes of a constraint without terms: three counts of terms, one for each matrix.
const EMPTY_CONSTRAINT_BYTES: usize = 3 * 4;

/// Labels of the wires: the signal numbers in circom's `.sym` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Labels {
    /// Number of labels that circom assigned. Larger than the number of wires if circom's
    /// simplification removed signals.
    pub total: u64,
    /// The label of each wire.
    pub of_wire: Vec<u64>,
    /// Number of private inputs in the circom source. With `--O2`, circom can remove the wires of
    /// private inputs.
    pub private_inputs: u32,
}

impl Labels {
    /// Returns labels for a system without a circom source: each wire is its own label.
    #[must_use]
    pub fn identity<E: Curve>(r1cs: &R1cs<E>) -> Self {
        Self {
            total: r1cs.wires.into(),
            of_wire: (0..r1cs.wires.into()).collect(),
            private_inputs: r1cs.private_inputs,
        }
    }

    /// Returns the number of private inputs that still have a wire. `public` is the number of
    /// public wires. Labels are assigned first to outputs, then to public inputs, then to
    /// private inputs.
    fn private_wires(&self, public: u32) -> u32 {
        let last = u64::from(public) + u64::from(self.private_inputs);
        let after = self.of_wire.iter().skip(1 + public as usize);
        let inputs = after.take_while(|label| **label <= last).count();
        u32::try_from(inputs).expect("at most as many as wires")
    }
}

/// Like [`read_for`], for BN254.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
pub fn read(bytes: &[u8]) -> Result<(R1cs, Labels), FormatError> {
    read_for(bytes)
}

/// Reads a constraint system and its labels.
///
/// # Errors
///
/// [`FormatError`] with the offset of the error.
#[inline(never)]
pub fn read_for<E: Curve>(bytes: &[u8]) -> Result<(R1cs<E>, Labels), FormatError> {
    let sections = parse_sections(bytes)?;
    for number in CUSTOM_GATES {
        // circom 2.0.6 writes these sections for every circuit. They begin with a count.
        if let Ok(section) = sections.section(number)
            && section.clone().u32() != Ok(0)
        {
            return Err(
                section.error("the circuit has custom gates, which Groth16 does not support")
            );
        }
    }

    sections.expect_only(&[&[HEADER, CONSTRAINTS, LABELS][..], &CUSTOM_GATES].concat())?;
    let header = read_header::<E>(sections.section(HEADER)?)?;
    let mut r1cs = header.r1cs;
    let labels = read_labels(sections.section(LABELS)?, &r1cs, header.labels)?;
    r1cs.private_inputs = labels.private_wires(r1cs.num_public());

    let mut cursor = sections.section(CONSTRAINTS)?;
    cursor.expect_at_least(header.constraints, EMPTY_CONSTRAINT_BYTES, "constraints")?;
    for _ in 0..header.constraints {
        let wires = r1cs.wires;
        for matrix in [&mut r1cs.a, &mut r1cs.b, &mut r1cs.c] {
            read_row(&mut cursor, wires, matrix)?;
        }
    }
    cursor.end()?;

    Ok((r1cs, labels))
}

/// Also accepts the files of circom 2.0.8. It counts the two sections of custom gates even if it
/// does not write them.
pub(super) fn parse_sections(bytes: &[u8]) -> Result<Sections<'_>, FormatError> {
    Sections::parse(MAGIC, VERSION, bytes).or_else(|error| {
        match Sections::parse_fewer(MAGIC, VERSION, bytes, CUSTOM_GATES.len()) {
            Ok(sections) if sections.lengths().count() == SECTION_COUNT => Ok(sections),
            _ => Err(error),
        }
    })
}

struct Header<E: Curve> {
    /// The constraint system, with empty matrices.
    r1cs: R1cs<E>,
    labels: u64,
    constraints: usize,
}

fn read_header<E: Curve>(mut header: Cursor<'_>) -> Result<Header<E>, FormatError> {
    let prime = E::NAME.in_snarkjs();
    read_modulus::<Fr<E>>(&mut header, E::NAME).map_err(|error| FormatError {
        problem: format!("{}. Pass `--prime {prime}` to circom", error.problem),
        ..error
    })?;

    let at = header.offset();
    let r1cs = R1cs {
        wires: header.u32()?,
        public_outputs: header.u32()?,
        public_inputs: header.u32()?,
        private_inputs: header.u32()?,
        ..R1cs::default()
    };

    // circom's simplification can remove private inputs, but keeps outputs and public inputs.
    let public = u64::from(r1cs.public_outputs) + u64::from(r1cs.public_inputs);
    if u64::from(r1cs.wires) < 1 + public {
        let problem = format!(
            "{} wires are too few: the circuit needs {public} public wires and one constant wire",
            r1cs.wires
        );
        return Err(header.error_at(at, problem));
    }

    let labels = header.u64()?;
    let constraints = header.u32()? as usize;
    header.end()?;
    Ok(Header {
        r1cs,
        labels,
        constraints,
    })
}

fn read_labels<E: Curve>(
    mut cursor: Cursor<'_>,
    r1cs: &R1cs<E>,
    total: u64,
) -> Result<Labels, FormatError> {
    cursor.expect_left(r1cs.wires as usize, LABEL_BYTES, "labels")?;

    let mut of_wire = Vec::with_capacity(r1cs.wires as usize);
    for _ in 0..r1cs.wires {
        let at = cursor.offset();
        let label = cursor.u64()?;
        if label >= total {
            return Err(cursor.error_at(
                at,
                format!("label {label} is too large: there are {total} labels"),
            ));
        }
        of_wire.push(label);
    }

    Ok(Labels {
        total,
        of_wire,
        private_inputs: r1cs.private_inputs,
    })
}

fn read_row<F: ScalarField>(
    cursor: &mut Cursor<'_>,
    wires: u32,
    matrix: &mut Matrix<F>,
) -> Result<(), FormatError> {
    let start = cursor.offset();
    let terms = cursor.u32()? as usize;
    cursor.expect_at_least(terms, TERM_BYTES, "terms")?;

    let mut row = Vec::with_capacity(terms);
    for _ in 0..terms {
        let at = cursor.offset();
        let wire = cursor.u32()?;
        if wire >= wires {
            return Err(cursor.error_at(
                at,
                format!("there is no wire {wire}: the circuit has only {wires} wires"),
            ));
        }

        let at = cursor.offset();
        let coefficient = read_plain(cursor.take(SCALAR_BYTES)?)
            .map_err(|error| cursor.error_at(at, error.to_string()))?;
        row.push(Term { wire, coefficient });
    }

    // Refuse a matrix row that contains the same wire twice: some readers add the two coefficients,
    // others take the last one.
    if let Some(wire) = repeated_wire(&row) {
        return Err(cursor.error_at(
            start,
            format!("wire {wire} occurs twice in a linear combination"),
        ));
    }

    matrix.push_row(row);
    Ok(())
}

fn repeated_wire<F>(row: &[Term<F>]) -> Option<u32> {
    if row.is_sorted_by(|one, next| one.wire < next.wire) {
        return None;
    }

    let mut seen = BTreeSet::new();
    row.iter()
        .map(|term| term.wire)
        .find(|wire| !seen.insert(*wire))
}

/// Writes a constraint system.
///
/// # Errors
///
/// If writing fails.
///
/// # Panics
///
/// If `labels` does not have one label for each wire, or if there are 2^32 constraints.
pub fn write<E: Curve>(r1cs: &R1cs<E>, labels: &Labels, out: impl Write) -> io::Result<()> {
    assert_eq!(
        labels.of_wire.len(),
        r1cs.wires as usize,
        "one label for each wire"
    );

    let mut writer = Writer::new(out, MAGIC, VERSION, SECTION_COUNT as u32)?;
    let matrices = [&r1cs.a, &r1cs.b, &r1cs.c];
    let terms: usize = matrices.iter().map(|matrix| matrix.terms()).sum();
    let bytes = r1cs.constraints() * EMPTY_CONSTRAINT_BYTES + terms * TERM_BYTES;
    let section = writer.begin(CONSTRAINTS, bytes as u64)?;
    let mut constraint = Vec::new();
    for ((a, b), c) in r1cs.a.rows().zip(r1cs.b.rows()).zip(r1cs.c.rows()) {
        constraint.clear();
        for row in [a, b, c] {
            write_row(row, &mut constraint);
        }
        section.write_all(&constraint)?;
    }

    writer.section(HEADER, &header(r1cs, labels))?;
    let labels: Vec<u8> = labels
        .of_wire
        .iter()
        .flat_map(|label| label.to_le_bytes())
        .collect();
    writer.section(LABELS, &labels)
}

fn write_row<F: ScalarField>(row: &[Term<F>], out: &mut Vec<u8>) {
    let count = u32::try_from(row.len()).expect("fewer than 2^32 terms");
    out.extend(count.to_le_bytes());
    for term in row {
        out.extend(term.wire.to_le_bytes());
        write_plain(term.coefficient, out);
    }
}

fn header<E: Curve>(r1cs: &R1cs<E>, labels: &Labels) -> Vec<u8> {
    let mut header = Vec::new();
    write_modulus::<Fr<E>>(&mut header);
    for number in [
        r1cs.wires,
        r1cs.public_outputs,
        r1cs.public_inputs,
        labels.private_inputs,
    ] {
        header.extend(number.to_le_bytes());
    }
    header.extend(labels.total.to_le_bytes());
    let constraints = u32::try_from(r1cs.constraints()).expect("fewer than 2^32 constraints");
    header.extend(constraints.to_le_bytes());
    header
}
