//! Readers and writers of the files of snarkjs and circom.

pub mod json;
pub mod r1cs;
pub mod wtns;
pub mod zkey;

use curves::CurveName;
use ptau::binary::Sections;
use ptau::elements::read_curve;

/// Returns the curve of a `.ptau`, `.r1cs`, `.wtns` or `.zkey` file, a proof or a verification key.
/// Returns `None` for other files, other curves, and some damaged files: a reader then says what is
/// wrong.
#[must_use]
pub fn curve_of(bytes: &[u8]) -> Option<CurveName> {
    // The header of each format begins with a modulus.
    let (sections, header) = match bytes.get(..4)? {
        b"ptau" => (Sections::parse("ptau", 1, bytes), 1),
        b"r1cs" => (r1cs::parse_sections(bytes), 1),
        b"wtns" => (Sections::parse("wtns", 2, bytes), 1),
        b"zkey" => (Sections::parse("zkey", 1, bytes), zkey::HEADER),
        _ => return json::curve_of(bytes),
    };
    read_curve(&mut sections.ok()?.section(header).ok()?).ok()
}
