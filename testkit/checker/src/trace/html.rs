//! Renders a trace as a self-contained HTML page, with a row per event, a column per node, a text
//! filter, and each event's cause as a tooltip.

use std::fmt::Write;

use super::{TraceLine, nodes};

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<style>
body { font: 14px/1.4 system-ui, sans-serif; margin: 1em; color-scheme: light dark; }
table { border-collapse: collapse; width: 100%; table-layout: fixed; }
th { position: sticky; top: 0; background: Canvas; text-align: left; }
th, td { border-bottom: 1px solid #8884; padding: 2px 8px; vertical-align: top; overflow-wrap: anywhere; }
td:first-child, th:first-child { width: 7em; font-variant-numeric: tabular-nums; }
small { opacity: .7; }
input { font: inherit; padding: 4px 8px; width: 24em; max-width: 100%; margin-bottom: 1em; }
</style>
"#;

const TAIL: &str = r#"<script>
const field = document.querySelector("input"), rows = [...document.querySelectorAll("tbody tr")];
field.addEventListener("input", () => {
  const words = field.value.toLowerCase().split(" ").filter(Boolean);
  for (const row of rows) {
    const text = row.textContent.toLowerCase();
    row.hidden = !words.every(word => text.includes(word));
  }
});
</script>
</html>
"#;

/// Renders the events as an HTML page.
pub fn html(lines: &[TraceLine], title: &str) -> String {
    let mut text = String::from(HEAD);
    let title = escaped(title);
    let _ = write!(
        text,
        "<title>{title}</title>\n<h1>{title}</h1>\n<p>{} events on {} nodes. Hover over an event to see the rule that caused it.</p>\n",
        lines.len(),
        nodes(lines).len()
    );
    text.push_str("<input type=\"search\" placeholder=\"Filter events, e.g. truncated t-0\" aria-label=\"filter\">\n");
    text + &html_table(lines) + TAIL
}

/// Renders only the table of [`html`], for another page to include.
pub fn html_table(lines: &[TraceLine]) -> String {
    let nodes: Vec<i32> = nodes(lines).into_iter().collect();
    let mut text = String::from("<table>\n<thead><tr><th>seconds</th>");
    for node in &nodes {
        let _ = write!(text, "<th>node {node}</th>");
    }
    text.push_str("</tr></thead>\n<tbody>\n");
    for line in lines {
        let why = line.event.why();
        let reason = escaped(&why.to_string());
        let _ = write!(text, "<tr title=\"{reason}\"><td>{}</td>", line.seconds());
        for node in &nodes {
            if *node == line.node {
                let partition = line.partition().map_or(String::new(), |name| escaped(&name) + " ");
                let (summary, rule) = (escaped(&line.summary()), why.rule());
                let _ = write!(text, "<td>{partition}{summary} <small>{rule}</small></td>");
            } else {
                text.push_str("<td></td>");
            }
        }
        text.push_str("</tr>\n");
    }
    text + "</tbody>\n</table>\n"
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::super::testing::trace;
    use super::*;

    #[test]
    fn page_is_self_contained_and_has_one_escaped_row_per_event() {
        let page = html(&trace(), "a <scenario>");
        assert_eq!(page.matches("<tr title=").count(), 5);
        assert!(page.contains("<title>a &lt;scenario&gt;</title>") && !page.contains("a<b"));
        let row = page.lines().find(|line| line.contains("follower appended")).expect("a row");
        let cell = "<td>0.061500</td><td></td><td>a&lt;b;c-0 follower appended [0, 1) at epoch 0 <small>C04</small></td><td></td></tr>";
        assert!(row.ends_with(cell), "{row}");
        for outside in ["http:", "https:", "src=", "@import"] {
            assert!(!page.contains(outside), "external reference: {outside}");
        }
    }
}
