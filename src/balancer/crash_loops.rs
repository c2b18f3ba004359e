//! Finds brokers that keep restarting. None of their absences is long enough for a repair, but together they are.
//!
//! Restarts belong to one series until the broker has served for [`STABLE_AFTER`] without interruption, or enters maintenance.
//! The broker is unstable if the series has lasted for the time of a repair, and has [`RESTARTS_MIN`] restarts more than twice
//! the mean of the other brokers in that time. So rolling restarts do not count, however many follow each other, and neither
//! does a fault that crashes most brokers: it would follow the replicas.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Mode;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a broker must serve to count as stable, unless the time of a repair is shorter.
const STABLE_AFTER: Duration = Duration::from_secs(300);
/// The fewest restarts of an unstable broker.
const RESTARTS_MIN: u64 = 3;

/// Restarts of one broker that have followed each other closely.
#[derive(Clone, Copy, Debug)]
struct Series {
    first: Duration,
    last: Duration,
    restarts: u64,
    /// The restarts of all brokers before the first one.
    earlier: u64,
}

#[derive(Clone, Copy, Debug)]
struct History {
    /// That of its last registration.
    epoch: i64,
    serving_since: Option<Duration>,
    series: Option<Series>,
}

/// What one broker has seen of the restarts of all. Times are those of its monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashLoops {
    brokers: BTreeMap<BrokerId, History>,
    /// The number of restarts of all brokers.
    restarts: u64,
}

impl History {
    fn is_stable(&self, repair_after: Duration, now: Duration) -> bool {
        self.serving_since.is_some_and(|since| now.saturating_sub(since) >= repair_after.min(STABLE_AFTER))
    }
}

impl CrashLoops {
    /// Takes note of the metadata, which the caller must pass whenever it changes. Returns the brokers whose
    /// [mode](Mode::Unstable) should change, each with whether it is unstable.
    pub(crate) fn observe(
        &mut self,
        image: &ClusterImage,
        repair_after: Duration,
        now: Duration,
    ) -> Vec<(BrokerId, bool)> {
        self.brokers.retain(|id, _| image.brokers.contains_key(id));
        for (id, broker) in &image.brokers {
            let known =
                self.brokers.entry(*id).or_insert(History { epoch: broker.epoch, serving_since: None, series: None });
            if known.is_stable(repair_after, now) {
                known.series = None;
            }
            if std::mem::replace(&mut known.epoch, broker.epoch) != broker.epoch {
                let series =
                    known.series.get_or_insert(Series { first: now, last: now, restarts: 0, earlier: self.restarts });
                (series.last, series.restarts, known.serving_since) = (now, series.restarts + 1, None);
                self.restarts += 1;
            }
            if image.balancing.is_in_maintenance(*id) {
                known.series = None;
            }
            known.serving_since = (!broker.fenced).then(|| known.serving_since.unwrap_or(now));
        }
        let is_loop = |series: Series| {
            let of_others = self.restarts - series.earlier - series.restarts;
            let others = (self.brokers.len() as u64 - 1).max(1);
            series.last.saturating_sub(series.first) >= repair_after
                && series.restarts >= RESTARTS_MIN + (2 * of_others).div_ceil(others)
        };
        let has_begun = |(id, known): &(&BrokerId, &History)| {
            image.balancing.mode(**id).is_none() && known.series.is_some_and(is_loop)
        };
        let has_ended = |id: &BrokerId| self.brokers.get(id).is_none_or(|known| known.is_stable(repair_after, now));
        let begun = self.brokers.iter().filter(has_begun).map(|(id, _)| (*id, true));
        begun.chain(unstable(image).filter(has_ended).map(|id| (id, false))).collect()
    }
}

/// Returns the brokers that the metadata records as unstable.
pub(crate) fn unstable(image: &ClusterImage) -> impl Iterator<Item = BrokerId> {
    image.balancing.modes.iter().filter(|(_, mode)| **mode == Mode::Unstable).map(|(id, _)| *id)
}
