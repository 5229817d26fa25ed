//! All protocol messages, generated from `schemas/*.json` into `$OUT_DIR/messages/`. Each message
//! has a module, and its main struct is re-exported here.
//!
//! Fields hold plain wire values. `Default` returns the schema's defaults, so set the fields you
//! need and finish with `..Default::default()`.

use crate::api_key::ApiKey;
use crate::codec::{Decoder, Encoder, Message};
use crate::error::{DecodeError, EncodeError};
use crate::parts::{Part, join_parts};

/// Imports for the generated modules.
#[allow(unused_imports)]
mod prelude {
    pub(super) use std::ops::RangeInclusive;

    pub(super) use bytes::Bytes;

    pub(super) use crate::codec::{
        Decoder, Encoder, Message, UnknownTaggedField, check_no_tagged_fields, null_field,
        unsupported_field,
    };
    pub(super) use crate::encoder::KnownTag;
    pub(super) use crate::error::{DecodeError, EncodeError};
    pub(super) use crate::parts::Records;
    #[cfg(feature = "json")]
    pub(super) use crate::reflect::{
        FromJson, JsonError, JsonFields, JsonObject, Reflect, Source, ToJson, Value, arbitrary,
    };
    pub(super) use crate::types::Uuid;
}

/// A request message and its response type.
pub trait Request: Message + Into<RequestBody> + TryFrom<RequestBody, Error = WrongApi> {
    /// The response type.
    type Response: Message + Into<ResponseBody> + TryFrom<ResponseBody, Error = WrongApi>;
    /// The API of both.
    const KEY: ApiKey;
}

/// A body of one API where another was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a {expected} body, found {found}")]
pub struct WrongApi {
    /// The API whose body was expected.
    pub expected: ApiKey,
    /// The API of the actual body.
    pub found: ApiKey,
}

macro_rules! body_conversions {
    ($bodies:ident, $api:ident, $message:ident) => {
        impl From<$message> for $bodies {
            fn from(message: $message) -> Self {
                $bodies::$api(message)
            }
        }

        impl TryFrom<$bodies> for $message {
            type Error = WrongApi;

            fn try_from(body: $bodies) -> Result<Self, WrongApi> {
                match body {
                    $bodies::$api(message) => Ok(message),
                    other => Err(WrongApi { expected: ApiKey::$api, found: other.api_key() }),
                }
            }
        }
    };
}

/// Derived impls are `#[inline]`, so every crate that used one would compile it again for all
/// messages of the protocol. These are compiled once.
macro_rules! body_clone_and_debug {
    ($bodies:ident: $($api:ident)*) => {
        impl Clone for $bodies {
            fn clone(&self) -> Self {
                match self {
                    $(Self::$api(message) => Self::$api(message.clone()),)*
                }
            }
        }

        impl std::fmt::Debug for $bodies {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let message: &dyn std::fmt::Debug = match self {
                    $(Self::$api(message) => message,)*
                };
                f.debug_tuple(self.api_key().name()).field(message).finish()
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/messages.rs"));

macro_rules! body_in_one_piece {
    ($bodies:ident) => {
        impl $bodies {
            /// The encoded body alone, in one piece: for bodies carried inside other protocols.
            pub fn to_bytes(&self, version: i16) -> Result<bytes::Bytes, EncodeError> {
                let parts: Vec<Part> =
                    crate::codec::encode_parts(&|encoder| self.encode(encoder, version))?;
                join_parts(parts).map_err(|error| EncodeError::ReadRecords(error.kind()))
            }

            /// Reads a body that fills `bytes`; bytes left over are an error.
            pub fn from_bytes(
                api_key: ApiKey,
                version: i16,
                bytes: bytes::Bytes,
            ) -> Result<Self, DecodeError> {
                let mut decoder = Decoder::new(bytes);
                let body = Self::decode(api_key, version, &mut decoder)?;
                decoder.finish()?;
                Ok(body)
            }
        }
    };
}

body_in_one_piece!(RequestBody);
body_in_one_piece!(ResponseBody);
