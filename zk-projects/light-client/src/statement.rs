//! The statement that more than two thirds of a committee have signed a message.
//!
//! ```text
//! public   committee, digest
//! private  members, signatures with their public keys
//!
//! committee = P2(... P2(P2(0, member 1), member 2) ..., member n)
//! each signature is valid for the digest, and P2(its public key) is a member
//! 3 * (number of different signers) > 2 * n
//! ```
//!
//! `P2` is the Poseidon hash of two numbers. A circuit has a fixed size, so the prover fills the
//! list of members with zeros, and repeats signatures. Neither counts.
//!
//! The contract supplies both public inputs. No input is secret: the proof only saves the contract
//! the work.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field, PrimeField};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use attestation::{Committee, Hash, SigningKey, quorum};
use gadgets::babyjubjub::PointVariable;
use gadgets::babyjubjub::eddsa::{self, SignatureVariables};
use gadgets::circuit::{is_zero, select};
use gadgets::poseidon::{hash, hash_variables};
use gadgets::prelude::*;
use gadgets::range;
use proof::circuit::{R1csCircuit, unpack};
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};

/// The statement for a circuit that checks `SIGNERS` signatures.
#[derive(Debug, Clone, Copy)]
pub struct QuorumOf<const SIGNERS: usize>;

/// The statement that `zk-prove light-client` proves, for committees of up to 10 members.
pub type Quorum = QuorumOf<7>;

impl<const SIGNERS: usize> QuorumOf<SIGNERS> {
    /// Size of the largest committee of which `SIGNERS` members are a quorum.
    pub const MAX_MEMBERS: usize = (3 * SIGNERS - 1) / 2;
}

/// The public inputs of [`QuorumOf`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// The hash of the members: [`Committee::hash`].
    #[serde(with = "proof::field_text")]
    pub committee: Fr,
    /// The signed number: [`attestation::digest`] modulo r.
    #[serde(with = "proof::field_text")]
    pub digest: Fr,
}

/// The private inputs of [`QuorumOf`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The addresses of the members, at most [`QuorumOf::MAX_MEMBERS`].
    #[serde(with = "proof::field_text")]
    pub members: Vec<Fr>,
    /// From 1 to `SIGNERS` signatures, each as [`attestation::Signature::words`].
    #[serde(with = "proof::field_text")]
    pub signatures: Vec<[Fr; 5]>,
}

/// Returns the inputs for the proof that `committee` has signed `message` for the cluster with this
/// id. Leaves out the signatures beyond a quorum.
pub fn inputs(
    cluster: u128,
    committee: &Committee,
    message: &Hash,
    signatures: impl IntoIterator<Item = attestation::Signature>,
) -> (Public, Private) {
    let number = |word: [u8; 32]| Fr::from_be_bytes_mod_order(&word);
    let public = Public {
        committee: number(committee.hash()),
        digest: number(attestation::digest(cluster, message)),
    };

    let needed = signatures.into_iter().take(quorum(committee.members.len()));
    let private = Private {
        members: committee.members.iter().copied().map(number).collect(),
        signatures: needed
            .map(|signature| signature.words().map(number))
            .collect(),
    };
    (public, private)
}

fn key_and_signature(&[ax, ay, rx, ry, s]: &[Fr; 5]) -> ([Fr; 2], eddsa::Signature) {
    ([ax, ay], eddsa::Signature { r: [rx, ry], s })
}

impl<const SIGNERS: usize> Statement for QuorumOf<SIGNERS> {
    const NAME: &'static str = "light-client";
    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("committee", "the contract, from the last handover"),
        PublicInput::field_element("digest", "the contract, from the claim or handover"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.committee, public.digest]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        for (field, length, limit) in [
            ("private.members", private.members.len(), Self::MAX_MEMBERS),
            ("private.signatures", private.signatures.len(), SIGNERS),
        ] {
            if length > limit {
                return Err(InputError::new(
                    field,
                    format!("has more than {limit} elements"),
                ));
            }
        }

        let mut members = private.members.clone();
        members.retain(|member| *member != Fr::ZERO);
        let committee = members
            .iter()
            .fold(Fr::ZERO, |chain, member| hash(&[chain, *member]));
        if committee != public.committee {
            return Err(InputError::new(
                "public.committee",
                "is not the hash of the members",
            ));
        }

