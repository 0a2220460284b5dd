//! Client of the admin service: finds the leader, and returns errors that tell the operator what to
//! change.

use std::time::Duration;

use proto::admin as pb;
use proto::admin::admin_client::AdminClient;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::auth::authentication::{Authenticator, ProofError};
use crate::auth::handshake::{is_cut, tls_error};
use crate::auth::tls::{AddressError, Credentials};
use crate::auth::token::Token;

/// gRPC metadata key under which a node that is not the leader returns the leader's address.
pub(crate) const LEADER: &str = "leader";
/// Maximum number of attempts to send an operator's command. An attempt fails while the leader
/// changes or is being elected.
const MAX_ATTEMPTS: usize = 20;
/// Pause before a request that failed temporarily is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Timeout of a request. It is longer than the time after which a node gives up an operator's
/// command.
const TIMEOUT: Duration = Duration::from_secs(15);

/// An error of an operator's request.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// No node answers on the address.
    #[error("cannot connect to {addr}: {why}; --addr must be the --peer-addr of a running node")]
    Unreachable {
        /// Address of the node.
        addr: String,
        /// Error of the transport.
        why: String,
    },
    /// The address is invalid, or needs certificates.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The TLS handshake failed: one side does not trust the other's certificate.
    #[error("TLS handshake with {addr} failed: {why}; check --tls-cert, --tls-key and --tls-ca")]
    Untrusted {
        /// Address of the node.
        addr: String,
        /// Error of the TLS library.
        why: String,
    },
    /// The connection was closed before the reply arrived.
    #[error(
        "{addr} closed the connection ({why}). Pass the node's --peer-addr, not its client address. If the cluster uses TLS, pass --tls-cert, --tls-key and --tls-ca. A requested change may have taken effect"
    )]
    Cut {
        /// Address of the node.
        addr: String,
        /// Error of the transport.
        why: String,
    },
    /// The token is missing or wrong.
    #[error("{0}")]
    Token(String),
    /// The node refused the request. Another attempt would be refused too.
    #[error("{0}")]
    Refused(String),
    /// The request changed nothing. A later attempt may succeed.
    #[error("{0}; nothing was changed, try again")]
    NotNow(String),
    /// An unexpected error of the node.
    #[error("the node on {addr} returned an error: {why}")]
    Other {
        /// Address of the node.
        addr: String,
        /// The error message of the node.
        why: String,
    },
}

/// A client that sends operators' requests, and follows redirects to the leader.
#[derive(Debug, Clone)]
pub struct Operator {
    addr: String,
    authenticator: Authenticator,
}

impl Operator {
    /// Creates a client whose first request goes to the node with the peer address `addr`.
    #[must_use]
    pub fn new(addr: String, token: Option<Token>, credentials: Credentials) -> Self {
        let authenticator = Authenticator::new(credentials);
        if let Some(token) = token {
            authenticator.set_token(token, None);
        }
        Self {
            addr,
            authenticator,
        }
    }

    /// Returns a client for the node at `addr`, with the token and the certificates of this client.
    #[must_use]
    pub fn at(&self, addr: String) -> Self {
        Self {
            addr,
            ..self.clone()
        }
    }

    /// Returns the address of the node that gets the next request: the leader's, once it is known.
    #[must_use]
    pub fn addr(&self) -> &str {
        &self.addr
    }

    fn client(&self) -> Result<AdminClient<Channel>, AdminError> {
        Ok(AdminClient::new(self.authenticator.channel(&self.addr)?))
    }

    fn request<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(TIMEOUT);
        request
    }

    fn error(&self, status: &Status) -> AdminError {
        let message = status.message().to_owned();
        let addr = self.addr.clone();
        match ProofError::of(status) {
            Some(error @ ProofError::WrongToken) => return AdminError::Token(error.to_string()),
            Some(error @ ProofError::NoTokenYet) => return AdminError::NotNow(error.to_string()),
            Some(ProofError::Unsupported) => {
                return AdminError::Token(format!(
                    "{addr} cannot prove that it knows the token: check that it is the --peer-addr of a node"
                ));
            }
            None => {}
        }

        if let Some(why) = tls_error(status) {
            return AdminError::Untrusted { addr, why };
        }
        if is_cut(status) {
            return AdminError::Cut { addr, why: message };
        }

        match status.code() {
            Code::Unauthenticated => AdminError::Token(message),
            Code::FailedPrecondition | Code::PermissionDenied | Code::InvalidArgument => {
                AdminError::Refused(message)
            }
            Code::Aborted => AdminError::NotNow(message),
            Code::Unavailable if std::error::Error::source(status).is_some() => {
                AdminError::Unreachable { addr, why: message }
            }
            Code::Unavailable => AdminError::NotNow(message),
            _ => AdminError::Other { addr, why: message },
        }
    }

    /// Returns the node's status.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn status(&self) -> Result<pb::StatusReply, AdminError> {
        let status = self
            .client()?
            .status(Self::request(pb::StatusRequest {}))
            .await;
        status
            .map(tonic::Response::into_inner)
            .map_err(|status| self.error(&status))
    }

    /// Sends an operator's command to the leader. Follows the redirect of a node that does not
    /// lead, and tries again if an attempt changed nothing.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn execute(
        &mut self,
        admin_command: pb::command_request::AdminCommand,
    ) -> Result<pb::CommandReply, AdminError> {
        let mut last = AdminError::NotNow("the leader keeps changing".to_owned());
        for _ in 0..MAX_ATTEMPTS {
            let admin_command = Some(admin_command.clone());
            let request = Self::request(pb::CommandRequest { admin_command });
            let status = match self.client()?.execute(request).await {
                Ok(done) => return Ok(done.into_inner()),
                Err(status) => status,
            };

            if let Some(Ok(leader)) = status.metadata().get(LEADER).map(MetadataValue::to_str) {
                self.addr = leader.to_owned();
                continue;
            }
            match self.error(&status) {
                // The command changed nothing, so it is safe to send the command again.
                error @ AdminError::NotNow(_) => last = error,
                error => return Err(error),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(last)
    }

    /// Requests a backup that contains every write acknowledged before the request. A `stale`
    /// backup needs no leader, and has only the writes that the node has applied. Returns the
    /// header and the data stream of the backup.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn backup(
        &self,
        stale: bool,
    ) -> Result<(pb::BackupHead, Streaming<pb::BackupPart>), AdminError> {
        let request = Self::request(pb::BackupRequest { stale });
        let stream = self.client()?.backup(request).await;
        let mut stream = stream.map_err(|status| self.error(&status))?.into_inner();

        let first = stream
            .message()
            .await
            .map_err(|status| self.error(&status))?;
        match first.and_then(|part| part.part) {
            Some(pb::backup_part::Part::Head(head)) => Ok((head, stream)),
            _ => Err(AdminError::Other {
                addr: self.addr.clone(),
                why: "the backup has no header".to_owned(),
            }),
        }
    }
}
