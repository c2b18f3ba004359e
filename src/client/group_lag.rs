//! How late groups are, as their coordinators have measured it, and that in words. Kafka does not tell.

use super::each_node::{NodeClient, on_each};
use super::groups::share::age_in_words;
use super::in_words::counted;
use super::{check_with_reason, error_reason};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::usage::{GROUPS, ITEMS_MAX, UsageRequest, UsageResponse, VERSION};
pub use coreline_formats::protocol::usage::{Lag, PartitionLag, Trend};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The lags of groups in their topics, by group.
pub type GroupLags = BTreeMap<String, Vec<Lag>>;

/// Sends a request about the use of topics.
pub(crate) fn ask(node: &mut NodeClient, request: &UsageRequest) -> Result<UsageResponse, Error> {
    let response = node.ask(|admin| admin.client.call_version(request, VERSION))?;
    check_with_reason(response.error_code, None).map(|()| response)
}

/// Asks brokers for the lags of their groups in some topics, or in all. Also returns why groups may be missing.
pub fn of_all_groups(brokers: &mut [NodeClient], topics: &[String]) -> (GroupLags, BTreeSet<String>) {
    let named = if topics.len() <= ITEMS_MAX { topics.to_vec() } else { Vec::new() };
    let pages = |node: &mut NodeClient| {
        let mut request = UsageRequest { operation: GROUPS, topics: named.clone(), ..UsageRequest::default() };
        let (mut lags, mut failure) = (Vec::<Lag>::new(), None);
        loop {
            let response = node.ask(|admin| admin.client.call_version(&request, VERSION))?;
            // The other groups come with the error of one coordinator.
            failure = failure.or((response.error_code != 0).then(|| error_reason(response.error_code, None)));
            (request.core, request.group) = (response.next_core, response.lags.last().map(|lag| lag.group.clone()));
            lags.extend(response.lags);
            if request.core < 0 || request.group.is_none() {
                return Ok((lags, failure));
            }
        }
    };
    let (mut found, mut failures) = (GroupLags::new(), BTreeSet::new());
    let wanted: BTreeSet<&String> = topics.iter().gather();
    for lags in on_each(brokers, pages) {
        let (lags, failure) = lags.unwrap_or_else(|why| (Vec::new(), Some(why.into_message())));
        failures.extend(failure);
        for lag in lags.into_iter().filter(|lag| wanted.is_empty() || wanted.contains(&lag.topic)) {
            let of_group = found.entry(lag.group.clone()).or_default();
            // For a moment after its coordinator has moved, a group is reported twice.
            if let Err(place) = of_group.binary_search_by(|known| known.topic.cmp(&lag.topic)) {
                of_group.insert(place, lag);
            }
        }
    }
    (found, failures)
}

/// Sums up the lags of a group in its topics: the age and the trend are the worst ones.
pub fn total(lags: &[Lag]) -> Lag {
    let behind = || lags.iter().filter(|lag| lag.records > 0 || lag.unmeasured > 0);
    let trend = lags.iter().map(Lag::trend).max().unwrap_or(Trend::CaughtUp);
    Lag {
        records: lags.iter().fold(0, |sum, lag| lag.records.saturating_add(sum)),
        age_ms: behind().map(|lag| lag.age_ms).max().unwrap_or(0),
        unmeasured: lags.iter().fold(0, |sum, lag| lag.unmeasured.saturating_add(sum)),
        uncommitted: lags.iter().fold(0, |sum, lag| lag.uncommitted.saturating_add(sum)),
        trend: trend as i8,
        catch_up_ms: lags.iter().map(|lag| lag.catch_up_ms).max().filter(|_| trend == Trend::Gaining).unwrap_or(-1),
        retention_used: lags.iter().map(|lag| lag.retention_used).fold(0.0, f64::max),
        expires_in_ms: lags.iter().map(|lag| lag.expires_in_ms).filter(|ms| *ms >= 0).min().unwrap_or(-1),
        expired: lags.iter().fold(0, |sum, lag| lag.expired.saturating_add(sum)),
        ..Lag::default()
    }
}

/// Returns an age in words; `None` if it is unknown.
pub fn known_age(age_ms: i64) -> Option<String> {
    (age_ms >= 0).then(|| age_in_words(age_ms))
}

/// Returns a time in seconds for JSON; `None` if it is unknown.
pub fn seconds(ms: i64) -> Option<f64> {
    (ms >= 0).then_some(ms as f64 / 1000.0)
}

fn trend_name(trend: Trend) -> &'static str {
    match trend {
        Trend::CaughtUp => "caught up",
        Trend::Gaining => "gaining",
        Trend::Steady => "steady",
        Trend::Unknown => "unknown",
        Trend::Losing => "losing",
        Trend::Stalled => "stalled",
    }
}

/// Says whether a group gains or loses; `None` if that is not known yet.
pub fn trend_in_words(lag: &Lag) -> Option<String> {
    match lag.trend() {
        Trend::Unknown => None,
        Trend::Gaining => Some(format!("gaining: catches up in {}", age_in_words(lag.catch_up_ms.max(0)))),
        trend => Some(trend_name(trend).to_owned()),
    }
}

/// Says what is known of a lag besides its number of records: `3 min late, stalled`.
pub fn in_words(lag: &Lag) -> String {
    let age = known_age(lag.age_ms).map_or_else(|| "late by an unknown time".to_owned(), |age| format!("{age} late"));
    let uncommitted = format!("{} without a commit", counted(lag.uncommitted, "partition"));
    let parts = [
        (lag.records > 0).then_some(age),
        trend_in_words(lag),
        (lag.uncommitted > 0).then_some(uncommitted),
        (lag.unmeasured > 0).then(|| format!("{} not measured", counted(lag.unmeasured, "partition"))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Returns the figures of a lag as a JSON object.
pub fn to_json(lag: &Lag) -> Value {
    json!({
        "lag": lag.records, "lag_seconds": seconds(lag.age_ms), "trend": trend_name(lag.trend()),
        "catch_up_seconds": seconds(lag.catch_up_ms), "retention_used": lag.retention_used,
        "expires_in_seconds": seconds(lag.expires_in_ms), "expired_records": lag.expired,
        "uncommitted_partitions": lag.uncommitted, "unmeasured_partitions": lag.unmeasured,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_as_late_as_its_worst_topic() {
        let lag = |records, age_ms, trend: Trend| Lag {
            records,
            age_ms,
            trend: trend as i8,
            catch_up_ms: 60_000,
            ..Lag::default()
        };
        let silent = Lag { unmeasured: 2, ..lag(0, -1, Trend::Unknown) };
        let table = [
            (vec![lag(0, 0, Trend::CaughtUp)], "caught up"),
            (vec![lag(0, 0, Trend::CaughtUp), lag(5, 9000, Trend::Gaining)], "9 s late, gaining: catches up in 60 s"),
            (vec![lag(1, 600_000, Trend::Stalled), lag(5, 9000, Trend::Gaining)], "10 min late, stalled"),
            (vec![lag(0, 0, Trend::CaughtUp), lag(5, -1, Trend::Unknown)], "late by an unknown time"),
            (vec![lag(0, 0, Trend::CaughtUp), silent], "2 partitions not measured"),
        ];
        for (lags, expected) in table {
            assert_eq!(in_words(&total(&lags)), expected);
        }
    }
}
