//! The text of a scrape, in OpenMetrics or in the older text format of Prometheus. Samples have the same names and
//! labels in both; only the comments about counters differ.

use super::http::Reader;
use super::{BOUNDS_NANOS, Family, Kind, Summary, Times, Value};
use std::fmt::{Display, Write};

/// The format of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// The text format of Prometheus, version 0.0.4.
    Text,
}

impl Format {
    /// Returns the content type.
    pub const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// A page that grows sample by sample. Each family has a text of its own, so samples may come in any order, and none is
/// kept in another form.
#[derive(Debug)]
pub struct Page {
    format: Format,
    kafka_names: bool,
    hides_names: bool,
    /// True once a sample was left out for its names.
    has_withheld: bool,
    /// The samples of each family of [`Family::ALL`], as text.
    families: Vec<String>,
}

impl Page {
    /// Creates an empty page. Without `kafka_names`, it leaves out the families that are there only for Kafka's
    /// dashboards.
    pub fn new(format: Format, kafka_names: bool) -> Self {
        let families = vec![String::new(); Family::ALL.len()];
        Self { format, kafka_names, hides_names: false, has_withheld: false, families }
    }

    /// Leaves out the samples that name topics, groups, users or clients, unless the reader may see them.
    #[must_use]
    pub fn for_reader(self, reader: Reader) -> Self {
        Self { hides_names: reader != Reader::Trusted, ..self }
    }

    /// Returns true if the reader does not get a sample that others would.
    pub const fn has_withheld(&self) -> bool {
        self.has_withheld
    }

    /// Returns true if the page has this family.
    pub fn has(&self, family: Family) -> bool {
        self.kafka_names || !family.is_for_kafka_dashboards()
    }

    /// Adds a sample, unless the page leaves out its family.
    pub fn put(&mut self, family: Family, labels: &[(&str, &str)], value: &Value) {
        if !self.has(family) {
            return;
        }
        if self.hides_names && family.has_names() {
            self.has_withheld = true;
            return;
        }
        let mut lines = Lines { text: &mut self.families[family as usize], name: family.name(), labels };
        let kind = family.kind();
        match (kind, value) {
            (Kind::Counter | Kind::Gauge, Value::Whole(value)) => lines.add(kind.suffix(), None, value),
            (Kind::Counter | Kind::Gauge, Value::Real(value)) => lines.add(kind.suffix(), None, value),
            (Kind::Histogram, Value::Times(times)) => lines.histogram(times),
            (Kind::Summary, Value::Summary(summary)) => lines.summary(summary),
            _ => unreachable!("{value:?} in {}, which is of kind {kind:?}", family.name()),
        }
    }

    /// Adds an integer.
    pub fn whole(&mut self, family: Family, labels: &[(&str, &str)], value: u64) {
        self.put(family, labels, &Value::Whole(value));
    }

    /// Adds a floating-point number.
    pub fn real(&mut self, family: Family, labels: &[(&str, &str)], value: f64) {
        self.put(family, labels, &Value::Real(value));
    }

    /// Returns the text in pieces: the families in the order of the table, each after its description.
    pub fn finish(self) -> Vec<String> {
        let mut pieces = Vec::with_capacity(2 * self.families.len() + 1);
        for (family, samples) in Family::ALL.iter().zip(self.families).filter(|(_, samples)| !samples.is_empty()) {
            let (name, kind, help) = (family.name(), family.kind(), family.help());
            let suffix = if self.format == Format::Text { kind.suffix() } else { "" };
            let kind = kind.name();
            pieces.push(format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n"));
            pieces.push(samples);
        }
        if self.format == Format::OpenMetrics {
            pieces.push("# EOF\n".to_owned());
        }
        pieces
    }
}

/// The lines of one sample.
struct Lines<'a> {
    text: &'a mut String,
    name: &'static str,
    labels: &'a [(&'a str, &'a str)],
}

impl Lines<'_> {
    /// Adds one line. `last` is a label after those of the sample.
    fn add(&mut self, suffix: &str, last: Option<(&str, &str)>, value: impl Display) {
        self.text.push_str(self.name);
        self.text.push_str(suffix);
        let mut before = '{';
        for (label, value) in self.labels.iter().copied().chain(last) {
            self.text.push(before);
            self.text.push_str(label);
            self.text.push_str("=\"");
            push_escaped(self.text, value);
            self.text.push('"');
            before = ',';
        }
        if before == ',' {
            self.text.push('}');
        }
        writeln!(self.text, " {value}").expect("a String takes all that is written");
    }

