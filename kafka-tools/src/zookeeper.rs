//! ZooKeeper's connection strings and four-letter commands, for readiness checks.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::config::HostAndPort;

/// The client port of a server that names none.
pub const DEFAULT_PORT: u16 = 2181;

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: u64 = 64 * 1024;

/// A connection string, such as `zk1:2181,zk2/kafka`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectString {
    /// At least one server, without repetitions.
    pub servers: Vec<HostAndPort>,
    /// The path after the servers, or `/`.
    pub chroot: String,
}

impl ConnectString {
    /// Parses `HOST[:PORT],...[/PATH]`.
    ///
    /// # Errors
    /// A server is malformed, or there is none.
    pub fn parse(text: &str) -> Result<ConnectString> {
        let invalid = || format!("{text:?} is not of the form HOST[:PORT],...[/PATH]");
        let (list, path) = text.trim().split_once('/').unwrap_or((text, ""));
        let mut servers = Vec::new();
        for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let server = HostAndPort::parse(entry)
                .or_else(|| HostAndPort::parse(&format!("{entry}:{DEFAULT_PORT}")))
                .filter(|server| !server.host.is_empty())
                .with_context(invalid)?;
            if !servers.contains(&server) {
                servers.push(server);
            }
        }
        ensure!(!servers.is_empty(), invalid());
        Ok(ConnectString { servers, chroot: format!("/{}", path.trim_end_matches('/')) })
    }
}

/// Sends a four-letter command and returns the response.
///
/// # Errors
/// The server is unreachable, or does not close the connection in time.
pub fn send_command(server: &HostAndPort, command: &str) -> io::Result<String> {
    let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (server.host.as_str(), server.port).to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let mut stream = connected?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(command.as_bytes())?;
    let mut response = Vec::new();
    match stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response) {
        // ZooKeeper may reset the connection after its response.
        Err(_) if response.ends_with(b"\n") => {}
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            return Err(io::ErrorKind::TimedOut.into());
        }
        result => drop(result?),
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// The server's mode: `standalone`, `leader` or `follower`.
///
/// # Errors
/// The server is unreachable or is not serving requests.
pub fn mode(server: &HostAndPort) -> Result<String> {
    let report = send_command(server, "srvr").with_context(|| format!("cannot reach {server}"))?;
    let mode = report.lines().find_map(|line| line.strip_prefix("Mode: "));
    mode.map(str::to_owned).with_context(|| format!("{server} is not serving requests"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_string_has_default_ports_and_one_chroot() {
        let connect = ConnectString::parse(" a, b:1,[::1],a:2181/kafka/x/ ").unwrap();
        let servers: Vec<_> = connect.servers.iter().map(HostAndPort::to_string).collect();
        assert_eq!(servers, ["a:2181", "b:1", "[::1]:2181"]);
        assert_eq!(connect.chroot, "/kafka/x");
        assert_eq!(ConnectString::parse("a/").unwrap(), ConnectString::parse("a").unwrap());
        for text in ["", "/kafka", ":2181", "a:port", "a:70000", "PLAINTEXT://a:2181"] {
            assert!(ConnectString::parse(text).is_err(), "{text}");
        }
    }
}
