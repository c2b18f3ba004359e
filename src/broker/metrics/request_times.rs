//! The latencies on a page: by stage, and as Kafka shows them.

use coreline_formats::protocol::{Api, ApiKey};
use coreline_monitoring::latency::{Distribution, Part, Stage, Totals};
use coreline_monitoring::metrics::{BOUNDS_NANOS, Family, Page, Summary, Times, Value};
use coreline_node::metrics::ShardReport;
use std::collections::BTreeMap;

/// The quantiles of `coreline_request_recent_seconds`, with their labels.
const QUANTILES: [(&str, f64); 4] = [("0.5", 0.5), ("0.99", 0.99), ("0.999", 0.999), ("1", 1.0)];
/// The quantiles that the JMX exporter reads from Kafka, with its labels.
const KAFKA_QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
/// Kafka's times of a request, and the part of a request that each stands for.
const KAFKA_TIMES: [(Family, Part); 6] = [
    (Family::RequestQueueTimeMs, Part::Stage(Stage::Queue)),
    (Family::LocalTimeMs, Part::Local),
    (Family::RemoteTimeMs, Part::Remote),
    (Family::ResponseQueueTimeMs, Part::Stage(Stage::Ready)),
    (Family::ResponseSendTimeMs, Part::Stage(Stage::Send)),
    (Family::TotalTimeMs, Part::Whole),
];

// Recent times end at 300 s. If a bucket began above that, it would contradict the quantiles.
const _: () = assert!(BOUNDS_NANOS[BOUNDS_NANOS.len() - 1] < 300_000_000_000);

/// The recent times of all shards, by API key and part of the request.
type Recent = BTreeMap<(i16, Part), Distribution>;

/// Adds the latencies of all shards to the page, and removes them from the reports.
pub(super) async fn put_request_times(page: &mut Page, shards: &mut [ShardReport], pause: &impl AsyncFn()) {
    let (mut recent, mut totals) = (Recent::new(), BTreeMap::<i16, Totals>::new());
    for shard in shards {
        for row in std::mem::take(&mut shard.recent) {
            recent.entry((row.api, row.part)).or_default().add(&row.times);
            pause().await;
        }
        for (api, more) in std::mem::take(&mut shard.totals) {
            totals.entry(api).and_modify(|sum| sum.add(&more)).or_insert(more);
        }
        pause().await;
    }
    for ((api, part), times) in &recent {
        put_recent(page, *api, *part, times);
        pause().await;
    }
    for (api, totals) in &totals {
        put_totals(page, *api, totals);
        put_kafka_times(page, *api, &recent, totals);
        pause().await;
    }
}

fn request_name(api: i16) -> &'static str {
    Api::find(api).map_or("", |api| api.key.name())
}

fn put_recent(page: &mut Page, api: i16, part: Part, times: &Distribution) {
    let stage = match part {
        Part::Stage(stage) => stage.name(),
        Part::Whole => "all",
        Part::Local | Part::Remote => return,
    };
    let seconds = |(label, quantile)| (label, times.quantile(quantile, 0) as f64 / 1e9);
    let summary = Summary { quantiles: QUANTILES.map(seconds).to_vec(), totals: None };
    let labels = [("request", request_name(api)), ("stage", stage)];
    page.put(Family::RecentSeconds, &labels, &Value::Summary(Box::new(summary)));
}

fn put_totals(page: &mut Page, api: i16, totals: &Totals) {
    let (request, seconds) = (("request", request_name(api)), |part| totals.spent_in(part) as f64 / 1e9);
    let mut times = Times { sum: seconds(Part::Whole), ..Times::default() };
    times.buckets.copy_from_slice(&totals.buckets);
    page.put(Family::RequestSeconds, &[request], &Value::Times(Box::new(times)));
    for stage in Stage::ALL.into_iter().filter(|stage| totals.spent_in(Part::Stage(*stage)) > 0) {
        page.real(Family::StageSeconds, &[request, ("stage", stage.name())], seconds(Part::Stage(stage)));
    }
}

