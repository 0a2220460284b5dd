//! The wallet's memory of what each service knows.
//!
//! A service recognises a holder at each login. If it asked another question each time, it would
//! learn the region and the age step by step. So the wallet remembers the answers, and warns when a
//! question adds to them. Without the wallet's secret, the entries show neither services nor
//! pseudonyms nor answers.

use ark_bn254::Fr;
use gadgets::context::keccak;
use gadgets::encoding::{decode_checksummed, encode_checksummed, number_bytes};

use crate::protocol::{Address, Policy, long_name};

const PREFIX: &str = "login-history-1-";
const NONCE_BYTES: usize = 16;

/// The entry of one wallet for one service. The caller stores it.
pub struct History {
    /// A secret that depends on wallet and service.
    seed: [u8; 32],
}

/// The effect of an answer on the knowledge of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disclosure {
    /// True if the wallet has answered this service before.
    pub is_known: bool,
    /// The warning for the holder, if the service would learn more than it knows from earlier
    /// logins.
    pub warning: Option<String>,
    /// The text to store under [`History::key`] before the answer is sent.
    pub entry: String,
}

impl History {
    pub(crate) fn new(secret: Fr, service: &Address) -> Self {
        let parts = [
            number_bytes(secret),
            keccak(b"keyproof login history"),
            number_bytes(service.scope()),
        ];
        Self {
            seed: keccak(parts.as_flattened()),
        }
    }

    /// Returns the name under which the entry is stored.
    #[must_use]
    pub fn key(&self) -> String {
        long_name(gadgets::context::hash(&[self.seed]))
    }

    /// Returns the effect of proving `policy`. `stored` is the text that is stored under
    /// [`Self::key`], or an empty text.
    #[must_use]
    pub fn disclose(&self, stored: &str, policy: Policy) -> Disclosure {
        let before = self.decrypt(stored);
        let after = before
            .and_then(|before| before.and(policy))
            .unwrap_or(policy);

        let warning = match before {
            Some(before) if before != after => Some(format!(
                "This site already knows that you are {before}. If you agree, it knows that you are {after}."
            )),
            None if !stored.is_empty() => {
                Some("The wallet cannot read what this site already knows about you.".to_owned())
            }
            _ => None,
        };

        Disclosure {
            is_known: before.is_some(),
            warning,
            entry: self.encrypt(after),
        }
    }

    /// Returns the entry for a policy. The nonce is a hash of the policy, so different policies get
    /// different masks.
    fn encrypt(&self, policy: Policy) -> String {
        let nonce = &keccak(&[&self.seed[..], &policy.to_bytes()].concat())[..NONCE_BYTES];
        let masked = self.masked(nonce, &policy.to_bytes());
        encode_checksummed(PREFIX, &[nonce, &masked].concat()).to_string()
    }

    fn decrypt(&self, entry: &str) -> Option<Policy> {
        let bytes = decode_checksummed::<{ NONCE_BYTES + Policy::BYTES }>(PREFIX, entry).ok()?;
        let (nonce, masked) = bytes.split_at(NONCE_BYTES);
        Policy::from_bytes(&self.masked(nonce, masked))
    }

    /// Encrypts or decrypts: XORs `bytes` with a key stream from seed and nonce. The stream has two
    /// blocks, because a policy is longer than one hash.
    fn masked(&self, nonce: &[u8], bytes: &[u8]) -> Vec<u8> {
        let mask = [1, 2].map(|block| keccak(&[&self.seed[..], nonce, &[block]].concat()));
        bytes
            .iter()
            .zip(mask.as_flattened())
            .map(|(byte, mask)| byte ^ mask)
            .collect()
    }
}
