//! Redis commands over the replicated store. Every node accepts every command.

mod attest;
mod backend;
mod census;
mod contact;
mod failover;
mod kill;
mod refusal;

use std::sync::Arc;
use std::time::Duration;

use resp::Limits;
use resp_server::Server;

use crate::node::cluster_state::Shared;
use crate::node::request_queue::NodeHandle;
use backend::{MAX_REQUEST_BYTES, NodeBackend};

/// Time between two checks whether the node has loaded its data.
const LOADING_CHECK: Duration = Duration::from_millis(5);

/// Returns the limits on the commands of a node's clients.
pub(crate) fn limits() -> Limits {
    Limits {
        max_arg_bytes: MAX_REQUEST_BYTES,
        max_request_bytes: MAX_REQUEST_BYTES,
        ..Limits::default()
    }
}

/// Serves Redis clients until `stop` completes, and then drains their connections.
pub(crate) async fn serve(
    server: Server,
    shared: Shared,
    inbox: NodeHandle,
    election_timeout: Duration,
    stop: impl Future<Output = ()>,
) {
    let clients = &Arc::clone(server.clients());
    clients.randomize_ids();

    let leaders = failover::announce_leaders(shared.clone(), clients);
    let contact = contact::watch_contact(&shared, &inbox, clients, election_timeout);
    let census = census::run(&shared, &inbox, clients);

    let backend = NodeBackend::factory(Arc::clone(clients), shared.clone(), inbox.clone());
    let own = backend.clone();
    let records = resp_server::follow_records(Arc::clone(clients), move |it| own(it).internal());
    let ready = async {
        while !inbox.has_started() {
            tokio::time::sleep(LOADING_CHECK).await;
        }
        backend
    };
    let close_on_stalls = async {
        let mut stalls = inbox.stalls();
        while stalls.changed().await.is_ok() {
            clients.close_all();
        }
    };

    let background = async { tokio::join!(close_on_stalls, records, leaders, contact, census) };
    tokio::select! {
        () = server.serve(ready, stop) => {}
        _ = background => {}
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use redis_replica::Answer;
    use resp::Reply;
    use resp_server::ClientOptions;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;
    use crate::node::cluster_state::ClusterState;
    use crate::node::quota::Limit;
    use crate::node::request_queue::NodeRequest;

    /// Serves Redis clients with the `options`. The test plays the node's thread.
    fn start_with(inbox: NodeHandle, options: ClientOptions) -> std::net::SocketAddr {
        let options = ClientOptions {
            port: Some(0),
            ..options
        };
        let server =
            Server::bind(&options, limits(), Arc::clone(&inbox.metrics().clients), 0).unwrap();
        let addr = server.tcp_addr().unwrap();
        let clients = Arc::clone(server.clients());
        let backend = NodeBackend::factory(clients, Shared::new(ClusterState::default()), inbox);
        tokio::spawn(server.serve(async { backend }, std::future::pending()));
        addr
    }

    fn start(inbox: NodeHandle) -> std::net::SocketAddr {
        start_with(inbox, ClientOptions::default())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn request_that_arrives_between_two_steps_is_executed() {
        const TIMEOUT: Duration = Duration::from_secs(30);
        let (inbox, incoming) = NodeHandle::new();
        let stats = Arc::clone(&inbox.metrics().clients);
        let mut client = TcpStream::connect(start(inbox)).await.unwrap();
        let answer = |reply| match tokio::task::block_in_place(|| incoming.next(TIMEOUT)) {
            Some(NodeRequest::Read(.., responder)) => responder.send(Answer::Replies(vec![reply])),
            _ => panic!("expected a client's request"),
        };
        client.write_all(b"GET a\nMULTI\n").await.unwrap();
        // The socket cannot take this reply at once, so the server receives the next request while
        // MULTI waits.
        answer(Reply::bulk(vec![b'x'; 32 << 20]));
        client.write_all(b"QUIT\n").await.unwrap();
        let deadline = std::time::Instant::now() + TIMEOUT;
        while stats.bytes_in.load(Ordering::Relaxed) < 17 {
            assert!(std::time::Instant::now() < deadline, "QUIT is not read");
            tokio::task::yield_now().await;
        }
        let mut replies = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, client.read_to_end(&mut replies));
        read.await.expect("QUIT closes the connection").unwrap();
        assert!(replies.ends_with(b"x\r\n+OK\r\n+OK\r\n"));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pipelined_info_waits_for_the_earlier_writes() {
        let (inbox, incoming) = NodeHandle::new();
        let mut client = TcpStream::connect(start(inbox)).await.unwrap();
        client.write_all(b"FLUSHALL\nINFO\n").await.unwrap();
        let next = || tokio::task::block_in_place(|| incoming.next(test_support::DEADLINE));
        let Some(NodeRequest::Write(_, responder)) = next() else {
            panic!("expected FLUSHALL first");
        };
        responder.send(Answer::Replies(vec![Reply::OK]));
        assert!(matches!(next(), Some(NodeRequest::Status(_))));
    }

    #[tokio::test]
    async fn client_without_the_password_cannot_reach_the_node_thread() {
        let limit = Limit {
            count: 10,
            bytes: 1 << 20,
        };
        let (inbox, incoming) = NodeHandle::with_limits(limit, limit);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "s3cret").unwrap();
        let options = ClientOptions {
            password_file: Some(file.path().into()),
            ..ClientOptions::default()
        };
        let mut client = TcpStream::connect(start_with(inbox, options))
            .await
            .unwrap();
        client
            .write_all(b"INFO\r\nSELECT 1\r\nROLE\r\nQUIT\r\n")
            .await
            .unwrap();
        let mut replies = String::new();
        let read =
            tokio::time::timeout(test_support::DEADLINE, client.read_to_string(&mut replies));
        read.await.unwrap().unwrap();
        assert_eq!(replies.matches("-NOAUTH").count(), 3);
        assert!(incoming.try_next().is_none());
    }

    #[tokio::test]
    async fn stopped_node_runs_no_command_in_the_wrong_database() {
        let (inbox, incoming) = NodeHandle::new();
        drop(incoming);
        let addr = start(inbox);
        let mut client = TcpStream::connect(addr).await.unwrap();
        let pipeline = b"SELECT 1\r\nFLUSHDB\r\nQUIT\r\n";
        client.write_all(pipeline).await.unwrap();
        let mut replies = String::new();
        client.read_to_string(&mut replies).await.unwrap();
        let codes = replies.lines().filter_map(|line| line.split(' ').next());
        assert_eq!(codes.collect::<Vec<_>>(), ["+OK", "-CLUSTERDOWN", "+OK"]);
    }
}
