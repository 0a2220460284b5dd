//! The contracts that a relayer serves, and the checks that need no node.

use alloy_primitives::U256;
use chain::{Contract, Event};
use proof::solidity::read_proof_words;
use proof::statement::Statement;
use proof::verify::Verifier;
use smart_contracts::words::{number, word};

use crate::Kind;

/// A function that checks an ABI-encoded call, given the contract's events so far.
pub type Screen = Box<dyn Fn(&[u8], &[Event]) -> Result<(), Doubt> + Send + Sync>;

/// A contract that a relayer serves.
pub struct Offer {
    /// A contract of one of the profile's deployments.
    pub contract: Contract,
    /// The contract's type, which determines the only function that is called.
    pub kind: Kind,
    /// The fee in wei, or in the smallest unit of the token. Without it, a withdrawal from a mixer
    /// pays for its gas, and all other calls are free.
    pub fee: Option<u128>,
    /// Verifies a call's proof, so that a stranger cannot make the relayer ask its provider.
    pub screen: Screen,
}

impl Offer {
    /// Returns the fee for a call whose gas costs `cost` wei.
    pub(crate) fn fee(&self, cost: u128) -> u128 {
        let default = if self.kind == Kind::Mixer { cost } else { 0 };
        self.fee.unwrap_or(default)
    }
}

/// The reason why a [`Screen`] does not pass a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The contract can never accept the call.
    Invalid,
    /// The call needs a root or a key that the events do not have. Later events may have it.
    UnknownState,
}

impl From<alloy_sol_types::Error> for Doubt {
    fn from(_: alloy_sol_types::Error) -> Self {
        Self::Invalid
    }
}

/// Verifies a proof of the statement `S` in the encoding of the contracts.
///
/// # Errors
///
/// [`Doubt::Invalid`].
pub fn require_proof<S: Statement>(
    verifier: &Verifier,
    proof: &[u8],
    public: &S::Public,
) -> Result<(), Doubt> {
    let proof = read_proof_words(proof).ok_or(Doubt::Invalid)?;
    let verified = verifier.verify(&S::public_inputs(public), &proof);
    verified.map_err(|_| Doubt::Invalid)
}

/// Checks that `root` is among the roots that a contract has had.
///
/// # Errors
///
/// [`Doubt::UnknownState`].
pub fn require_root(root: U256, mut known: impl Iterator<Item = U256>) -> Result<(), Doubt> {
    if known.any(|other| other == root) {
        Ok(())
    } else {
        Err(Doubt::UnknownState)
    }
}

/// Refuses numbers that are not field elements. Otherwise a used nullifier plus r would look
/// unused, and still have a valid proof.
pub(crate) fn require_field_elements(values: &[U256]) -> Result<(), Doubt> {
    let are_reduced = values.iter().all(|&value| word(number(value)) == value);
    if are_reduced {
        Ok(())
    } else {
        Err(Doubt::Invalid)
    }
}
