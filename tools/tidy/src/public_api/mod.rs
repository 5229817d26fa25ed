//! Every public Rust item is a promise, so none becomes public by accident: each is in a committed
//! listing, and only released types are exhaustive.
//!
//! `macros` expands the crates' macros, `items` parses the result, and `surface` follows the public
//! paths. "Compatibility" in docs/internals/development.md says what is not covered.

mod items;
mod macros;
mod surface;
mod tests;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use self::items::{Items, Sources};
use self::surface::Surface;
use crate::{assert_none, files, read, root};

const LISTING: &str = "tools/tidy/public-items.txt";
const EXCEPTIONS: &str = "tools/tidy/exhaustive-types.txt";
const UPDATE: &str = "HIGHWATER_UPDATE_PUBLIC_ITEMS";

static WORKSPACE: LazyLock<(Items, Surface)> = LazyLock::new(|| {
    let mut sources = Sources::from_iter([files("", ".rs"), files("", ".proto")].concat());
    // No program can depend on these.
    sources.retain(|path, _| !path.starts_with("tools/") && !path.starts_with("lab/wasm/"));
    let items = Items::parse(&sources);
    let surface = items.surface();
    (items, surface)
});

fn entries(file: &str) -> impl Iterator<Item = &str> {
    file.lines().filter(|line| !line.starts_with('#'))
}

fn listing_problems(surface: &Surface, listing: &str) -> Vec<String> {
    let listed = BTreeSet::from_iter(entries(listing).map(str::to_owned));
    let new = surface.lines.difference(&listed).map(|line| format!("not listed: {line}"));
    new.chain(listed.difference(&surface.lines).map(|line| format!("not public: {line}"))).collect()
}

fn exhaustive_problems(items: &Items, surface: &Surface, exceptions: &str) -> Vec<String> {
    let (mut exhaustive, mut problems) = (surface.exhaustive.clone(), Vec::new());
    for path in entries(exceptions) {
        let ids = items.resolve(0, &Vec::from_iter(path.split("::").map(str::to_owned)), &[]);
        if ids.iter().filter_map(|id| exhaustive.remove(id)).count() == 0 {
            problems.push(format!("{path} needs no exception; remove it from {EXCEPTIONS}"));
        }
    }
    problems.extend(exhaustive.values().map(|path| {
        format!(
            "{path} is exhaustive, so it could never gain a field or variant; make it private, \
             export it only from `internal`, or mark it `#[non_exhaustive]`"
        )
    }));
    problems
}

#[test]
fn every_public_item_is_listed() {
    let surface = &WORKSPACE.1;
    if std::env::var_os(UPDATE).is_some() {
        let header = format!("# Every public item. Written by `{UPDATE}=1 cargo test -p tidy`.");
        let lines = Vec::from_iter([&header].into_iter().chain(&surface.lines).cloned());
        std::fs::write(root().join(LISTING), lines.join("\n") + "\n").unwrap();
    }
    let problems = listing_problems(surface, &read(LISTING));
    assert!(
        problems.is_empty(),
        "\n{}\n\nA public item is a promise to users. For each new one, choose:\n\
         - Only its crate uses it: make it private or `pub(crate)`.\n\
         - Only our other crates use it: export it only from `#[doc(hidden)] pub mod internal`.\n\
         - It is for users: run `{UPDATE}=1 cargo test -p tidy`, and commit {LISTING}.\n\
         That command also drops what is not public. A released item must stay public.",
        problems.join("\n")
    );
}

#[test]
fn only_released_types_are_exhaustive() {
    let (items, surface) = &*WORKSPACE;
    let exceptions = read(EXCEPTIONS);
    let mut problems = exhaustive_problems(items, surface, &exceptions);
    let pins = files("testdata/released", ".pins");
    let released = BTreeSet::from_iter(pins.iter().flat_map(|(_, text)| text.lines()));
    let new = entries(&exceptions).filter(|path| !released.contains(&*format!("use {path} as _;")));
    problems.extend(new.map(|path| format!("{path} is not released; remove it from {EXCEPTIONS}")));
    assert_none(&problems);
}

#[test]
fn only_documented_internal_modules_hide_items() {
    assert_none(&WORKSPACE.0.problems);
}
