//! Wire encoding of Raft messages. The `raft` crate's own encoding is never exposed to the network:
//! input is decoded into Highwater's message type and validated before it reaches `raft`.

use bytes::Bytes;
use prost::Message as _;
use protocol::types::{NodeId, Uuid};
use raft::eraftpb::{Message, MessageType, Snapshot};

use super::members::Members;
use super::storage::{LogEntry, from_raft_entry, to_raft_entry};
use super::stored_vote::MAX_LOG_ID;
use super::{QuorumError, node_id};
use crate::control_proto::{RaftEntry, RaftMessage, RaftSender, RaftSnapshot, RaftTrailer};
use crate::records;
use crate::voters::VoterSet;

/// Maximum context size. The only context in use marks a leadership transfer (Q02).
const MAX_CONTEXT_BYTES: usize = 64;

/// Message kind that notifies a candidate that it is not a voter. Handled outside the `raft` crate.
const NOT_A_VOTER: u32 = 100;

/// A decoded message from a peer.
#[derive(Debug, PartialEq)]
pub(super) enum PeerMessage {
    /// A Raft message and its sender's directory id.
    Message(Message, Uuid),
    /// The recipient is not a voter in `members`, which took effect at `index`.
    NotAVoter { members: VoterSet, index: u64 },
}

/// Encodes `message` and returns its recipient, or `None` if the recipient id is invalid.
pub(super) fn encode(
    message: Message,
    members: &Members,
    sender: RaftSender,
) -> Option<(NodeId, Bytes)> {
    let to = node_id(message.to)?;
    let mut wire = to_wire(message);
    // A voter with a new directory must respond to polls too, or the others would wait for it (Q08).
    if sender.poll_id == 0 {
        address(&mut wire, members);
    }
    let trailer = RaftTrailer { sender: Some(sender) };
    let mut bytes = Vec::with_capacity(wire.encoded_len() + trailer.encoded_len());
    wire.encode(&mut bytes).and_then(|()| trailer.encode(&mut bytes)).ok()?;
    Some((to, bytes.into()))
}

/// Decodes the sender's state from a message. `None` if its release does not send one.
pub(super) fn decode_sender(bytes: Bytes) -> Result<Option<RaftSender>, QuorumError> {
    let trailer = RaftTrailer::decode(bytes)
        .map_err(|error| QuorumError::BadMessage(format!("malformed message: {error}")))?;
    match trailer.sender {
        Some(sender) if sender.last_index >= u64::MAX / 2 || sender.log_id > MAX_LOG_ID => {
            Err(QuorumError::BadMessage("sender state out of range".to_owned()))
        }
        sender => Ok(sender),
    }
}

/// Whether a message is for this node id with a different directory id.
pub(super) fn is_for_other_directory(bytes: Bytes, members: &Members) -> bool {
    RaftMessage::decode(bytes).is_ok_and(|wire| {
        let is_other = |to: Uuid| to != Uuid::ZERO && to != members.directory_id;
        wire.to == members.me && directory(&wire.to_directory).is_ok_and(is_other)
    })
}

/// Names a member by its node id, for a message to the operator.
pub(super) fn name(raft_id: u64) -> String {
    node_id(raft_id).map_or("an invalid node".to_owned(), |id| format!("node {id}"))
}

/// Encodes the current voter set for `to`, a non-voter that requested votes.
pub(super) fn encode_not_a_voter(members: &Members, to: u64, term: u64) -> Bytes {
    let mut wire = RaftMessage {
        kind: NOT_A_VOTER,
        to,
        from: members.me,
        term,
        index: members.index,
        voters: members.set.to_record().encode_to_vec().into(),
        ..Default::default()
    };
    address(&mut wire, members);
    // The recipient's directory may differ from the recorded one.
    wire.to_directory = Bytes::new();
    wire.encode_to_vec().into()
}

