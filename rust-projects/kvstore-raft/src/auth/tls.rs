//! TLS between nodes, and between operators and nodes. Both sides show a certificate and accept
//! only certificates of the cluster's CA.
//!
//! # What it guarantees
//!
//! A node with a certificate communicates only with machines that have one too. The connecting side
//! also checks that the certificate names the host or IP address that it connects to. Without
//! certificates, a node connects to loopback addresses only.
//!
//! # Limits
//!
//! A node accepts every certificate that the CA has issued, so the CA must be used for this cluster
//! only. Revocation is not supported. Files are read once, at start: to change them, restart one
//! node after the other.

use std::error::Error;
use std::fmt;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

use super::anonymous_tls;
use super::short_chains::{self, ShortChains};

/// Application protocol (ALPN) of connections on which both sides prove that they know the
/// cluster's token.
pub(crate) const MEMBER_PROTOCOL: &[u8] = b"keyproof-member";
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Files for connections between nodes, in PEM format.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct TlsFiles {
    /// Certificate chain to show to other nodes and operators, in PEM; needs --tls-key and
    /// --tls-ca
    #[arg(long, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert in PEM; must be accessible to its owner only
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// CA certificates in PEM; nodes and operators must show a certificate of this CA, which only
    /// this cluster may use
    #[arg(long, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
}

/// Files for connections of Redis' clients, in PEM format.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ClientTlsFiles {
    /// Certificate chain to show to clients, in PEM; clients must then use TLS; needs
    /// --client-tls-key
    #[arg(long, value_name = "FILE")]
    pub client_tls_cert: Option<PathBuf>,
    /// Private key of --client-tls-cert in PEM; must be accessible to its owner only
    #[arg(long, value_name = "FILE")]
    pub client_tls_key: Option<PathBuf>,
    /// CA certificates in PEM; clients must then show a certificate of this CA
    #[arg(long, value_name = "FILE")]
    pub client_tls_ca: Option<PathBuf>,
}

/// An error in the files for TLS. Its text names the option or the files.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

/// An address that cannot be used for a connection to another node.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The text is not an address `HOST:PORT`.
    #[error("`{0}` is not an address of the form HOST:PORT")]
    NotAnAddress(String),
    /// The address is on another machine, and there are no certificates.
    #[error(
        "{0} is not a loopback address: connections to other machines need --tls-cert, --tls-key and --tls-ca"
    )]
    Unguarded(String),
}

/// Certificate and key of this node or operator, and the CA that it trusts. Without certificates,
/// only connections to loopback addresses are possible.
#[derive(Clone, Default)]
pub struct Credentials(Option<Arc<Mutual>>);

struct Mutual {
    server: TlsAcceptor,
    client: ClientTlsConfig,
    server_verifier: Arc<dyn ServerCertVerifier>,
    member: TlsConnector,
    certificate: CertificateDer<'static>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Some(_) => "Credentials(..)",
            None => "Credentials(none)",
        })
    }
}

impl TlsFiles {
    /// Reads the files, and checks that key, certificate and CA belong together.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn read(&self) -> Result<Credentials, TlsError> {
        match (&self.tls_cert, &self.tls_key, &self.tls_ca) {
            (None, None, None) => Ok(Credentials(None)),
            (Some(cert), Some(key), Some(ca)) => {
                let mutual = Mutual::read(cert, key, ca)?;
                Ok(Credentials(Some(Arc::new(mutual))))
            }
            _ => Err(incomplete("--tls-cert, --tls-key and --tls-ca")),
        }
    }
}

impl Mutual {
    fn read(cert: &Path, key: &Path, ca: &Path) -> Result<Self, TlsError> {
        let server_verifier = server_verifier("--tls-ca", ca)?;
        let (chain, cert_pem) = certificates("--tls-cert", cert)?;
        let (private, key_pem) = private_key("--tls-key", key)?;
        let verifier = verifier("--tls-ca", ca)?;
        // Check the certificate now: otherwise only the logs of the other nodes would say that it
        // is invalid.
        short_chains::check_length(&chain[1..])
            .map_err(|why| TlsError(format!("--tls-cert: {why}")))?;
        let held = verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now());
        held.map_err(|why| {
            let (cert, ca) = (cert.display(), ca.display());
            TlsError(format!(
                "the certificate in {cert} was not issued by the CA in {ca}, or is not valid now: {why}"
            ))
        })?;
        let certificate = chain[0].clone();
        let member = client_builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&server_verifier))
            .with_client_auth_cert(chain.clone(), private.clone_key())
            .map_err(|error| unfit(&error, "--tls-key", cert, key))?;
        let builder = server_builder().with_client_cert_verifier(verifier);
        let mut server = builder
            .with_single_cert(chain, private)
            .map_err(|error| unfit(&error, "--tls-key", cert, key))?;
        server.alpn_protocols = vec![MEMBER_PROTOCOL.to_vec(), b"h2".to_vec()];
        let client = ClientTlsConfig::new().identity(Identity::from_pem(cert_pem, key_pem));
        Ok(Self {
            server: acceptor(server),
            client,
            server_verifier,
            member: member_connector(member),
            certificate,
        })
    }
}

