//! The client's side of a connection, for `kvs-client` and `kvs-admin`: TCP or a Unix socket, TLS,
//! and the login.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use command_line::secrets::Secret;
use resp::{ClientError, Reply, ReplyError};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::listener::Address;
use crate::tls;

/// The first byte of an error message of TLS.
const TLS_ALERT: u8 = 21;

/// A socket of any kind, with or without TLS.
pub trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// A blocking connection to a server.
pub type Connection = resp::Client<Box<dyn Stream>>;

/// The options with which a client and a server authenticate each other.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Credentials {
    /// File with the password in its first line; only its owner may have access
    #[arg(long, global = true, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// User to log in as [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub user: Option<String>,

    /// Use TLS, and trust the certificates in this PEM file: those of CAs, or that of the server
    #[arg(long, global = true, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,

    /// Certificate chain to show to the server, in PEM
    #[arg(long, global = true, value_name = "FILE", requires_all = ["tls_ca", "tls_key"])]
    pub tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert, in PEM
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
}

/// Reasons why [`connect`] fails. The messages are written for the terminal.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The address, or a file that an option names, cannot be used.
    #[error("{0}")]
    Options(String),
    /// The server cannot be reached, or refuses the client.
    #[error("cannot connect to {0}: {1}")]
    Server(Address, String),
}

/// Connects to `addr`, which is HOST:PORT or the path of a Unix socket, and logs in. `port`
/// replaces the port of `addr`. `timeout` limits each read and write.
///
/// Without a user name, the password is sent only if the server asks for one.
///
/// # Errors
/// [`ConnectError`] if an option is invalid, or if the server does not accept the client.
pub fn connect(
    addr: &str,
    port: Option<u16>,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Connection, ConnectError> {
    let password = credentials
        .password_file
        .as_deref()
        .map(Secret::read)
        .transpose()
        .map_err(|error| ConnectError::Options(format!("--password-file: {error}")))?;
    let address = addr
        .parse::<Address>()
        .map_err(|why| ConnectError::Options(format!("invalid address: {why}")))?
        .with_port(port);
    let tls = prepare_tls(addr, credentials).map_err(ConnectError::Options)?;

    let failure = |why| ConnectError::Server(address.clone(), why);
    let mut stream = open(&address, timeout)
        .map_err(|error| failure(format!("{error}; is the server running there?")))?;
    if let Some(mut tls) = tls {
        tls.complete_io(&mut stream)
            .map_err(|error| failure(handshake_failure(&error, addr, credentials)))?;
        stream = Box::new(StreamOwned::new(tls, stream));
    }

    let mut connection = Connection::new(stream);
    match log_in(
        &mut connection,
        credentials.user.as_deref(),
        password.as_ref(),
    ) {
        Ok(Reply::Error(refusal)) => Err(failure(refusal.into_owned())),
        Ok(_) => Ok(connection),
        Err(error) if requires_tls(&error) => {
            Err(failure("the server requires TLS: pass --tls-ca".into()))
        }
        Err(error) => Err(failure(error.to_string())),
    }
}

fn handshake_failure(error: &io::Error, addr: &str, credentials: &Credentials) -> String {
    let ca = credentials.tls_ca.clone().unwrap_or_default();
    let ca = format!("--tls-ca {}", ca.display());
    match tls::cause(error).and_then(|error| tls::explain(error, &ca, Some(host(addr)))) {
        Some(why) => format!("the TLS handshake failed with {ca}: the server's certificate {why}"),
        None => format!("the TLS handshake failed with {ca}: {error}"),
    }
}

/// Returns the host of `HOST:PORT`.
fn host(addr: &str) -> &str {
    let (host, _port) = addr.rsplit_once(':').unwrap_or_default();
    host.trim_matches(['[', ']'])
}

/// Returns true if the server has answered a request without TLS with an error message of TLS.
pub fn requires_tls(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Protocol(ReplyError::UnknownType(TLS_ALERT))
    )
}

/// Returns the reply to AUTH, or OK if no login is needed.
fn log_in(
    connection: &mut Connection,
    user: Option<&str>,
    password: Option<&Secret>,
) -> Result<Reply, ClientError> {
    match (user, password.map(Secret::as_bytes)) {
        (Some(user), password) => {
            connection.call(&[b"AUTH", user.as_bytes(), password.unwrap_or_default()])
        }
        (None, Some(password)) => match connection.call(&[b"PING"])? {
            Reply::Error(_) => connection.call(&[b"AUTH", password]),
            _ => Ok(Reply::OK),
        },
        (None, None) => Ok(Reply::OK),
    }
}

fn open(address: &Address, timeout: Duration) -> io::Result<Box<dyn Stream>> {
    match address {
        Address::Tcp(addr) => {
            let stream = TcpStream::connect_timeout(addr, timeout)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
        Address::Unix(path) => {
            let stream = UnixStream::connect(path)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))?;
            Ok(Box::new(stream))
        }
    }
}

fn prepare_tls(addr: &str, credentials: &Credentials) -> Result<Option<ClientConnection>, String> {
    let Some(ca) = &credentials.tls_ca else {
        return Ok(None);
    };

    let name = ServerName::try_from(host(addr).to_owned())
        .map_err(|_| "--tls-ca needs an address HOST:PORT")?;

    let builder = ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has suites for TLS 1.2 and 1.3")
        // This wraps the usual verifier: see `tls::verifier`.
        .dangerous()
        .with_custom_certificate_verifier(tls::server_verifier("--tls-ca", ca)?);
    let config = match (&credentials.tls_cert, &credentials.tls_key) {
        (Some(cert), Some(key)) => builder
            .with_client_auth_cert(
                tls::certificates("--tls-cert", cert)?,
                tls::private_key("--tls-key", key)?,
            )
            .map_err(|error| tls::key_error(&error, "--tls-key", cert, key))?,
        _ => builder.with_no_client_auth(),
    };

    ClientConnection::new(Arc::new(config), name)
        .map(Some)
        .map_err(|error| error.to_string())
}
