//! The HTTP API for cluster inspection and fault injection (`highwater up --control`).
//!
//! The API can kill nodes, so it listens on loopback by default and can require a [`ControlToken`].
//! To keep web pages from calling it, it rejects any request with an `Origin` header or a public
//! host name, and any POST that is not `application/json`. `GET /openapi.json` describes the
//! operations.

mod access;
mod client;
mod compat;
mod error;
mod journal;
mod openapi;
mod operations;
mod requests;
mod responses;
mod server;
mod site;
mod token;
mod token_files;

pub(crate) use access::{Access, restricts_clients};
pub use client::ControlClient;
pub(crate) use server::{ControlServer, bind};
#[doc(hidden)]
pub use site::{Site, SiteApi, SiteFiles, SiteServer};
pub use token::{ControlToken, TokenError};
pub(crate) use token_files::TokenFiles;

/// The default address of the control API.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:9080";

/// Expands a bare port to a loopback address. `HOST:PORT` is returned unchanged.
fn expand_address(text: &str) -> String {
    match text.parse::<u16>() {
        Ok(port) => format!("127.0.0.1:{port}"),
        Err(_) => text.to_owned(),
    }
}
