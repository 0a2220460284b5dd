//! The holder's side: the credential, and the checks before a request is answered.

use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, UniformRand};
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use gadgets::merkle::Tree;
use gadgets::nullifier;
use gadgets::poseidon::hash;
use proof::verify::Proof;
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::day::Day;
use crate::disclosures::History;
use crate::protocol::{AGES, Address, Answer, REQUEST_LIFETIME, Request};
use crate::region::Region;
use crate::statement::{Private, Public, TREE, leaf_of};

const WALLET_PREFIX: &str = "keyproof-wallet-1-";
const ENROLMENT_PREFIX: &str = "keyproof-enrolment-1-";
/// Length of the encoding of [`Content`].
const CONTENT_BYTES: usize = 32 + 32 + 2 + 1;
/// Seconds by which the clocks of service and wallet may differ.
const CLOCK_TOLERANCE: u64 = 300;

/// The content of a wallet or of an enrolment.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop)]
struct Content {
    /// In a wallet: the secret. In an enrolment: the hash of the secret.
    key: Fr,
    blinding: Fr,
    birth: u16,
    region: u8,
}

impl Content {
    fn write(&self, prefix: &str) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([0; CONTENT_BYTES]);
        bytes[..32].copy_from_slice(&number_bytes(self.key));
        bytes[32..64].copy_from_slice(&number_bytes(self.blinding));
        bytes[64..66].copy_from_slice(&self.birth.to_be_bytes());
        bytes[66] = self.region;
        encode_checksummed(prefix, &*bytes)
    }

    fn read(prefix: &'static str, text: &str) -> Result<Self, ChecksumTextError> {
        let bytes = decode_checksummed::<CONTENT_BYTES>(prefix, text)?;
        Ok(Self {
            key: read_number(&bytes[..32]).ok_or(ChecksumTextError::Malformed)?,
            blinding: read_number(&bytes[32..64]).ok_or(ChecksumTextError::Malformed)?,
            birth: u16::from_be_bytes([bytes[64], bytes[65]]),
            region: bytes[66],
        })
    }
}

/// A holder's secret, date of birth and region. Wiped when dropped, never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Wallet(Content);

/// The part of a wallet that the issuer needs. It cannot be used to log in, or to recognise
/// pseudonyms.
#[derive(Clone, PartialEq, Eq)]
pub struct Enrolment(Content);

proof::secret_debug!(Wallet, Enrolment);

/// The reason why a wallet does not answer a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The service asks for an age that is not in [`AGES`].
    #[error("the service asks for the unusual age {0}, which could reveal your year of birth")]
    UnusualAge(u8),
    /// The request is old, or the service pretends that it is another day.
    #[error("the request has expired, or a clock is wrong: start the login again at the service")]
    WrongTime,
    /// The list does not belong to the root on the chain.
    #[error("the issuer's list is damaged, or is not the one that the issuer has published")]
    WrongList,
    /// The list does not contain the credential.
    #[error(
        "your credential is not on the issuer's list: it was revoked or never issued, or the list is damaged"
    )]
    NotListed,
    /// The holder is younger than the service allows.
    #[error("you are younger than this service allows")]
    TooYoung,
    /// The service does not allow the holder's region.
    #[error("this service does not allow your region")]
    WrongRegion,
}

/// The inputs of the proof for one request.
#[derive(Debug)]
pub struct Prepared {
    /// The public inputs.
    pub public: Public,
    /// The private inputs.
    pub private: Private,
    /// Number of credentials on the list. The issuer can make it too high.
    pub holders: usize,
    created: u64,
}

impl Prepared {
    /// Returns the answer that contains the proof for these inputs.
    #[must_use]
    pub fn answer(&self, proof: Proof) -> Answer {
        Answer {
            created: self.created,
            root: self.public.root,
            pseudonym: self.public.pseudonym,
            proof,
        }
    }
}

impl Wallet {
    /// Creates a wallet with a random secret.
    pub fn random<R: RngCore + CryptoRng>(birth: Day, region: Region, random: &mut R) -> Self {
        Self(Content {
            key: Fr::rand(random),
            blinding: Fr::rand(random),
            birth: birth.0,
            region: region.0,
        })
    }

