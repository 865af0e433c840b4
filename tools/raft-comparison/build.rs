//! Generates the gRPC service for openraft, with the codec that raft-core's service uses.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=protos");
    let descriptors = protox::compile(["protos/peer.proto"], ["protos"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("proto::codec::WholeMessageCodec")
        .compile_fds(descriptors)?;
    Ok(())
}
