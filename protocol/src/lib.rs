//! The Kafka wire protocol, without sockets or async code.
//!
//! - [`messages`]: requests and responses, generated from `schemas/`.
//! - [`frame`]: size prefixes and headers.
//! - [`budget`]: a bound on the memory that a request can take.
//! - [`records`]: record batches, their validation and compression.
//! - [`types`]: newtypes for offsets, epochs and ids.

pub mod api_key;
pub mod budget;
pub mod codec;
mod decoder;
mod encoder;
pub mod error;
pub mod error_code;
pub mod frame;
pub mod messages;
pub mod parts;
pub mod records;
#[cfg(feature = "json")]
pub mod reflect;
pub mod types;

pub use api_key::{ApiKey, Listener};
pub use codec::{Decoder, Encoder, Message, UnknownTaggedField};
pub use encoder::KnownTag;
pub use error::{DecodeError, EncodeError};
pub use error_code::ErrorCode;
pub use messages::{Request, RequestBody, ResponseBody, WrongApi};
pub use parts::{FileRegion, Part, Records, join_parts, parts_len};
pub use types::*;
