//! Parses just enough HTTP/2 to identify control plane messages.
//!
//! Each request has its own stream, so it can be held or dropped while others proceed. Headers are
//! not decoded. Instead, a stream is classified by the protobuf fields of its first message
//! (`controller/proto/control.proto`, which only ever gains fields). A `CallRequest` has the API
//! key in field 2 and a body in field 4, a `RaftFrame` has bytes in field 3, and anything else is a
//! metadata subscription.
//!
//! Request headers always pass unchanged, because HPACK makes each block depend on earlier ones.
//! Holding a response means reordering its headers and trailers, so the proxy rewrites the dialer's
//! SETTINGS to disable the dynamic header table (RFC 7541, section 4.2).

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use protocol::ApiKey;
use testkit_model::MessageType;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::connection::{Connection, Direction, Frame, FrameRole};

const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES: usize = 9;
/// Maximum frame payload. Nodes do not negotiate more than the HTTP/2 default of 16 KiB.
const MAX_PAYLOAD_BYTES: usize = 1 << 20;
/// Maximum number of tracked streams. The oldest is evicted first.
const MAX_STREAMS: usize = 4096;
/// The compression flag and length that precede a gRPC message.
const GRPC_PREFIX_BYTES: usize = 5;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
/// Frame flags. The lowest bit means ACK on a SETTINGS frame.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const HEADER_TABLE_SIZE: u16 = 1;
/// Size of one setting's identifier and value.
const SETTING_BYTES: usize = 6;
const INTERNAL_ERROR: u32 = 2;

/// The kind of RPC on a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RpcKind {
    Call(Option<ApiKey>),
    Raft,
    Metadata,
    /// The first message was not recognized. Later frames must not be parsed as a first message.
    Unknown,
}

/// A classified stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StreamState {
    rpc_kind: RpcKind,
    /// Whether the response has started.
    response_started: bool,
}

/// A connection's streams, by id.
pub(super) type Streams = BTreeMap<u32, StreamState>;

