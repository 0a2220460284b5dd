//! Generated protobuf code. The crates that send or receive these messages convert them to their
//! own types.

pub mod codec;

/// Messages between the nodes of a cluster (`proto/peer.proto`).
#[allow(clippy::all, missing_docs)]
pub mod peer {
    tonic::include_proto!("keyproof.peer.v1");
}

/// Messages from administrators to nodes (`proto/admin.proto`).
#[allow(clippy::all, missing_docs)]
pub mod admin {
    tonic::include_proto!("keyproof.admin.v1");
}

/// Messages from TiKV clients to a store and its placement driver (`proto/tikv/`), one module per
/// package.
#[allow(clippy::all, missing_docs)]
pub mod tikv {
    pub mod deadlock {
        tonic::include_proto!("deadlock");
    }
    pub mod errorpb {
        tonic::include_proto!("errorpb");
    }
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    pub mod health {
        tonic::include_proto!("grpc.health.v1");
    }
    pub mod keyspacepb {
        tonic::include_proto!("keyspacepb");
    }
    pub mod kvrpcpb {
        tonic::include_proto!("kvrpcpb");
    }
    pub mod metapb {
        tonic::include_proto!("metapb");
    }
    pub mod pdpb {
        tonic::include_proto!("pdpb");
    }
    pub mod tikvpb {
        tonic::include_proto!("tikvpb");
    }
}
