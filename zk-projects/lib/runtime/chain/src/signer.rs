//! Accounts that send transactions.

use std::path::Path;

use alloy_consensus::{SignableTransaction, TxEip1559};
use alloy_primitives::{Address, Bytes, Signature};
use eth_keystore::KeystoreError;
use k256::ecdsa::SigningKey;
use zeroize::Zeroizing;

use crate::{Error, Result};

/// An account that sends transactions. Its key is never printed, and is erased when it is dropped.
#[derive(Debug, Clone)]
pub struct Signer {
    address: Address,
    key: Option<SigningKey>,
}

impl Signer {
    /// Decrypts a keystore, as `cast wallet` and geth write it.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or is not a keystore, or the password is wrong.
    pub fn keystore(path: &Path, password: &str) -> Result<Self> {
        const INVALID: &str = "the file is not a keystore: create one with `cast wallet import`";

        let secret = eth_keystore::decrypt_key(path, password).map_err(|error| {
            Error::file(path)(match &error {
                KeystoreError::MacMismatch => {
                    "wrong password for this keystore: type it again, or check --password-file"
                }
                KeystoreError::StdIo(cause) => cause,
                // The parser's message could quote a private key.
                _ => INVALID,
            })
        });

        let key = SigningKey::from_slice(&Zeroizing::new(secret?));
        let key = key.map_err(|_| Error::file(path)(INVALID))?;

        // The first byte of an uncompressed point only names its format.
        let point = key.verifying_key().to_sec1_point(false);
        Ok(Self {
            address: Address::from_raw_public_key(&point.as_bytes()[1..]),
            key: Some(key),
        })
    }

    /// Returns an account for which the node signs. The built-in chain accepts any address.
    #[must_use]
    pub fn unlocked(address: Address) -> Self {
        Self { address, key: None }
    }

    /// Returns the account's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.address
    }

    /// Returns the signed and encoded transaction, or `None` if the node has to sign it.
    pub(crate) fn sign(&self, transaction: TxEip1559) -> Option<Bytes> {
        let hash = transaction.signature_hash();
        let (signature, recovery) = self.key.as_ref()?.sign_prehash_recoverable(hash.as_slice());
        let signature =
            Signature::from_bytes_and_parity(&signature.to_bytes(), recovery.is_y_odd());

        let mut encoded = Vec::new();
        transaction
            .into_signed(signature)
            .eip2718_encode(&mut encoded);
        Some(encoded.into())
    }
}
