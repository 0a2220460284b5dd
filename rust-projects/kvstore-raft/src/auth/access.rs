//! Access control: reads the options and files that protect a node, and checks them before the node
//! listens. A client that reaches an unprotected address can read and write everything, so such an
//! address must be a loopback address.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use secrets::{Secret, SecretError};
use tokio_rustls::TlsAcceptor;

use super::tls::{
    AddressError, ClientTlsFiles, Credentials, TlsError, TlsFiles, expiry_s, is_local,
};

/// Password and certificate files that protect a node. Without them it listens on loopback only.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Access {
    /// File with the password for Redis clients in its first line; must be accessible to its owner
    /// only
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Serve TiKV clients although Redis clients must authenticate and there is no --tls-ca. Every
    /// program on this machine can then use the TiKV keys
    #[arg(long)]
    pub tikv_without_password: bool,
    /// File with the token that --token-file replaces; needed while other nodes still use that
    /// token
    #[arg(long, value_name = "FILE", requires = "token_file")]
    pub previous_token_file: Option<PathBuf>,
    /// Certificates for connections with other nodes and operators.
    #[command(flatten)]
    pub tls: TlsFiles,
    /// Certificates for connections with clients.
    #[command(flatten)]
    pub client_tls: ClientTlsFiles,
}

/// An error in the options that control access. The text names the option to change.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The client address is open to other machines, but there is neither a password nor a CA for
    /// client certificates.
    #[error(
        "--addr {0} can be reached from other machines: set a password with --password-file FILE, require client certificates with --client-tls-ca, or listen on 127.0.0.1"
    )]
    OpenToClients(SocketAddr),
    /// The address for nodes is open to other machines, but there are no certificates.
    #[error(
        "--peer-addr {0} can be reached from other machines: give --tls-cert, --tls-key and --tls-ca, or listen on 127.0.0.1"
    )]
    OpenToPeers(SocketAddr),
    /// The address for other nodes is unspecified, such as 0.0.0.0, so other nodes cannot connect
    /// to it.
    #[error(
        "--peer-addr {0} is not an address to which other nodes can connect: pass the address of this machine"
    )]
    Nowhere(SocketAddr),
    /// An address of `--peer` or `--join` is invalid, or needs certificates.
    #[error("--peer or --join: {0}")]
    Address(#[from] AddressError),
    /// A file with certificates or a private key cannot be used, such as that of --tls-cert or
    /// --client-tls-cert.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The password file cannot be used.
    #[error("--password-file: {0}")]
    Password(#[source] SecretError),
}

/// The password and the certificates that protect a node, read from the files of [`Access`].
#[derive(Clone)]
pub(crate) struct Guard {
    /// Password of Redis clients; `None` if they need none.
    pub(crate) password: Option<Arc<Secret>>,
    /// TLS for clients; `None` if they connect unencrypted.
    pub(crate) client_tls: Option<TlsAcceptor>,
    /// Certificates for connections with other nodes and operators.
    pub(crate) credentials: Credentials,
    /// True if TiKV clients are refused, because they would bypass the authentication of Redis
    /// clients.
    pub(crate) blocks_tikv: bool,
    /// For each certificate of this node: the command-line option that names it, and its expiry
    /// time in seconds since 1970.
    pub(crate) certificate_expiries: Vec<(&'static str, u64)>,
}

impl Access {
    /// Reads the password and the certificates from their files, and checks whether the node may
    /// listen on `addr` for clients and on `peer_addr` for nodes.
    ///
    /// # Errors
    /// [`AccessError`].
    pub(crate) fn guard(
        &self,
        addr: SocketAddr,
        peer_addr: SocketAddr,
    ) -> Result<Guard, AccessError> {
        let password = self.password_file.as_deref().map(Secret::read);
        let password = password.transpose().map_err(AccessError::Password)?;
        let client_tls = self.client_tls.acceptor()?;
        // TLS without client certificates encrypts the connection, but accepts every client.
        let knows_clients = password.is_some() || self.client_tls.client_tls_ca.is_some();
        if !knows_clients && !is_local(addr.ip()) {
            return Err(AccessError::OpenToClients(addr));
        }
        let credentials = self.tls.read()?;
        if !is_local(peer_addr.ip()) && !credentials.are_there() {
            return Err(AccessError::OpenToPeers(peer_addr));
        }
        if peer_addr.ip().is_unspecified() {
            return Err(AccessError::Nowhere(peer_addr));
        }
        if credentials.name_missing(peer_addr) {
            tracing::warn!(%peer_addr, "the certificate of this node does not contain the IP address of --peer-addr: on the other nodes, pass --peer with a host name from the certificate");
        }
        let blocks_tikv = knows_clients && !credentials.are_there() && !self.tikv_without_password;
        if blocks_tikv {
            tracing::info!(
                "TiKV clients are refused, because they cannot send a password: to serve them, pass --tls-cert or --tikv-without-password"
            );
        }
        let certificates = [
            ("--tls-cert", &self.tls.tls_cert),
            ("--client-tls-cert", &self.client_tls.client_tls_cert),
        ];
        let expiry = |(option, path): (_, &Option<PathBuf>)| {
            Some((option, expiry_s(option, path.as_ref()?)?))
        };
        Ok(Guard {
            certificate_expiries: certificates.into_iter().filter_map(expiry).collect(),
            blocks_tikv,
            password: password.map(Arc::new),
            client_tls,
            credentials,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "127.0.0.1:0";
    const BEYOND: [&str; 4] = ["0.0.0.0:0", "[::]:0", "10.0.0.1:0", "[::ffff:10.0.0.1]:0"];

    fn guard(access: &Access, addr: &str, peer_addr: &str) -> Result<Guard, AccessError> {
        access.guard(addr.parse().unwrap(), peer_addr.parse().unwrap())
    }

    fn with_password() -> (Access, tempfile::NamedTempFile) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3cret\n").unwrap();
        let access = Access {
            password_file: Some(file.path().to_owned()),
            ..Access::default()
        };
        (access, file)
    }

    #[test]
    fn public_client_address_needs_a_password() {
        let (guarded, _file) = with_password();
        for addr in BEYOND {
            let refused = guard(&Access::default(), addr, LOCAL);
            assert!(matches!(refused, Err(AccessError::OpenToClients(_))));
            assert!(guard(&guarded, addr, LOCAL).unwrap().password.is_some());
        }
        for addr in [LOCAL, "127.1.2.3:0", "[::1]:0", "[::ffff:127.0.0.1]:0"] {
            guard(&Access::default(), addr, LOCAL).unwrap();
        }
    }

    #[test]
    fn public_peer_address_needs_certificates() {
        let (guarded, _file) = with_password();
        for addr in BEYOND {
            let refused = guard(&guarded, LOCAL, addr);
            assert!(matches!(refused, Err(AccessError::OpenToPeers(_))));
        }
    }
}
