//! Allocation of loopback TCP ports for clusters that start in parallel.
//!
//! A node's ports must be known before it starts and must stay available while it is down, so
//! binding port 0 is not enough. The range is divided into blocks, and an allocator owns a block
//! while it holds a UDP socket on the block's first port. The kernel makes that lock exclusive
//! across threads and processes, and releases it when the owner dies.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, bail};
use parking_lot::Mutex;
use tokio::net::TcpSocket;

/// Below the ephemeral ranges that Linux and macOS use for outgoing connections.
const PORTS: Range<u16> = 12_000..32_000;
pub(crate) const BLOCK_PORTS: usize = 32;
const BLOCKS: usize = (PORTS.end - PORTS.start) as usize / BLOCK_PORTS;
/// Bounds the file descriptors held for callers that only get port numbers.
const MAX_DETACHED_LEASES: usize = 64;

/// Consecutive ports that no other allocator hands out until this is dropped.
#[derive(Debug)]
pub(crate) struct PortLease {
    pub(crate) first: u16,
    _locks: Vec<UdpSocket>,
}

impl PortLease {
    pub(crate) fn acquire(count: usize) -> Result<PortLease> {
        // The cursor only advances, so this process reuses a released block as late as possible.
        static NEXT_BLOCK: LazyLock<AtomicUsize> =
            LazyLock::new(|| AtomicUsize::new(rand::random_range(0..BLOCKS)));
        let blocks = count.div_ceil(BLOCK_PORTS).max(1);
        for _ in 0..BLOCKS {
            let block = NEXT_BLOCK.fetch_add(blocks, Ordering::Relaxed) % BLOCKS;
            let first = PORTS.start + (block * BLOCK_PORTS) as u16;
            if block + blocks <= BLOCKS
                && let Some(lease) = Self::try_acquire(first..first + count as u16)
            {
                return Ok(lease);
            }
        }
        bail!("cannot reserve {count} consecutive ports in {PORTS:?}; run fewer clusters at once")
    }

    fn try_acquire(mut ports: Range<u16>) -> Option<PortLease> {
        let first = ports.start;
        let mut locks = Vec::new();
        for port in ports.clone().step_by(BLOCK_PORTS) {
            locks.push(UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?);
        }
        ports.all(is_free).then_some(PortLease { first, _locks: locks })
    }
}

/// Probes without listening. A child that another thread is spawning briefly inherits the socket,
/// and an inherited listener would keep the node from binding the port.
fn is_free(port: u16) -> bool {
    TcpSocket::new_v4().is_ok_and(|socket| {
        socket.set_reuseaddr(true).is_ok()
            && socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
    })
}

/// Reserves `count` consecutive unused loopback ports and returns the first.
///
/// The reservation holds against every thread and process that uses this crate. A process keeps its
/// 64 most recent reservations.
///
/// # Errors
/// No such range is available.
pub fn free_port_range(count: u16) -> Result<u16> {
    static DETACHED: Mutex<VecDeque<PortLease>> = Mutex::new(VecDeque::new());
    let lease = PortLease::acquire(count.into())?;
    let first = lease.first;
    let mut detached = DETACHED.lock();
    if detached.len() == MAX_DETACHED_LEASES {
        detached.pop_front();
    }
    detached.push_back(lease);
    Ok(first)
}

/// Reserves `count` distinct unused loopback ports, in the same way as [`free_port_range`].
///
/// # Errors
/// Not enough ports are available.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    let mut ports = Vec::new();
    while ports.len() < count {
        let length = (count - ports.len()).min(BLOCK_PORTS) as u16;
        let first = free_port_range(length)?;
        if ports.contains(&first) {
            bail!("fewer than {count} ports are free in {PORTS:?}");
        }
        ports.extend(first..first + length);
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_block_of_a_lease_is_locked_although_nothing_listens() {
        let lease = PortLease::acquire(BLOCK_PORTS + 1).unwrap();
        for first in [lease.first, lease.first + BLOCK_PORTS as u16] {
            assert!(is_free(first));
            assert!(PortLease::try_acquire(first..first + 1).is_none());
        }
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let lease = PortLease::acquire(1).unwrap();
        let _listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, lease.first)).unwrap();
        assert!(!is_free(lease.first));
    }

    #[test]
    fn concurrent_allocations_are_disjoint() {
        let threads = [(); 8].map(|()| std::thread::spawn(|| free_ports(40).unwrap()));
        let ports = threads.into_iter().flat_map(|thread| thread.join().unwrap());
        assert_eq!(ports.collect::<BTreeSet<_>>().len(), 8 * 40);
    }

    #[test]
    fn an_oversized_range_is_an_error() {
        assert!(free_port_range(u16::MAX).is_err());
    }
}
