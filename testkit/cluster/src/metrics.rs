//! Scrapes a node's metrics and strictly parses the Prometheus text format (version 0.0.4).

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::metrics::*;

const TIMEOUT: Duration = Duration::from_secs(30);
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A response to [`http`].
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers, with lowercase names.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: String,
}

/// Sends `request` verbatim and reads until the connection closes. Use it for malformed requests
/// that an HTTP library would not send.
///
/// # Errors
/// The connection fails or the response is not HTTP.
pub fn http(address: &str, request: &str) -> Result<HttpResponse> {
    let mut stream =
        TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let text = String::from_utf8(bytes).context("the response is not UTF-8")?;
    let (head, body) = text.split_once("\r\n\r\n").context("incomplete response headers")?;
    let mut lines = head.split("\r\n");
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).context("no status")?;
    let headers = lines.filter_map(|line| line.split_once(": "));
    Ok(HttpResponse {
        status: status.parse()?,
        headers: headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect(),
        body: body.to_owned(),
    })
}

/// Labels by name.
pub type Labels = BTreeMap<String, String>;

/// A metric with its samples.
#[derive(Clone, Debug)]
pub struct Family {
    /// `counter` or `gauge`.
    pub kind: String,
    /// The samples, in exposition order.
    pub samples: Vec<(Labels, f64)>,
}

/// The result of one scrape.
#[derive(Clone, Debug)]
pub struct MetricsPage {
    /// The metric families, by name.
    pub families: BTreeMap<String, Family>,
}

impl MetricsPage {
    /// Scrapes the endpoint at `address` (`host:port`).
    ///
    /// # Errors
    /// The request fails, the status is not 200, or the response is malformed.
    pub fn scrape(address: &str) -> Result<MetricsPage> {
        let url = format!("http://{address}/metrics");
        let request = crate::http::agent(TIMEOUT).get(&url);
        let mut response = request.call().with_context(|| format!("cannot scrape {url}"))?;
        ensure!(response.status() == 200, "{url} returned status {}", response.status());
        let content_type = response.headers().get("content-type");
        ensure!(
            content_type.is_some_and(|value| value == CONTENT_TYPE),
            "unexpected content type {content_type:?}"
        );
        // With this header, ureq fails on a truncated body.
        ensure!(response.body().content_length().is_some(), "missing Content-Length header");
        Self::parse(&String::from_utf8(response.body_mut().with_config().read_to_vec()?)?)
    }

    /// Parses the text format.
    ///
    /// # Errors
    /// Reports the first malformed line.
    pub fn parse(text: &str) -> Result<MetricsPage> {
        ensure!(text.ends_with('\n'), "missing final newline");
        let mut reader = Reader { families: BTreeMap::new(), open: None, seen: BTreeSet::new() };
        for (number, line) in text.lines().enumerate() {
            reader.line(line).with_context(|| format!("line {}: {line}", number + 1))?;
        }
        for (name, family) in &reader.families {
            ensure!(!family.samples.is_empty(), "{name} has no sample");
        }
        Ok(MetricsPage { families: reader.families })
    }

    /// The value of the sample whose labels include `labels`, if there is one.
    ///
    /// # Panics
    /// More than one sample matches.
    pub fn get(&self, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
        let found: Vec<_> = self.matching(name, labels).collect();
        assert!(found.len() <= 1, "{name} {labels:?}: {found:?}");
        found.first().map(|(_, value)| *value)
    }

    /// The number of fetches in the broker's purgatory.
    pub fn delayed_fetches(&self) -> Option<usize> {
        let name = "kafka_server_delayedoperationpurgatory_numdelayedoperations";
        self.get(name, &[("delayedOperation", "Fetch")]).map(|count| count as usize)
    }

    /// The value of the sample without labels.
    ///
    /// # Errors
    /// There is none.
    pub fn plain(&self, name: &str) -> Result<f64> {
        let family = self.families.get(name).with_context(|| format!("no metric {name}"))?;
        let found = family.samples.iter().find(|(labels, _)| labels.is_empty());
        Ok(found.with_context(|| format!("{name} has only samples with labels"))?.1)
    }

    /// The sum over the samples whose labels include `labels`; 0 when there are none.
    pub fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        self.matching(name, labels).map(|(_, value)| *value).sum()
    }

    fn matching<'a>(
        &'a self,
        name: &str,
        labels: &'a [(&str, &str)],
    ) -> impl Iterator<Item = &'a (Labels, f64)> {
        let samples = self.families.get(name).into_iter().flat_map(|family| &family.samples);
        samples.filter(move |(own, _)| {
            labels.iter().all(|(name, value)| own.get(*name).is_some_and(|own| own == value))
        })
    }
}

struct Reader {
    families: BTreeMap<String, Family>,
    /// The current metric family, and whether its TYPE line has been read.
    open: Option<(String, bool)>,
    seen: BTreeSet<(String, Labels)>,
}

