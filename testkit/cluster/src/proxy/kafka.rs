//! Parses Kafka frames between brokers to identify their API, sender and fetch session.
//!
//! Frames are forwarded unchanged. Only headers are parsed, except for Fetch requests.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use protocol::frame::{RequestStart, SIZE_PREFIX_BYTES, check_frame_size};
use protocol::{ApiKey, RequestBody};
use testkit_model::MessageType;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt};

use super::connection::{Connection, Direction, Frame, FrameRole};
use crate::NodeId;
use crate::sessions::FollowerSession;

/// Maximum frame size, excluding the size prefix.
pub(super) const MAX_FRAME_BYTES: usize = 256 << 20;
/// Maximum number of tracked in-flight requests. The oldest is evicted first.
const MAX_IN_FLIGHT: usize = 1024;
/// Upper limit on the buffer allocated before a frame's payload arrives.
const INITIAL_CAPACITY_BYTES: usize = 64 << 10;

/// The correlation id and API of each request that awaits a response.
pub(super) type InFlight = VecDeque<(i32, ApiKey)>;

/// Reads, classifies and queues frames until end of file.
pub(super) async fn read(
    connection: &Connection,
    direction: Direction,
    first: Option<Bytes>,
    source: &mut (impl AsyncRead + Unpin),
) -> io::Result<()> {
    let mut next = first;
    loop {
        let bytes = match next.take() {
            Some(bytes) => bytes,
            None => match read_frame(source).await? {
                Some(bytes) => bytes,
                None => return Ok(()),
            },
        };
        let name = match direction {
            Direction::Up => classify_request(&bytes, &mut connection.in_flight.lock()),
            Direction::Down => classify_response(&bytes, &mut connection.in_flight.lock()),
        };
        if direction == Direction::Up
            && let Some(session) = session_of(&bytes)
        {
            connection.record_session(session);
        }
        let frame =
            Frame { role: FrameRole::Message, stream: 0, name, begins: true, window: 0, bytes };
        if !connection.offer(direction, frame).await {
            return Ok(());
        }
    }
}

/// Forwards the SASL exchange that precedes HTTP/2 on a secured controller link, if there is one.
pub(super) async fn read_sasl_exchange(
    connection: &Connection,
    direction: Direction,
    source: &mut (impl AsyncBufRead + Unpin),
) -> io::Result<()> {
    while let Some(&first) = source.fill_buf().await?.first() {
        // The HTTP/2 preface does not start with a zero, and follows the last response.
        let is_sasl = match direction {
            Direction::Up => first == 0,
            Direction::Down => !connection.in_flight.lock().is_empty(),
        };
        if !is_sasl {
            break;
        }
        let bytes = read_frame(source).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let name = match direction {
            Direction::Up => classify_request(&bytes, &mut connection.in_flight.lock()),
            Direction::Down => classify_response(&bytes, &mut connection.in_flight.lock()),
        };
        name.ok_or(io::ErrorKind::InvalidData)?;
        let role = FrameRole::Other;
        let frame = Frame { role, stream: 0, name: None, begins: false, window: 0, bytes };
        connection.offer(direction, frame).await;
    }
    Ok(())
}

/// Reads one frame including its size prefix, or returns `None` at end of file.
///
/// # Errors
/// `InvalidData` if the input is not a Kafka frame, for example a TLS handshake.
pub(super) async fn read_frame(source: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Bytes>> {
    let mut prefix = [0; SIZE_PREFIX_BYTES];
    if source.read(&mut prefix[..1]).await? == 0 {
        return Ok(None);
    }
    source.read_exact(&mut prefix[1..]).await?;
    let size = check_frame_size(prefix, MAX_FRAME_BYTES)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    // The buffer grows as bytes arrive, so a bogus size cannot cause a large allocation.
    let mut frame = Vec::with_capacity(SIZE_PREFIX_BYTES + size.min(INITIAL_CAPACITY_BYTES));
    frame.extend_from_slice(&prefix);
    let read = source.take(size as u64).read_to_end(&mut frame).await?;
    if read < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(frame.into()))
}

