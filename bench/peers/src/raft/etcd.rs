//! The part of etcd's gRPC interface that is measured: Put and Range of KV, and Status of
//! Maintenance.
//!
//! The messages contain only the fields that this program uses, with the numbers from etcd's
//! `rpc.proto` and `kv.proto`.

use std::net::SocketAddr;
use std::time::Duration;

use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

/// The request for a read. The read is linearizable, because the field `serializable` (number 7) is
/// not set.
#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
    #[prost(uint64, tag = "5")]
    raft_index: u64,
}

/// The status that a node of etcd or kvs-node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberStatus {
    pub(crate) has_leader: bool,
    pub(crate) leads: bool,
    pub(crate) index: u64,
}

/// A connection to an etcd member. All clones use the same connection.
#[derive(Clone)]
pub(crate) struct Etcd(Grpc<Channel>);

impl Etcd {
    /// Creates a connection. It opens with the first request, and again after a failure.
    pub(crate) fn new(addr: SocketAddr, timeout: Duration) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{addr}"))
            .expect("an address and a port form a valid URI");
        let channel = endpoint.connect_timeout(timeout).tcp_nodelay(true);
        Self(Grpc::new(channel.connect_lazy()))
    }

    pub(crate) async fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Status> {
        let request = PutRequest {
            key: key.to_vec(),
            value: value.to_vec(),
        };
        // Ignore the response, which contains only a header.
        self.call("/etcdserverpb.KV/Put", request).await
    }

    /// Reads a key's value; the read is linearizable.
    pub(crate) async fn get(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Status> {
        let request = RangeRequest { key: key.to_vec() };
        let response: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(response.kvs.into_iter().next().map(|pair| pair.value))
    }

    pub(crate) async fn status(&mut self) -> Result<MemberStatus, Status> {
        let path = "/etcdserverpb.Maintenance/Status";
        let status: StatusResponse = self.call(path, ()).await?;
        let member = status.header.map(|header| header.member_id);
        Ok(MemberStatus {
            has_leader: status.leader != 0,
            leads: member == Some(status.leader),
            index: status.raft_index,
        })
    }

    async fn call<Q, R>(&mut self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: Message + Send + Sync + 'static,
        R: Message + Default + Send + Sync + 'static,
    {
        let ready = self.0.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        let codec = ProstCodec::<Q, R>::default();
        let response = self.0.unary(Request::new(request), path, codec).await?;
        Ok(response.into_inner())
    }
}
