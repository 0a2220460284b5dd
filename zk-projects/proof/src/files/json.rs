//! snarkjs' JSON: `proof.json`, `public.json`, `verification_key.json`.
//!
//! They are written byte for byte as snarkjs writes them, and read strictly: numbers are decimal
//! strings below their modulus, points are on their curve and in the subgroup, no field is unknown
//! or repeated, and protocol and curve are `groth16`, and `bn128` or `bls12381`. The fields that
//! the verifier does not need may be missing, as in the files of rapidsnark: `protocol`, `curve`,
//! `nPublic` and `vk_alphabeta_12`. Errors name the kind of the file and the field, and never
//! contain a value.
//!
//! A point is `[x, y, "1"]`, or `["0", "1", "0"]` for the identity; in G2 each of the three is a
//! pair.

use std::array::from_fn;
use std::marker::PhantomData;

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::{Field, One, Zero};
use curves::{Curve, CurveName, Fq, G1Affine, G2Affine, Group, ScalarField};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::ser::PrettyFormatter;

use crate::field_text::Strict;
use crate::key::{KeyError, VerifyingKey};
use crate::verify::Proof;
use curves::encoding::{EncodingError, Point};

/// The error for an invalid JSON document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {field}: {problem}")]
pub struct JsonError {
    /// Kind of document: `proof`, `public`, `verification_key`.
    pub file: &'static str,
    /// The field, as a path: `pi_b[1][0]`. A dot alone is the whole document.
    pub field: String,
    /// Description of the problem, without the invalid value.
    pub problem: String,
}

/// Reads a JSON document of type `T`. Errors contain the path of the invalid field, but not its
/// value.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_document<T: DeserializeOwned>(
    file: &'static str,
    bytes: &[u8],
) -> Result<T, JsonError> {
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let document =
        serde_path_to_error::deserialize(&mut deserializer).map_err(|error| JsonError {
            file,
            // The path ends with `?` if the error is in the name of a field.
            field: match error.path().to_string() {
                path if path == "?" => ".".to_owned(),
                path => path.trim_end_matches(".?").to_owned(),
            },
            problem: describe(&error.into_inner(), bytes),
        })?;

    deserializer.end().map_err(|error| JsonError {
        file,
        field: ".".to_owned(),
        problem: describe(&error, bytes),
    })?;
    Ok(document)
}

/// Returns the problem of a document. Names a character that only looks like JSON's syntax, such as
/// a no-break space or a typographic quote.
fn describe(error: &serde_json::Error, document: &[u8]) -> String {
    let problem = without_value(error);
    let mut lines = document.split(|&byte| byte == b'\n');
    let line = lines.nth(error.line().saturating_sub(1));
    let rest = line.and_then(|line| line.get(error.column().checked_sub(1)?..));
    let found = rest.and_then(|rest| rest.utf8_chunks().next()?.valid().chars().next());

    match found.filter(|_| error.is_syntax()) {
        Some('`') => format!("{problem}, but found a code fence of Markdown: remove it"),
        Some('/' | '#') => format!("{problem}, but found a comment: remove it"),
        Some(character) if !character.is_ascii() => format!(
            "{problem}, but found the character U+{:04X}: remove it, or type the plain blank or quote",
            u32::from(character)
        ),
        _ => problem,
    }
}

/// Returns serde's error message without the invalid value, which may be a secret. Keeps the
/// expected type and the position.
fn without_value(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rsplit_once(", expected ") {
        Some((_, expected)) => format!("expected {expected}"),
        None => text,
    }
}

/// Returns the same text as JavaScript's `JSON.stringify(document, null, 1)`.
fn write_document(document: &impl Serialize) -> String {
    let mut out = Vec::new();
    let formatter = PrettyFormatter::with_indent(b" ");
    let mut serializer = serde_json::Serializer::with_formatter(&mut out, formatter);
    document
        .serialize(&mut serializer)
        .expect("texts and lists are written to memory");
    String::from_utf8(out).expect("JSON is UTF-8")
}

#[derive(Serialize, Deserialize)]
enum Protocol {
    #[serde(rename = "groth16")]
    Groth16,
}

/// The name of the curve `E`.
struct Named<E>(PhantomData<E>);

impl<E: Curve> Serialize for Named<E> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(E::NAME.in_snarkjs())
    }
}

impl<'de, E: Curve> Deserialize<'de> for Named<E> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = E::NAME.in_snarkjs();
        match String::deserialize(deserializer)? == name {
            true => Ok(Self(PhantomData)),
            false => Err(D::Error::custom(format!("expected `{name}`"))),
        }
    }
}

