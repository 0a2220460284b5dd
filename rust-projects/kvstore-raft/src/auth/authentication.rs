//! Connections on which both sides prove that they know the cluster's token. Nodes and operators
//! use them.
//!
//! # How it works
//!
//! ```text
//!   client                                  server
//!     <-- TLS 1.3, application protocol "keyproof-member" -->
//!     <-- 1 byte: has the server a token yet?
//!     HMAC(token, "client" + session secret) -->      twice: for the current and for the previous token
//!     <-- HMAC(token, "server" + session secret)      or zeros, if the token is wrong
//!     <-- HTTP/2 -->
//! ```
//!
//! The session secret is the channel binding of RFC 9266. Nodes without certificates use TLS too,
//! but do not check certificates.
//!
//! # What it guarantees
//!
//! The token is never sent. A proof is valid only in its own TLS session (channel binding), so a
//! man-in-the-middle attacker cannot replay or forward it. TLS protects all later messages. A
//! program that has taken over the port of a node receives no messages.
//!
//! # Limits
//!
//! A program on a node's port can test guesses of the token against the proof of a client, so
//! the token must be long and random. A delay after a wrong token would not help.

use std::error::Error;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use ring::hmac;
use rustls::ConnectionCommon;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{client, server};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::handshake::HANDSHAKE_TIMEOUT;
use super::tls::{AddressError, Credentials, is_local};
use super::tls_config::{HTTP2, MEMBER_PROTOCOL};
use super::token::Token;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const PROOF_BYTES: usize = 32;
const CLIENT: &[u8] = b"client";
const SERVER: &[u8] = b"server";
/// Time without received data after which a client sends an HTTP/2 ping.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a client closes a connection whose ping has no answer. After a network failure,
/// TCP alone can pause for two more minutes.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// A byte stream with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The reason why a server did not prove that it knows the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProofError {
    #[error(
        "wrong token: `--token-file` must be the file TOKEN from a data directory of this cluster"
    )]
    WrongToken,
    #[error(
        "the node does not belong to a cluster yet: it waits for the other initial members, or for the cluster to accept it"
    )]
    NoTokenYet,
    #[error("the other side is not a node")]
    Unsupported,
}

impl ProofError {
    /// Returns the error that made a request fail, if it is of this type.
    pub(crate) fn of(status: &Status) -> Option<Self> {
        std::iter::successors(status.source(), |&error| error.source())
            .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
            .copied()
    }
}

impl From<ProofError> for io::Error {
    fn from(error: ProofError) -> Self {
        Self::other(error)
    }
}

/// The certificates and tokens with which a node or an operator opens and accepts connections.
/// Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Authenticator {
    pub(crate) credentials: Credentials,
    /// The current and the previous token. They are equal unless the operator is changing the
    /// token.
    tokens: Arc<OnceLock<[Token; 2]>>,
}

