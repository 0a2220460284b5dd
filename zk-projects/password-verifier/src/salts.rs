//! The salts of registrations, in a storage engine. The contract stores only the commitments.
//!
//! Each commitment has its own record, which is never deleted: a registration that the chain has
//! dropped can still take effect later.
//!
//! ```text
//! password/earlier/USER COMMITMENT   commitment (32 bytes), memory, passes, lanes (4 each), salt
//! ```

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use storage::Engine;

use crate::client::{Cost, Registration};
use crate::statement::user_word;

/// The registrations that this machine has created for one service.
#[derive(Debug)]
pub struct Salts<E> {
    engine: E,
    service: String,
}

impl<E: Engine> Salts<E> {
    /// Opens the salts of `service` in `engine`.
    pub fn new(engine: E, service: &str) -> Self {
        Self {
            engine,
            service: service.to_owned(),
        }
    }

    /// Saves a registration. Call it before the commitment is sent to the contract.
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn save(&self, user: &str, registration: &Registration) -> storage::Result<()> {
        let key = self.key(user, registration.commitment);
        self.engine.put(&key, &encode(registration))
    }

    /// Returns the user's registration with this commitment, or `None` if it is missing or damaged.
    ///
    /// # Errors
    ///
    /// If the engine fails.
    pub fn get(&self, user: &str, commitment: Fr) -> storage::Result<Option<Registration>> {
        let value = self.engine.get(&self.key(user, commitment))?;
        Ok(value.as_deref().and_then(decode))
    }

    fn key(&self, user: &str, commitment: Fr) -> Vec<u8> {
        let user = user_word(&self.service, user);
        [b"password/earlier/", &user[..], &number_bytes(commitment)].concat()
    }
}

fn encode(registration: &Registration) -> Vec<u8> {
    let mut bytes = number_bytes(registration.commitment).to_vec();
    bytes.extend(registration.cost.memory_kib.to_be_bytes());
    bytes.extend(registration.cost.passes.to_be_bytes());
    bytes.extend(registration.cost.lanes.to_be_bytes());
    bytes.extend(&registration.salt);
    bytes
}

fn decode(bytes: &[u8]) -> Option<Registration> {
    let (commitment, rest) = bytes.split_first_chunk::<32>()?;
    let (memory_kib, rest) = rest.split_first_chunk()?;
    let (passes, rest) = rest.split_first_chunk()?;
    let (lanes, salt) = rest.split_first_chunk()?;

    Some(Registration {
        commitment: read_number(commitment)?,
        cost: Cost {
            memory_kib: u32::from_be_bytes(*memory_kib),
            passes: u32::from_be_bytes(*passes),
            lanes: u32::from_be_bytes(*lanes),
        },
        salt: salt.to_vec(),
    })
}
