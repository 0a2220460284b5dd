//! The trait for statements that can be proved. It defines the public inputs once, for circuit,
//! contract, command line and tests.

use std::fmt;

use ark_bn254::Fr;
use ark_std::rand::{CryptoRng, RngCore};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The allowed values of a public input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Range {
    /// Any number below r, the order of the scalar field.
    Field,
    /// Any number below 2^bits.
    Bits(u32),
}

impl fmt::Display for Range {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field => formatter.write_str("any number of the field"),
            Self::Bits(bits) => write!(formatter, "below 2^{bits}"),
        }
    }
}

/// One public input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct PublicInput {
    /// The name in JSON, in the contract and in error messages.
    pub name: &'static str,
    /// The allowed values. The verifier checks them, even if the circuit does not.
    pub range: Range,
    /// The party that chooses the value, in a few words: the contract, the prover, the deployer.
    pub chosen_by: &'static str,
}

impl PublicInput {
    /// Creates an input that may be any field element.
    #[must_use]
    pub const fn field_element(name: &'static str, chosen_by: &'static str) -> Self {
        Self {
            name,
            range: Range::Field,
            chosen_by,
        }
    }
}

/// The error for an input that does not satisfy the statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct InputError {
    /// The field of the JSON input, as a path: `private.path[3]`.
    pub field: String,
    /// The reason, without the value, which may be secret.
    pub problem: String,
}

impl InputError {
    /// Creates the error for the field `field` of the JSON input.
    pub fn new(field: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            problem: problem.into(),
        }
    }
}

/// Implements `Debug` for types that hold secrets: prints only the type's name.
#[macro_export]
macro_rules! secret_debug {
    ($($name:ident),+) => {$(
        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str(concat!(stringify!($name), "(..)"))
            }
        }
    )+};
}

/// A statement: public inputs, private inputs, and a check that relates them. It does not depend on
/// a proof system: [`R1csCircuit`](crate::circuit::R1csCircuit) adds the constraints for Groth16.
pub trait Statement {
    /// The name on the command line, such as `mixer`.
    const NAME: &'static str;

    /// Descriptions of the public inputs, in the order in which circuit and verifier take the
    /// inputs.
    const PUBLIC_INPUTS: &'static [PublicInput];

    /// The type of the public inputs: a struct with a named field for each input.
    type Public: Serialize + DeserializeOwned;

    /// The type of the private inputs. Implementations wipe the inputs when dropped, and never
    /// print them.
    type Private: Serialize + DeserializeOwned;

    /// Returns the public inputs as numbers, in the order of [`Self::PUBLIC_INPUTS`].
    fn public_inputs(public: &Self::Public) -> Vec<Fr>;

    /// Checks an input without a proof, and names the field that is wrong.
    ///
    /// # Errors
    ///
    /// [`InputError`] with the field.
    fn check(public: &Self::Public, private: &Self::Private) -> Result<(), InputError>;

    /// Creates a random valid input, for tests and as a template for users.
    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Self::Public, Self::Private);
}
