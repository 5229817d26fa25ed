//! The principal of a TLS client: its certificate's subject, mapped by
//! `ssl.principal.mapping.rules`.

mod classes;
mod pattern;
mod rules;
pub(crate) mod subject;

pub use rules::PrincipalMapper;