    fn histogram(&mut self, times: &Times) {
        let mut count = 0;
        for (bound, in_bucket) in BOUNDS_NANOS.iter().zip(&times.buckets) {
            count += in_bucket;
            self.add("_bucket", Some(("le", &seconds(*bound))), count);
        }
        self.add("_bucket", Some(("le", "+Inf")), times.count());
        self.add("_sum", None, times.sum);
        self.add("_count", None, times.count());
    }

    fn summary(&mut self, summary: &Summary) {
        for (quantile, value) in &summary.quantiles {
            self.add("", Some(("quantile", quantile)), value);
        }
        if let Some((count, sum)) = summary.totals {
            self.add("_sum", None, sum);
            self.add("_count", None, count);
        }
    }
}

/// Returns nanoseconds as seconds, with a decimal point: labels are compared as text.
fn seconds(nanos: u64) -> String {
    let text = (nanos as f64 / 1e9).to_string();
    if text.contains('.') { text } else { text + ".0" }
}

fn push_escaped(text: &mut String, value: &str) {
    if !value.contains(['\\', '"', '\n']) {
        return text.push_str(value);
    }
    for c in value.chars() {
        match c {
            '\\' => text.push_str("\\\\"),
            '"' => text.push_str("\\\""),
            '\n' => text.push_str("\\n"),
            c => text.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_parse::{Scrape, Value as Parsed};
    use proptest::prelude::*;

    fn parse(text: &str) -> Scrape {
        Scrape::parse(text.lines().map(|line| Ok(line.to_owned()))).expect("valid for Prometheus")
    }

    fn times() -> Times {
        let mut times = Times::default();
        times.add(60_000, 2);
        times.add(50_000, 1);
        times.add(u64::from(u32::MAX) * 1_000, 1);
        times
    }

    fn page(format: Format) -> String {
        let (mut page, shard) = (Page::new(format, true), ("shard", "3"));
        page.put(Family::FlushSeconds, &[shard], &Value::Times(Box::new(times())));
        page.whole(Family::GroupCommits, &[shard], 7);
        page.real(Family::LongestStall, &[shard], 0.25);
        page.whole(Family::TopicBytesIn, &[("topic", "a.b")], u64::MAX);
        let summary = Summary { quantiles: vec![("0.50", 1.5), ("0.99", 3.0)], totals: Some((9, 20.5)) };
        page.put(Family::TotalTimeMs, &[("request", "Produce")], &Value::Summary(Box::new(summary)));
        page.finish().concat()
    }

    #[test]
    fn prometheus_can_read_both_formats() {
        for format in [Format::OpenMetrics, Format::Text] {
            let text = page(format);
            let bytes = "\nkafka_server_brokertopicmetrics_bytesin_total{topic=\"a.b\"} 18446744073709551615\n";
            assert!(text.contains(bytes), "{text}");
            let scrape = parse(&text);
            let value = |name: &str| &scrape.samples.iter().find(|s| s.metric == name).expect(name).value;
            assert_eq!(*value("coreline_longest_stall_seconds"), Parsed::Gauge(0.25));
            let Parsed::Histogram(buckets) = value("coreline_flush_seconds") else { panic!("{text}") };
            let counts: Vec<(f64, f64)> = buckets.iter().map(|b| (b.less_than, b.count)).collect();
            assert_eq!(counts[..2], [(0.000_05, 1.0), (0.000_1, 3.0)], "an upper bound is within its bucket");
            assert_eq!(counts[18], (f64::INFINITY, 4.0));
            let Parsed::Summary(quantiles) = value("kafka_network_requestmetrics_totaltimems") else {
                panic!("{text}")
            };
            assert_eq!(quantiles.iter().map(|q| (q.quantile, q.count)).collect::<Vec<_>>(), [(0.5, 1.5), (0.99, 3.0)]);
            assert_eq!(*value("kafka_network_requestmetrics_totaltimems_count"), Parsed::Untyped(9.0));
        }
    }

    #[test]
    fn only_the_comments_of_counters_differ_between_the_formats() {
        let (open, text) = (page(Format::OpenMetrics), page(Format::Text));
        assert!(open.contains("# TYPE coreline_group_commits counter\ncoreline_group_commits_total{shard=\"3\"} 7\n"));
        assert!(
            text.contains("# TYPE coreline_group_commits_total counter\ncoreline_group_commits_total{shard=\"3\"} 7\n")
        );
        assert!(open.ends_with("# EOF\n") && !text.contains("# EOF"), "{text}");
        let samples = |page: &str| -> Vec<String> {
            page.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
        };
        assert_eq!(samples(&open), samples(&text));
    }

    #[test]
    fn bounds_keep_their_text() {
        let bounds: Vec<String> = BOUNDS_NANOS.iter().map(|nanos| seconds(*nanos)).collect();
        assert_eq!((bounds[0].as_str(), bounds[12].as_str(), bounds[13].as_str()), ("0.00005", "0.5", "1.0"));
        assert_eq!(bounds.last().map(String::as_str), Some("30.0"));
    }

    #[test]
    fn names_for_kafka_dashboards_can_be_left_out() {
        let mut page = Page::new(Format::Text, false);
        page.whole(Family::LeaderCount, &[], 1);
        page.whole(Family::TopicBytesIn, &[("topic", "t")], 1);
        let text = page.finish().concat();
        assert!(text.contains("bytesin") && !text.contains("leadercount"), "{text}");
    }

    #[test]
    fn a_stranger_gets_all_but_the_names() {
        let stranger = Reader::Stranger([10, 0, 0, 9].into());
        for (reader, has_names) in [(Reader::Trusted, true), (stranger, false)] {
            let mut page = Page::new(Format::Text, true).for_reader(reader);
            page.whole(Family::DiskFull, &[], 1);
            assert!(!page.has_withheld());
            page.whole(Family::GroupLag, &[("group", "secret"), ("topic", "secret")], 1);
            page.real(Family::ClientRequests, &[("client_id", "consumer-secret-1")], 1.0);
            assert_eq!(page.has_withheld(), !has_names);
            let text = page.finish().concat();
            assert!(text.contains("coreline_disk_full 1") && text.contains("secret") == has_names, "{text}");
        }
    }

    proptest! {
        /// A label is one line whatever its value is, and the value can be read back.
        #[test]
        fn any_text_can_be_a_label(value in any::<String>(), more in "[\\\\\"\n]{0,5}") {
            let (value, mut page) = (value + &more, Page::new(Format::Text, true));
            page.whole(Family::GroupLag, &[("group", &value)], 1);
            let text = page.finish().concat();
            let sample = text.split('\n').nth(2).expect("the third line is the sample");
            let escaped = sample.strip_prefix("coreline_group_lag{group=\"").and_then(|rest| rest.strip_suffix("\"} 1"));
            let (mut read, mut characters) = (String::new(), escaped.expect("one label").chars());
            while let Some(c) = characters.next() {
                prop_assert!(c != '"' && c != '\n');
                read.push(match c {
                    '\\' => match characters.next() {
                        Some('n') => '\n',
                        Some(escaped @ ('\\' | '"')) => escaped,
                        other => return Err(TestCaseError::fail(format!("\\ before {other:?}"))),
                    },
                    c => c,
                });
            }
            prop_assert_eq!(read, value);
        }
    }
}
