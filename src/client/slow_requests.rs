//! Slow requests in words: what they were, and what they waited for. `coreline latency` and the console say the same.

use super::in_words::{counted, time};
use coreline_formats::protocol::Api;
use coreline_formats::protocol::describe_latency::{FlushRow, SlowRow};
use coreline_monitoring::latency::Stage;

/// Returns the name of an API.
pub fn api_name(api: i16) -> String {
    Api::find(api).map_or_else(|| format!("API {api}"), |api| api.key.name().to_owned())
}

/// Returns the stage with this number; `None` for the whole request, and for stages of later versions.
pub fn stage_of(number: i8) -> Option<Stage> {
    u8::try_from(number).ok().and_then(Stage::from_number)
}

/// Returns the name of a stage.
pub fn stage_name(number: i8) -> String {
    let other = || if number < 0 { "total".into() } else { format!("stage {number}") };
    stage_of(number).map_or_else(other, |stage| stage.name().to_owned())
}

/// Returns how long a request took, in nanoseconds.
pub fn total(slow: &SlowRow) -> i64 {
    slow.stages.iter().fold(0, |sum, (_, nanos)| sum.saturating_add(*nanos))
}

/// Returns how long a request took without intended waiting, in nanoseconds.
pub fn busy(slow: &SlowRow) -> i64 {
    let stages = slow.stages.iter().filter(|(stage, _)| stage_of(*stage) != Some(Stage::Wait));
    stages.fold(0, |sum, (_, nanos)| sum.saturating_add(*nanos))
}

/// Says which request it was.
pub fn title(slow: &SlowRow) -> String {
    let SlowRow { shard, api, version, correlation_id, client_id, peer, .. } = slow;
    format!("{} {version} of {client_id:?} at {peer}, correlation id {correlation_id}, shard {shard}", api_name(*api))
}

/// A stage in a waterfall chart. Each begins where the previous one ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bar {
    pub stage: i8,
    pub nanos: i64,
    /// Where it begins and ends, as parts of the whole request, from 0 to 1.
    pub span: (f64, f64),
}

/// Returns the stages of a request, in their order.
pub fn waterfall(slow: &SlowRow) -> Vec<Bar> {
    let (whole, mut from) = (total(slow).max(1) as f64, 0_i64);
    let bar = |(stage, nanos): &(i8, i64)| {
        let to = from.saturating_add(*nanos);
        let span = (from as f64 / whole, to as f64 / whole);
        from = to;
        Bar { stage: *stage, nanos: *nanos, span }
    };
    slow.stages.iter().map(bar).collect()
}

/// Says which flush a request waited for, and which task held its core meanwhile.
pub fn reasons(slow: &SlowRow) -> Vec<String> {
    let flush = slow.flush.as_ref().map(|FlushRow { shard, group, partitions, bytes, nanos }| {
        let what = if *group < 0 { "a write to its segment".into() } else { format!("group commit {group}") };
        let took = time(*nanos);
        let partitions = counted(partitions, "partition");
        format!("waited on {what}, shard {shard}: {bytes} bytes of {partitions}, written and synced in {took}")
    });
    let stall = slow.stall.as_ref();
    let stall = stall.map(|(task, nanos)| format!("meanwhile the task {task:?} blocked the core for {}", time(*nanos)));
    flush.into_iter().chain(stall).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intended_waiting_is_not_work() {
        let slow = SlowRow { stages: vec![(8, 3), (9, 1000), (11, 4)], ..SlowRow::default() };
        assert_eq!((total(&slow), busy(&slow)), (1007, 7));
        let odd = SlowRow { stages: vec![(99, i64::MAX), (-5, 1)], ..SlowRow::default() };
        assert_eq!((total(&odd), stage_name(99).as_str(), stage_name(-5).as_str()), (i64::MAX, "stage 99", "total"));
    }

    #[test]
    fn each_bar_begins_where_the_previous_one_ends() {
        let slow = SlowRow { stages: vec![(4, 1), (5, 3)], ..SlowRow::default() };
        let spans: Vec<_> = waterfall(&slow).iter().map(|bar| bar.span).collect();
        assert_eq!(spans, [(0.0, 0.25), (0.25, 1.0)]);
        assert!(waterfall(&SlowRow::default()).is_empty());
    }
}
