//! Writes generated text files, and never over a user's file of the same name.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use tempfile::NamedTempFile;

/// The first line of a generated file. Properties files and PEM files both ignore it.
const HEADER: &str = "# Highwater generated this file, and may replace it.\n";

/// Writes a file that only its owner can read, because it may hold passwords or keys. Fails if that
/// would replace a file that Highwater did not write.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        read => {
            let found = read.with_context(|| format!("cannot read {}", path.display()))?;
            let found = String::from_utf8_lossy(&found);
            ensure!(
                found.starts_with(HEADER) || is_released_configuration(&found),
                "{} is not a file that Highwater generated, and would be replaced; move it away, or \
                 use another directory",
                path.display()
            );
        }
    }
    let replace = || -> io::Result<()> {
        // A new temporary file is private from the start.
        let mut file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        write!(file, "{HEADER}{text}")?;
        Ok(file.persist(path).map(drop)?)
    };
    replace().with_context(|| format!("cannot write {}", path.display()))
}

/// Up to 0.6.0, a node's `server.properties` had no header. It had only settings, sorted by key.
fn is_released_configuration(text: &str) -> bool {
    let keys = text.lines().map(|line| line.split_once('=').map(|(key, _)| key));
    keys.collect::<Option<Vec<_>>>().is_some_and(|keys| {
        let always = ["listener.security.protocol.map", "log.dirs", "node.id", "process.roles"];
        keys.is_sorted() && !text.starts_with('#') && always.iter().all(|key| keys.contains(key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Encryption;

    const RELEASED: &str = "listener.security.protocol.map=A:PLAINTEXT\nlog.dirs=data\nnode.id=1\nprocess.roles=broker\n";

    #[test]
    fn only_a_generated_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("server.properties");
        for mine in ["", "node.id=1\n", &format!("# Mine\n{RELEASED}"), &format!("{RELEASED}a=b")] {
            fs::write(&path, mine).unwrap();
            assert!(write(&path, "new").unwrap_err().to_string().contains("move it away"));
            assert_eq!(fs::read_to_string(&path).unwrap(), mine);
        }
        fs::write(&path, RELEASED).unwrap();
        for text in ["first", "second"] {
            write(&path, text).unwrap();
            assert!(fs::read_to_string(&path).unwrap().ends_with(text));
        }
    }

    #[test]
    fn new_certificates_replace_generated_ones_but_no_users_key() {
        let directory = tempfile::tempdir().unwrap();
        Encryption::make(directory.path()).unwrap();
        Encryption::make(directory.path()).unwrap().for_clients().unwrap();
        let key = directory.path().join("client.pem");
        fs::write(&key, "mine").unwrap();
        Encryption::make(directory.path()).unwrap_err();
        assert_eq!(fs::read_to_string(key).unwrap(), "mine");
    }
}
