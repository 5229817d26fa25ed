//! The lab in the `highwater` binary: the page with one of four sources.
//!
//! | source | entry point | command |
//! |---|---|---|
//! | the simulator | [`simulator_site`] | `highwater lab` |
//! | the simulator in the browser | [`StaticSite`] | `highwater lab --site`, `--listen` |
//! | a real cluster | [`live_site`] | `highwater up --lab` |
//! | a trace file | [`trace_page`] | `highwater trace --to html` |

mod client_journal;
mod files;
mod inbox;
mod live;
mod node_states;
mod offline;
pub(crate) mod simulator;
mod static_site;
mod trace_file;

use testkit::real::control::{Site, SiteApi};

pub use live::live_site;
pub use offline::Scripts;
pub use simulator::simulator_site;
pub use static_site::StaticSite;
pub use trace_file::trace_page;

/// The page loads only its own files, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

fn site(api: SiteApi) -> Site {
    Site { files: files::get, policy: POLICY, api, max_request_bytes: crate::MAX_REQUEST_BYTES }
}
