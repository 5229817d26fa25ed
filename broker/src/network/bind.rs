//! Opens listening sockets for the broker, the controller and the metrics endpoint.
//!
//! As in Java, the wildcard hosts (empty, `0.0.0.0` and `::`) accept both IPv4 and IPv6 clients, so
//! `localhost` works whichever address it resolves to. Without IPv6, the first two fall back to
//! IPv4.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

use super::extra_port;
use super::socket_buffers::RECEIVE_BUFFER;

/// The listen backlog of listeners that have no setting for it.
const DEFAULT_BACKLOG: u32 = 1024;

/// Listens on `host`, which may be a name, an address or empty. The IPv4 clients of a wildcard
/// listener have IPv4-mapped addresses; [`std::net::IpAddr::to_canonical`] converts them.
pub async fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    let _reservation = extra_port::reserve(port).await;
    bind_with(host, port, DEFAULT_BACKLOG, None).await
}

/// Listens on the first usable address of `host`.
pub(super) async fn bind_with(
    host: &str,
    port: u16,
    backlog: u32,
    receive_buffer_bytes: Option<usize>,
) -> io::Result<TcpListener> {
    let candidates = candidates(host, port).await?;
    first_usable(&candidates, |address| listen(address, backlog, receive_buffer_bytes))
}

async fn candidates(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match host.trim_start_matches('[').trim_end_matches(']') {
        "" | "0.0.0.0" => Ok(vec![(Ipv6Addr::UNSPECIFIED, port).into(), ([0; 4], port).into()]),
        host => Ok(tokio::net::lookup_host((host, port)).await?.collect()),
    }
}

fn first_usable<T>(
    candidates: &[SocketAddr],
    listen: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for &candidate in candidates {
        match listen(candidate) {
            // A port conflict is final. Other errors may only mean that the address family is
            // unavailable.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => failure = error,
            result => return result,
        }
    }
    Err(failure)
}

fn listen(
    address: SocketAddr,
    backlog: u32,
    receive_buffer_bytes: Option<usize>,
) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // The default depends on the system (`net.ipv6.bindv6only`).
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    // Set before listening: connections inherit it, and the TCP handshake fixes the window scale.
    if let Some(bytes) = receive_buffer_bytes {
        RECEIVE_BUFFER.resize(bytes, |bytes| {
            socket.set_recv_buffer_size(u32::try_from(bytes).unwrap_or(u32::MAX))
        });
    }
    socket.bind(address)?;
    socket.listen(backlog)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wildcard_hosts_accept_every_address_family_of_the_machine() {
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for host in ["", "0.0.0.0"] {
            let listener = bind(host, 0).await.expect("a free port");
            let port = listener.local_addr().expect("an address").port();
            let accepts = |client: &str| std::net::TcpStream::connect((client, port)).is_ok();
            assert_eq!((accepts("127.0.0.1"), accepts("::1")), (true, has_ipv6), "{host:?}");
        }
    }

    #[tokio::test]
    async fn wildcard_falls_back_to_ipv4_unless_the_port_is_taken() {
        let candidates = candidates("0.0.0.0", 9092).await.expect("addresses");
        let with_ipv6_error = |error: rustix::io::Errno| {
            let listen = |to: SocketAddr| if to.is_ipv6() { Err(error.into()) } else { Ok(to) };
            first_usable(&candidates, listen).map(|to| to.to_string()).map_err(|error| error.kind())
        };
        assert_eq!(with_ipv6_error(rustix::io::Errno::AFNOSUPPORT), Ok("0.0.0.0:9092".to_owned()));
        assert_eq!(with_ipv6_error(rustix::io::Errno::ADDRINUSE), Err(io::ErrorKind::AddrInUse));
    }
}
