//! Compiles every `proto/*.proto` of this crate to Rust, with a compiler written in Rust so that
//! a build needs no tools beyond cargo.

use std::error::Error;
use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("proto");
    let mut files: Vec<PathBuf> = std::fs::read_dir(&dir)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    // Keep the output independent of directory order.
    files.sort();
    let descriptors = protox::compile(&files, [&dir])?;
    // The messages are always needed; the gRPC client and server depend on tonic.
    let host = std::env::var_os("CARGO_FEATURE_HOST").is_some();
    tonic_prost_build::configure()
        .build_client(host)
        .build_server(host)
        .bytes(".highwater.control")
        // These hold secrets.
        .skip_debug([".highwater.metadata.Config", ".highwater.metadata.ScramKeys"])
        .compile_fds(descriptors)?;
    Ok(())
}