fn address(wire: &mut RaftMessage, members: &Members) {
    let bytes = |id: Uuid| match id {
        Uuid::ZERO => Bytes::new(),
        id => Bytes::copy_from_slice(&id.0),
    };
    wire.from_directory = bytes(members.directory_id);
    wire.to_directory = bytes(members.directory_of(wire.to));
}

fn directory(bytes: &Bytes) -> Result<Uuid, String> {
    match <[u8; 16]>::try_from(bytes.as_ref()) {
        Ok(id) => Ok(Uuid(id)),
        Err(_) if bytes.is_empty() => Ok(Uuid::ZERO),
        Err(_) => Err(format!("directory id has {} bytes, expected 16", bytes.len())),
    }
}

/// Whether an encoded Raft message grants a vote. Pre-votes (Q04) do not count. For tools that
/// inspect traffic between members.
pub fn is_granted_vote(bytes: &Bytes) -> bool {
    RaftMessage::decode(bytes.clone())
        .is_ok_and(|wire| wire.kind == MessageType::MsgRequestVoteResponse as u32 && !wire.reject)
}

fn to_wire(mut message: Message) -> RaftMessage {
    let entries = message.take_entries().into_iter().map(from_raft_entry);
    let snapshot = message.has_snapshot().then(|| {
        let mut snapshot = message.take_snapshot();
        let metadata = snapshot.take_metadata();
        RaftSnapshot { index: metadata.index, term: metadata.term, data: snapshot.data }
    });
    RaftMessage {
        kind: message.get_msg_type() as u32,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: entries
            .map(|entry| RaftEntry { term: entry.term, index: entry.index, data: entry.data })
            .collect(),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot,
        request_snapshot: message.request_snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.take_context(),
        ..Default::default()
    }
}

/// Decodes and validates a peer's message.
///
/// # Errors
/// [`QuorumError::BadMessage`] if a correct peer would not have sent it to this member.
pub(super) fn decode(bytes: Bytes, members: &Members) -> Result<PeerMessage, QuorumError> {
    let wire = RaftMessage::decode(bytes)
        .map_err(|error| QuorumError::BadMessage(format!("malformed message: {error}")))?;
    let from_directory = check_addresses(&wire, members).map_err(QuorumError::BadMessage)?;
    check(&wire).map_err(QuorumError::BadMessage)?;
    if wire.kind == NOT_A_VOTER {
        if !members.may_change() {
            let reason = "not-a-voter notice in a static quorum".to_owned();
            return Err(QuorumError::BadMessage(reason));
        }
        let record = records::Voters::decode(wire.voters)
            .map_err(|error| QuorumError::BadMessage(format!("malformed voter set: {error}")))?;
        let members = VoterSet::from_record(&record);
        return Ok(PeerMessage::NotAVoter { members, index: wire.index });
    }
    let Some(kind) = message_type(wire.kind) else {
        return Err(QuorumError::BadMessage(format!(
            "message kind {} is not valid between peers",
            wire.kind
        )));
    };
    let mut message = Message {
        msg_type: kind,
        to: wire.to,
        from: wire.from,
        term: wire.term,
        log_term: wire.log_term,
        index: wire.index,
        commit: wire.commit,
        commit_term: wire.commit_term,
        request_snapshot: wire.request_snapshot,
        reject: wire.reject,
        reject_hint: wire.reject_hint,
        context: wire.context,
        ..Default::default()
    };
    let entries: Vec<_> = wire
        .entries
        .into_iter()
        .map(|entry| {
            to_raft_entry(LogEntry { index: entry.index, term: entry.term, data: entry.data })
        })
        .collect();
    message.set_entries(entries.into());
    if let Some(snapshot) = wire.snapshot {
        message.set_snapshot(to_raft_snapshot(snapshot, members)?);
    }
    Ok(PeerMessage::Message(message, from_directory))
}