impl Reader {
    fn line(&mut self, line: &str) -> Result<()> {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').context("missing HELP text")?;
            check_name(name)?;
            ensure!(!help.trim().is_empty(), "empty HELP text");
            ensure!(!self.families.contains_key(name), "duplicate metric {name}");
            self.open = Some((name.to_owned(), false));
            return Ok(());
        }
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').context("missing TYPE")?;
            ensure!(self.open == Some((name.to_owned(), false)), "TYPE without HELP");
            ensure!(matches!(kind, "counter" | "gauge"), "unsupported type {kind}");
            self.open = Some((name.to_owned(), true));
            let family = Family { kind: kind.to_owned(), samples: Vec::new() };
            self.families.insert(name.to_owned(), family);
            return Ok(());
        }
        ensure!(!line.starts_with('#') && !line.is_empty(), "neither comment nor sample");
        self.sample(line)
    }

    fn sample(&mut self, line: &str) -> Result<()> {
        let end = line.find(['{', ' ']).context("no value")?;
        let (name, rest) = line.split_at(end);
        ensure!(self.open == Some((name.to_owned(), true)), "sample outside its family");
        let (labels, rest) = match rest.strip_prefix('{') {
            Some(rest) => read_labels(rest)?,
            None => (Labels::new(), rest),
        };
        let value = rest.strip_prefix(' ').context("no space before the value")?;
        let value: f64 = match value {
            "NaN" => f64::NAN,
            "+Inf" => f64::INFINITY,
            "-Inf" => f64::NEG_INFINITY,
            number => {
                ensure!(number.starts_with(|c: char| c.is_ascii_digit() || c == '-'), "{number}");
                number.parse().with_context(|| format!("invalid value {number}"))?
            }
        };
        let family = self.families.get_mut(name).context("missing TYPE")?;
        if family.kind == "counter" {
            ensure!(value >= 0.0 && value.is_finite(), "invalid counter value {value}");
        }
        ensure!(self.seen.insert((name.to_owned(), labels.clone())), "duplicate sample");
        family.samples.push((labels, value));
        Ok(())
    }
}

fn check_name(name: &str) -> Result<()> {
    let mut characters = name.chars();
    let first = characters.next().context("an empty name")?;
    ensure!(first.is_ascii_alphabetic() || first == '_', "invalid name {name}");
    ensure!(
        characters.all(|character| character.is_ascii_alphanumeric() || character == '_'),
        "invalid name {name}"
    );
    Ok(())
}

/// Parses labels up to the closing brace, and returns them with the remaining text.
fn read_labels(mut rest: &str) -> Result<(Labels, &str)> {
    let mut labels = Labels::new();
    loop {
        let (name, value) = rest.split_once("=\"").context("a label without a value")?;
        check_name(name)?;
        let mut text = String::new();
        let mut characters = value.char_indices();
        let end = loop {
            match characters.next().context("unterminated label value")? {
                (at, '"') => break at,
                (_, '\\') => match characters.next().context("unterminated label value")?.1 {
                    'n' => text.push('\n'),
                    character @ ('\\' | '"') => text.push(character),
                    character => bail!("invalid escape \\{character}"),
                },
                (_, character) => text.push(character),
            }
        };
        ensure!(labels.insert(name.to_owned(), text).is_none(), "duplicate label {name}");
        rest = &value[end + 1..];
        if let Some(after) = rest.strip_prefix('}') {
            return Ok((labels, after));
        }
        rest = rest.strip_prefix(',').context("expected a comma or closing brace after a label")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_labels_and_values() {
        let page = MetricsPage::parse(
            "# HELP a Some.\n# TYPE a gauge\na{x=\"1\\n\\\"\\\\\",y=\"\"} 2.5\na{x=\"2\"} NaN\n\
             # HELP b Some.\n# TYPE b counter\nb 7\n",
        );
        let page = page.expect("well formed");
        assert_eq!(page.get("a", &[("x", "1\n\"\\")]), Some(2.5));
        assert_eq!(page.plain("b").expect("a value"), 7.0);
        assert_eq!(page.get("a", &[("x", "3")]), None);
    }

    #[test]
    fn rejects_malformed_input() {
        for wrong in [
            "a 1\n",
            "# HELP a Some.\na 1\n",
            "# TYPE a gauge\na 1\n",
            "# HELP a Some.\n# TYPE a gauge\n",
            "# HELP a Some.\n# TYPE a gauge\na 1",
            "# HELP a Some.\n# TYPE a gauge\na one\n",
            "# HELP a Some.\n# TYPE a gauge\na 1\na 1\n",
            "# HELP a Some.\n# TYPE a gauge\nb 1\n",
            "# HELP a Some.\n# TYPE a counter\na -1\n",
            "# HELP a Some.\n# TYPE a gauge\na{x=\"\\t\"} 1\n",
            "# HELP a Some.\n# TYPE a gauge\na{x=\"1\",x=\"2\"} 1\n",
            "# HELP a-b Some.\n# TYPE a-b gauge\na-b 1\n",
        ] {
            assert!(MetricsPage::parse(wrong).is_err(), "{wrong}");
        }
    }
}