/// Adds Kafka's times of the requests of one API.
fn put_kafka_times(page: &mut Page, api: i16, recent: &Recent, totals: &Totals) {
    if !page.has(Family::TotalTimeMs) {
        return;
    }
    // Kafka shows the fetches of consumers a second time, to tell them from those of replicas.
    let names = [request_name(api), "FetchConsumer"];
    let names = if api == ApiKey::Fetch as i16 { &names[..] } else { &names[..1] };
    let (all, none) = (recent.get(&(api, Part::Whole)).map_or(0, Distribution::count), Distribution::default());
    for (family, part) in KAFKA_TIMES {
        let times = recent.get(&(api, part)).unwrap_or(&none);
        // Kafka counts requests that spent no time in a part; a distribution leaves them out.
        let instant = all.saturating_sub(times.count());
        let milliseconds = |(label, quantile)| (label, times.quantile(quantile, instant) as f64 / 1e6);
        let quantiles = if all > 0 { KAFKA_QUANTILES.map(milliseconds).to_vec() } else { Vec::new() };
        let totals = Some((totals.count, totals.spent_in(part) as f64 / 1e6));
        let value = Value::Summary(Box::new(Summary { quantiles, totals }));
        names.iter().for_each(|name| page.put(family, &[("request", name)], &value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_monitoring::latency::{LatencyHistograms, SlowRequest, Span, Timeline};
    use coreline_monitoring::metrics::Format;
    use futures_util::FutureExt;

    const MS: u64 = 1_000_000;

    /// Makes the page of two shards. Each has answered two fetches with 4 ms of work; one of the two waited for 20 ms.
    fn page_of_fetches(kafka_names: bool) -> String {
        let report = |shard| {
            let mut histograms = LatencyHistograms::new(shard, &BOUNDS_NANOS);
            for waited in [0, 20 * MS] {
                let mut timeline = Timeline::begin(0);
                timeline.mark(Stage::Wait, waited);
                timeline.mark(Stage::Read, waited + 4 * MS);
                histograms.record(ApiKey::Fetch as i16, &timeline, || (SlowRequest::default(), None));
            }
            let parts = histograms.parts().into_iter();
            let recent = parts.filter_map(|(api, part)| histograms.row(api, part, Span::Recent, 0)).collect();
            ShardReport { shard, recent, totals: histograms.totals(), ..ShardReport::default() }
        };
        let (mut shards, mut page) = ([report(0), report(1)], Page::new(Format::Text, kafka_names));
        put_request_times(&mut page, &mut shards, &async || {}).now_or_never().expect("nothing to wait for");
        page.finish().concat()
    }

    /// Returns the value of the line that begins with `sample`.
    fn value(page: &str, sample: &str) -> f64 {
        let line = page.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{sample} is not in {page}")).parse().expect("a number")
    }

    #[test]
    fn latencies_of_all_shards_are_added() {
        let page = page_of_fetches(true);
        let near = |sample: &str, expected: f64| {
            let found = value(&page, sample);
            assert!((found - expected).abs() <= expected / 100.0, "{sample}: {found}, expected {expected}");
        };
        near("coreline_request_seconds_sum{request=\"Fetch\"}", 0.056);
        near("coreline_request_seconds_bucket{request=\"Fetch\",le=\"0.005\"}", 2.0);
        near("coreline_request_seconds_count{request=\"Fetch\"}", 4.0);
        near("coreline_request_stage_seconds_total{request=\"Fetch\",stage=\"read\"}", 0.016);
        near("coreline_request_recent_seconds{request=\"Fetch\",stage=\"wait\",quantile=\"0.5\"}", 0.02);
        near("coreline_request_recent_seconds{request=\"Fetch\",stage=\"all\",quantile=\"1\"}", 0.024);
        for request in ["Fetch", "FetchConsumer"] {
            let of = |time, rest| format!("kafka_network_requestmetrics_{time}ms{rest}{{request=\"{request}\"");
            near(&format!("{}}}", of("totaltime", "_count")), 4.0);
            near(&format!("{}}}", of("totaltime", "_sum")), 56.0);
            near(&format!("{},quantile=\"0.99\"}}", of("localtime", "")), 4.0);
            near(&format!("{},quantile=\"0.75\"}}", of("remotetime", "")), 20.0);
            let median = format!("{},quantile=\"0.50\"}}", of("remotetime", ""));
            assert_eq!(value(&page, &median), 0.0, "half of the requests did not wait");
        }
        assert!(!page.contains("stage=\"local\""), "{page}");
    }

    #[test]
    fn times_for_kafka_dashboards_can_be_left_out() {
        let page = page_of_fetches(false);
        assert!(page.contains("coreline_request_seconds") && !page.contains("requestmetrics"), "{page}");
    }
}
