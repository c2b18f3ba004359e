//! The client instances that report to one broker, with Kafka's rules for their requests.
//!
//! An instance may ask for its subscription once per interval, and push once per interval. Instances choose their own ids, so
//! the broker as a whole also has a limit on its work, and on the instances and bytes that it keeps.

use super::{PUSH_BYTES_MAX, Sender, codec, decompressed, otlp};
use bytes::Bytes;
use coreline_config::client_metrics::{INTERVAL_DEFAULT_MS, Subscription};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::describe_client_metrics::{
    DescribeClientMetricsRequest, DescribeClientMetricsResponse, LISTED_MAX, PushingClient,
};
use kafka_protocol::messages::{GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The most bytes that are kept. The instances that would expire first make way for newer ones.
pub(super) const KEPT_BYTES_MAX: usize = 16 << 20;
/// What an instance counts as, besides its metrics.
pub(super) const INSTANCE_BYTES: usize = 2 << 10;
/// The decompressed bytes that are accepted per second, and in a burst.
pub(super) const BYTES_PER_SECOND: i64 = 8 << 20;
/// What a request counts as, besides its metrics.
pub(super) const REQUEST_BYTES: i64 = 4 << 10;
/// An instance is forgotten after 3 intervals without a request, but not sooner than this.
const KEPT_MS_MIN: i64 = 60_000;
/// The accepted compression types, best first: zstd, lz4, gzip and snappy.
const CODECS: [i8; 4] = [4, 3, 1, 2];

/// The settings of all subscriptions, by name.
pub type SubscriptionConfigs = Arc<BTreeMap<Arc<str>, BTreeMap<String, String>>>;

/// What the subscriptions that select a client ask of it together.
#[derive(Debug)]
struct Wanted<'a> {
    metrics: BTreeSet<&'a str>,
    interval_ms: i32,
    /// Depends only on the other fields and the instance, so that it is valid on every broker and after a restart.
    id: i32,
}

#[derive(Debug)]
struct Instance {
    sender: Sender,
    subscription_id: i32,
    interval_ms: i32,
    expires_ms: i64,
    asked_ms: Option<i64>,
    pushed_ms: Option<i64>,
    /// True if it may push before the interval has passed: it has just received its subscription.
    may_push: bool,
    /// True if it may ask before the interval has passed: an error has told it to.
    may_ask: bool,
    is_terminated: bool,
    /// The last accepted push, with its time and compression type.
    last: Option<(i64, i8, Bytes)>,
}

impl Instance {
    fn bytes(&self) -> usize {
        INSTANCE_BYTES + self.last.as_ref().map_or(0, |(.., metrics)| metrics.len())
    }

    fn is_due(&self, since_ms: Option<i64>, now_ms: i64) -> bool {
        since_ms.is_none_or(|since| now_ms - since >= i64::from(self.interval_ms))
    }
}

/// The counters of a [`Collector`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The known instances.
    pub instances: u64,
    /// The accepted pushes.
    pub accepted: u64,
    /// The pushes that came too early, or exceeded the broker's rate.
    pub throttled: u64,
    /// The pushes with any other error.
    pub rejected: u64,
}

/// See the comment at the top of this file. Times are monotonic milliseconds.
///
/// Invariant: `expiry` has one entry for each instance, and `kept_bytes` is the sum of their bytes.
#[derive(Debug)]
pub struct Collector {
    push_bytes_max: usize,
    configs: SubscriptionConfigs,
    subscriptions: Vec<Subscription>,
    instances: BTreeMap<Uuid, Instance>,
    expiry: BTreeSet<(i64, Uuid)>,
    kept_bytes: usize,
    /// The bytes of work that the rate still allows, as of the given time. A request may overdraw them.
    budget: (i64, i64),
    counts: Counts,
}

