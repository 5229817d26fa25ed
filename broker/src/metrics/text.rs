//! Builds a page in the Prometheus text format (version 0.0.4) with `prometheus-client`.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// A sample's value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Value {
    /// An integer, printed exactly.
    Integer(i64),
    /// A floating-point number.
    Float(f64),
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Value::Integer(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Value::from(value as u64)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Value::Integer(value)
    }
}

impl From<i32> for Value {
    fn from(value: i32) -> Self {
        Value::Integer(value.into())
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Value::Integer(value.into())
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        // Whole numbers are printed without a trailing `.0`.
        let integer = value as i64;
        if integer as f64 == value { Value::Integer(integer) } else { Value::Float(value) }
    }
}

/// The labels of a sample, in output order. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Labels(Arc<[(&'static str, String)]>);

impl Labels {
    /// The empty label set.
    pub fn none() -> Self {
        Self::default()
    }

    /// Creates a label set from name-value pairs.
    pub fn of(labels: &[(&'static str, &str)]) -> Self {
        Self(labels.iter().map(|&(name, value)| (name, value.to_owned())).collect())
    }

    /// Returns a copy with one label appended.
    #[must_use]
    pub fn and(&self, name: &'static str, value: &str) -> Self {
        Self(self.0.iter().cloned().chain([(name, value.to_owned())]).collect())
    }
}

/// One metric and its samples.
#[derive(Debug)]
struct Family {
    kind: MetricType,
    name: String,
    help: String,
    samples: Vec<(Labels, Value)>,
}

impl Collector for Family {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut family = encoder.encode_descriptor(&self.name, &self.help, None, self.kind)?;
        for (labels, value) in &self.samples {
            let labels = &*labels.0;
            let mut sample = family.encode_family(&labels)?;
            // Counter samples also go through `encode_gauge`: `encode_counter` appends `_total`,
            // but Kafka dashboards expect counters named `...persec` and `..._count`.
            match *value {
                Value::Integer(value) => sample.encode_gauge(&value)?,
                Value::Float(value) => sample.encode_gauge(&value)?,
            }
        }
        Ok(())
    }
}

/// A metrics page under construction.
#[derive(Debug, Default)]
pub struct Page {
    text: String,
}

impl Page {
    /// Encodes one metric right away, so that only its own samples are held in memory. A metric
    /// without samples is omitted.
    fn family(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &str,
        samples: &mut dyn Iterator<Item = (Labels, Value)>,
    ) {
        let samples: Vec<_> = samples.collect();
        if samples.is_empty() {
            return;
        }
        let family = Family { kind, name: name.to_owned(), help: help.to_owned(), samples };
        let mut registry = Registry::default();
        registry.register_collector(Box::new(family));
        // The library's 0.0.4 encoder always appends `_total` to counters. For plain samples its
        // OpenMetrics encoder, without the EOF marker, writes the same format and keeps our names.
        text::encode_registry(&mut self.text, &registry).expect("writing to a String cannot fail");
    }

    /// Adds a gauge with labelled samples.
    pub fn gauges<V: Into<Value>>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, V)>,
    ) {
        let mut samples = samples.into_iter().map(|(labels, value)| (labels, value.into()));
        self.family(MetricType::Gauge, name, help, &mut samples);
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<Value>) {
        self.gauges(name, help, [(Labels::none(), value)]);
    }

    /// Adds a counter with labelled samples.
    pub fn counters<V: Into<Value>>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, V)>,
    ) {
        let mut samples = samples.into_iter().map(|(labels, value)| (labels, value.into()));
        self.family(MetricType::Counter, name, help, &mut samples);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Into<Value>) {
        self.counters(name, help, [(Labels::none(), value)]);
    }

    /// Adds a Kafka meter under both suffixes that dashboards use: `_total` and `persec`.
    pub fn meters<V: Into<Value> + Copy>(
        &mut self,
        name: &str,
        help: &str,
        samples: &[(Labels, V)],
    ) {
        for suffix in ["_total", "persec"] {
            self.counters(&format!("{name}{suffix}"), help, samples.iter().cloned());
        }
    }

    /// Adds a meter without labels.
    pub fn meter(&mut self, name: &str, help: &str, value: impl Into<Value> + Copy) {
        self.meters(name, help, &[(Labels::none(), value)]);
    }

    /// Returns the encoded page.
    pub fn finish(self) -> String {
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_help_type_and_samples_with_escaped_labels() {
        let mut page = Page::default();
        let name = Labels::of(&[("clientId", "a\"b\\c\nd"), ("topic", "t")]);
        page.gauges("lag", "How far.", [(name, 7u64)]);
        page.meter("bytes", "Bytes.", 3u64);
        page.gauges("ratio", "Some.", [(Labels::none(), f64::NAN)]);
        page.gauge("big", "Exact.", (1u64 << 62) + 1);
        let nothing: [(Labels, u64); 0] = [];
        page.gauges("nothing", "Left out.", nothing);
        assert_eq!(
            page.finish(),
            "# HELP lag How far.\n# TYPE lag gauge\n\
             lag{clientId=\"a\\\"b\\\\c\\nd\",topic=\"t\"} 7\n\
             # HELP bytes_total Bytes.\n# TYPE bytes_total counter\nbytes_total 3\n\
             # HELP bytespersec Bytes.\n# TYPE bytespersec counter\nbytespersec 3\n\
             # HELP ratio Some.\n# TYPE ratio gauge\nratio NaN\n\
             # HELP big Exact.\n# TYPE big gauge\nbig 4611686018427387905\n"
        );
    }
}
