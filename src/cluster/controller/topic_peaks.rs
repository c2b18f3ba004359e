//! The highest recent load of each topic on one broker, from which tools recommend its
//! [`coreline.max.cores`](super::topic_cores). Pure: loads and time are arguments.
//!
//! The load of a topic is its share of the CPU time of its cores, but at most 8 times the balancer's estimate.

use super::core_balancing::PartitionLoad;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Peaks are kept for one or two periods, so that they include the busiest hour of a day.
const PERIOD: Duration = Duration::from_secs(24 * 3600);
/// With fewer appends and reads per second, it does not matter how many cores a topic uses.
const REQUESTS_PER_SECOND_MIN: f64 = 100.0;
/// The estimated cost is raised to the CPU time of a core, which includes TLS and compression, but at most by this factor:
/// the core may also have work that belongs to no partition.
const CORRECTION_MAX: u64 = 8;

/// The loads of the topics in one interval, on all cores.
#[derive(Clone, Debug, Default)]
pub struct TopicLoads(BTreeMap<TopicId, (PartitionLoad, u64)>);

impl TopicLoads {
    /// Adds the topics of one core, which has used `cpu_nanos` in the interval; 0 if that is unknown.
    pub fn add_core(&mut self, topics: &[(TopicId, PartitionLoad)], cpu_nanos: u64) {
        let estimate = topics.iter().fold(0_u64, |sum, (_, load)| sum.saturating_add(load.cost())).max(1);
        let correction = cpu_nanos.clamp(estimate, estimate.saturating_mul(CORRECTION_MAX)) as f64 / estimate as f64;
        for (topic, load) in topics {
            let (sum, nanos) = self.0.entry(*topic).or_default();
            sum.add(*load);
            *nanos = nanos.saturating_add((load.cost() as f64 * correction) as u64);
        }
    }
}

/// See the [module](self). Loads are in cores: 0.5 is half of the time of one core.
#[derive(Clone, Debug, Default)]
pub struct TopicPeaks {
    /// The peaks of the period before and of this one, and the value of `age` when the topic became busy.
    peaks: BTreeMap<TopicId, ([f64; 2], Duration)>,
    /// The sum of all intervals.
    age: Duration,
    /// How much of these periods was measured.
    measured: [Duration; 2],
}

impl TopicPeaks {
    /// Records the loads of an interval. A topic that has not been written yet is left out: consumers that wait tell nothing
    /// about the load to come.
    pub fn note(&mut self, interval: Duration, loads: TopicLoads) {
        if self.measured[1] >= PERIOD {
            self.measured = [self.measured[1], Duration::ZERO];
            self.peaks.retain(|_, (peaks, _)| {
                *peaks = [peaks[1], 0.0];
                peaks[0] > 0.0
            });
        }
        let began = self.age;
        self.age += interval;
        self.measured[1] += interval;
        let seconds = interval.as_secs_f64().max(f64::EPSILON);
        for (topic, (load, nanos)) in loads.0 {
            let cores = nanos as f64 / 1e9 / seconds;
            let is_busy = load.bytes_in > 0 && load.requests as f64 / seconds >= REQUESTS_PER_SECOND_MIN;
            if is_busy || self.peaks.contains_key(&topic) {
                let ([_, peak], _) = self.peaks.entry(topic).or_insert(([0.0; 2], began));
                *peak = peak.max(cores);
            }
        }
    }

    /// Returns the topics with their highest load.
    pub fn all(&self) -> impl Iterator<Item = (TopicId, f64)> {
        self.peaks.iter().map(|(topic, (peaks, _))| (*topic, peaks[0].max(peaks[1])))
    }

    /// Returns the time that the peak of a topic covers. The time before it became busy does not count: it may not have existed,
    /// or have been on other brokers.
    pub fn measured(&self, topic: TopicId) -> Duration {
        let known = self.peaks.get(&topic).map_or(Duration::ZERO, |(_, since)| self.age.saturating_sub(*since));
        known.min(self.measured[0] + self.measured[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the loads of one topic that is on two cores alike.
    fn loads(requests: u64, bytes_in: u64, cpu_nanos: u64) -> TopicLoads {
        let (mut loads, load) = (TopicLoads::default(), PartitionLoad { bytes_in, bytes_out: 0, requests });
        (0..2).for_each(|_| loads.add_core(&[(TopicId::default(), load)], cpu_nanos));
        loads
    }

    fn percent(peaks: &TopicPeaks) -> Option<u64> {
        peaks.all().next().map(|(_, cores)| (cores * 100.0).round() as u64)
    }

    #[test]
    fn the_estimate_is_corrected_by_the_cpu_time_within_bounds() {
        // 1,000 requests cost 16 ms.
        for (requests, bytes_in, cpu_ms, expected) in [
            (1000, 4_000_000, 0, Some(4)),
            (1000, 4_000_000, 50, Some(10)),
            (1000, 4_000_000, 1000, Some(32)),
            (1000, 0, 50, None),
            (49, 4_000_000, 50, None),
        ] {
            let mut peaks = TopicPeaks::default();
            peaks.note(SECOND, loads(requests, bytes_in, cpu_ms * 1_000_000));
            assert_eq!(percent(&peaks), expected, "{requests} requests, {bytes_in} bytes, {cpu_ms} ms");
        }
    }

    #[test]
    fn the_time_before_a_topic_was_busy_is_not_part_of_its_measurement() {
        let mut peaks = TopicPeaks::default();
        peaks.note(3600 * SECOND, TopicLoads::default());
        peaks.note(SECOND, loads(1000, 4_000_000, 0));
        peaks.note(SECOND, TopicLoads::default());
        assert_eq!(peaks.measured(TopicId::default()), 2 * SECOND);
    }

    #[test]
    fn a_peak_is_kept_for_at_least_a_day() {
        let mut peaks = TopicPeaks::default();
        peaks.note(SECOND, loads(1000, 484_000_000, 0));
        peaks.note(PERIOD, TopicLoads::default());
        peaks.note(SECOND, loads(1000, 4_000_000, 0));
        peaks.note(PERIOD, TopicLoads::default());
        assert_eq!((percent(&peaks), peaks.measured(TopicId::default())), (Some(100), 2 * (PERIOD + SECOND)));
        peaks.note(PERIOD, TopicLoads::default());
        assert_eq!(percent(&peaks), Some(4));
        peaks.note(SECOND, TopicLoads::default());
        assert_eq!(percent(&peaks), None);
    }
}