impl Collector {
    /// Creates a collector without subscriptions, for this `telemetry.max.bytes`.
    pub fn new(push_bytes_max: usize) -> Self {
        Self {
            push_bytes_max: push_bytes_max.min(PUSH_BYTES_MAX),
            configs: Arc::default(),
            subscriptions: Vec::new(),
            instances: BTreeMap::new(),
            expiry: BTreeSet::new(),
            kept_bytes: 0,
            budget: (BYTES_PER_SECOND, 0),
            counts: Counts::default(),
        }
    }

    /// Applies the cluster's subscriptions, and forgets expired instances. Call this before each request.
    pub fn refresh(&mut self, now_ms: i64, configs: &SubscriptionConfigs) {
        if !Arc::ptr_eq(&self.configs, configs) {
            self.subscriptions = configs.values().filter_map(Subscription::parse).collect();
            self.configs = Arc::clone(configs);
        }
        while let Some(&(_, id)) = self.expiry.first().filter(|(at, _)| *at <= now_ms) {
            self.remove(id);
        }
    }

    /// Returns the counters.
    pub fn counts(&self) -> Counts {
        Counts { instances: self.instances.len() as u64, ..self.counts }
    }

    /// Handles GetTelemetrySubscriptions. The caller replaces the nil id of a new instance with a random one.
    ///
    /// # Errors
    /// Kafka's error codes.
    pub fn subscribe(
        &mut self,
        now_ms: i64,
        id: Uuid,
        sender: Sender,
    ) -> Result<GetTelemetrySubscriptionsResponse, ErrorCode> {
        self.with_instance(now_ms, id, sender, |collector, instance| {
            if !instance.may_ask && !instance.is_due(instance.asked_ms.max(instance.pushed_ms), now_ms) {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            (instance.asked_ms, instance.may_ask, instance.may_push) = (Some(now_ms), false, true);
            let wanted = collector.wanted(id, &instance.sender);
            Ok(GetTelemetrySubscriptionsResponse::default()
                .with_client_instance_id(id)
                .with_subscription_id(wanted.id)
                .with_accepted_compression_types(CODECS.into())
                .with_push_interval_ms(wanted.interval_ms)
                .with_telemetry_max_bytes(collector.push_bytes_max as i32)
                .with_delta_temporality(true)
                .with_requested_metrics(wanted.metrics.into_iter().map(text).collect()))
        })
    }

    /// Handles PushTelemetry. Keeps `request.metrics`, which must not share its memory.
    ///
    /// # Errors
    /// Kafka's error codes.
    pub fn push(&mut self, now_ms: i64, request: &PushTelemetryRequest, sender: Sender) -> Result<(), ErrorCode> {
        let result = self.with_instance(now_ms, request.client_instance_id, sender, |collector, instance| {
            if instance.is_terminated {
                return Err(ErrorCode::InvalidRequest);
            }
            instance.is_terminated = request.terminating;
            if !instance.may_push && !request.terminating && !instance.is_due(instance.pushed_ms, now_ms) {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            (instance.pushed_ms, instance.may_push) = (Some(now_ms), false);
            let checked = collector.check(request, instance.subscription_id);
            instance.may_ask =
                matches!(checked, Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType));
            checked.map(|()| instance.last = Some((now_ms, request.compression_type, request.metrics.clone())))
        });
        *match result {
            Ok(()) => &mut self.counts.accepted,
            Err(ErrorCode::ThrottlingQuotaExceeded) => &mut self.counts.throttled,
            Err(_) => &mut self.counts.rejected,
        } += 1;
        result
    }

    /// Handles DescribeClientMetrics.
    pub fn describe(&self, now_ms: i64, request: &DescribeClientMetricsRequest) -> DescribeClientMetricsResponse {
        let mut response =
            DescribeClientMetricsResponse { subscriptions: self.configs.len() as i32, ..Default::default() };
        let is_named = !request.instance.is_nil();
        let range = request.instance..=if is_named { request.instance } else { Uuid::max() };
        for (id, Instance { sender, last, interval_ms, is_terminated, .. }) in self.instances.range(range) {
            let Some((pushed_ms, compression, metrics)) = last else { continue };
            let host = sender.address.ip().to_string();
            if ![&sender.client_id, &sender.principal, &sender.software_name, &host]
                .iter()
                .any(|text| text.contains(&request.filter))
            {
                continue;
            }
            response.matching += 1;
            if response.clients.len() < LISTED_MAX {
                response.clients.push(PushingClient {
                    instance: *id,
                    client_id: sender.client_id.clone(),
                    principal: sender.principal.clone(),
                    host,
                    software: format!("{} {}", sender.software_name, sender.software_version),
                    interval_ms: *interval_ms,
                    age_ms: now_ms - pushed_ms,
                    is_terminated: *is_terminated,
                    compression: *compression,
                    metrics: if is_named { metrics.clone() } else { Bytes::new() },
                });
            }
        }
        response
    }

    fn check(&mut self, request: &PushTelemetryRequest, subscription_id: i32) -> Result<(), ErrorCode> {
        if request.subscription_id != subscription_id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        codec(request.compression_type).ok_or(ErrorCode::UnsupportedCompressionType)?;
        if request.metrics.len() > self.push_bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        let data = decompressed(request.compression_type, &request.metrics, self.push_bytes_max);
        self.budget.0 -= data.as_ref().map_or(self.push_bytes_max, Vec::len).max(request.metrics.len()) as i64;
        otlp::read_points(&data.ok_or(ErrorCode::InvalidRecord)?, drop).map_err(|_| ErrorCode::InvalidRecord)
    }

    fn wanted(&self, id: Uuid, sender: &Sender) -> Wanted<'_> {
        let values = sender.selected_by(id);
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), INTERVAL_DEFAULT_MS);
        for subscription in self.subscriptions.iter().filter(|subscription| subscription.matches(&values)) {
            metrics.extend(subscription.metrics.iter().map(String::as_str));
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if metrics.contains("*") {
            metrics = BTreeSet::from(["*"]);
        }
        let id = crc32c::crc32c(format!("{id} {interval_ms} {metrics:?}").as_bytes()).cast_signed();
        Wanted { metrics, interval_ms, id }
    }

    /// Runs a request of an instance, if the broker's rate allows it.
    fn with_instance<T>(
        &mut self,
        now_ms: i64,
        id: Uuid,
        sender: Sender,
        request: impl FnOnce(&mut Self, &mut Instance) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let (left, since_ms) = self.budget;
        let left = (left + (now_ms - since_ms).clamp(0, 60_000) * BYTES_PER_SECOND / 1000).min(BYTES_PER_SECOND);
        if left <= 0 {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.budget = (left - REQUEST_BYTES, now_ms);
        // Kafka reserves the ids 0 and 1. Another user must not replace the metrics of an instance.
        if id.as_u128() < 2 || self.instances.get(&id).is_some_and(|known| known.sender.principal != sender.principal) {
            return Err(ErrorCode::InvalidRequest);
        }
        let Wanted { id: subscription_id, interval_ms, .. } = self.wanted(id, &sender);
        let expires_ms = now_ms + KEPT_MS_MIN.max(3 * i64::from(interval_ms));
        let mut instance = match self.remove(id) {
            Some(known) if known.subscription_id == subscription_id => Instance { sender, expires_ms, ..known },
            // A changed subscription begins a new interval.
            known => Instance {
                sender,
                subscription_id,
                interval_ms,
                expires_ms,
                asked_ms: None,
                pushed_ms: None,
                may_push: false,
                may_ask: false,
                is_terminated: false,
                last: known.and_then(|known| known.last),
            },
        };
        let result = request(self, &mut instance);
        while let Some(&(_, first)) =
            self.expiry.first().filter(|_| self.kept_bytes + instance.bytes() > KEPT_BYTES_MAX)
        {
            self.remove(first);
        }
        self.kept_bytes += instance.bytes();
        self.expiry.insert((expires_ms, id));
        self.instances.insert(id, instance);
        result
    }

    fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let instance = self.instances.remove(&id)?;
        assert!(self.expiry.remove(&(instance.expires_ms, id)), "each instance has an expiry");
        self.kept_bytes -= instance.bytes();
        Some(instance)
    }
}
