use super::collector::{BYTES_PER_SECOND, INSTANCE_BYTES, KEPT_BYTES_MAX, REQUEST_BYTES};
use super::otlp::{Point, append_labelled, attribute, read_points};
use super::protobuf::field;
use super::*;
use coreline_formats::error_code::ErrorCode as E;
use coreline_formats::log::compression::Compressor;
use coreline_formats::protocol::describe_client_metrics::DescribeClientMetricsRequest;
use kafka_protocol::messages::PushTelemetryRequest;
use proptest::prelude::*;
use std::io::Write;
use std::sync::Arc;

const MAX: usize = 100_000;
const ID: Uuid = Uuid::from_u128(7);

fn configs(all: &[[&str; 3]]) -> SubscriptionConfigs {
    let one = |(number, values): (usize, &[&str; 3])| {
        let keys = ["metrics", "interval.ms", "match"].map(str::to_owned);
        (number.to_string().into(), keys.into_iter().zip(values.map(str::to_owned)).collect())
    };
    Arc::new(all.iter().enumerate().map(one).collect())
}

fn collector(all: &[[&str; 3]]) -> Collector {
    let mut collector = Collector::new(MAX);
    collector.refresh(0, &configs(all));
    collector
}

fn user(principal: &str, client_id: &str) -> Sender {
    Sender::new(client_id, principal, ("java", "4.4"), ([10, 0, 0, 1], 5000).into())
}

fn app() -> Sender {
    user("User:a", "app")
}

/// Encodes a sum of one point, whose resource claims a client id.
fn sum(name: &str, value: f64) -> Vec<u8> {
    let point = [&[4 << 3 | 1][..], &value.to_le_bytes(), &field(7, &attribute("topic", "t"))].concat();
    let metric = [field(1, name.as_bytes()), field(7, &[field(1, &point), vec![2 << 3, 1]].concat())].concat();
    let resource = [field(1, &attribute("client_id", "claimed")), field(1, &attribute("group_id", "kept"))].concat();
    field(1, &[field(1, &resource), field(2, &field(2, &metric))].concat())
}

fn push(id: Uuid, subscription: i32, metrics: Vec<u8>) -> PushTelemetryRequest {
    PushTelemetryRequest::default()
        .with_client_instance_id(id)
        .with_subscription_id(subscription)
        .with_metrics(metrics.into())
}

