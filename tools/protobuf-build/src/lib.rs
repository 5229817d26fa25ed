//! A pure-Rust replacement for the part of `protobuf-build` 0.14 that `raft-proto` calls.
//!
//! The crates.io package runs `protoc`. It bundles none for Apple silicon and accepts an installed
//! one only if its version is 3.x. This crate parses the schema with `protox` and passes it to the
//! same generator, `protobuf-codegen`, so the build needs only Rust on every platform.
//!
//! The generated decoders differ in one respect: they keep an unknown enum value as an unknown
//! field, where the original's return an error. Highwater never decodes `raft-proto`'s encoding;
//! `controller` has its own wire and storage formats.
//!
//! Cargo applies patches from the root manifest only. A project that depends on Highwater's crates
//! and builds on Apple silicon needs its own `[patch.crates-io]` entry for `protobuf-build`, with
//! the same `git` source as those crates.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use protobuf::Message;
use protobuf::descriptor::FileDescriptorSet;
use protobuf_codegen::Customize;

/// Generates `$OUT_DIR/protos/mod.rs` and one module per schema file. For use in build scripts.
#[derive(Debug, Default)]
pub struct Builder {
    schema_dir: PathBuf,
    import_paths: Vec<PathBuf>,
}

impl Builder {
    /// Creates a builder with no inputs.
    pub fn new() -> Self {
        Self::default()
    }

    /// Compiles the `.proto` files in `dir`, which must also be an import path.
    pub fn search_dir_for_protos(&mut self, dir: &str) -> &mut Self {
        self.schema_dir = dir.into();
        self
    }

    /// Sets the import paths.
    pub fn includes(&mut self, dirs: &[String]) -> &mut Self {
        self.import_paths = dirs.iter().map(PathBuf::from).collect();
        self
    }

    /// Makes `rustproto.proto` importable. Google's well-known schemas are built into `protox`.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self.import_paths.push(Path::new(env!("CARGO_MANIFEST_DIR")).join("include"));
        self
    }

    /// Writes the generated code.
    ///
    /// # Panics
    /// If a schema is invalid or a file cannot be read or written.
    pub fn generate(&self) {
        if let Err(error) = self.try_generate() {
            panic!("cannot compile the schemas in {}: {error}", self.schema_dir.display());
        }
    }

    fn try_generate(&self) -> Result<(), Box<dyn Error>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.schema_dir)? {
            files.push(entry?.file_name().to_string_lossy().into_owned());
        }
        files.retain(|name| name.ends_with(".proto"));
        files.sort();

        // Only the encoded form of the descriptors preserves extension options.
        let encoded = protox::Compiler::new(&self.import_paths)?
            .include_imports(true)
            .open_files(&files)?
            .encode_file_descriptor_set();
        let descriptors = FileDescriptorSet::parse_from_bytes(&encoded)?;

        let out = Path::new(&env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?).join("protos");
        fs::create_dir_all(&out)?;
        let options = Customize { gen_mod_rs: Some(true), ..Customize::default() };
        Ok(protobuf_codegen::gen_and_write(descriptors.get_file(), &files, &out, &options)?)
    }
}
