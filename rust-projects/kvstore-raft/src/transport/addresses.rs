//! The addresses on which a node listens for members and TiKV clients, and those that it
//! advertises.
//!
//! The cluster stores an advertised host name as it is. Each new connection resolves it again, so a
//! node can change its IP address, and certificates need to contain only names.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpListener;

use crate::auth::handshake::LogRateLimiter;
use crate::auth::tls::{Credentials, is_local};
use crate::config::Config;
use crate::system::on_new_thread;

/// Maximum number of connections that wait to be accepted. If there are more, the kernel drops the
/// first packet of a connection, and the client tries again only after a second.
const BACKLOG: u32 = 4096;
/// Pause between two attempts to resolve the name of this node.
const RESOLVE_PAUSE: Duration = Duration::from_millis(500);

/// The reason why a node does not listen on an address.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address of this option is open to other machines, but there are no certificates.
    #[error(
        "{0} {1} can be reached from other machines: give --tls-cert, --tls-key and --tls-ca, or listen on 127.0.0.1"
    )]
    Unprotected(&'static str, SocketAddr),
    /// The node would advertise an address such as 0.0.0.0.
    #[error(
        "other nodes cannot connect to --peer-addr {0}: add --advertise-peer-addr HOST:PORT, or name this node in --peer"
    )]
    NotAdvertised(String),
    /// The operating system refuses the address, for example because the port is in use.
    #[error("cannot listen on {0}: {1}")]
    Io(SocketAddr, #[source] io::Error),
}

/// The sockets for members and for TiKV clients.
pub(crate) struct Listeners {
    pub(crate) peer: TcpListener,
    /// `None` without `--tikv-addr`.
    pub(crate) tikv: Option<TcpListener>,
}

impl Listeners {
    /// Listens on the addresses of `config`, and replaces each port 0 in them by the chosen port.
    pub(crate) async fn open(
        config: &mut Config,
        credentials: &Credentials,
    ) -> Result<Self, ListenError> {
        let peer = listen("--peer-addr", &mut config.peer_addr, credentials).await?;
        let tikv = match &mut config.tikv_addr {
            Some(address) => Some(listen("--tikv-addr", address, credentials).await?),
            None => None,
        };

        let address = advertised_peer_addr(config);
        if is_unspecified(&address) {
            return Err(ListenError::NotAdvertised(address));
        }
        if credentials.name_missing(&address) {
            tracing::warn!(
                address,
                "the certificate of this node does not contain its advertised host: pass --advertise-peer-addr with a host from the certificate"
            );
        }
        Ok(Self { peer, tikv })
    }
}

/// Returns the address to which other nodes and operators connect.
pub(crate) fn advertised_peer_addr(config: &Config) -> String {
    let own_entry = config.peers.iter().find(|(id, _)| *id == config.id);
    let given = config.advertise_peer_addr.as_ref();
    let given = given.or(own_entry.map(|(_, address)| address));
    given.unwrap_or(&config.peer_addr).clone()
}

/// Returns the address to which TiKV clients connect.
pub(crate) fn advertised_tikv_addr(config: &Config) -> String {
    let peer = advertised_peer_addr(config);
    match config
        .advertise_tikv_addr
        .as_ref()
        .or(config.tikv_addr.as_ref())
    {
        Some(own) if is_unspecified(own) => {
            let (host, _) = split(&peer);
            let (_, port) = split(own);
            format!("{host}:{port}")
        }
        Some(own) => own.clone(),
        None => peer,
    }
}

/// Returns the host and the port of a valid address.
fn split(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or_default()
}

fn is_unspecified(address: &str) -> bool {
    address
        .parse()
        .is_ok_and(|addr: SocketAddr| addr.ip().is_unspecified())
}

/// Listens on `address`. If it contains a host name, waits until the name resolves to an address of
/// this machine: DNS learns of a new or moved container only after its start.
async fn listen(
    option: &'static str,
    address: &mut String,
    credentials: &Credentials,
) -> Result<TcpListener, ListenError> {
    let is_name = address.parse::<SocketAddr>().is_err();
    let log_limiter = LogRateLimiter::default();
    loop {
        let why = match resolve(address.clone()).await {
            Err(why) => why,
            Ok(addr) if !is_local(addr.ip()) && !credentials.has_certificates() => {
                return Err(ListenError::Unprotected(option, addr));
            }
            Ok(addr) => match bind(addr) {
                Ok((listener, bound)) => {
                    let (host, _) = split(address);
                    *address = format!("{host}:{}", bound.port());
                    return Ok(listener);
                }
                Err(error) if is_name && error.kind() == io::ErrorKind::AddrNotAvailable => {
                    format!("{} is not an address of this machine", addr.ip())
                }
                Err(error) => return Err(ListenError::Io(addr, error)),
            },
        };

        if log_limiter.allows(&why) {
            tracing::warn!(option, why, "waiting until DNS knows this node");
        }
        tokio::time::sleep(RESOLVE_PAUSE).await;
    }
}

async fn resolve(address: String) -> Result<SocketAddr, String> {
    let resolved = on_new_thread(move || command_line::address(&address)).await;
    resolved.map_err(|error| error.to_string())?
}

/// Listens on `addr`. Returns the socket and its address, whose port is never 0.
pub(crate) fn bind(addr: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = resp_server::bind(addr)?.listen(BACKLOG)?;
    let bound = listener.local_addr()?;
    Ok((listener, bound))
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    #[test]
    fn advertised_addresses_keep_host_names() {
        for (options, expected) in [
            ("--peer-addr=a:1", ["a:1", "a:1"]),
            ("--peer=1=a:1,2=b:1 --tikv-addr=[::]:2", ["a:1", "a:2"]),
            ("--peer=1=a:1 --advertise-peer-addr=c:3", ["c:3", "c:3"]),
            ("--peer-addr=a:1 --tikv-addr=b:2", ["a:1", "b:2"]),
            ("--peer-addr=a:1 --advertise-tikv-addr=c:3", ["a:1", "c:3"]),
        ] {
            let line = format!("run --id=1 --data-dir=data {options}");
            let matches =
                Config::augment_args(Command::new("run")).get_matches_from(line.split(' '));
            let config = Config::from_arg_matches(&matches).unwrap();
            let found = [advertised_peer_addr(&config), advertised_tikv_addr(&config)];
            assert_eq!(found, expected, "{options}");
        }
    }
}
