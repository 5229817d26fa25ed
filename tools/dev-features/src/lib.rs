//! Enables every feature that the workspace's tests use. It has no code.
//!
//! Cargo chooses features by the packages that a command selects, and compiles a crate again for each
//! choice. Every crate has this one as a dev-dependency, so `-p storage` and `--workspace` share a
//! build. `.ci/run` checks that. If it names a library, add that library to the manifest here, with
//! the features that `cargo tree --workspace --edges features --invert LIBRARY` shows.
