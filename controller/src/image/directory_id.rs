//! Reserved log directory ids (KIP-858).

use protocol::types::Uuid;

/// The replica predates directory ids. It should already exist in some directory.
pub const MIGRATING: Uuid = reserved(0);
/// The broker has not yet assigned the new replica to a directory.
pub const UNASSIGNED: Uuid = reserved(1);
/// The replica is in an unspecified offline directory.
pub const LOST: Uuid = reserved(2);

/// Ids below this value are reserved.
const RESERVED: u128 = 100;

const fn reserved(number: u8) -> Uuid {
    let mut bytes = [0; 16];
    bytes[15] = number;
    Uuid(bytes)
}

/// Whether `id` is in the reserved range.
pub fn is_reserved(id: Uuid) -> bool {
    u128::from_be_bytes(id.0) < RESERVED
}

/// Whether a replica assigned to `id` is usable, given the broker's `online` directories. If the
/// broker registered none, every ordinary id counts as online.
pub fn is_online(id: Uuid, online: &[Uuid]) -> bool {
    match id {
        MIGRATING | UNASSIGNED => true,
        LOST => false,
        _ => online.is_empty() || online.contains(&id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ids_match_kafka_kip_858() {
        assert_eq!(MIGRATING.to_base64(), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(UNASSIGNED.to_base64(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(LOST.to_base64(), "AAAAAAAAAAAAAAAAAAAAAg");
        assert!(is_reserved(reserved(99)) && !is_reserved(reserved(100)));
    }

    #[test]
    fn only_a_lost_or_an_unlisted_directory_is_offline_kip_858() {
        let (here, gone) = (Uuid([1; 16]), Uuid([2; 16]));
        for id in [MIGRATING, UNASSIGNED, here] {
            assert!(is_online(id, &[here]));
        }
        assert!(!is_online(LOST, &[here]) && !is_online(LOST, &[]));
        assert!(!is_online(gone, &[here]));
        assert!(is_online(gone, &[]), "the broker registered no directories");
    }
}
