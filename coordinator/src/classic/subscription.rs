//! Extracts the subscribed topics from consumer protocol metadata. Version 0 is a prefix of every
//! later version, so unknown versions decode too. Malformed metadata means an unknown subscription,
//! not an error.

use bytes::{Buf, Bytes};
use protocol::budget::DEFAULT_BUDGET_BYTES;
use protocol::messages::ConsumerProtocolSubscription;
use protocol::{Decoder, Message};

/// The subscribed topics, or `None` if the metadata is malformed.
pub(crate) fn topics(metadata: &Bytes) -> Option<Vec<String>> {
    let mut bytes = metadata.clone();
    if bytes.len() < 2 || bytes.get_i16() < 0 {
        return None;
    }
    let mut decoder = Decoder::new(bytes).with_budget(DEFAULT_BUDGET_BYTES);
    let subscription = ConsumerProtocolSubscription::decode(&mut decoder, 0).ok()?;
    Some(subscription.topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_versions_are_decoded() {
        let metadata = b"\0\x63\0\0\0\x01\0\x02t1\xff\xff\xff\xffmore";
        assert_eq!(topics(&Bytes::from_static(metadata)), Some(vec!["t1".to_owned()]));
    }

    #[test]
    fn a_subscription_over_the_decoding_budget_yields_none() {
        let count = 1_000_000_i32;
        let empty_names = vec![0; 2 * count as usize];
        let metadata = [&[0, 0], &count.to_be_bytes()[..], &empty_names, &[0xff; 4]].concat();
        assert_eq!(topics(&metadata.into()).map(|topics| topics.len()), None);
    }

    #[test]
    fn malformed_metadata_yields_none() {
        for bytes in [&b""[..], b"\0", b"\0\0\0\0\x7f\xff", b"\xff\xff\0\0\0\0\xff\xff\xff\xff"] {
            assert_eq!(topics(&Bytes::copy_from_slice(bytes)), None, "{bytes:?}");
        }
    }
}