impl Credentials {
    /// Returns whether this node or operator has certificates. Connections to other machines need
    /// them.
    pub(crate) fn are_there(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the URL of a node's services.
    pub(crate) fn url(&self, address: &str) -> String {
        let scheme = if self.are_there() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// Returns the endpoint for a node's address, `host:port`. Its connections carry no proof of
    /// the token.
    ///
    /// # Errors
    /// [`AddressError`].
    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint, AddressError> {
        let wrong = || AddressError::NotAnAddress(address.to_owned());
        let endpoint = Endpoint::from_shared(self.url(address)).map_err(|_| wrong())?;
        let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
        let host = split_address(address)?.0.to_str().into_owned();
        match &self.0 {
            Some(mutual) => endpoint
                .tls_config_with_verifier(
                    mutual.client.clone().domain_name(host),
                    Arc::clone(&mutual.server_verifier),
                )
                .map_err(|_| wrong()),
            None if is_this_machine(&host) => Ok(endpoint),
            None => Err(AddressError::Unguarded(address.to_owned())),
        }
    }

    /// Returns true if this node has a certificate that does not contain the IP address of `addr`,
    /// the address to which other nodes connect.
    pub(crate) fn name_missing(&self, addr: SocketAddr) -> bool {
        let Some(mutual) = &self.0 else {
            return false;
        };
        let named = ParsedCertificate::try_from(&mutual.certificate)
            .and_then(|parsed| verify_server_name(&parsed, &ServerName::from(addr.ip())));
        named.is_err()
    }

    /// Returns the acceptor for TLS connections to the peer port.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.0.as_ref().map_or_else(
            || anonymous_tls::ACCEPTOR.clone(),
            |mutual| mutual.server.clone(),
        )
    }

    /// Returns the connector for connections with [`MEMBER_PROTOCOL`].
    pub(super) fn connector(&self) -> TlsConnector {
        self.0.as_ref().map_or_else(
            || anonymous_tls::CONNECTOR.clone(),
            |mutual| mutual.member.clone(),
        )
    }
}

impl ClientTlsFiles {
    /// Returns the acceptor for connections of Redis' clients, if they use TLS.
    ///
    /// # Errors
    /// [`TlsError`].
    pub(crate) fn acceptor(&self) -> Result<Option<TlsAcceptor>, TlsError> {
        let (cert, key) = match (&self.client_tls_cert, &self.client_tls_key) {
            (None, None) if self.client_tls_ca.is_none() => return Ok(None),
            (Some(cert), Some(key)) => (cert, key),
            _ => {
                return Err(incomplete("--client-tls-cert and --client-tls-key"));
            }
        };
        let (chain, _) = certificates("--client-tls-cert", cert)?;
        let (private, _) = private_key("--client-tls-key", key)?;
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has suites for TLS 1.2 and 1.3");
        let builder = match &self.client_tls_ca {
            None => builder.with_no_client_auth(),
            Some(ca) => builder.with_client_cert_verifier(verifier("--client-tls-ca", ca)?),
        };
        let server = builder
            .with_single_cert(chain, private)
            .map_err(|error| unfit(&error, "--client-tls-key", cert, key))?;
        Ok(Some(acceptor(server)))
    }
}

/// Returns the earliest expiry time of the certificates in a file, in seconds since 1970; `None` if
/// the file cannot be parsed.
pub(super) fn expiry_s(option: &str, path: &Path) -> Option<u64> {
    let (chain, _) = certificates(option, path).ok()?;
    // rustls reveals this time only in an error. It checks the time before the issuer, so any CA
    // will do.
    let verifier = verifier(option, path).ok()?;
    let never = UnixTime::since_unix_epoch(Duration::MAX);
    let expiry = |certificate| match verifier.verify_client_cert(certificate, &[], never) {
        Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after,
            ..
        })) => Some(not_after.as_secs()),
        _ => None,
    };
    chain.iter().filter_map(expiry).min()
}

