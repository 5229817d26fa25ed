//! Passes a generated token to its owner's other processes.
//!
//! The server writes one private file for each address at which it is reached, and names the file
//! after that address. A client reads only the file of the address that it is about to call, so it
//! sends the token to no other server. The language packages read these files too.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result};
use storage::{Disk, RealDisk};
use tempfile::{NamedTempFile, TempPath};

use super::ControlToken;

/// The files of a token. Dropping them removes them.
pub(crate) struct TokenFiles {
    /// The file of the bound address.
    pub(crate) path: PathBuf,
    _files: Vec<TempPath>,
}

impl TokenFiles {
    /// Stores the token of a server that was asked to listen on `requested`, and is bound to
    /// `bound`. This replaces the files of a killed server that had the same address.
    pub(crate) fn write(token: &ControlToken, requested: &str, bound: SocketAddr) -> Result<Self> {
        let directory = directory().context("neither XDG_STATE_HOME nor HOME is set")?;
        let write = |address: String| {
            RealDisk.create_dir_all(&directory)?;
            // A new temporary file is private to its owner from the start.
            let (file, path) = (NamedTempFile::new_in(&directory)?, directory.join(address));
            std::fs::write(&file, token.expose())?;
            file.persist(&path)?;
            TempPath::try_from_path(path)
        };
        let files = addresses(requested, bound).into_iter().map(write).collect::<Result<_, _>>();
        let files = files.with_context(|| format!("cannot write to {}", directory.display()))?;
        Ok(Self { path: directory.join(bound.to_string()), _files: files })
    }
}

/// The token that this user's server at `address` (`host:port`) has generated, if there is one.
pub(super) fn read(address: &str) -> Option<ControlToken> {
    ControlToken::read(&directory()?.join(address)).ok()
}

fn directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    Some(state?.join("highwater/tokens"))
}

/// The ways in which a client on this host writes the server's address.
fn addresses(requested: &str, bound: SocketAddr) -> BTreeSet<String> {
    let mut hosts = Vec::from_iter(requested.rsplit_once(':').map(|(host, _)| host));
    if bound.ip().is_unspecified() || bound.ip() == Ipv4Addr::LOCALHOST {
        hosts.extend(["127.0.0.1", "localhost"]);
    }
    let named = hosts.iter().map(|host| format!("{host}:{}", bound.port()));
    named.chain([bound.to_string()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_stored_only_under_addresses_of_its_server() {
        for (requested, bound, expected) in [
            ("0", "127.0.0.1:7", &["127.0.0.1:7", "localhost:7"][..]),
            ("0.0.0.0:7", "0.0.0.0:7", &["0.0.0.0:7", "127.0.0.1:7", "localhost:7"]),
            ("lab:0", "192.0.2.1:7", &["192.0.2.1:7", "lab:7"]),
            ("[::1]:7", "[::1]:7", &["[::1]:7"]),
        ] {
            assert_eq!(Vec::from_iter(addresses(requested, bound.parse().unwrap())), expected);
        }
    }
}