impl Authenticator {
    pub(crate) fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            ..Self::default()
        }
    }

    /// Sets the tokens. Only the first call has an effect.
    pub(crate) fn set_token(&self, token: Token, previous: Option<Token>) {
        self.tokens
            .get_or_init(|| [token.clone(), previous.unwrap_or(token)]);
    }

    /// Returns the cluster's token; `None` if it is not known yet.
    pub(crate) fn token(&self) -> Option<&Token> {
        self.tokens.get().map(|[current, _]| current)
    }

    /// Returns true if the tokens are set, and `token` is neither the current nor the previous one.
    pub(crate) fn refuses(&self, token: &Token) -> bool {
        let differs = |own: &Token| !own.matches(token.as_str());
        self.tokens.get().is_some_and(|own| own.iter().all(differs))
    }

    /// Returns a channel to the node at `address`, which connects when it is used. If there is no
    /// token yet, the channel exchanges no proofs. Must be called within a runtime.
    ///
    /// # Errors
    /// [`AddressError`].
    pub(crate) fn channel(&self, address: &str) -> Result<Channel, AddressError> {
        self.channel_with(address, |endpoint| endpoint)
    }

    /// Returns a [`channel`](Self::channel) whose settings `configure` has changed.
    pub(crate) fn channel_with(
        &self,
        address: &str,
        configure: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<Channel, AddressError> {
        let (host, port) = self.credentials.check_address(address)?;
        let origin = self.credentials.url(address).parse();
        let origin = origin.map_err(|_| AddressError::NotAnAddress(address.to_owned()))?;

        let this = self.clone();
        let connector = tower::service_fn(move |_| {
            let this = this.clone();
            let host = host.clone();
            async move {
                // The resolver has its own timeouts. If the first name server is down, each lookup
                // takes several seconds.
                let addrs = this.resolve(&host, port).await?;
                let stream = timeout(HANDSHAKE_TIMEOUT, this.connect(host, &addrs)).await?;
                stream.map(TokioIo::new)
            }
        });

        // The connector ignores this URL. With `https`, tonic would add a second layer of TLS.
        let endpoint = Endpoint::from_static("http://localhost")
            .origin(origin)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        Ok(configure(endpoint).connect_with_connector_lazy(connector))
    }

    /// Returns the current addresses of `host`. Without certificates, only loopback addresses
    /// count.
    async fn resolve(&self, host: &ServerName<'_>, port: u16) -> io::Result<Vec<SocketAddr>> {
        let name = host.to_str().into_owned();
        let found = crate::system::on_new_thread(move || (name, port).to_socket_addrs()).await??;

        let is_allowed =
            |addr: &SocketAddr| self.credentials.has_certificates() || is_local(addr.ip());
        let addrs: Vec<_> = found.filter(is_allowed).collect();
        if addrs.is_empty() {
            return Err(io::Error::other(AddressError::Unguarded(
                host.to_str().into(),
            )));
        }
        Ok(addrs)
    }

    async fn connect(
        &self,
        host: ServerName<'static>,
        addrs: &[SocketAddr],
    ) -> io::Result<Box<dyn Stream>> {
        let socket = connect_tcp(addrs).await?;
        let has_certificates = self.credentials.has_certificates();
        let connector = self.credentials.connector();
        let offering = |protocol: &[u8]| connector.with_alpn(vec![protocol.to_vec()]);

        let tokens = match self.tokens.get() {
            Some(tokens) => tokens,
            None if has_certificates => {
                return Ok(Box::new(offering(HTTP2).connect(host, socket).await?));
            }
            None => return Ok(Box::new(socket)),
        };

        match offering(MEMBER_PROTOCOL).connect(host, socket).await {
            Ok(mut stream) if stream.get_ref().1.alpn_protocol() == Some(MEMBER_PROTOCOL) => {
                prove(&mut stream, tokens).await?;
                Ok(Box::new(stream))
            }
            Err(error) if has_certificates || !is_not_tls(&error) => Err(error),
            _ => Err(ProofError::Unsupported.into()),
        }
    }

    /// Exchanges the proofs as the server. Returns false if the client's token is wrong.
    ///
    /// # Errors
    /// This node has no token yet; I/O errors.
    pub(crate) async fn verify(
        &self,
        stream: &mut server::TlsStream<impl Stream>,
    ) -> io::Result<bool> {
        let tokens = self.tokens.get();
        send(stream, &[tokens.is_some().into()]).await?;
        let tokens = tokens.ok_or(ProofError::NoTokenYet)?;

        let session = Session::of(stream.get_ref().1)?;
        let mut proofs = [0; 2 * PROOF_BYTES];
        stream.read_exact(&mut proofs).await?;
        let token = proofs
            .chunks(PROOF_BYTES)
            .find_map(|proof| session.find_token(tokens, CLIENT, proof));

        let reply = token.map_or(vec![0; PROOF_BYTES], |token| session.proof(token, SERVER));
        // Ignore a failed write, so that a wrong token is reported even if the client has
        // disconnected. If the token is right, the next write reports the broken
        // connection.
        let _ = send(stream, &reply).await;
        Ok(token.is_some())
    }
}

/// Exchanges the proofs as the client.
async fn prove(stream: &mut client::TlsStream<impl Stream>, tokens: &[Token; 2]) -> io::Result<()> {
    if stream.read_u8().await? == 0 {
        return Err(ProofError::NoTokenYet.into());
    }

    let session = Session::of(stream.get_ref().1)?;
    let proofs = tokens.each_ref().map(|token| session.proof(token, CLIENT));
    send(stream, &proofs.concat()).await?;

    let mut reply = [0; PROOF_BYTES];
    stream.read_exact(&mut reply).await?;
    session
        .find_token(tokens, SERVER, &reply)
        .ok_or(ProofError::WrongToken)?;
    Ok(())
}

/// Connects to the first of `addrs` that answers. Each address has its own timeout.
async fn connect_tcp(addrs: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut error = io::ErrorKind::AddrNotAvailable.into();
    for addr in addrs {
        error = match timeout(CONNECT_TIMEOUT, TcpStream::connect(addr)).await {
            Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
            Ok(Err(error)) => error,
            Err(elapsed) => elapsed.into(),
        };
    }
    Err(error)
}

