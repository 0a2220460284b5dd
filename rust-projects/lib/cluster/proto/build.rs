//! Generates Rust code from `proto/*.proto`. The compiler is written in Rust, so `protoc` need not
//! be installed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(["proto/peer.proto", "proto/admin.proto"], ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?;
    let sources = [
        "proto/tikv/etcdserverpb.proto",
        "proto/tikv/health.proto",
        "proto/tikv/keyspacepb.proto",
        "proto/tikv/pdpb.proto",
        "proto/tikv/tikvpb.proto",
    ];
    let descriptors = protox::compile(sources, ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::codec::CopyingCodec")
        // An error takes about a kilobyte, and a reply can have several hundred thousand pairs.
        .boxed(".kvrpcpb.KvPair.error")
        .compile_fds(descriptors)?;
    Ok(())
}
