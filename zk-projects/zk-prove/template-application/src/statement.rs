//! The statement that a claim proves.
//!
//! ```text
//! public   hash, context
//! private  secret
//!
//! hash = Poseidon(secret)
//! ```
//!
//! `context` is the hash of the contract call. It prevents an attacker from sending a copied proof
//! with another recipient.

use ark_bn254::Fr;
use ark_std::UniformRand;
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

/// The statement: the prover knows the secret behind a hash.
pub(crate) struct Preimage;

/// The inputs that the verifier knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Public {
    #[serde(with = "proof::field_text")]
    pub(crate) hash: Fr,
    #[serde(with = "proof::field_text")]
    pub(crate) context: Fr,
}

/// The inputs that only the prover knows. Wiped when dropped, never printed.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub(crate) struct Private {
    #[serde(with = "proof::field_text")]
    pub(crate) secret: Fr,
}

proof::secret_debug!(Private);

impl Statement for Preimage {
    const NAME: &'static str = "my-statement";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("hash", "the account that offers the reward"),
        PublicInput::field_element("context", "the contract, from the call"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.hash, public.context]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        if hash(&[private.secret]) == public.hash {
            Ok(())
        } else {
            Err(InputError::new(
                "public.hash",
                "is not the hash of private.secret",
            ))
        }
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let secret = Fr::rand(random);
        let public = Public {
            hash: hash(&[secret]),
            context: Fr::rand(random),
        };
        (public, Private { secret })
    }
}
