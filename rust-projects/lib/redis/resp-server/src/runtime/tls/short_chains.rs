//! Refuses long certificate chains before they are verified.
//!
//! A verifier tries all orders of the intermediate certificates, and no timeout can interrupt it.
//! Without a limit on their number, anyone could keep a thread busy for minutes with one handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// Maximum number of certificates in a chain, including the first one. They allow at most 16 paths
/// to the CA.
const MAX_CERTIFICATES: usize = 4;

/// A verifier that passes only short chains to the verifier `V`.
#[derive(Debug)]
pub(super) struct ShortChains<V: ?Sized>(pub(super) Arc<V>);

/// Fails if a chain with `intermediates` is too long.
pub fn check_length(intermediates: &[CertificateDer<'_>]) -> Result<(), String> {
    if intermediates.len() < MAX_CERTIFICATES {
        Ok(())
    } else {
        Err(format!(
            "the chain has more than {MAX_CERTIFICATES} certificates: leave out the root and all unneeded ones"
        ))
    }
}

/// Implements the methods that both kinds of verifiers have, by calling the inner verifier.
macro_rules! forward_signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls12_signature(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls13_signature(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_verify_schemes()
        }
    };
}

impl<V: ClientCertVerifier + ?Sized> ClientCertVerifier for ShortChains<V> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_length(intermediates).map_err(Error::General)?;
        self.0.verify_client_cert(leaf, intermediates, now)
    }

    forward_signature_checks!();
}

impl<V: ServerCertVerifier> ServerCertVerifier for ShortChains<V> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        check_length(intermediates).map_err(Error::General)?;
        self.0
            .verify_server_cert(leaf, intermediates, name, ocsp, now)
    }

    forward_signature_checks!();
}