/// Returns the curve of a proof or a verification key, even if it is damaged, or `None` for other
/// documents.
pub(super) fn curve_of(bytes: &[u8]) -> Option<CurveName> {
    let strings = || bytes.split(|byte| *byte == b'"');
    let has = |wanted: &str| strings().any(|string| string == wanted.as_bytes());
    if !has("pi_a") && !has("vk_alpha_1") {
        return None;
    }

    // rapidsnark names no curve. A coordinate of BN254 has at most 77 digits, and one of BLS12-381
    // has fewer than 100 with a probability of 2^-50.
    let is_long = |string: &[u8]| string.len() >= 100 && string.iter().all(u8::is_ascii_digit);
    let named = CurveName::ALL
        .into_iter()
        .find(|curve| has(curve.in_snarkjs()));
    named.or(Some(match strings().any(is_long) {
        true => CurveName::Bls12_381,
        false => CurveName::Bn254,
    }))
}

/// Like [`read_document`], for one with points of the curve `E`.
fn read_points<E: Curve, T: DeserializeOwned>(
    file: &'static str,
    bytes: &[u8],
) -> Result<T, JsonError> {
    read_document(file, bytes).map_err(|error| match curve_of(bytes) {
        Some(found) if found != E::NAME => JsonError {
            file,
            field: "curve".to_owned(),
            problem: format!("the file is for {found}, but must be for {}", E::NAME),
        },
        _ => error,
    })
}

/// A coordinate of a point in snarkjs' JSON: one number in G1, a pair of numbers in G2.
struct Coordinate<F>(F);

impl<F: Field> Serialize for Coordinate<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &Vec::from_iter(self.0.to_base_prime_field_elements().map(Strict))[..] {
            [number] => number.serialize(serializer),
            pair => pair.serialize(serializer),
        }
    }
}

impl<'de, F: Field> Deserialize<'de> for Coordinate<F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let numbers = match F::extension_degree() {
            1 => vec![Strict::deserialize(deserializer)?],
            _ => <[_; 2]>::deserialize(deserializer)?.into(),
        };
        let numbers = numbers.into_iter().map(|Strict(number)| number);
        Ok(Self(
            F::from_base_prime_field_elems(numbers).expect("one for each degree"),
        ))
    }
}

/// A point that serde writes and reads in snarkjs' JSON form.
struct Json<P>(P);

impl<C: Group> Serialize for Json<Affine<C>> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let coordinates = match self.0.xy() {
            Some((x, y)) => [x, y, One::one()],
            None => [Zero::zero(), One::one(), Zero::zero()],
        };
        coordinates.map(Coordinate).serialize(serializer)
    }
}

impl<'de, C: Group> Deserialize<'de> for Json<Affine<C>> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let coordinates = <[Coordinate<C::BaseField>; 3]>::deserialize(deserializer)?;
        let [x, y, z] = coordinates.map(|Coordinate(number)| number);

        if z.is_zero() && x.is_zero() && y.is_one() {
            return Ok(Self(Affine::identity()));
        }
        if !z.is_one() {
            return Err(D::Error::custom("the third coordinate of a point is not 1"));
        }

        let point = Affine::new_unchecked(x, y);
        if !point.is_on_curve() {
            return Err(D::Error::custom(EncodingError::NotOnCurve));
        }
        if !point.in_subgroup() {
            return Err(D::Error::custom(EncodingError::NotInSubgroup));
        }
        Ok(Self(point))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound = "")]
struct ProofDocument<E: Curve> {
    pi_a: Json<G1Affine<E>>,
    pi_b: Json<G2Affine<E>>,
    pi_c: Json<G1Affine<E>>,
    protocol: Option<Protocol>,
    curve: Option<Named<E>>,
}

/// Reads the content of `proof.json`.
///
/// # Errors
///
/// [`JsonError`].
#[inline(never)]
pub fn read_proof_for<E: Curve>(bytes: &[u8]) -> Result<Proof<E>, JsonError> {
    let document: ProofDocument<E> = read_points::<E, _>("proof", bytes)?;
    Ok(Proof {
        a: document.pi_a.0,
        b: document.pi_b.0,
        c: document.pi_c.0,
    })
}

/// Like [`read_proof_for`], for BN254.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_proof(bytes: &[u8]) -> Result<Proof, JsonError> {
    read_proof_for(bytes)
}

/// Returns the content of `proof.json`.
#[must_use]
#[inline(never)]
pub fn write_proof<E: Curve>(proof: &Proof<E>) -> String {
    write_document(&ProofDocument::<E> {
        pi_a: Json(proof.a),
        pi_b: Json(proof.b),
        pi_c: Json(proof.c),
        protocol: Some(Protocol::Groth16),
        curve: Some(Named(PhantomData)),
    })
}