/// Splits `HOST:PORT` into a valid host name or IP address, and a port above 0.
///
/// # Errors
/// [`AddressError::NotAnAddress`].
pub(crate) fn split_address(address: &str) -> Result<(ServerName<'static>, u16), AddressError> {
    let parts = match address.parse::<SocketAddr>() {
        Ok(addr) => Some((addr.ip().into(), addr.port())),
        Err(_) => address
            .split_once(':')
            .and_then(|(host, port)| Some((host.to_owned().try_into().ok()?, port.parse().ok()?))),
    };
    parts
        .filter(|&(_, port)| port != 0)
        .ok_or_else(|| AddressError::NotAnAddress(address.to_owned()))
}

pub(super) fn server_builder() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has suites for TLS 1.3")
}

/// Returns an acceptor that resumes no sessions. A resumed session would skip the check of the
/// client's certificate, which may have expired.
pub(super) fn acceptor(mut config: ServerConfig) -> TlsAcceptor {
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config).into()
}

pub(super) fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has suites for TLS 1.3")
}

pub(super) fn member_connector(mut config: ClientConfig) -> TlsConnector {
    config.resumption = rustls::client::Resumption::disabled();
    Arc::new(config).into()
}

fn is_this_machine(host: &str) -> bool {
    host.parse().map_or(host == "localhost", is_local)
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn incomplete(options: &str) -> TlsError {
    TlsError(format!("{options} must be used together: pass all or none"))
}

/// Returns the error for a file that does not have the expected content, such as a private key.
/// `option` is the command-line option that names the file.
fn unexpected(option: &str, path: &Path, wanted: &str, error: &dyn Error) -> TlsError {
    let path = path.display();
    TlsError(format!(
        "{option}: {path} does not hold {wanted} in PEM: {error}"
    ))
}

type Pem = Vec<u8>;

/// Reads the certificates of a PEM file, which must contain at least one.
fn certificates(
    option: &str,
    path: &Path,
) -> Result<(Vec<CertificateDer<'static>>, Pem), TlsError> {
    let pem = fs::read(path)
        .map_err(|error| TlsError(format!("{option}: cannot read {}: {error}", path.display())))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match found {
        Ok(found) if found.is_empty() => Err(TlsError(format!(
            "{option}: {} does not hold a certificate in PEM",
            path.display()
        ))),
        Ok(found) => Ok((found, pem)),
        Err(error) => Err(unexpected(option, path, "a certificate", &error)),
    }
}

fn private_key(option: &str, path: &Path) -> Result<(PrivateKeyDer<'static>, Pem), TlsError> {
    let pem =
        secrets::read_private(path).map_err(|error| TlsError(format!("{option}: {error}")))?;
    let key = PrivateKeyDer::from_pem_slice(&pem)
        .map_err(|error| unexpected(option, path, "a private key", &error))?;
    Ok((key, pem))
}

/// Returns a verifier that accepts certificates of the CA in the file `path`. Errors name the
/// command-line option `option`.
fn verifier(option: &str, path: &Path) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots(option, path)?), provider())
        .build()
        .map(|verifier| Arc::new(ShortChains(verifier)) as _)
        .map_err(|error| unexpected(option, path, "certificates of a CA", &error))
}

/// Returns a verifier like [`verifier`], for the certificates of servers.
fn server_verifier(option: &str, path: &Path) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    WebPkiServerVerifier::builder_with_provider(Arc::new(roots(option, path)?), provider())
        .build()
        .map(|verifier| Arc::new(ShortChains(verifier)) as _)
        .map_err(|error| unexpected(option, path, "certificates of a CA", &error))
}

fn roots(option: &str, path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(option, path)?.0 {
        roots
            .add(certificate)
            .map_err(|error| unexpected(option, path, "certificates of a CA", &error))?;
    }
    Ok(roots)
}

/// Returns the error for a private key that cannot be used with the certificate.
fn unfit(error: &rustls::Error, option: &str, cert: &Path, key: &Path) -> TlsError {
    match error {
        rustls::Error::InconsistentKeys(_) => TlsError(format!(
            "the key in {} does not belong to the certificate in {}",
            key.display(),
            cert.display()
        )),
        other => unexpected(option, key, "a private key that can be used", other),
    }
}

/// Returns whether only this machine can reach `ip`.
pub(crate) fn is_local(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}
