//! Requests and responses of every API and version. What decodes must encode, and that encoding
//! must survive another round trip. Bytes are compared, not messages, because NaN equals nothing.

use bytes::Bytes;
use protocol::budget::DEFAULT_BUDGET_BYTES;
use protocol::frame::{RequestStart, decode_response, request_header};
use protocol::{ApiKey, Message, RequestBody, ResponseBody};

/// The input is a request frame without its size.
pub(crate) fn request(input: &[u8]) {
    let Ok(start) = RequestStart::read(Bytes::copy_from_slice(input)) else { return };
    let (api_key, version) = (start.api_key, start.api_version);
    let Ok(request) = start.read_body_within(DEFAULT_BUDGET_BYTES) else { return };
    let bytes = request.to_bytes(version).expect("a decoded request encodes");
    let again = RequestBody::from_bytes(api_key, version, bytes.clone());
    assert_eq!(again.expect("an encoded request decodes").to_bytes(version), Ok(bytes));
}

/// The input is an API key, a version and a response body. It is also tried as a whole frame.
pub(crate) fn response(input: &[u8]) {
    let [key, version, body @ ..] = input else { return };
    let Some(api_key) = ApiKey::from_i16(i16::from(*key)) else { return };
    let (version, body) = (i16::from(*version), Bytes::copy_from_slice(body));
    if !api_key.valid_versions().contains(&version) {
        return;
    }
    let _ = decode_response(body.clone(), 0, api_key, version);
    let Ok(response) = ResponseBody::from_bytes(api_key, version, body) else { return };
    let bytes = response.to_bytes(version).expect("a decoded response encodes");
    let again = ResponseBody::from_bytes(api_key, version, bytes.clone());
    assert_eq!(again.expect("an encoded response decodes").to_bytes(version), Ok(bytes));
}

/// The golden bodies of one direction, with their API and version.
fn golden_bodies(direction: &str) -> Vec<(ApiKey, i16, Vec<u8>)> {
    let bodies = crate::golden("messages.jsonl").into_iter().filter_map(|(line, body)| {
        let name = line["message"].as_str()?.strip_suffix(direction)?;
        let api_key = ApiKey::ALL.iter().find(|api_key| api_key.name() == name)?;
        Some((*api_key, line["version"].as_i64()? as i16, body))
    });
    bodies.collect()
}

pub(crate) fn request_seeds() -> Vec<Vec<u8>> {
    let frames = golden_bodies("Request").into_iter().map(|(api_key, version, body)| {
        let header = request_header(api_key, version, 0, Some("c"));
        let header = header.to_bytes(api_key.request_header_version(version)).expect("a header");
        [header.to_vec(), body].concat()
    });
    frames.collect()
}

pub(crate) fn response_seeds() -> Vec<Vec<u8>> {
    let inputs = golden_bodies("Response").into_iter().map(|(api_key, version, body)| {
        [vec![api_key.to_i16() as u8, version as u8], body].concat()
    });
    inputs.collect()
}
