//! An asynchronous RESP client with one request at a time.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use resp::{Reply, ReplyLimits, ReplyParser, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A connection to a server that speaks RESP. It can't be used any more after an error or a
/// cancelled call.
pub struct Resp {
    stream: TcpStream,
    parser: ReplyParser,
    input: BytesMut,
    output: Vec<u8>,
}

impl Resp {
    /// Connects to `addr`.
    ///
    /// # Errors
    /// Returns an error if the connection fails, or takes longer than `timeout`.
    pub async fn connect(addr: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = tokio::time::timeout(timeout, TcpStream::connect(addr)).await??;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            parser: ReplyParser::new(ReplyLimits::default()),
            input: BytesMut::new(),
            output: Vec::new(),
        })
    }

    /// Sends a request and waits for its reply.
    pub async fn call(&mut self, arguments: &[&[u8]]) -> io::Result<Reply> {
        self.output.clear();
        encode_request(arguments, &mut self.output);
        self.stream.write_all(&self.output).await?;
        loop {
            if let Some(reply) = self
                .parser
                .parse(&mut self.input)
                .map_err(io::Error::other)?
            {
                return Ok(reply);
            }
            self.parser.reserve(&mut self.input);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// The fields of a node's reply to INFO that tests need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Info {
    /// Number of the leader, as known to the node; `None` if the node has no leader.
    pub leader: Option<usize>,
    /// Index of the last log entry that the node has applied.
    pub applied: u64,
    /// Hash of all changes to the node's data, up to the last applied entry.
    pub hash: String,
}

impl Info {
    /// Sends INFO to a node. Returns `None` if the node does not answer in time.
    pub async fn of(addr: SocketAddr) -> Option<Self> {
        let timeout = Duration::from_secs(1);
        let ask = async {
            let mut node = Resp::connect(addr, timeout).await.ok()?;
            match node.call(&[b"INFO"]).await {
                Ok(Reply::Bulk(text)) => Self::parse(std::str::from_utf8(&text).ok()?),
                _ => None,
            }
        };
        tokio::time::timeout(timeout, ask).await.ok().flatten()
    }

    fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            let mut lines = text.lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        };
        Some(Self {
            leader: field("raft_leader")?.parse().ok(),
            applied: field("raft_applied")?.parse().ok()?,
            hash: field("raft_state_hash")?.to_owned(),
        })
    }
}