/// Reads, classifies and queues frames until end of file.
pub(super) async fn read(
    connection: &Connection,
    direction: Direction,
    source: &mut (impl AsyncRead + Unpin),
) -> io::Result<()> {
    if direction == Direction::Up {
        let mut preface = [0; PREFACE.len()];
        source.read_exact(&mut preface).await?;
        if preface != *PREFACE {
            return Err(invalid("invalid HTTP/2 preface"));
        }
        let bytes = Bytes::from_static(PREFACE);
        let frame = Frame {
            role: FrameRole::Other,
            stream: 0,
            name: None,
            begins: false,
            window: 0,
            bytes,
        };
        connection.offer(direction, frame).await;
    }
    while let Some(bytes) = read_whole(source).await? {
        let bytes = if direction == Direction::Up { disable_header_table(bytes)? } else { bytes };
        let frame = classify(bytes, direction, &mut connection.streams.lock());
        if !connection.offer(direction, frame).await {
            return Ok(());
        }
    }
    Ok(())
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Reads one frame, or a whole header block, since nothing may be interleaved with its frames.
async fn read_whole(source: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Bytes>> {
    let Some(first) = read_frame(source).await? else { return Ok(None) };
    if first[3] != HEADERS || first[4] & END_HEADERS != 0 {
        return Ok(Some(first));
    }
    let mut whole = Vec::from(first);
    loop {
        let next = read_frame(source).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        if next[3] != CONTINUATION || whole.len() + next.len() > MAX_PAYLOAD_BYTES {
            return Err(invalid("unterminated HTTP/2 header block"));
        }
        whole.extend_from_slice(&next);
        if next[4] & END_HEADERS != 0 {
            return Ok(Some(whole.into()));
        }
    }
}

/// Sets the header table size to 0 in a SETTINGS frame. Other frames are unchanged.
fn disable_header_table(frame: Bytes) -> io::Result<Bytes> {
    if frame[3] != SETTINGS || frame[4] & ACK != 0 {
        return Ok(frame);
    }
    let mut settings = Vec::new();
    for setting in frame[HEADER_BYTES..].as_chunks::<SETTING_BYTES>().0 {
        if setting[..2] != HEADER_TABLE_SIZE.to_be_bytes() {
            settings.extend_from_slice(setting);
        }
    }
    settings.extend(HEADER_TABLE_SIZE.to_be_bytes());
    settings.extend([0; 4]);
    let size = u16::try_from(settings.len()).map_err(|_| invalid("too many settings"))?;
    let mut changed = vec![0];
    changed.extend(size.to_be_bytes());
    changed.extend_from_slice(&frame[3..HEADER_BYTES]);
    changed.extend(settings);
    Ok(changed.into())
}

async fn read_frame(source: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Bytes>> {
    let mut header = [0; HEADER_BYTES];
    if source.read(&mut header[..1]).await? == 0 {
        return Ok(None);
    }
    source.read_exact(&mut header[1..]).await?;
    let size = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
    if size > MAX_PAYLOAD_BYTES {
        return Err(invalid("HTTP/2 frame is too large"));
    }
    let mut frame = vec![0; HEADER_BYTES + size];
    frame[..HEADER_BYTES].copy_from_slice(&header);
    source.read_exact(&mut frame[HEADER_BYTES..]).await?;
    Ok(Some(frame.into()))
}

/// Classifies a complete frame and updates the state of its stream.
fn classify(bytes: Bytes, direction: Direction, streams: &mut Streams) -> Frame {
    let (kind, flags) = (bytes[3], bytes[4]);
    let stream = u32::from_be_bytes([bytes[5] & 0x7f, bytes[6], bytes[7], bytes[8]]);
    let window = (bytes.len() - HEADER_BYTES) as u32;
    let frame =
        |role, name, begins, window, bytes| Frame { role, stream, name, begins, window, bytes };
    match (kind, direction) {
        (DATA, Direction::Up) => {
            let known = streams.get(&stream).copied();
            let rpc_kind = match known {
                Some(known) => Some(known.rpc_kind),
                None if window > 0 => {
                    let rpc_kind =
                        message(&bytes, flags).and_then(rpc_kind).unwrap_or(RpcKind::Unknown);
                    if streams.len() == MAX_STREAMS {
                        streams.pop_first();
                    }
                    streams.insert(stream, StreamState { rpc_kind, response_started: false });
                    Some(rpc_kind)
                }
                None => None,
            };
            let name = match rpc_kind {
                Some(RpcKind::Call(key)) => key.map(MessageType::Request),
                Some(RpcKind::Raft) => Some(MessageType::Raft),
                _ => None,
            };
            let is_streaming = matches!(rpc_kind, Some(RpcKind::Raft | RpcKind::Metadata));
            frame(FrameRole::Data, name, is_streaming || known.is_none(), window, bytes)
        }
        (DATA | HEADERS, Direction::Down) => {
            let window = if kind == DATA { window } else { 0 };
            let known = streams.get(&stream).copied();
            if flags & END_STREAM != 0 {
                streams.remove(&stream);
            } else if let Some(known) = streams.get_mut(&stream) {
                known.response_started = true;
            }
            match known {
                Some(StreamState { rpc_kind: RpcKind::Call(key), response_started }) => frame(
                    FrameRole::Data,
                    key.map(MessageType::Response),
                    !response_started,
                    window,
                    bytes,
                ),
                _ if kind == HEADERS => frame(FrameRole::Headers, None, false, window, bytes),
                Some(StreamState { rpc_kind: RpcKind::Metadata, .. }) => {
                    frame(FrameRole::Data, Some(MessageType::MetadataStream), true, window, bytes)
                }
                _ => frame(FrameRole::Data, None, false, window, bytes),
            }
        }
        (HEADERS, Direction::Up) => frame(FrameRole::Headers, None, false, 0, bytes),
        (RST_STREAM, _) => {
            streams.remove(&stream);
            frame(FrameRole::Reset, None, false, 0, bytes)
        }
        _ => {
            Frame { role: FrameRole::Other, stream: 0, name: None, begins: false, window: 0, bytes }
        }
    }
}

/// The protobuf bytes at the start of a DATA frame.
fn message(frame: &[u8], flags: u8) -> Option<&[u8]> {
    let payload = &frame[HEADER_BYTES..];
    let data = match flags & PADDED {
        0 => payload,
        _ => payload.get(1..payload.len().checked_sub(usize::from(*payload.first()?))?)?,
    };
    // Compressed messages have the flag set.
    (*data.first()? == 0).then(|| data.get(GRPC_PREFIX_BYTES..))?
}

/// Classifies a possibly truncated protobuf message.
fn rpc_kind(message: &[u8]) -> Option<RpcKind> {
    let (mut rest, mut second, mut kinds) = (message, 0, [None; 5]);
    while let Some((tag, after)) = varint(rest) {
        let (field, kind) = ((tag >> 3) as usize, (tag & 7) as u8);
        if let Some(slot) = kinds.get_mut(field) {
            *slot = Some(kind);
        }
        rest = match kind {
            0 => {
                let Some((value, after)) = varint(after) else { break };
                if field == 2 {
                    second = value;
                }
                after
            }
            2 => {
                let Some((length, after)) = varint(after) else { break };
                match usize::try_from(length).ok().and_then(|length| after.get(length..)) {
                    Some(after) => after,
                    None => break,
                }
            }
            _ => return None,
        };
    }
    match (kinds[3], kinds[4]) {
        (Some(2), _) | (_, Some(0)) => Some(RpcKind::Raft),
        (_, Some(2)) => Some(RpcKind::Call(i16::try_from(second).ok().and_then(ApiKey::from_i16))),
        _ if kinds[1].is_some() => Some(RpcKind::Metadata),
        _ => None,
    }
}

fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (at, byte) in bytes.iter().enumerate().take(10) {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some((value, &bytes[at + 1..]));
        }
    }
    None
}

fn frame(kind: u8, stream: u32, number: u32) -> Bytes {
    let mut bytes = vec![0, 0, 4, kind, 0];
    bytes.extend(stream.to_be_bytes());
    bytes.extend(number.to_be_bytes());
    bytes.into()
}

/// Builds a WINDOW_UPDATE frame that credits `bytes` to the connection.
pub(super) fn window_update(bytes: u32) -> Bytes {
    frame(WINDOW_UPDATE, 0, bytes.min(0x7fff_ffff))
}

/// Builds an RST_STREAM frame.
pub(super) fn reset(stream: u32) -> Bytes {
    frame(RST_STREAM, stream, INTERNAL_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a protobuf field as a varint (`Ok`) or bytes (`Err`).
    fn field(number: u8, value: Result<u8, &[u8]>) -> Vec<u8> {
        match value {
            Ok(value) => vec![number << 3, value],
            Err(bytes) => [&[number << 3 | 2, bytes.len() as u8], bytes].concat(),
        }
    }

    fn call(key: u8) -> Vec<u8> {
        let fields = [field(1, Err(b"cluster")), field(2, Ok(key)), field(3, Ok(3))];
        [fields.concat(), field(4, Err(b"body"))].concat()
    }

    fn data(stream: u8, payload: &[u8], flags: u8) -> Bytes {
        let header = [0, 0, payload.len() as u8, DATA, flags, 0, 0, 0, stream];
        [&header, payload].concat().into()
    }

    fn grpc(message: &[u8]) -> Vec<u8> {
        [&[0, 0, 0, 0, message.len() as u8], message].concat()
    }

    #[test]
    fn control_messages_are_classified_even_when_truncated() {
        let id = field(1, Err(b"cluster"));
        let alter = RpcKind::Call(Some(ApiKey::AlterPartition));
        let key = ApiKey::AlterPartition.to_i16() as u8;
        assert_eq!(rpc_kind(&call(key)), Some(alter));
        assert_eq!(rpc_kind(&call(key)[..call(key).len() - 2]), Some(alter));
        let raft = [id.clone(), field(2, Ok(1)), field(3, Err(b"vote"))].concat();
        assert_eq!(rpc_kind(&raft), Some(RpcKind::Raft));
        assert_eq!(
            rpc_kind(&[id.clone(), field(2, Ok(9)), field(3, Ok(1))].concat()),
            Some(RpcKind::Metadata)
        );
        assert_eq!(rpc_kind(&id), Some(RpcKind::Metadata), "from offset 0, by node 0");
        assert_eq!(rpc_kind(&[]), None);
        assert_eq!(rpc_kind(&[0x0f, 0xff]), None);
    }

    #[test]
    fn the_first_message_classifies_a_stream_and_padding_is_ignored() {
        let mut streams = Streams::new();
        let key = ApiKey::BrokerHeartbeat.to_i16() as u8;
        let first = classify(data(1, &grpc(&call(key)), 0), Direction::Up, &mut streams);
        assert_eq!(first.name, Some(MessageType::Request(ApiKey::BrokerHeartbeat)));
        assert!(first.begins && first.window > 0);
        let second = classify(data(1, &[1, 2, 3], 0), Direction::Up, &mut streams);
        assert_eq!((second.name, second.begins), (first.name, false));
        let response = classify(data(1, &[0; 9], 0), Direction::Down, &mut streams);
        assert_eq!(response.name, Some(MessageType::Response(ApiKey::BrokerHeartbeat)));
        let padded = [&[2], &grpc(&call(key))[..], &[0, 0]].concat();
        let third = classify(data(3, &padded, PADDED), Direction::Up, &mut streams);
        assert_eq!(third.name, first.name);
        for odd in [data(5, &[], PADDED), data(5, &[200, 1], PADDED), data(5, &[1, 0], 0)] {
            assert_eq!(classify(odd, Direction::Up, &mut streams).name, None);
        }
    }

    fn header(stream: u8, flags: u8) -> Bytes {
        vec![0, 0, 1, HEADERS, flags, 0, 0, 0, stream, 0x88].into()
    }

    #[test]
    fn a_response_is_one_message_from_headers_to_trailers() {
        let mut streams = Streams::new();
        let key = ApiKey::AlterPartition;
        let request = data(7, &grpc(&call(key.to_i16() as u8)), END_STREAM);
        classify(request, Direction::Up, &mut streams);
        let mut response = Vec::new();
        for bytes in [header(7, END_HEADERS), data(7, b"x", 0), header(7, END_HEADERS | END_STREAM)]
        {
            let frame = classify(bytes, Direction::Down, &mut streams);
            assert_eq!((frame.name, frame.stream), (Some(MessageType::Response(key)), 7));
            assert_eq!(frame.role, FrameRole::Data, "it can be held");
            response.push((frame.begins, frame.window));
        }
        assert_eq!(response, [(true, 0), (false, 1), (false, 0)]);
        assert!(streams.is_empty(), "closed streams are removed");
        let raft = [field(1, Err(b"id")), field(2, Ok(1)), field(3, Err(b"vote"))].concat();
        classify(data(9, &grpc(&raft), 0), Direction::Up, &mut streams);
        let other = classify(header(9, END_HEADERS), Direction::Down, &mut streams);
        assert_eq!((other.role, other.name), (FrameRole::Headers, None), "a long-lived stream");
    }

    #[tokio::test]
    async fn header_blocks_are_reassembled_and_must_be_terminated() {
        let chunk = |kind: u8, flags: u8| vec![0, 0, 1, kind, flags, 0, 0, 0, 1, 0x88];
        let whole = [chunk(HEADERS, 0), chunk(CONTINUATION, 0), chunk(CONTINUATION, END_HEADERS)];
        let (whole, next) = (whole.concat(), chunk(DATA, 0));
        let mut source = &[whole.clone(), next.clone()].concat()[..];
        assert_eq!(read_whole(&mut source).await.expect("read"), Some(whole.into()));
        assert_eq!(read_whole(&mut source).await.expect("read"), Some(next.into()));
        assert_eq!(read_whole(&mut source).await.expect("the end"), None);
        let broken = [chunk(HEADERS, 0), chunk(DATA, 0)].concat();
        assert!(read_whole(&mut &broken[..]).await.is_err());
        assert!(read_whole(&mut &chunk(HEADERS, 0)[..]).await.is_err());
    }

    #[test]
    fn only_the_header_table_size_setting_is_rewritten() {
        let frame = |flags: u8, settings: &[u8]| -> Bytes {
            [&[0, 0, settings.len() as u8, SETTINGS, flags, 0, 0, 0, 0], settings].concat().into()
        };
        let (table, window) = ([0, 1, 0, 0, 16, 0], [0, 4, 0, 1, 0, 0]);
        let none = [0, 1, 0, 0, 0, 0];
        let changed = disable_header_table(frame(0, &[table, window].concat())).expect("settings");
        assert_eq!(changed, frame(0, &[window, none].concat()));
        assert_eq!(disable_header_table(frame(0, &[])).expect("settings"), frame(0, &none));
        assert_eq!(disable_header_table(frame(ACK, &[])).expect("settings"), frame(ACK, &[]));
    }
}