fn subscribed(collector: &mut Collector, now_ms: i64, id: Uuid) -> i32 {
    collector.subscribe(now_ms, id, app()).expect("due").subscription_id
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_that_select_it() {
    let mut collector = collector(&[
        ["a,b", "2000", "client_id=app.*"],
        ["c", "1000", "client_id=app"],
        ["*", "5000", "client_id=app2"],
    ]);
    for (id, client, metrics, interval) in
        [(2, "app", &["a", "b", "c"][..], 1000), (3, "app2", &["*"], 2000), (4, "other", &[], 300_000)]
    {
        let response = collector.subscribe(0, Uuid::from_u128(id), user("User:a", client)).expect("new");
        assert_eq!(response.requested_metrics.iter().map(|name| name.as_str()).collect::<Vec<_>>(), metrics);
        assert_eq!(response.push_interval_ms, interval);
    }
}

#[test]
fn requests_are_accepted_once_per_interval_and_once_at_shutdown() {
    let mut collector = collector(&[["*", "1000", ""]]);
    let request = push(ID, subscribed(&mut collector, 0, ID), sum("m", 1.0));
    assert_eq!(collector.subscribe(999, ID, app()).err(), Some(E::ThrottlingQuotaExceeded));
    let last = request.clone().with_terminating(true);
    let (early, ended) = (Err(E::ThrottlingQuotaExceeded), Err(E::InvalidRequest));
    for (now, request, expected) in [
        (999, &request, Ok(())),
        (1998, &request, early),
        (1999, &request, Ok(())),
        (2000, &last, Ok(())),
        (9000, &request, ended),
    ] {
        assert_eq!(collector.push(now, request, app()), expected, "at {now}");
    }
    assert_eq!(collector.counts(), Counts { instances: 1, accepted: 3, throttled: 1, rejected: 1 });
}

#[test]
fn a_changed_subscription_reaches_the_client_at_its_next_push() {
    let mut collector = collector(&[["a", "1000", ""]]);
    let old = push(ID, subscribed(&mut collector, 0, ID), sum("a", 1.0));
    assert_eq!(self::collector(&[["a", "1000", ""]]).push(5, &old, app()), Ok(()), "the id is valid on another broker");
    collector.refresh(10, &configs(&[["b", "1000", ""]]));
    assert_eq!(collector.push(10, &old, app()), Err(E::UnknownSubscriptionId));
    let new = push(ID, subscribed(&mut collector, 11, ID), sum("b", 1.0));
    assert_eq!(collector.push(12, &new, app()), Ok(()));
}

#[test]
fn invalid_pushes_get_kafkas_errors_and_are_not_kept() {
    let zstd = |data: &[u8]| {
        let mut compressor = Compressor::new(Compression::Zstd, Vec::new()).expect("in memory");
        compressor.write_all(data).expect("in memory");
        compressor.finish().expect("in memory")
    };
    let large = sum(&"m".repeat(MAX), 1.0);
    for (compression, metrics, principal, expected) in [
        (4, zstd(&sum("m", 1.0)), "User:a", Ok(())),
        (0, sum("m", 1.0), "User:b", Err(E::InvalidRequest)),
        (5, sum("m", 1.0), "User:a", Err(E::UnsupportedCompressionType)),
        (4, zstd(&large), "User:a", Err(E::InvalidRecord)),
        (0, large, "User:a", Err(E::TelemetryTooLarge)),
        (1, sum("m", 1.0), "User:a", Err(E::InvalidRecord)),
        (0, b"text".to_vec(), "User:a", Err(E::InvalidRecord)),
    ] {
        let mut collector = collector(&[["*", "1000", ""]]);
        let request = push(ID, subscribed(&mut collector, 0, ID), metrics).with_compression_type(compression);
        assert_eq!(collector.push(1, &request, user(principal, "app")), expected);
        assert_eq!(
            collector.describe(2, &DescribeClientMetricsRequest::default()).matching,
            i64::from(expected.is_ok())
        );
    }
}

#[test]
fn new_ids_evade_neither_the_rate_nor_the_memory_limit() {
    let all = configs(&[["*", "300000", ""]]);
    let mut collector = Collector::new(MAX);
    collector.refresh(0, &all);
    let admitted = (2..10_000).filter(|id| collector.subscribe(0, Uuid::from_u128(*id), app()).is_ok()).count();
    assert_eq!(admitted as i64, BYTES_PER_SECOND / REQUEST_BYTES);
    let metrics = sum(&"m".repeat(MAX / 2), 1.0);
    for number in 1..1000 {
        let (now, id) = (100 * number, Uuid::from_u128(100_000 + number as u128));
        let request = push(id, subscribed(&mut collector, now, id), metrics.clone());
        assert_eq!(collector.push(now, &request, app()), Ok(()));
    }
    assert_eq!(collector.counts().instances as usize, KEPT_BYTES_MAX / (INSTANCE_BYTES + metrics.len()));
    let newest = DescribeClientMetricsRequest { instance: Uuid::from_u128(100_999), ..Default::default() };
    assert_eq!(collector.describe(100_000, &newest).clients[0].metrics, metrics);
    collector.refresh(100_000 + 3 * 300_000, &all);
    assert_eq!(collector.counts().instances, 0);
}

#[test]
fn the_labels_of_the_broker_replace_those_that_a_client_claims() {
    let mut out = Vec::new();
    append_labelled(&sum("m", 1.0), &app().labels(ID, 1), &mut out, MAX).expect("valid");
    let has = |key, value| out.windows(attribute(key, value).len()).any(|bytes| bytes == attribute(key, value));
    assert!(
        has("client_id", "app")
            && has("principal", "User:a")
            && has("group_id", "kept")
            && !has("client_id", "claimed")
    );
    let empty_resources = field(1, &[]).repeat(10_000);
    assert!(
        append_labelled(&empty_resources, &app().labels(ID, 1), &mut Vec::new(), MAX).is_err(),
        "labels multiply its size"
    );
}

proptest! {
    #[test]
    fn points_are_read_as_they_were_written(metrics in prop::collection::vec((".{0,200}", -1e9..1e9), 0..5)) {
        let data: Vec<u8> = metrics.iter().flat_map(|(name, value)| sum(name, *value)).collect();
        let mut read = Vec::new();
        read_points(&data, |point| read.push(point)).expect("valid");
        let expected = metrics.iter().map(|(name, value)| Point { name, labels: vec![("topic", "t")], value: *value, is_delta: true });
        prop_assert_eq!(read, expected.collect::<Vec<_>>());
    }

    #[test]
    fn corrupt_metrics_do_not_panic(changes: Vec<(prop::sample::Index, u8)>) {
        let mut data = sum("name", 1.0).repeat(2);
        for (at, byte) in changes.into_iter().take(3) {
            *at.get_mut(&mut data) = byte;
            otlp::fuzz(&data);
        }
    }
}