fn to_raft_snapshot(wire: RaftSnapshot, members: &Members) -> Result<Snapshot, QuorumError> {
    let set = records::voters_of_snapshot(&wire.data)
        .map_err(|error| QuorumError::BadMessage(format!("invalid snapshot: {error}")))?;
    let conf_state = members.conf_state(&set);
    if conf_state.voters.is_empty() {
        return Err(QuorumError::BadMessage("snapshot has no voters".to_owned()));
    }
    let mut snapshot = Snapshot { data: wire.data, ..Default::default() };
    let metadata = snapshot.mut_metadata();
    metadata.index = wire.index;
    metadata.term = wire.term;
    metadata.set_conf_state(conf_state);
    Ok(snapshot)
}

/// Accepts only the message types exchanged between peers. Proposals and reads are never forwarded,
/// and local types never arrive over the network.
fn message_type(kind: u32) -> Option<MessageType> {
    [
        MessageType::MsgAppend,
        MessageType::MsgAppendResponse,
        MessageType::MsgRequestVote,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgSnapshot,
        MessageType::MsgHeartbeat,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgTimeoutNow,
        MessageType::MsgRequestPreVote,
        MessageType::MsgRequestPreVoteResponse,
    ]
    .into_iter()
    .find(|known| *known as u32 == kind)
}

/// Validates the sender, and the recipient's id and directory (Kafka's `INVALID_VOTER_KEY` check).
/// Returns the sender's directory id.
fn check_addresses(wire: &RaftMessage, members: &Members) -> Result<Uuid, String> {
    if wire.to != members.me {
        return Err(format!("addressed to {}, but this is {}", name(wire.to), name(members.me)));
    }
    if !members.accepts_from(wire.from) {
        return Err(format!("the sender, {}, is not a peer voter", name(wire.from)));
    }
    let (from, to) = (directory(&wire.from_directory)?, directory(&wire.to_directory)?);
    if to != Uuid::ZERO && members.directory_id != Uuid::ZERO && to != members.directory_id {
        return Err(format!("addressed to directory {to}, which this node does not have"));
    }
    let response_kinds = [
        MessageType::MsgAppendResponse,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgRequestPreVoteResponse,
    ];
    if response_kinds.iter().any(|kind| *kind as u32 == wire.kind)
        && !members.admits(wire.from, from)
    {
        return Err(format!(
            "the sender, {} with directory {from}, is not a member",
            name(wire.from)
        ));
    }
    Ok(from)
}

fn check(wire: &RaftMessage) -> Result<(), String> {
    if wire.term == 0 {
        return Err("missing epoch".to_owned());
    }
    if wire.context.len() > MAX_CONTEXT_BYTES {
        return Err(format!("context of {} bytes is too long", wire.context.len()));
    }
    if wire.index.max(wire.commit).max(wire.reject_hint) >= u64::MAX / 2 {
        return Err("index out of range".to_owned());
    }
    check_entries(wire)?;
    let is_snapshot = wire.kind == MessageType::MsgSnapshot as u32;
    match &wire.snapshot {
        Some(snapshot) if is_snapshot && snapshot.index > 0 && snapshot.term <= wire.term => Ok(()),
        None if !is_snapshot => Ok(()),
        _ => Err("missing, invalid or unexpected snapshot".to_owned()),
    }
}

