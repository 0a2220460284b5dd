//! The file formats of Circom and snarkjs. You do not need to change this file.
//!
//! A `.r1cs` or `.wtns` file begins with these four letters, a version, and the number of its
//! sections. Each section has a kind, a length and its content. All numbers are little-endian.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{BigInteger, PrimeField};
use serde_json::{Value, json};

use crate::Error;
use crate::types::*;

/// The kind of the section with the field and the sizes.
const HEADER: usize = 1;
/// The kind of the section with the constraints, or with the values of the wires.
const BODY: usize = 2;
/// The largest number of wires, and of constraints. A `Constraint` also stores its zeros, so the
/// memory grows with the product of the two.
const LARGEST: usize = 2000;

/// The content of a `.r1cs` file.
pub struct Circuit {
    pub constraints: Vec<Constraint>,
    pub wire_count: usize,
    /// The number of public wires, without the constant 1.
    pub input_count: usize,
}

/// Parses a `.r1cs` file.
pub fn parse_circuit(file: &[u8]) -> Result<Circuit, Error> {
    let mut header = section(file, "r1cs", HEADER)?;
    header.check_field()?;
    let wire_count = header.u32()?;
    // For a verifier, Circom's outputs are public inputs too.
    let output_count = header.u32()?;
    let input_count = output_count + header.u32()?;
    let _private_input_count = header.u32()?;
    let _label_count = header.u64()?;
    let constraint_count = header.u32()?;

    if input_count >= wire_count {
        return Err("it has too few wires for its inputs".into());
    }
    if wire_count.max(constraint_count) > LARGEST {
        return Err(format!("it has more than {LARGEST} wires or constraints").into());
    }

    let mut body = section(file, "r1cs", BODY)?;
    let mut constraints = Vec::new();
    for _ in 0..constraint_count {
        constraints.push(Constraint {
            a: body.coefficients(wire_count)?,
            b: body.coefficients(wire_count)?,
            c: body.coefficients(wire_count)?,
        });
    }
    Ok(Circuit {
        constraints,
        wire_count,
        input_count,
    })
}

/// Parses a `.wtns` file.
pub fn parse_witness(file: &[u8]) -> Result<Vec<Fr>, Error> {
    let mut header = section(file, "wtns", HEADER)?;
    header.check_field()?;
    let wire_count = header.u32()?;

    let mut body = section(file, "wtns", BODY)?;
    (0..wire_count).map(|_| body.number()).collect()
}

/// Returns the content of `verification_key.json`.
pub fn key(key: &VerifyingKey) -> Value {
    json!({
        "protocol": "groth16",
        "curve": "bn128",
        "nPublic": key.public.len() - 1,
        "vk_alpha_1": g1(&key.alpha_g1),
        "vk_beta_2": g2(&key.beta_g2),
        "vk_gamma_2": g2(&key.gamma_g2),
        "vk_delta_2": g2(&key.delta_g2),
        "IC": Value::from_iter(key.public.iter().map(g1)),
    })
}

/// Returns the content of `proof.json`.
pub fn proof(proof: &Proof) -> Value {
    json!({
        "protocol": "groth16",
        "curve": "bn128",
        "pi_a": g1(&proof.pi_a),
        "pi_b": g2(&proof.pi_b),
        "pi_c": g1(&proof.pi_c),
    })
}

/// Returns the content of `public.json`.
pub fn inputs(inputs: &[Fr]) -> Value {
    inputs.iter().map(Fr::to_string).collect()
}

/// Returns x, y and a third coordinate, which is 0 only for the point zero.
fn g1(point: &G1) -> Value {
    match point.into_affine().xy() {
        Some((x, y)) => json!([x.to_string(), y.to_string(), "1"]),
        None => json!(["0", "1", "0"]),
    }
}

/// Like `g1`, but each coordinate is a pair of numbers.
fn g2(point: &G2) -> Value {
    let pair = |x: ark_bn254::Fq2| [x.c0.to_string(), x.c1.to_string()];
    match point.into_affine().xy() {
        Some((x, y)) => json!([pair(x), pair(y), ["1", "0"]]),
        None => json!([["0", "0"], ["1", "0"], ["0", "0"]]),
    }
}

/// Finds a section by its kind. The sections of a file can have any order.
fn section<'a>(file: &'a [u8], format: &str, wanted: usize) -> Result<Reader<'a>, Error> {
    let mut reader = Reader { rest: file };
    if reader.take(4)? != format.as_bytes() {
        return Err(format!("it is not a .{format} file").into());
    }
    let _version = reader.u32()?;
    let section_count = reader.u32()?;

    for _ in 0..section_count {
        let kind = reader.u32()?;
        let length = reader.u64()?;
        let content = reader.take(length)?;
        if kind == wanted {
            return Ok(Reader { rest: content });
        }
    }
    Err(format!("section {wanted} is missing").into())
}

/// The bytes that have not been read yet.
struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        Ok(self.rest.split_off(..length).ok_or("it ends too early")?)
    }

    fn u32(&mut self) -> Result<usize, Error> {
        Ok(u32::from_le_bytes(self.take(4)?.try_into()?) as usize)
    }

    fn u64(&mut self) -> Result<usize, Error> {
        Ok(u64::from_le_bytes(self.take(8)?.try_into()?) as usize)
    }

    fn number(&mut self) -> Result<Fr, Error> {
        Ok(Fr::from_le_bytes_mod_order(self.take(32)?))
    }

    /// Reads the prime of the file, and compares it with that of `Fr`.
    fn check_field(&mut self) -> Result<(), Error> {
        let length = self.u32()?;
        if self.take(length)? != Fr::MODULUS.to_bytes_le() {
            return Err("its field is not that of BN254".into());
        }
        Ok(())
    }

    /// Reads a sum of wires. The file lists only the coefficients that are not 0.
    fn coefficients(&mut self, wire_count: usize) -> Result<Vec<Fr>, Error> {
        let mut coefficients = vec![Fr::ZERO; wire_count];
        for _ in 0..self.u32()? {
            let wire = self.u32()?;
            let coefficient = coefficients
                .get_mut(wire)
                .ok_or("it uses an unknown wire")?;
            *coefficient += self.number()?;
        }
        Ok(coefficients)
    }
}
