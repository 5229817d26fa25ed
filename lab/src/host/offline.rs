//! Packs the page and a recorded archive into one HTML file that loads nothing else.
//!
//! The modules become `data:` URLs in an import map. The policy lists the hash of each inline script
//! and style, and forbids every connection.

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, json};
use sha2::{Digest, Sha256};

use super::files;

const CHARSET: &str = r#"<meta charset="utf-8">"#;
const STYLESHEET: (&str, &str) = (r#"<link rel="stylesheet" href=""#, r#"">"#);
const SCRIPT: (&str, &str) = (r#"<script type="module" src="src/"#, r#""></script>"#);
/// How a module names another. A `data:` URL has no base, so this becomes [`MAPPED_IMPORT`].
const RELATIVE_IMPORT: &str = r#"from "./"#;
const MAPPED_IMPORT: &str = r#"from "lab/"#;

/// The styles of the views in `explore`'s report.
const REPORT_STYLES: [&str; 3] = ["src/base.css", "src/clients.css", "src/overview.css"];

/// Inline scripts that need no other file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Scripts {
    /// The `script` elements.
    pub html: String,
    /// The value of `script-src` that a page's content security policy needs for them.
    pub sources: String,
}

impl Scripts {
    /// The scripts that draw the lab's views in another page. They fill each element whose
    /// `data-view` is `clients` or `overview` from the JSON in its `data-json`.
    ///
    /// # Errors
    /// A file of the page is missing.
    pub fn for_report() -> Result<Self> {
        let styles: Result<String> = REPORT_STYLES.into_iter().map(file).collect();
        Self::inline("report.js", "lab-styles", &json!(styles?).to_string())
    }

    /// Runs the module `name`, which finds `json` in the element `id`.
    fn inline(name: &str, id: &str, json: &str) -> Result<Self> {
        let (imports, entry) = (import_map(name)?, format!("import \"lab/{name}\";"));
        // In JSON, `<` occurs only in strings. Without it, nothing can end the element.
        let json = json.replace('<', "\\u003c");
        let html = format!(
            "<script type=\"application/json\" id=\"{id}\">{json}</script>\n\
             <script type=\"importmap\">{imports}</script>\n\
             <script type=\"module\">{entry}</script>\n"
        );
        Ok(Self { html, sources: format!("data:{}{}", hash(&imports), hash(&entry)) })
    }
}

/// Returns the page. `archive` is JSON, and `fallback` is the HTML to show without JavaScript.
pub(super) fn page(archive: &str, fallback: &str) -> Result<String> {
    let (mut page, mut scripts, mut styles) = (String::new(), String::new(), String::new());
    for line in file("index.html")?.lines() {
        if let Some(path) = between(line, STYLESHEET) {
            let style = file(path)?;
            styles += &hash(&style);
            page += &format!("<style>{style}</style>\n");
        } else if let Some(name) = between(line, SCRIPT) {
            let inlined = Scripts::inline(name, "lab-recording", archive)?;
            scripts = inlined.sources;
            page += &inlined.html;
        } else {
            page += &line.replace("</noscript>", &format!("{fallback}</noscript>"));
            page.push('\n');
        }
    }
    let policy = format!(
        "{CHARSET}\n<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
         script-src {scripts}; style-src{styles}; img-src data:; base-uri 'none'; \
         form-action 'none'\">"
    );
    let (before, after) = page.split_once(CHARSET).context("index.html declares no charset")?;
    Ok([before, &policy, after].concat())
}

/// A file's text, with the line endings that a browser hashes.
fn file(path: &str) -> Result<String> {
    let (_, text) = files::get(path).with_context(|| format!("the lab has no file {path}"))?;
    Ok(text.replace("\r\n", "\n"))
}

fn between<'a>(line: &'a str, (start, end): (&str, &str)) -> Option<&'a str> {
    line.trim().strip_prefix(start)?.strip_suffix(end)
}

fn hash(text: &str) -> String {
    format!(" 'sha256-{}'", BASE64_STANDARD.encode(Sha256::digest(text)))
}

/// Maps `entry` and every module that it imports.
fn import_map(entry: &str) -> Result<String> {
    let (mut imports, mut pending) = (Map::new(), vec![entry.to_owned()]);
    while let Some(name) = pending.pop() {
        let specifier = format!("lab/{name}");
        if imports.contains_key(&specifier) {
            continue;
        }
        let source = file(&format!("src/{name}"))?;
        let imported = source.split(RELATIVE_IMPORT).skip(1).filter_map(|it| it.split_once('"'));
        pending.extend(imported.map(|(name, _)| name.to_owned()));
        let encoded = BASE64_STANDARD.encode(source.replace(RELATIVE_IMPORT, MAPPED_IMPORT));
        imports.insert(specifier, format!("data:text/javascript;base64,{encoded}").into());
    }
    Ok(json!({ "imports": imports }).to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn contents<'a>(page: &'a str, start: &str, end: &str) -> Vec<&'a str> {
        page.split(start).skip(1).map(|rest| rest.split_once(end).unwrap().0).collect()
    }

    #[test]
    fn the_page_refers_to_no_file_and_allows_exactly_its_inline_code() {
        let page = page("{}", "<p>plain</p>").unwrap();
        assert!(!page.contains("\"src/") && page.contains("<p>plain</p></noscript>"));
        let policy = contents(&page, "Content-Security-Policy\" content=\"", "\"")[0];
        let mut inline = contents(&page, "<style>", "</style>");
        inline.extend(contents(&page, "<script type=\"module\">", "</script>"));
        inline.extend(contents(&page, "<script type=\"importmap\">", "</script>"));
        assert!(inline.len() >= 3 && inline.len() == policy.matches("sha256").count(), "{policy}");
        assert!(inline.iter().all(|text| policy.contains(&hash(text))));

        let map: Value = serde_json::from_str(inline.last().unwrap()).unwrap();
        for (name, url) in map["imports"].as_object().unwrap() {
            let encoded = url.as_str().unwrap().split_once(',').unwrap().1;
            let source = String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap();
            let is_relative = ["import \"./", "import(\"./", "'./"].map(|it| source.contains(it));
            assert_eq!(is_relative, [false; 3], "{name} has an import that is not mapped");
            for imported in contents(&source, MAPPED_IMPORT, "\"") {
                assert!(
                    map["imports"][format!("lab/{imported}")].is_string(),
                    "{name}: {imported}"
                );
            }
        }
    }

    #[test]
    fn markup_in_the_archive_stays_inside_its_element() {
        let archive = json!({ "title": "</script><!--<script>alert(1)</script>" });
        let page = page(&archive.to_string(), "").unwrap();
        let embedded = contents(&page, "id=\"lab-recording\">", "</script>")[0];
        assert!(!embedded.contains('<'));
        assert_eq!(serde_json::from_str::<Value>(embedded).unwrap(), archive);
    }
}