fn check_entries(wire: &RaftMessage) -> Result<(), String> {
    let mut expected = (wire.index, wire.log_term);
    for entry in &wire.entries {
        if entry.index != expected.0 + 1 || entry.term < expected.1 || entry.term > wire.term {
            return Err(format!(
                "entry ({}, {}) cannot follow ({}, {}) in epoch {}",
                entry.index, entry.term, expected.0, expected.1, wire.term
            ));
        }
        expected = (entry.index, entry.term);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::QuorumConfig;
    use crate::voters::Voter;

    fn append() -> Message {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        (message.from, message.to, message.term) = (1, 2, 3);
        (message.index, message.log_term, message.commit) = (7, 2, 6);
        let data = Bytes::from_static(b"decision");
        message.set_entries(vec![to_raft_entry(LogEntry { index: 8, term: 3, data })].into());
        message
    }

    /// The member with Raft id `me` in a static quorum.
    fn member(me: i32, voters: &[i32]) -> Members {
        let voters = voters.iter().map(|id| NodeId(id - 1)).collect();
        Members::new(&QuorumConfig::new(NodeId(me - 1), voters), VoterSet::default(), 0)
    }

    fn encoded(message: Message) -> Bytes {
        encode(message, &member(1, &[1, 2]), RaftSender::default()).expect("a receiver").1
    }

    #[test]
    fn message_round_trips() {
        let received = decode(encoded(append()), &member(2, &[1, 2])).expect("valid");
        assert_eq!(received, PeerMessage::Message(append(), Uuid::ZERO));
    }

    #[test]
    fn misaddressed_and_malformed_messages_are_rejected() {
        let bytes = encoded(append());
        assert!(decode(bytes.clone(), &member(1, &[1, 2])).is_err(), "wrong recipient");
        assert!(decode(bytes, &member(2, &[2, 3])).is_err(), "not from a voter");
        let mut hole = append();
        hole.index = 6;
        assert!(decode(encoded(hole), &member(2, &[1, 2])).is_err());
        let mut local = append();
        local.set_msg_type(MessageType::MsgPropose);
        assert!(decode(encoded(local), &member(2, &[1, 2])).is_err());
        assert!(decode(Bytes::from_static(b"\xff\xff\xff"), &member(2, &[1, 2])).is_err());
    }

    #[test]
    fn errors_name_node_ids_instead_of_raft_ids() {
        let error = |receiver| decode(encoded(append()), &receiver).unwrap_err().to_string();
        assert!(error(member(3, &[1, 3])).ends_with("addressed to node 1, but this is node 2"));
        assert!(error(member(2, &[2, 3])).ends_with("the sender, node 0, is not a peer voter"));
    }

    /// A node that accepts the notice stops campaigning.
    #[test]
    fn not_a_voter_notice_requires_dynamic_quorum_and_valid_index() {
        let sender = |index: u64| {
            let set = VoterSet::new([Voter {
                node_id: NodeId(0),
                directory_id: Uuid([1; 16]),
                endpoints: Vec::new(),
                is_observer: false,
            }]);
            Members::new(&QuorumConfig::new(NodeId(0), vec![NodeId(0)]), set, index)
        };
        let mut receiver = member(2, &[1, 2]);
        let encoded = |index: u64| encode_not_a_voter(&sender(index), 2, 3);
        assert!(decode(encoded(7), &receiver).is_err(), "static quorum");
        receiver.is_dynamic = true;
        assert!(matches!(
            decode(encoded(7), &receiver),
            Ok(PeerMessage::NotAVoter { index: 7, .. })
        ));
        assert!(decode(encoded(u64::MAX), &receiver).is_err(), "index out of range");
    }

    #[test]
    fn voter_identity_includes_directory_id() {
        let of = |me: i32, directory: u8, set: VoterSet| {
            let mut config = QuorumConfig::new(NodeId(me), vec![]);
            (config.is_dynamic, config.directory_id) = (true, Uuid([directory; 16]));
            Members::new(&config, set, 1)
        };
        let set = VoterSet::new([0, 1].map(|id| Voter {
            node_id: NodeId(id),
            directory_id: Uuid([id as u8 + 1; 16]),
            endpoints: Vec::new(),
            is_observer: false,
        }));
        let (one, other) = (of(0, 1, set.clone()), of(1, 2, set.clone()));
        let bytes = encode(append(), &one, RaftSender::default()).expect("a receiver").1;
        assert!(decode(bytes.clone(), &other).is_ok());
        assert!(decode(bytes, &of(1, 9, set.clone())).is_err(), "receiver directory differs");
        let mut response = append();
        response.set_msg_type(MessageType::MsgAppendResponse);
        response.entries.clear();
        let bytes = |sender: &Members| {
            encode(response.clone(), sender, RaftSender::default()).expect("a receiver").1
        };
        assert!(decode(bytes(&one), &other).is_ok());
        assert!(decode(bytes(&of(0, 9, set)), &other).is_err(), "sender directory differs");
    }
}