/// Reads the content of `public.json`.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_public_for<F: ScalarField>(bytes: &[u8]) -> Result<Vec<F>, JsonError> {
    let numbers: Vec<Strict<F>> = read_document("public", bytes)?;
    Ok(numbers.into_iter().map(|Strict(number)| number).collect())
}

/// Like [`read_public_for`], for BN254.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_public(bytes: &[u8]) -> Result<Vec<ark_bn254::Fr>, JsonError> {
    read_public_for(bytes)
}

/// Returns the content of `public.json`.
#[must_use]
pub fn write_public<F: ScalarField>(inputs: &[F]) -> String {
    let numbers: Vec<_> = inputs.iter().copied().map(Strict).collect();
    write_document(&numbers)
}

/// An element of the target group as twelve numbers, nested like its field: Fq12 over Fq6 over Fq2.
type Target<E> = [[[Strict<Fq<E>>; 2]; 3]; 2];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound = "")]
struct KeyDocument<E: Curve> {
    protocol: Option<Protocol>,
    curve: Option<Named<E>>,
    #[serde(rename = "nPublic")]
    public: Option<usize>,
    vk_alpha_1: Json<G1Affine<E>>,
    vk_beta_2: Json<G2Affine<E>>,
    vk_gamma_2: Json<G2Affine<E>>,
    vk_delta_2: Json<G2Affine<E>>,
    vk_alphabeta_12: Option<Target<E>>,
    #[serde(rename = "IC")]
    ic: Vec<Json<G1Affine<E>>>,
}

/// Reads the content of `verification_key.json`.
///
/// # Errors
///
/// [`JsonError`], also if the redundant parts (the number of public inputs, the pairing of alpha
/// and beta) contradict the rest.
#[inline(never)]
pub fn read_verifying_key_for<E: Curve>(bytes: &[u8]) -> Result<VerifyingKey<E>, JsonError> {
    const FILE: &str = "verification_key";
    let document: KeyDocument<E> = read_points::<E, _>(FILE, bytes)?;
    let error = |field: &str, problem: String| JsonError {
        file: FILE,
        field: field.to_owned(),
        problem,
    };

    let public = document
        .public
        .unwrap_or(document.ic.len().saturating_sub(1));
    if document.ic.len().checked_sub(1) != Some(public) {
        let problem = format!(
            "found {} points for {} public inputs; expected one point per input, plus one",
            document.ic.len(),
            public
        );
        return Err(error("IC", problem));
    }

    let Json(alpha_g1) = document.vk_alpha_1;
    let Json(beta_g2) = document.vk_beta_2;
    if let Some(pairing) = document.vk_alphabeta_12
        && pairing != alpha_beta::<E>(alpha_g1, beta_g2)
    {
        return Err(error(
            "vk_alphabeta_12",
            "not the pairing of vk_alpha_1 and vk_beta_2".to_owned(),
        ));
    }

    Ok(VerifyingKey {
        alpha_g1,
        beta_g2,
        gamma_g2: document.vk_gamma_2.0,
        delta_g2: document.vk_delta_2.0,
        ic: document.ic.into_iter().map(|Json(point)| point).collect(),
    })
}

/// Like [`read_verifying_key_for`], for BN254.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_verifying_key(bytes: &[u8]) -> Result<VerifyingKey, JsonError> {
    read_verifying_key_for(bytes)
}

/// Returns the content of `verification_key.json`.
///
/// # Errors
///
/// [`KeyError`] if the key must not be used.
#[inline(never)]
pub fn write_verifying_key<E: Curve>(key: &VerifyingKey<E>) -> Result<String, KeyError> {
    key.check()?;
    Ok(write_document(&KeyDocument::<E> {
        protocol: Some(Protocol::Groth16),
        curve: Some(Named(PhantomData)),
        public: Some(key.num_public()),
        vk_alpha_1: Json(key.alpha_g1),
        vk_beta_2: Json(key.beta_g2),
        vk_gamma_2: Json(key.gamma_g2),
        vk_delta_2: Json(key.delta_g2),
        vk_alphabeta_12: Some(alpha_beta::<E>(key.alpha_g1, key.beta_g2)),
        ic: key.ic.iter().copied().map(Json).collect(),
    }))
}

fn alpha_beta<E: Curve>(alpha: G1Affine<E>, beta: G2Affine<E>) -> Target<E> {
    let pairing = E::pairing(alpha, beta).0;
    let mut numbers = pairing.to_base_prime_field_elements();
    let mut next = || Strict(numbers.next().expect("twelve numbers"));
    from_fn(|_| from_fn(|_| from_fn(|_| next())))
}
