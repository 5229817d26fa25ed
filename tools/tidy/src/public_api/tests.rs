//! The checks of the public surface, on small crates.

use super::items::Items;
use super::{exhaustive_problems, listing_problems};

fn parse(sources: &[(&str, &str)]) -> Items {
    Items::parse(&sources.iter().map(|(path, text)| (path.to_string(), text.to_string())).collect())
}

/// The listing without the crates themselves, separated by commas.
fn listing(sources: &[(&str, &str)]) -> String {
    let items = parse(sources);
    assert_eq!(items.problems, [""; 0]);
    Vec::from_iter(items.surface().lines.into_iter().filter(|line| line.contains("::"))).join(", ")
}

fn listing_of(source: &str) -> String {
    listing(&[("a/src/lib.rs", source)])
}

#[test]
fn public_members_are_listed() {
    let source = "
        pub struct S { pub open: u8, pub(crate) closed: u8 }
        pub enum E { Unit, Named { field: u8 }, #[cfg(test)] Test }
        pub trait T { type Out; fn run(); }
        impl dyn T { pub fn on_object() {} }
        pub(crate) fn private() { pub struct Local; }
        #[cfg(test)] pub fn for_tests() {}
        #[doc(hidden)] pub const HIDDEN: u8 = 0;
        #[macro_export] macro_rules! exported { () => {}; }
        mod elsewhere {
            use super::*;
            type Alias = S;
            impl Alias { pub fn new() {} pub const MAX: u8 = 0; fn helper() {} }
        }";
    assert_eq!(
        listing_of(source),
        "a::E enum, a::E::Named, a::E::Named.field, a::E::Unit, a::HIDDEN const, a::S struct, \
         a::S.open, a::S::MAX, a::S::new(), a::T trait, a::T::Out, a::T::on_object(), a::T::run(), \
         a::exported macro"
    );
}

#[test]
fn modules_imports_and_globs_are_followed() {
    let root = "
        mod closed; pub mod open;
        pub use closed::{nested::*, Picked as Renamed};
        pub use {bytes::Bytes, serde::*};
        fn shadowed() {}";
    let nested = "use super::*; pub use crate::*; pub fn globbed() {} pub fn shadowed() {}";
    let sources = [
        ("a/src/lib.rs", root),
        ("a/src/closed.rs", "pub mod nested; pub struct Picked(pub u8); pub struct Unreachable;"),
        ("a/src/closed/nested.rs", nested),
        ("a/src/open/mod.rs", "pub struct S(pub u8); pub(super) fn private() {}"),
        ("b/src/lib.rs", "pub use a::open::{self, S};"),
    ];
    assert_eq!(
        listing(&sources),
        "a::* use, a::Bytes use, a::Renamed struct, a::Renamed.0, a::globbed fn, a::open mod, \
         a::open::S struct, a::open::S.0, b::S struct, b::open mod"
    );
}

#[test]
fn an_alias_exposes_the_members_of_its_type() {
    let source = "mod closed { pub struct S(pub u8); } pub type Alias = closed::S;";
    assert_eq!(listing_of(source), "a::Alias type, a::Alias.0");
}

#[test]
fn macros_are_expanded() {
    let root = "
        mod macros;
        table! { A { x: u8, y: Option<u8> } B {} }
        impl A { getters!(one, two); }";
    let macros = "
        macro_rules! table {
            (@one $name:ident $($fields:tt)*) => { pub struct $name { $($fields)* } };
            ($($name:ident { $($field:ident: $type:ty),* })*) => {
                $(table!(@one $name $(pub $field: $type),*);)*
            };
        }
        macro_rules! getters { ($($name:ident),+) => { $(pub fn $name() {})+ }; }";
    assert_eq!(
        listing(&[("a/src/lib.rs", root), ("a/src/macros.rs", macros)]),
        "a::A struct, a::A.x, a::A.y, a::A::one(), a::A::two(), a::B struct"
    );
    let foreign = parse(&[("a/src/lib.rs", "thread_local! { pub static X: u8 = 0; }")]);
    assert!(foreign.problems[0].contains("outside a macro"));
}

#[test]
fn protobuf_types_are_listed_and_exhaustive() {
    let sources = [
        ("a/src/lib.rs", r#"include!(concat!(env!("OUT_DIR"), "/our.own.rs"));"#),
        ("a/proto/own.proto", "\npackage our.own;\nmessage M {}\nenum E {}"),
        ("a/proto/other.proto", "\npackage other;\nmessage Other {}"),
    ];
    assert_eq!(listing(&sources), "a::E enum, a::M struct");
    assert_eq!(parse(&sources).surface().exhaustive.len(), 2);
}

#[test]
fn internal_exempts_only_what_no_other_path_reaches() {
    let internal = "
        //! There is no compatibility
        //! promise.
        pub struct Plumbing;
        pub struct Leaked(pub u8);
        impl crate::S { pub fn method() {} }";
    let root = "#[doc(hidden)] pub mod internal; pub struct S; pub mod m { pub mod internal {} }";
    let sources = [
        ("a/src/lib.rs", root),
        ("a/src/internal.rs", internal),
        ("b/src/lib.rs", "pub use a::internal::Leaked;"),
    ];
    assert_eq!(
        listing(&sources),
        "a::S struct, a::S::method(), a::m mod, a::m::internal mod, b::Leaked struct, b::Leaked.0"
    );
    for lacking in ["#[doc(hidden)]", "/// No compatibility promise.\n"] {
        let items = parse(&[("a/src/lib.rs", &format!("{lacking} pub mod internal {{}}"))]);
        assert!(items.problems[0].starts_with("a/src/internal must be"), "{lacking}");
    }
}

#[test]
fn exhaustive_types_need_an_exception_and_exceptions_a_type() {
    let source = "
        pub struct Unit;
        pub struct Open { pub field: u8 }
        pub enum Choice { One }
        pub enum Released { One }
        pub struct Closed { pub field: u8, other: u8 }
        #[non_exhaustive] pub struct Marked { pub field: u8 }
        #[non_exhaustive] pub enum Growing { One }
        mod private { pub struct Unreachable; }";
    let items = parse(&[("a/src/lib.rs", source)]);
    let exceptions = "# A comment\na::Released\na::Marked\na::Gone";
    let problems = exhaustive_problems(&items, &items.surface(), exceptions);
    let starts = problems.iter().map(|it| it.split([',', ';']).next().unwrap());
    assert_eq!(
        Vec::from_iter(starts).join(", "),
        "a::Marked needs no exception, a::Gone needs no exception, a::Unit is exhaustive, \
         a::Open is exhaustive, a::Choice is exhaustive"
    );
}

#[test]
fn the_listing_must_match_in_both_directions() {
    let surface = parse(&[("a/src/lib.rs", "pub fn old() {} pub fn new() {}")]).surface();
    let problems = listing_problems(&surface, "# A comment\na mod\na::gone fn\na::old fn\n");
    assert_eq!(problems, ["not listed: a::new fn", "not public: a::gone fn"]);
}
