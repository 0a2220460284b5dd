//! The section of a `.zkey` with the coefficients of the matrices A and B.

use std::io::{self, Write};

use curves::encoding::{SCALAR_BYTES, read_doubled_montgomery, write_doubled_montgomery};
use curves::fft::Rows;
use curves::field::{Arithmetic, Montgomery};
use curves::{Curve, Fr, ScalarField};
use ptau::binary::{Cursor, FormatError, List, Writer};
use rayon::prelude::*;

use super::{COEFFICIENTS, Header, MAGIC, Release};
use crate::key::check::PublicRows;
use crate::key::product::{MatrixProduct, TERMS_PER_TASK};
use crate::key::{Coefficient, KeyError, MatrixName, ReadError};

/// Size of a coefficient in bytes: matrix, constraint, wire, value.
const COEFFICIENT_BYTES: usize = 3 * 4 + SCALAR_BYTES;

/// Returns the coefficients of a section, which are not read yet.
pub(super) fn list(mut section: Cursor<'_>) -> Result<List<'_>, FormatError> {
    let count = section.u32()? as usize;
    List::new(section, count, COEFFICIENT_BYTES, "coefficients")
}

/// Reads all coefficients of a list.
pub(super) fn read<E: Curve>(
    list: &List<'_>,
    header: &Header<E>,
) -> Result<Vec<Coefficient<Fr<E>>>, FormatError> {
    list.read(|cursor| {
        let at = cursor.offset();
        let mut term = decode(cursor.take(COEFFICIENT_BYTES)?, at, header)?;
        term.value = term.value.times(&Fr::<E>::INVERSE_RADIX);
        Ok(term)
    })
}

/// The matrices of a key, which end with the rows of the public inputs.
pub(super) struct Matrices<'a, E: Curve> {
    header: &'a Header<E>,
    of_circuit: List<'a>,
    /// The coefficients that the setup added for the constant 1 and the public inputs.
    added: Vec<Coefficient<Fr<E>>>,
    /// The rows of `added`.
    public_rows: PublicRows,
}

impl<'a, E: Curve> Matrices<'a, E> {
    pub(super) fn new(mut list: List<'a>, header: &'a Header<E>) -> Result<Self, ReadError> {
        let public = header.public as usize;
        let of_circuit = list.take(list.count().saturating_sub(public + 1));
        let added = read(&list, header)?;
        let public_rows = PublicRows::new(&added, public).map_err(KeyError::Shape)?;
        Ok(Self {
            header,
            of_circuit,
            added,
            public_rows,
        })
    }

    /// Returns the number of the circuit's constraints.
    pub(super) fn constraints(&self) -> usize {
        self.public_rows.first as usize
    }

    /// Checks each coefficient, and multiplies the matrices by the wires, on all cores.
    pub(super) fn multiply(
        &self,
        wires: &[Fr<E>],
        release: &Release<'_>,
    ) -> Result<Rows<Fr<E>>, ReadError> {
        let product = MatrixProduct::new(self.header.domain_size, wires);
        let add_part = |part: &List<'_>| {
            let offsets = (part.range().start as u64..).step_by(COEFFICIENT_BYTES);
            let terms = part.bytes().as_chunks::<COEFFICIENT_BYTES>().0.iter();
            product.add(terms.zip(offsets).map(|(bytes, at)| {
                let term = decode(bytes, at, self.header)?;
                self.public_rows
                    .check_before(&term)
                    .map_err(KeyError::Shape)?;
                Ok(term)
            }))?;
            release(part.range());
            Ok(())
        };
        let parts = Vec::from_iter(self.of_circuit.chunks(TERMS_PER_TASK));
        let error = parts.par_iter().find_map_first(|part| add_part(part).err());
        error.map_or(Ok::<(), ReadError>(()), Err)?;

        product.add(self.added.iter().map(|term| {
            let value = term.value.times(&Fr::<E>::RADIX);
            Ok(Coefficient { value, ..*term })
        }))?;
        Ok(product.finish(Fr::<E>::RADIX))
    }
}

/// Decodes the coefficient at the offset `at`. Its value is multiplied by [`Montgomery::RADIX`].
#[inline(always)]
fn decode<E: Curve>(
    bytes: &[u8],
    at: u64,
    header: &Header<E>,
) -> Result<Coefficient<Fr<E>>, FormatError> {
    let (numbers, value) = bytes.split_at(COEFFICIENT_BYTES - SCALAR_BYTES);
    let number = |index: usize| u32::from_le_bytes(numbers.as_chunks().0[index]);
    let (matrix, constraint, wire) = (number(0), number(1), number(2));
    let (size, wires) = (header.domain_size, header.wires);

    let problem = match read_doubled_montgomery(value) {
        _ if matrix > 1 => format!("there is no matrix {matrix}, only 0 (A) and 1 (B)"),
        _ if constraint >= size => {
            format!("constraint {constraint} is beyond the domain's size {size}")
        }
        _ if wire >= wires => {
            format!("there is no wire {wire}: the circuit has only {wires} wires")
        }
        Err(error) => error.to_string(),
        Ok(value) => {
            return Ok(Coefficient {
                matrix: [MatrixName::A, MatrixName::B][matrix as usize],
                constraint,
                wire,
                value,
            });
        }
    };
    Err(FormatError {
        file: MAGIC,
        offset: at,
        problem,
    })
}

/// Number of coefficients encoded at a time.
const CHUNK: usize = 1 << 12;

pub(super) fn write<F: ScalarField>(
    writer: &mut Writer<impl Write>,
    coefficients: &[Coefficient<F>],
) -> io::Result<()> {
    let count = u32::try_from(coefficients.len()).expect("fewer than 2^32 coefficients");
    let section = writer.begin(
        COEFFICIENTS,
        4 + (coefficients.len() * COEFFICIENT_BYTES) as u64,
    )?;
    section.write_all(&count.to_le_bytes())?;

    let mut bytes = Vec::new();
    for chunk in coefficients.chunks(CHUNK) {
        bytes.clear();
        for coefficient in chunk {
            let matrix: u32 = match coefficient.matrix {
                MatrixName::A => 0,
                MatrixName::B => 1,
            };
            for number in [matrix, coefficient.constraint, coefficient.wire] {
                bytes.extend(number.to_le_bytes());
            }
            write_doubled_montgomery(coefficient.value, &mut bytes);
        }
        section.write_all(&bytes)?;
    }
    Ok(())
}