    /// Returns the wallet as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        self.0.write(WALLET_PREFIX)
    }

    /// Returns the part that the issuer needs.
    #[must_use]
    pub fn enrolment(&self) -> Enrolment {
        let mut content = self.0.clone();
        content.key = hash(&[content.key]);
        Enrolment(content)
    }

    /// Returns the holder's name in a scope.
    #[must_use]
    pub fn pseudonym(&self, scope: Fr) -> Fr {
        nullifier::scoped(self.0.key, scope)
    }

    /// Returns the wallet's memory of what a service knows.
    #[must_use]
    pub fn history(&self, service: &Address) -> History {
        History::new(self.0.key, service)
    }

    /// Checks a request, and returns the inputs of its proof. `service` must be the address that
    /// will get the answer. `list` is the result of [`Tree::to_bytes`], `root` comes from the
    /// chain, and `now` is in seconds since 1970.
    ///
    /// # Errors
    ///
    /// [`Refusal`]. Do not tell the service which one it was.
    pub fn prepare(
        &self,
        service: &Address,
        request: &Request,
        (list, root): (&[u8], Fr),
        now: u64,
    ) -> Result<Prepared, Refusal> {
        if !AGES.contains(&request.policy.min_age) {
            return Err(Refusal::UnusualAge(request.policy.min_age));
        }

        let earliest = now.saturating_sub(REQUEST_LIFETIME + CLOCK_TOLERANCE);
        let is_recent = (earliest..=now.saturating_add(CLOCK_TOLERANCE)).contains(&request.created);
        let public = request.public(service, root, self.pseudonym(service.scope()));
        let public = public.filter(|_| is_recent).ok_or(Refusal::WrongTime)?;

        let list = Tree::from_bytes(TREE, list).ok_or(Refusal::WrongList)?;
        let private = self.private(&list, root)?;
        if Fr::from(private.birth) > public.born_until {
            return Err(Refusal::TooYoung);
        }
        if !request.policy.regions.contains(Region(private.region)) {
            return Err(Refusal::WrongRegion);
        }

        let listed = list.all_leaves().iter().filter(|leaf| **leaf != Fr::ZERO);
        Ok(Prepared {
            public,
            private,
            holders: listed.count(),
            created: request.created,
        })
    }

    /// Returns the private inputs of a proof for the list with the root `root`.
    ///
    /// # Errors
    ///
    /// [`Refusal::NotListed`] or [`Refusal::WrongList`].
    pub fn private(&self, list: &Tree<3>, root: Fr) -> Result<Private, Refusal> {
        let leaf = self.enrolment().leaf();
        let path = list.path_of(leaf).ok_or(Refusal::NotListed)?;
        if path.root(leaf) != root {
            return Err(Refusal::WrongList);
        }

        Ok(Private {
            secret: self.0.key,
            birth: self.0.birth,
            region: self.0.region,
            blinding: self.0.blinding,
            position: path.position,
            path: path.siblings,
        })
    }
}

impl Enrolment {
    /// Returns the holder's id: the hash of the secret.
    #[must_use]
    pub fn holder(&self) -> Fr {
        self.0.key
    }

    /// Returns the date of birth and the region that the holder claims.
    #[must_use]
    pub fn attributes(&self) -> (Day, Region) {
        (Day(self.0.birth), Region(self.0.region))
    }

    /// Returns the leaf for the issuer's list.
    #[must_use]
    pub fn leaf(&self) -> Fr {
        leaf_of(self.0.key, self.0.birth, self.0.region, self.0.blinding)
    }

    /// Returns the enrolment as text.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        self.0.write(ENROLMENT_PREFIX)
    }
}

impl FromStr for Wallet {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        Content::read(WALLET_PREFIX, text).map(Self)
    }
}

impl FromStr for Enrolment {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        Content::read(ENROLMENT_PREFIX, text).map(Self)
    }
}
