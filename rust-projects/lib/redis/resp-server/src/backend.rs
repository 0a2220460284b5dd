//! The interface between a connection and the place where the data is stored.

use std::pin::Pin;
use std::time::Duration;

use commands::Command;
use executor::{Budget, Request, Watch};
use resp::Reply;

use crate::{ServerInfo, Session};

/// One connection's access to the data: the local engine, the Raft log or TiKV.
///
/// A clone has the same access, for requests that must complete even if the connection closes.
pub trait Backend: Clone + Send + 'static {
    /// If true, PING and ECHO are submitted as reads, so they fail while the data is unavailable.
    const SUBMITS_PING: bool = false;
    /// If true, a request that may write costs a commit even if it changes nothing. Blocking
    /// commands then look with a read whether there is something to take.
    const COMMITS_EMPTY_WRITES: bool = false;
    /// If true, CLIENT LIST also shows the clients of the [other servers](Self::other_servers).
    const LISTS_REMOTE_CLIENTS: bool = false;
    /// The end of the error for a request that exceeds the [limits](resp::Limits) of the parser.
    const REQUEST_SIZE_ADVICE: &str =
        "--max-value-bytes limits an argument, and --max-client-memory-mib a request";

    /// Returns the server's connections, settings and statistics.
    fn server(&self) -> &dyn ServerInfo;

    /// Returns the budget of a request that writes. Its `limits.batch_bytes` also limits the
    /// commands that MULTI queues.
    fn budget(&self) -> &Budget;

    /// Executes the first of `requests` and any number of the following ones, in order. Commits
    /// their effects, and appends one reply for each of them to the empty `executed`. The handler
    /// submits the other requests again, so stop when the replies become large. Instead of waiting
    /// for the commit, it can set [`Executed::commit`].
    ///
    /// Each server that has the data must [report](crate::Clients::report_changes) the
    /// changes, and [post](crate::Clients::post) the messages before it replies.
    ///
    /// The future is dropped if the server closes the connection.
    fn submit(
        &mut self,
        requests: &[Request],
        executed: &mut Executed,
    ) -> impl Future<Output = ()> + Send;

    /// Works like [`Backend::submit`] while the [`Commit`]s of the connection's earlier requests
    /// have not ended. It never waits, and may do nothing.
    fn submit_next(&mut self, _requests: &[Request], _executed: &mut Executed) {}

    /// Executes a blocking command without waiting for its commit, so that the next commands of a
    /// pipeline can share it. The reply must not reach the client before [`Backend::commit`] has
    /// succeeded. Returns `None` if there is nothing to take, or if the backend would have to wait;
    /// the command must then be submitted.
    fn try_serve(&mut self, _request: &Request) -> Option<Reply> {
        None
    }

    /// Commits the requests of [`Backend::try_serve`]. The error replaces each of their replies.
    fn commit(&mut self) -> impl Future<Output = Result<(), Reply>> + Send {
        async { Ok(()) }
    }

    /// Kills the running script, without waiting for the requests of other clients. Returns false
    /// if no script runs. The error is the reply for the client.
    fn kill_script(&mut self) -> impl Future<Output = Result<bool, Reply>> + Send {
        async { Ok(false) }
    }

    /// Announces that no transaction will use `watches`. This only frees memory early.
    fn unwatch(&mut self, _watches: &[Watch]) {}

    /// Runs before a command about the connection or the server, such as INFO, once the client's
    /// permission is checked. May fetch facts for [`Backend::server`]. Returns a reply if the
    /// backend implements the command itself.
    fn prepare(
        &mut self,
        _command: &Command<'_>,
        _session: &Session,
    ) -> impl Future<Output = Option<Reply>> + Send {
        async { None }
    }

    /// Returns the number of other servers that will answer a question about their clients.
    /// The error is the reply for the client.
    fn other_servers(&mut self) -> impl Future<Output = Result<usize, Reply>> + Send {
        async { Ok(0) }
    }
}

/// The result of [`Backend::submit`]. A connection reuses it, to save allocations.
#[derive(Default)]
pub struct Executed {
    /// One reply for each request that was executed.
    pub replies: Vec<Reply>,
    /// The execution time of each of these requests, for SLOWLOG. If the list is empty, the whole
    /// call counts as the time of its first request.
    pub durations: Vec<Duration>,
    /// True if the call did not wait for a commit or another server.
    pub was_immediate: bool,
    /// Replaces `replies` if they wait for a commit.
    pub commit: Option<Commit>,
}

impl Executed {
    pub(crate) fn clear(&mut self) {
        self.replies.clear();
        self.durations.clear();
        self.was_immediate = false;
    }
}

/// Requests whose replies wait for a commit. Their connection can read on meanwhile.
pub struct Commit {
    /// The number of requests.
    pub requests: usize,
    /// The memory of the replies that exist already, in bytes.
    pub reply_bytes: usize,
    /// The replies to the first of these requests. The others are not executed, and neither are
    /// those of the connection's later commits. Only after [`Backend::submit_next`] may the list
    /// be empty.
    pub replies: Pin<Box<dyn Future<Output = Vec<Reply>> + Send>>,
}

/// Calls [`Backend::submit`], and waits for the replies.
pub(crate) async fn submit_and_wait(
    backend: &mut impl Backend,
    requests: &[Request],
) -> Vec<Reply> {
    let mut executed = Executed::default();
    backend.submit(requests, &mut executed).await;
    match executed.commit {
        Some(commit) => commit.replies.await,
        None => executed.replies,
    }
}

pub(crate) async fn submit_one(backend: &mut impl Backend, request: Request) -> Reply {
    let reply = submit_and_wait(backend, &[request]).await.pop();
    reply.expect("a backend answers the first request")
}

/// The reasons why a backend has no result for a request. The texts are the error replies.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The backend's queue is full, or the request has waited for [`executor::MAX_WAIT`].
    #[error("BUSY the server is overloaded; nothing was done, try again later")]
    Busy,
    /// The data cannot be reached, for the given reason.
    #[error("CLUSTERDOWN {0}; nothing was done, try again later")]
    Unavailable(String),
    /// The commit was interrupted, for the given reason.
    #[error(
        "UNKNOWN outcome: {0}; the request may have been applied, or may be applied later: read the data before you retry"
    )]
    Unknown(String),
}

impl Refusal {
    /// Returns the error reply to send to the client.
    pub fn to_reply(&self) -> Reply {
        Reply::error(self.to_string())
    }

    /// Returns true if `reply` says that nothing was done, and that a later attempt may succeed.
    pub(crate) fn is_temporary(reply: &Reply) -> bool {
        matches!(reply, Reply::Error(text) if text.starts_with("BUSY ") || text.starts_with("CLUSTERDOWN "))
    }
}
