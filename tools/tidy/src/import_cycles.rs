//! The modules of the fetch path and of the broker's configuration import each other in no cycle, so
//! that they can be read in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use crate::{assert_none, files};

/// The siblings that each module of a directory imports. The directory's own module is `mod`.
type Imports = BTreeMap<String, BTreeSet<String>>;

static NESTED_LIST: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"::\{[^{}]*\}").unwrap());
static LIST_ITEM: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[{,]\s*(\w+)").unwrap());

/// The names that directly follow one of the `paths` in `code`.
fn names_after(paths: &str, code: &str) -> Vec<String> {
    let uses =
        Regex::new(&format!(r"(?:^|[^:[:word:]])(?:{paths})::([[:word:]]+|\{{[^;]*)")).unwrap();
    let names = uses.captures_iter(code).flat_map(|found| {
        let list = format!(",{}", NESTED_LIST.replace_all(&found[1], ""));
        LIST_ITEM.captures_iter(&list).map(|name| name[1].to_owned()).collect::<Vec<_>>()
    });
    names.collect()
}

/// Finds the imports of `sources`, whose paths are relative to the directory of `module`. A
/// subdirectory counts as one module, and a re-export as an import of the item's own module.
fn imports(module: &str, sources: &[(String, String)]) -> Imports {
    let ignored = Regex::new(r"//.*|(?s)\nmod tests \{.*").unwrap();
    let unit = |path: &str| path.split(['/', '.']).next().unwrap().to_owned();
    let sources: Vec<_> = sources.iter().filter(|(path, _)| !path.contains("tests")).collect();
    let units: BTreeSet<String> = sources.iter().map(|(path, _)| unit(path)).collect();
    // In an inline module, the first `super` is the file itself.
    let inline = Regex::new(r"(?s)\nmod \w+ \{.*?\n\}").unwrap();
    let first_super = Regex::new(r"([^:])super::").unwrap();
    let code_of = |text: &str| {
        let outdent = |body: &Captures<'_>| first_super.replace_all(&body[0], "$1").into_owned();
        inline.replace_all(&ignored.replace_all(text, ""), outdent).into_owned()
    };
    let own = code_of(&sources.iter().find(|(path, _)| path == "mod.rs").unwrap().1);
    let mut homes = BTreeMap::new();
    for unit in &units {
        let names = names_after(unit, &own).into_iter().chain([unit.clone()]);
        homes.extend(names.map(|name| (name, unit.as_str())));
    }
    let home = |name: String| homes.get(&name).copied().unwrap_or("mod").to_owned();
    let mut imports = Imports::new();
    for (path, text) in sources.iter().filter(|(path, _)| path != "mod.rs") {
        let depth = path.matches('/').count() + usize::from(!path.ends_with("/mod.rs"));
        let paths = format!("{}|{module}", vec!["super"; depth].join("::"));
        let used = names_after(&paths, &code_of(text)).into_iter().map(home);
        imports.entry(unit(path)).or_default().extend(used.filter(|used| *used != unit(path)));
    }
    // The directory's module is the top layer.
    imports.insert("mod".to_owned(), units.iter().filter(|unit| *unit != "mod").cloned().collect());
    imports
}

fn imports_in(module: &str) -> Imports {
    let directory = module.replace("crate", "broker/src").replace("::", "/") + "/";
    let sources = files(&directory, ".rs").into_iter();
    let sources = sources.map(|(path, text)| (path[directory.len()..].to_owned(), text));
    imports(module, &sources.collect::<Vec<_>>())
}

/// A chain of imports that leads from `start` back to it.
fn cycle(imports: &Imports, start: &str) -> Option<String> {
    let (mut seen, mut chains) = (BTreeSet::new(), vec![(start, start.to_owned())]);
    while let Some((last, chain)) = chains.pop() {
        for next in imports.get(last).into_iter().flatten() {
            let chain = format!("{chain} -> {next}");
            if next == start {
                return Some(chain);
            } else if seen.insert(next) {
                chains.push((next.as_str(), chain));
            }
        }
    }
    None
}

fn cycles(imports: &Imports) -> Vec<String> {
    imports.keys().filter_map(|start| cycle(imports, start)).collect()
}

#[test]
fn the_fetch_path_has_no_import_cycle() {
    assert_none(&cycles(&imports_in("crate::core::replica_manager::fetch")));

    // All of these extend the `ReplicaManager` of `mod.rs`.
    let mut siblings = imports_in("crate::core::replica_manager");
    siblings.remove("mod");
    assert!(siblings["fetch"].contains("request_trace"), "{siblings:?}");
    let found = ["fetch", "request_trace"].map(|start| cycle(&siblings, start));
    assert_none(&found.into_iter().flatten().collect::<Vec<_>>());
}

#[test]
fn the_configuration_has_no_import_cycle() {
    assert_none(&cycles(&imports_in("crate::config")));
    assert_none(&cycles(&imports_in("crate::config::sources")));
}

#[test]
fn a_cycle_is_found_through_every_form_of_import() {
    let found = |import: &str| {
        let sources = [
            ("mod.rs", "mod a;\nmod b;\npub use a::{A, Other};\nfn helper() {}"),
            ("a.rs", "use super::b::B;"),
            ("b/mod.rs", import),
            ("c.rs", ""),
        ];
        let sources = sources.map(|(path, text)| (path.to_owned(), text.to_owned()));
        cycle(&imports("crate::x", &sources), "a")
    };
    for import in [
        "use super::a::A;",
        "use super::Other;",
        "\nmod inline {\n    use super::super::a;\n}",
        "use super::{c::{C, D}, a};",
        "fn f() { crate::x::a::f() }",
    ] {
        assert_eq!(found(import).as_deref(), Some("a -> b -> a"), "{import}");
    }
    assert_eq!(found("\nmod inline {\n    use super::Own;\n}"), None);
    assert_eq!(found("use super::helper;").as_deref(), Some("a -> b -> mod -> a"));
    assert_eq!(found("use super::c::{A, a}; // super::a\nmod tests {\nuse super::a;"), None);
}
