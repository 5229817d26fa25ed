//! Matches the host of an ACL against a client's address.

use std::net::IpAddr;

use super::model::WILDCARD;

/// A parsed ACL host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostPattern {
    Any,
    /// The addresses that share this many leading bits with the given one.
    Block(IpAddr, u32),
    /// A host name or other text. Kafka stores it, but never resolves it.
    Nothing,
}

impl HostPattern {
    pub(super) fn parse(text: &str) -> HostPattern {
        if text == WILDCARD {
            return HostPattern::Any;
        }
        let block = match text.split_once('/') {
            Some((address, length)) => address.parse().ok().zip(prefix_length(length)),
            // Kafka compares text, so `::1` does not match the client that Java calls
            // `0:0:0:0:0:0:0:1`.
            None => (text.parse().ok())
                .filter(|address| java_text(*address) == text)
                .map(|address| (address, bits(address).1)),
        };
        match block {
            Some((address, length)) if length <= bits(address).1 => {
                HostPattern::Block(address, length)
            }
            _ => HostPattern::Nothing,
        }
    }

    pub(super) fn matches(self, client: Option<IpAddr>) -> bool {
        match (self, client) {
            (HostPattern::Any, _) => true,
            (HostPattern::Block(network, length), Some(client)) => {
                let ((network, width), client) = (bits(network), bits(client.to_canonical()));
                client.1 == width
                    && (network ^ client.0).checked_shr(width - length).unwrap_or(0) == 0
            }
            _ => false,
        }
    }
}

fn prefix_length(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// The address as a number, and its width in bits.
fn bits(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

/// Formats an address as Java does, without compressing zeros. This is the form that an ACL needs.
pub(super) fn java_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}
