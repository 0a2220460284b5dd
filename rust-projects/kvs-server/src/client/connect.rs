//! Connects to a server and logs in.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use command_line::secrets::Secret;
use resp_server::{Address, tls};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::{Args, Failure, checked};

/// A connection of any kind, with or without TLS.
pub(super) trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

pub(super) type Server = resp::Client<Box<dyn Stream>>;

pub(super) fn connect(args: &Args) -> Result<Server, Failure> {
    let password = args.password_file.as_deref().map(Secret::read).transpose();
    let password =
        password.map_err(|error| Failure::Options(format!("--password-file: {error}")))?;
    let address = args
        .addr
        .parse::<Address>()
        .map_err(|why| Failure::Options(format!("--addr: {why}")))?;
    let address = address.with_port(args.port);
    let tls = prepare_tls(args).map_err(Failure::Options)?;
    let mut stream = open(&address, Duration::from_secs(args.timeout_s)).map_err(|error| {
        Failure::Other(format!(
            "cannot connect to {address}: {error}; is kvs-server running there?"
        ))
    })?;
    if let Some(mut tls) = tls {
        tls.complete_io(&mut stream).map_err(|error| {
            Failure::Other(format!("the TLS handshake with {address} failed: {error}"))
        })?;
        stream = Box::new(StreamOwned::new(tls, stream));
    }
    let mut server = Server::new(stream);
    match (&args.user, password.as_ref().map(Secret::as_bytes)) {
        (Some(user), password) => {
            _ = checked(server.call(&[b"AUTH", user.as_bytes(), password.unwrap_or_default()])?)?;
        }
        (None, Some(password)) => _ = checked(server.call(&[b"AUTH", password])?)?,
        (None, None) => {}
    }
    Ok(server)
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

fn prepare_tls(args: &Args) -> Result<Option<ClientConnection>, String> {
    let Some(ca) = &args.tls_ca else {
        return Ok(None);
    };
    let host = args
        .addr
        .rsplit_once(':')
        .unwrap_or_default()
        .0
        .trim_matches(['[', ']']);
    let name =
        ServerName::try_from(host.to_owned()).map_err(|_| "--tls-ca needs --addr HOST:PORT")?;
    let builder = ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has suites for TLS 1.2 and 1.3")
        // This is the usual verifier, with a limit on the length of the chain.
        .dangerous()
        .with_custom_certificate_verifier(tls::server_verifier("--tls-ca", ca)?);
    let config = match (&args.tls_cert, &args.tls_key) {
        (Some(cert), Some(key)) => builder
            .with_client_auth_cert(
                tls::certificates("--tls-cert", cert)?,
                tls::private_key("--tls-key", key)?,
            )
            .map_err(|error| tls::unfit(&error, "--tls-key", cert, key))?,
        _ => builder.with_no_client_auth(),
    };
    ClientConnection::new(Arc::new(config), name)
        .map(Some)
        .map_err(|error| error.to_string())
}