        let mut signers = BTreeSet::new();
        for (index, numbers) in private.signatures.iter().enumerate() {
            let (key, signature) = key_and_signature(numbers);
            if !members.contains(&hash(&key)) || !eddsa::verify(key, public.digest, &signature) {
                let field = format!("private.signatures[{index}]");
                return Err(InputError::new(
                    field,
                    "is not a member's signature of the digest",
                ));
            }
            signers.insert(key);
        }

        let found = signers.len();
        let needed = quorum(members.len());
        if found < needed {
            let problem = format!("needs {needed} different signers, but has {found}");
            return Err(InputError::new("private.signatures", problem));
        }
        Ok(())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let size = random.gen_range(SIGNERS..=Self::MAX_MEMBERS);
        let keys = Vec::from_iter((0..size).map(|_| SigningKey::derive(&random.r#gen::<Hash>())));
        let committee = Committee::default().next(keys.iter().map(SigningKey::address).collect());
        let (cluster, message): (u128, Hash) = random.r#gen();
        let signatures = keys.iter().map(|key| key.sign(cluster, &message));
        inputs(cluster, &committee, &message, signatures)
    }
}

impl<const SIGNERS: usize> R1csCircuit for QuorumOf<SIGNERS> {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [committee, digest] = unpack(public);
        let mut members = private.members.clone();
        members.resize(Self::MAX_MEMBERS, Fr::ZERO);
        let members = private_inputs(cs, "members", Self::MAX_MEMBERS, || Ok(members))?;
        // The member list is a private input. Unless it had to open the contract's commitment, the
        // prover could list their own keys, or omit members to lower the quorum.
        let size = open_committee(committee, &members)?;

        let mut signatures = private.signatures.iter().cycle();
        let mut signers = Vec::new();
        let mut distinct_signers = FpVar::zero();
        for _ in 0..SIGNERS {
            let signer = signer(cs, digest, signatures.next().unwrap_or(&[Fr::ZERO; 5]))?;
            // Without the membership check, signatures by freshly generated keys would count. The
            // zero padding admits no signer, because that would take a Poseidon preimage of 0.
            contains(&members, &signer)?.enforce_equal(&Boolean::TRUE)?;
            // Count each signer once, or one member's repeated signature would make a quorum.
            distinct_signers += FpVar::from(!contains(&signers, &signer)?);
            signers.push(signer);
        }

        // The signers are a quorum if 3 * signers - 2 * size - 1 is not negative.
        // A negative surplus would be a number near r, which does not fit into these bits.
        let surplus = distinct_signers * Fr::from(3) - size * Fr::from(2) - Fr::ONE;
        range::bits(&surplus, (3 * SIGNERS).ilog2() as usize + 1).map(drop)
    }
}

/// Constrains `committee` to be the hash of the members that are not 0, and returns their number.
fn open_committee(
    committee: &FpVar<Fr>,
    members: &[FpVar<Fr>],
) -> Result<FpVar<Fr>, SynthesisError> {
    let mut chain = FpVar::zero();
    let mut size = FpVar::zero();
    for member in members {
        let is_member = !is_zero(member)?;
        let longer = hash_variables(&[chain.clone(), member.clone()])?;
        chain = select(&is_member, &longer, &chain);
        size += FpVar::from(is_member);
    }

    chain.enforce_equal(committee)?;
    Ok(size)
}

/// Allocates a signature, constrains it to be valid for `digest`, and returns its signer's address.
fn signer(
    cs: &ConstraintSystemRef<Fr>,
    digest: &FpVar<Fr>,
    numbers: &[Fr; 5],
) -> Result<FpVar<Fr>, SynthesisError> {
    let (key, signature) = key_and_signature(numbers);
    let key = PointVariable::private_input(cs, "key", || Ok(key))?;
    // The key that verifies the signature is the key that is hashed to the address. Otherwise the
    // prover could sign with their own key and name a member as the signer.
    SignatureVariables::private_input(cs, "signature", || Ok(signature))?
        .enforce_valid(&key, digest)?;
    hash_variables(&key.coordinates())
}

/// Returns whether `number` is in `list`: then the product of the differences is 0.
fn contains(list: &[FpVar<Fr>], number: &FpVar<Fr>) -> Result<Boolean<Fr>, SynthesisError> {
    let mut product = FpVar::one();
    for element in list {
        product = &product * (element - number);
    }
    is_zero(&product)
}