async fn send(stream: &mut impl Stream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Returns whether a handshake failed because the server answered in another protocol.
fn is_not_tls(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidMessage(_)))
}

/// A secret that only the two ends of one TLS session know.
struct Session([u8; 32]);

impl Session {
    fn of<Side>(tls: &ConnectionCommon<Side>) -> io::Result<Self> {
        let secret = tls.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None);
        secret.map(Self).map_err(io::Error::other)
    }

    fn proof(&self, token: &Token, side: &[u8]) -> Vec<u8> {
        hmac::sign(&key(token), &[side, &self.0].concat())
            .as_ref()
            .to_vec()
    }

    /// Returns the token that `side` used to compute `proof`. Compares in constant time.
    fn find_token<'a>(&self, tokens: &'a [Token], side: &[u8], proof: &[u8]) -> Option<&'a Token> {
        let message = [side, &self.0].concat();
        tokens
            .iter()
            .find(|token| hmac::verify(&key(token), &message, proof).is_ok())
    }
}

fn key(token: &Token) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, token.as_str().as_bytes())
}

#[cfg(test)]
mod tests {
    use tokio::io::DuplexStream;

    use super::*;

    async fn session() -> (
        client::TlsStream<DuplexStream>,
        server::TlsStream<DuplexStream>,
    ) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let credentials = Credentials::default();
        let client = credentials
            .connector()
            .connect("localhost".try_into().unwrap(), near);
        tokio::try_join!(client, credentials.acceptor().accept(far)).unwrap()
    }

    fn node([current, previous]: [u128; 2]) -> Authenticator {
        let node = Authenticator::default();
        node.set_token(Token::of(current), Some(Token::of(previous)));
        node
    }

    #[tokio::test]
    async fn without_certificates_hosts_must_resolve_to_loopback() {
        for (host, is_allowed) in [("localhost", true), ("192.0.2.1", false)] {
            let found = node([1, 1]).resolve(&host.try_into().unwrap(), 1).await;
            assert_eq!(found.is_ok(), is_allowed, "{host}");
        }
    }

    #[tokio::test]
    async fn both_sides_need_a_common_token() {
        // Each side has a current and a previous token.
        for (client_tokens, server_tokens, expected) in [
            ([1, 1], [1, 1], true),
            ([2, 1], [1, 1], true),
            ([1, 1], [2, 1], true),
            ([1, 2], [3, 4], false),
        ] {
            let (mut client, mut server) = session().await;
            let tokens = client_tokens.map(Token::of);
            let node = node(server_tokens);
            let (proved, verified) =
                tokio::join!(prove(&mut client, &tokens), node.verify(&mut server));
            assert_eq!((proved.is_ok(), verified.unwrap()), (expected, expected));
        }
    }

    #[tokio::test]
    #[ignore = "slow"]
    async fn connection_to_a_silent_node_is_closed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = node([1, 1]);
        let address = listener.local_addr().unwrap().to_string();
        let mut client = proto::peer::peer_client::PeerClient::new(node.channel(&address).unwrap());
        let call = timeout(
            test_support::DEADLINE,
            client.messages(tokio_stream::pending()),
        );
        let accept = async {
            let socket = listener.accept().await.unwrap().0;
            let mut stream = node.credentials.acceptor().accept(socket).await.unwrap();
            assert!(node.verify(&mut stream).await.unwrap());
            stream
        };
        let (ended, _stream) = tokio::join!(call, accept);
        ended.unwrap().unwrap_err();
    }

    #[tokio::test]
    async fn proof_forwarded_to_another_session_is_refused() {
        let (mut client, mut from_client) = session().await;
        let (mut to_server, mut server) = session().await;
        tokio::spawn(async move {
            tokio::io::copy_bidirectional(&mut from_client, &mut to_server).await
        });
        let tokens = [1, 1].map(Token::of);
        let node = node([1, 1]);
        let (proved, verified) =
            tokio::join!(prove(&mut client, &tokens), node.verify(&mut server));
        assert!(proved.is_err() && !verified.unwrap());
    }

    #[tokio::test]
    async fn client_refuses_its_own_proof_as_the_reply() {
        let (mut client, mut server) = session().await;
        let echo = async {
            let mut proof = [0; PROOF_BYTES];
            send(&mut server, &[1]).await.unwrap();
            server.read_exact(&mut proof).await.unwrap();
            send(&mut server, &proof).await.unwrap();
        };
        let tokens = [1, 1].map(Token::of);
        tokio::join!(prove(&mut client, &tokens), echo)
            .0
            .unwrap_err();
    }
}
