//! The messages between a service and a wallet. Both are one word of text, so they fit into a URL's
//! fragment, and users can copy them.

use std::fmt;
use std::str::FromStr;

use ark_bn254::Fr;
use gadgets::context::{self, keccak};
use gadgets::encoding::{
    ChecksumTextError, decode_checksummed, encode_checksummed, number_bytes, read_number,
};
use proof::solidity::{proof_words, read_proof_words};
use proof::verify::Proof;

use crate::day::Day;
use crate::region::Regions;
use crate::statement::Public;

/// The minimum ages that a service may ask for; 0 asks for none. With any age allowed, a service
/// could find a holder's year of birth in a few logins.
pub const AGES: [u8; 9] = [0, 12, 14, 16, 18, 21, 25, 60, 65];
/// Seconds for which a request can be answered.
pub const REQUEST_LIFETIME: u64 = 120;

/// Maximum length of a name in DNS.
const MAX_HOST_BYTES: usize = 253;
const REQUEST_PREFIX: &str = "login-request-1-";
const ANSWER_PREFIX: &str = "login-answer-1-";
/// Length of a request: policy, time and challenge.
const REQUEST_BYTES: usize = Policy::BYTES + 8 + 16;
/// Length of an answer: time, root, pseudonym and proof.
const ANSWER_BYTES: usize = 8 + 32 + 32 + 256;

/// The address of a service: scheme, host and port, as a browser writes them. Each service has
/// exactly one such text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address(String);

/// The error for a text that is not an [`Address`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected an address in lower case without a path, such as https://example.com or http://service.localhost:8001; http is allowed only on this machine"
)]
pub struct AddressError;

impl Address {
    /// Returns the address without a slash at the end.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the scope that identifies this service in proofs:
    /// `keccak256(keccak256("keyproof login scope"), keccak256(address)) % r`.
    #[must_use]
    pub fn scope(&self) -> Fr {
        context::hash(&[keccak(b"keyproof login scope"), keccak(self.0.as_bytes())])
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = text.strip_suffix('/').unwrap_or(text);
        let (scheme, rest) = text.split_once("://").ok_or(AddressError)?;
        let (host, port) = rest.split_once(':').unzip();
        let host = host.unwrap_or(rest);

        let is_local = ["localhost", "127.0.0.1"].contains(&host) || host.ends_with(".localhost");
        let default_port: u16 = match scheme {
            "https" => 443,
            "http" if is_local => 80,
            _ => return Err(AddressError),
        };

        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_allowed);
        if host.len() > MAX_HOST_BYTES || !host.split('.').all(is_label) {
            return Err(AddressError);
        }

        match port.map_or(Ok(default_port), str::parse) {
            Ok(port) if port == default_port => Ok(Self(format!("{scheme}://{host}"))),
            Ok(port) => Ok(Self(format!("{scheme}://{host}:{port}"))),
            Err(_) => Err(AddressError),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

/// The conditions that a service asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Minimum age in years. Wallets answer only for the ages in [`AGES`].
    pub min_age: u8,
    /// The allowed regions.
    pub regions: Regions,
}

impl Policy {
    /// Length of the encoding: the age, and the set of regions.
    pub(crate) const BYTES: usize = 1 + 32;

    /// Returns what a service knows about a holder who has proved both policies, or `None` if no
    /// holder can prove both.
    #[must_use]
    pub fn and(self, other: Self) -> Option<Self> {
        Some(Self {
            min_age: self.min_age.max(other.min_age),
            regions: self.regions.intersection(other.regions)?,
        })
    }

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[0] = self.min_age;
        bytes[1..].copy_from_slice(&number_bytes(self.regions.number()));
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (min_age, regions) = bytes.split_first()?;
        Some(Self {
            min_age: *min_age,
            regions: Regions::from_number(read_number(regions)?)?,
        })
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.min_age {
            0 => write!(out, "any age, in {}", self.regions),
            age => write!(out, "at least {age} years old, in {}", self.regions),
        }
    }
}

/// The request of a service for one login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Request {
    /// The conditions.
    pub policy: Policy,
    /// The service's time when it created the request, in seconds since 1970. The age must be
    /// reached on this day.
    pub created: u64,
    /// A number that belongs to the browser which asked for the request.
    pub challenge: [u8; 16],
}

impl Request {
    /// Returns the public inputs of an answer, or `None` if the request's time is outside the range
    /// of [`Day`].
    #[must_use]
    pub fn public(&self, service: &Address, root: Fr, pseudonym: Fr) -> Option<Public> {
        let born_until = Day::from_timestamp(self.created)?.born_until(self.policy.min_age)?;
        let scope = service.scope();
        Some(Public {
            root,
            pseudonym,
            scope,
            born_until: born_until.0.into(),
            regions: self.policy.regions.number(),
            context: context::hash(&[number_bytes(scope), keccak(&self.bytes())]),
        })
    }

    fn bytes(&self) -> Vec<u8> {
        [
            &self.policy.to_bytes()[..],
            &self.created.to_be_bytes(),
            &self.challenge,
        ]
        .concat()
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&encode_checksummed(REQUEST_PREFIX, &self.bytes()))
    }
}

impl FromStr for Request {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let bytes = decode_checksummed::<REQUEST_BYTES>(REQUEST_PREFIX, text)?;
        let read = || {
            let (policy, rest) = bytes.split_at(Policy::BYTES);
            let (created, challenge) = rest.split_first_chunk::<8>()?;
            Some(Self {
                policy: Policy::from_bytes(policy)?,
                created: u64::from_be_bytes(*created),
                challenge: challenge.try_into().ok()?,
            })
        };
        read().ok_or(ChecksumTextError::Malformed)
    }
}

/// The answer of a wallet. It is useful only together with the cookie of the browser that asked for
/// the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// [`Request::created`] of the request.
    pub created: u64,
    /// The root of the list that the wallet used.
    pub root: Fr,
    /// The holder's name at this service.
    pub pseudonym: Fr,
    /// The proof of the statement [`crate::Credential`].
    pub proof: Proof,
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = [
            &self.created.to_be_bytes()[..],
            &number_bytes(self.root),
            &number_bytes(self.pseudonym),
            proof_words(&self.proof).as_flattened(),
        ]
        .concat();
        out.write_str(&encode_checksummed(ANSWER_PREFIX, &bytes))
    }
}

impl FromStr for Answer {
    type Err = ChecksumTextError;

    fn from_str(text: &str) -> Result<Self, ChecksumTextError> {
        let bytes = decode_checksummed::<ANSWER_BYTES>(ANSWER_PREFIX, text)?;
        let read = || {
            let (created, rest) = bytes.split_first_chunk::<8>()?;
            let (root, rest) = rest.split_first_chunk::<32>()?;
            let (pseudonym, proof) = rest.split_first_chunk::<32>()?;
            Some(Self {
                created: u64::from_be_bytes(*created),
                root: read_number(root)?,
                pseudonym: read_number(pseudonym)?,
                proof: read_proof_words(proof)?,
            })
        };
        read().ok_or(ChecksumTextError::Malformed)
    }
}

/// Returns a pseudonym or a holder's id as 64 hexadecimal digits, the lowest byte first, so that
/// the first digits are random.
#[must_use]
pub fn long_name(number: Fr) -> String {
    let bytes = number_bytes(number).into_iter().rev();
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the beginning of [`long_name`], such as `3f9a-20c1`. It is for people to read, and is
/// not unique.
#[must_use]
pub fn short_name(number: Fr) -> String {
    let name = long_name(number);
    format!("{}-{}", &name[..4], &name[4..8])
}