fn read_i32(bytes: &[u8], at: usize) -> Option<i32> {
    Some(i32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn read_i16(bytes: &[u8], at: usize) -> Option<i16> {
    Some(i16::from_be_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn classify_request(frame: &[u8], in_flight: &mut InFlight) -> Option<MessageType> {
    let key = ApiKey::from_i16(read_i16(frame, SIZE_PREFIX_BYTES)?)?;
    let correlation_id = read_i32(frame, SIZE_PREFIX_BYTES + 4)?;
    if in_flight.len() == MAX_IN_FLIGHT {
        in_flight.pop_front();
    }
    in_flight.push_back((correlation_id, key));
    Some(MessageType::Request(key))
}

fn classify_response(frame: &[u8], in_flight: &mut InFlight) -> Option<MessageType> {
    let correlation_id = read_i32(frame, SIZE_PREFIX_BYTES)?;
    let at = in_flight.iter().position(|(id, _)| *id == correlation_id)?;
    in_flight.remove(at).map(|(_, key)| MessageType::Response(key))
}

/// The session id and epoch of a Fetch request.
fn session_of(frame: &Bytes) -> Option<FollowerSession> {
    if ApiKey::from_i16(read_i16(frame, SIZE_PREFIX_BYTES)?)? != ApiKey::Fetch {
        return None;
    }
    let request = RequestStart::read(frame.slice(SIZE_PREFIX_BYTES..)).ok()?.read_body().ok()?;
    let RequestBody::Fetch(fetch) = request else { return None };
    Some(FollowerSession { id: fetch.session_id, epoch: fetch.session_epoch })
}

/// Identifies the sending node by its client id. Kafka and Highwater followers both use the form
/// `broker-3-fetcher-0`. Kafka's other links use `3` and `raft-client-3`. Returns `None` for other
/// clients.
pub(super) fn dialer(frame: &[u8], is_kafka: bool) -> Option<NodeId> {
    let at = SIZE_PREFIX_BYTES + 8;
    let length = usize::try_from(read_i16(frame, at)?).ok()?;
    let client_id = std::str::from_utf8(frame.get(at + 2..at + 2 + length)?).ok()?;
    let node = match client_id.strip_prefix("broker-") {
        Some(rest) => rest.split_once('-')?.0,
        None => client_id.rsplit("-client-").next().filter(|_| is_kafka)?,
    };
    node.parse().ok()
}

#[cfg(test)]
mod tests {
    use protocol::frame::{encode_request, request_header};
    use protocol::messages::FetchRequest;

    use super::*;

    fn fetch(client_id: Option<&str>) -> Bytes {
        let header = request_header(ApiKey::Fetch, 17, 7, client_id);
        let body = RequestBody::Fetch(FetchRequest::default());
        protocol::join_parts(encode_request(header, &body).expect("encoded")).expect("bytes")
    }

    #[test]
    fn identifies_followers_by_client_id_and_responses_by_correlation_id() {
        assert_eq!(dialer(&fetch(Some("broker-12-fetcher-0")), false), Some(12));
        for other in [None, Some("broker-x-fetcher-0"), Some("broker-1"), Some("rdkafka")] {
            assert_eq!(dialer(&fetch(other), false), None);
        }
        let mut in_flight = InFlight::new();
        let message = classify_request(&fetch(None), &mut in_flight);
        assert_eq!(message, Some(MessageType::Request(ApiKey::Fetch)));
        let response = [0, 0, 0, 4, 0, 0, 0, 7];
        assert_eq!(
            classify_response(&response, &mut in_flight),
            Some(MessageType::Response(ApiKey::Fetch))
        );
        assert_eq!(classify_response(&response, &mut in_flight), None, "one response per request");
    }

    #[test]
    fn truncated_headers_do_not_panic_or_identify_a_node() {
        let whole = fetch(Some("broker-1-fetcher-0"));
        for end in 0..whole.len().min(20) {
            classify_request(&whole[..end], &mut InFlight::new());
            classify_response(&whole[..end], &mut InFlight::new());
            assert_eq!(dialer(&whole[..end], false), None);
        }
    }
}
