//! The names of message types in the control API and in the proxy's errors.

use testkit_model::MessageType;

/// A name that parses back to `message`. A response has the prefix `answer:` and not its synonym
/// `response:`, because that is a released JSON value.
pub(crate) fn message_name(message: MessageType) -> String {
    match message {
        MessageType::Request(key) => key.name().to_owned(),
        MessageType::Response(key) => format!("answer:{}", key.name()),
        MessageType::MetadataStream => "metadata-stream".to_owned(),
        MessageType::Raft => "raft".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use protocol::ApiKey;

    use super::*;

    #[test]
    fn names_round_trip_and_unknown_names_list_alternatives() {
        let read = |text: &str| text.parse::<MessageType>();
        assert_eq!(
            read("alter_partition").expect("known"),
            MessageType::Request(ApiKey::AlterPartition)
        );
        assert_eq!(
            read("HEARTBEAT").expect("known"),
            MessageType::Request(ApiKey::BrokerHeartbeat)
        );
        assert_eq!(read("response:Fetch").expect("known"), MessageType::Response(ApiKey::Fetch));
        let others = ApiKey::ALL.into_iter().filter(|key| *key != ApiKey::Heartbeat);
        let all = others.flat_map(|key| [MessageType::Request(key), MessageType::Response(key)]);
        for message in all.chain([MessageType::MetadataStream, MessageType::Raft]) {
            assert_eq!(read(&message_name(message)).expect("its own name"), message);
        }
        let error = read("answer:Fetsh").expect_err("unknown");
        assert!(error.contains("fetsh") && error.contains("AlterPartition"), "{error}");
    }
}
