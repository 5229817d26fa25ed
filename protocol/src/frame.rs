//! Request and response framing: a four-byte size, a header and a body. The API key and version at
//! the start of a request determine its header version.
//!
//! ApiVersions responses always use header version 0, and an unknown ApiVersions version gets a
//! version 0 response with `UNSUPPORTED_VERSION` (P01). Other unknown keys or versions, and
//! truncated bodies, close the connection (P02). Sizes are checked before allocating (P03).

use bytes::Bytes;

use crate::api_key::ApiKey;
use crate::budget::{Budget, BudgetError};
use crate::codec::{Decoder, Encoder, Message};
use crate::error::{DecodeError, EncodeError};
use crate::error_code::ErrorCode;
use crate::messages::{RequestBody, RequestHeader, ResponseBody, ResponseHeader};
use crate::parts::Part;

/// Length of the size prefix of a frame.
pub const SIZE_PREFIX_BYTES: usize = 4;

/// The decoding budget of a request header, which fits the longest client id and some tags.
const HEADER_BUDGET_BYTES: usize = 1024 * 1024;

/// An invalid frame. The connection is closed without a response (P02, P03).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The size is negative.
    #[error("negative frame size {size}")]
    NegativeSize {
        /// The size read.
        size: i32,
    },
    /// The size is over the limit (`socket.request.max.bytes`).
    #[error("frame of {size} bytes is over the limit of {max}")]
    TooLarge {
        /// The size read.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// There is no API with this key.
    #[error("no API has key {api_key}")]
    UnknownApiKey {
        /// The key read.
        api_key: i16,
    },
    /// The version is not supported.
    #[error("version {version} of {api_key} is not served")]
    UnsupportedVersion {
        /// The API.
        api_key: ApiKey,
        /// The version read.
        version: i16,
    },
    /// The response belongs to another request.
    #[error("response has correlation id {found}, expected {expected}")]
    CorrelationMismatch {
        /// The id of the request.
        expected: i32,
        /// The id in the response.
        found: i32,
    },
    /// The header or body is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Validates a size prefix before anything is allocated (P03) and returns the number of bytes to
/// read. The caller ignores empty frames.
pub fn check_frame_size(prefix: [u8; SIZE_PREFIX_BYTES], max: usize) -> Result<usize, FrameError> {
    let size = i32::from_be_bytes(prefix);
    let size = usize::try_from(size).map_err(|_| FrameError::NegativeSize { size })?;
    if size > max {
        return Err(FrameError::TooLarge { size, max });
    }
    Ok(size)
}

/// A request whose header has been read and whose body has not.
#[derive(Debug)]
pub struct RequestStart {
    /// The API.
    pub api_key: ApiKey,
    /// The requested API version.
    pub api_version: i16,
    /// The header.
    pub header: RequestHeader,
    /// Reads the body.
    pub body: Decoder,
}

impl RequestStart {
    /// Decodes a request header. The key and version must be supported (P02), except that
    /// ApiVersions may use any version (P01).
    pub fn read(frame: Bytes) -> Result<RequestStart, FrameError> {
        let mut decoder = Decoder::new(frame).with_budget(HEADER_BUDGET_BYTES);
        let mut peek = decoder.clone();
        let (key, api_version) = (peek.get_i16()?, peek.get_i16()?);
        let api_key = ApiKey::from_i16(key).ok_or(FrameError::UnknownApiKey { api_key: key })?;
        if !api_key.served_versions().contains(&api_version) && api_key != ApiKey::ApiVersions {
            return Err(FrameError::UnsupportedVersion { api_key, version: api_version });
        }
        let header_version = api_key.request_header_version(api_version);
        let header = RequestHeader::decode(&mut decoder, header_version)?;
        decoder.budget = Budget::default();
        Ok(RequestStart { api_key, api_version, header, body: decoder })
    }

    /// Whether this is an ApiVersions request of an unknown version. Its body must not be decoded,
    /// and the response is version 0 with [`ErrorCode::UnsupportedVersion`] (P01).
    pub fn is_unknown_api_versions(&self) -> bool {
        !self.api_key.served_versions().contains(&self.api_version)
    }

    /// The version of the response.
    pub fn response_version(&self) -> i16 {
        if self.is_unknown_api_versions() { 0 } else { self.api_version }
    }

    /// Decodes the body. Trailing bytes are ignored as in Kafka 4.4.0, because librdkafka 2.16
    /// appends three to some Metadata v13 requests.
    pub fn read_body(mut self) -> Result<RequestBody, FrameError> {
        self.decode_body()
    }

    /// Like [`RequestStart::read_body`], but rejects a body whose estimated cost is over
    /// `budget_bytes`; see [`crate::budget`].
    pub fn read_body_within(mut self, budget_bytes: usize) -> Result<RequestBody, BudgetError> {
        self.body.budget = Budget::of(budget_bytes);
        self.decode_body().map_err(|error| match self.body.budget.is_exceeded() {
            true => BudgetError::Exceeded,
            false => BudgetError::Invalid(error),
        })
    }

    fn decode_body(&mut self) -> Result<RequestBody, FrameError> {
        if self.is_unknown_api_versions() {
            let (api_key, version) = (self.api_key, self.api_version);
            return Err(FrameError::UnsupportedVersion { api_key, version });
        }
        let body = RequestBody::decode(self.api_key, self.api_version, &mut self.body)?;
        Ok(body)
    }
}

/// Encodes a response frame. Records become separate parts.
pub fn encode_response(
    correlation_id: i32,
    api_key: ApiKey,
    version: i16,
    body: &ResponseBody,
) -> Result<Vec<Part>, EncodeError> {
    let header = ResponseHeader { correlation_id, ..Default::default() };
    let header_version = api_key.response_header_version(version);
    encode_frame(&|encoder| {
        header.encode(encoder, header_version)?;
        body.encode(encoder, version)
    })
}

/// The header of a request that carries `version` of `api_key`.
pub fn request_header(
    api_key: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
) -> RequestHeader {
    RequestHeader {
        request_api_key: api_key.to_i16(),
        request_api_version: version,
        correlation_id,
        client_id: client_id.map(str::to_owned),
        ..Default::default()
    }
}

/// Encodes a request frame. The version comes from the header and the API key from the body.
pub fn encode_request(header: RequestHeader, body: &RequestBody) -> Result<Vec<Part>, EncodeError> {
    let api_key = body.api_key();
    let version = header.request_api_version;
    let header = RequestHeader { request_api_key: api_key.to_i16(), ..header };
    let header_version = api_key.request_header_version(version);
    encode_frame(&|encoder| {
        header.encode(encoder, header_version)?;
        body.encode(encoder, version)
    })
}

/// Writes the size prefix and the content into one buffer, checking that the size fits.
fn encode_frame(
    write: &dyn Fn(&mut Encoder) -> Result<(), EncodeError>,
) -> Result<Vec<Part>, EncodeError> {
    let mut measure = Encoder::measuring();
    write(&mut measure)?;
    let length = measure.size();
    let size = i32::try_from(length).map_err(|_| EncodeError::TooLong { length })?;
    let mut encoder = Encoder::with_capacity(SIZE_PREFIX_BYTES + measure.inline_size());
    encoder.put_i32(size);
    write(&mut encoder)?;
    Ok(encoder.into_parts())
}

/// Decodes a response frame without its size prefix. `version` is the request's; an ApiVersions
/// response with `UNSUPPORTED_VERSION` is always version 0 (P01).
pub fn decode_response(
    frame: Bytes,
    correlation_id: i32,
    api_key: ApiKey,
    version: i16,
) -> Result<ResponseBody, FrameError> {
    let mut decoder = Decoder::new(frame);
    let header_version = api_key.response_header_version(version);
    let header = ResponseHeader::decode(&mut decoder, header_version)?;
    if header.correlation_id != correlation_id {
        return Err(FrameError::CorrelationMismatch {
            expected: correlation_id,
            found: header.correlation_id,
        });
    }
    let rejected = api_key == ApiKey::ApiVersions
        && decoder.clone().get_i16()? == ErrorCode::UnsupportedVersion.code();
    let version = if rejected { 0 } else { version };
    let body = ResponseBody::decode(api_key, version, &mut decoder)?;
    decoder.finish()?;
    Ok(body)
}
