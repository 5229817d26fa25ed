//! Links and paths in the documentation, and references to it from other files, must resolve.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use regex::Regex;

use crate::{assert_none, files, paths, read, root};

/// The lines outside fenced code blocks.
fn prose(markdown: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    markdown.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// The anchors that GitHub gives to a page's headings.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(markdown).filter(|line| line.starts_with('#')) {
        let mut slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// Whether `target`, a relative path with an optional anchor, exists as seen from the file `from`.
fn resolves(from: &Path, target: &str) -> bool {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = if path.is_empty() { from.to_path_buf() } else { from.with_file_name(path) };
    if anchor.is_empty() {
        return file.exists();
    }
    fs::read_to_string(file).is_ok_and(|page| anchors(&page).contains(anchor))
}

#[test]
fn anchors_follow_the_headings() {
    let page = "# Disk I/O\n```sh\n# a comment\n```\n## Use `--set`\n## Limits\n### Limits\n";
    assert_eq!(Vec::from_iter(anchors(page)), ["disk-io", "limits", "limits-1", "use---set"]);
}

#[test]
fn links_and_paths_in_documentation_resolve() {
    let link = Regex::new(r"\]\(([^):\s]+)\)").unwrap();
    let quoted = Regex::new(r"`(([a-z]+)/[\w./-]+)`").unwrap();
    let mut problems = Vec::new();
    for (path, text) in files("", ".md") {
        let page = root().join(&path);
        let links = prose(&text)
            .flat_map(|line| link.captures_iter(line))
            .filter(|found| !resolves(&page, &found[1]));
        let sources = quoted
            .captures_iter(&text)
            .filter(|found| root().join(&found[2]).join("Cargo.toml").exists())
            .filter(|found| !root().join(&found[1]).exists());
        problems.extend(links.chain(sources).map(|it| format!("{path}: {} is missing", &it[1])));
    }
    assert_none(&problems);
}

#[test]
fn pages_named_in_any_file_exist() {
    let page = Regex::new(r"(?-u)\bdocs/[\w/-]+\.md(#[\w-]+)?").unwrap();
    let readme = root().join("README.md");
    let mut problems = Vec::new();
    // Recorded data keeps the paths of the release that wrote it.
    for path in paths().into_iter().filter(|path| !path.starts_with("testdata/")) {
        let bytes = fs::read(root().join(&path)).unwrap();
        let Ok(text) = String::from_utf8(bytes) else { continue };
        let missing = page.find_iter(&text).filter(|found| !resolves(&readme, found.as_str()));
        problems.extend(missing.map(|found| format!("{path}: {} is missing", found.as_str())));
    }
    assert_none(&problems);
}

#[test]
fn the_index_lists_every_page() {
    let index = read("docs/README.md");
    let mut problems = Vec::new();
    for (path, _) in files("docs/", ".md") {
        let page = path.trim_start_matches("docs/");
        if page != "README.md" && !index.contains(&format!("]({page})")) {
            problems.push(format!("docs/README.md does not link to {page}"));
        }
    }
    assert_none(&problems);
}
