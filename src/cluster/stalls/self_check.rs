//! A node checks its cores and its disk several times a second, and reports what it finds to the active controller.
//!
//! When a process or a virtual machine resumes after a pause, everything looks overdue for a moment. So a finding counts
//! only as far as successive checks have seen it.

use super::Thresholds;
use super::recurring_delays::RecurringDelays;
use super::slowest::Slowest;
use super::write_times::WriteSample;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// A disk is slow after this many slow writes within [`EPISODES_WITHIN`]. One may be an accident.
const EPISODES: usize = 3;
const EPISODES_WITHIN: Duration = Duration::from_secs(10);

/// A core of a leader, by its broker and its number.
pub type LeaderCore = (BrokerId, u16);

/// What one core has measured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreSample {
    /// Its writes, if the node has one disk.
    pub writes: WriteSample,
    /// Its writes, if the node has several disks. Other nodes are compared with them, but they are no symptom of the whole node.
    pub writes_to_several: WriteSample,
    /// The leaders that do not respond to its fetches.
    pub silent_leaders: Vec<LeaderCore>,
}

/// What is wrong with a node, by its own account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Symptom {
    /// Several writes were slow, or one is very slow.
    SlowDisk,
    /// A write hangs.
    HungDisk,
    /// The core with this number does not respond.
    StoppedCore(u16),
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What is wrong with this node.
    pub symptom: Option<Symptom>,
    /// Its slowest write of the last seconds, finished or not; zero if that is too fast to matter in any comparison.
    pub slowest_write: Duration,
    /// The longest delay of a write, a core or the process that it has had twice in the last minute.
    #[serde(default)]
    pub recurring_delay: Duration,
    /// The leaders that do not respond to it.
    pub silent_leaders: BTreeSet<LeaderCore>,
}

/// For how long a core has not responded.
#[derive(Clone, Copy, Debug, Default)]
struct Silence {
    /// The number of checks in a row to which it has not responded.
    missed: u32,
    /// How many of them it had missed when its processor time last grew.
    ran_until: Option<u32>,
    /// Its processor time at the last of them.
    cpu_time: Option<Duration>,
}

impl Silence {
    /// The number of missed checks since it has last run.
    fn stood(&self) -> u32 {
        self.missed - self.ran_until.unwrap_or(0)
    }
}

/// See the [module](self). Times are those of the node's monotonic clock.
#[derive(Clone, Debug)]
pub struct SelfCheck {
    thresholds: Thresholds,
    /// For each core.
    silences: Vec<Silence>,
    /// The age of the oldest unfinished write, as far as checks have seen it.
    unfinished: Duration,
    slowest: Slowest,
    delays: RecurringDelays,
    /// The time of the last check at which the shards were running.
    checked: Option<Duration>,
    /// When the last slow writes finished.
    episodes: VecDeque<Duration>,
    /// The leaders that were silent at the last check.
    silent: BTreeSet<LeaderCore>,
}

impl SelfCheck {
    /// Creates the state before the first check.
    pub fn new(thresholds: Thresholds) -> Self {
        let (silences, episodes, silent) = (Vec::new(), VecDeque::new(), BTreeSet::new());
        let (unfinished, slowest, delays) = Default::default();
        Self { thresholds, silences, unfinished, slowest, delays, checked: None, episodes, silent }
    }

    /// Evaluates one check: the writes of the metadata log, and the sample of each core, or `None` if it has not responded.
    pub fn check(&mut self, metadata: WriteSample, cores: &[Option<CoreSample>], now: Duration) -> Report {
        self.silences.resize(cores.len(), Silence::default());
        let writes = cores.iter().flatten().map(|core| core.writes).fold(metadata, WriteSample::max);
        let all_writes = cores.iter().flatten().map(|core| core.writes_to_several).fold(writes, WriteSample::max);
        self.slowest.record(all_writes.slowest(), now);
        self.note_delays(all_writes.finished, cores, now);
        for (silence, sample) in self.silences.iter_mut().zip(cores) {
            let missed = silence.missed.saturating_add(1);
            *silence = if sample.is_some() { Silence::default() } else { Silence { missed, ..*silence } };
        }
        self.note_writes(writes, now);
        let silent = cores.iter().flatten().flat_map(|core| &core.silent_leaders).copied().gather();
        let silent_before = std::mem::replace(&mut self.silent, silent);
        let slowest = self.slowest.get(now);
        Report {
            symptom: self.symptom(),
            slowest_write: if slowest < self.thresholds.slow() / 4 { Duration::ZERO } else { slowest },
            recurring_delay: self.delays.get(),
            silent_leaders: &silent_before & &self.silent,
        }
    }

    /// Notes the longest delay that has ended: that of a write, of this check, or of a core that responds again.
    fn note_delays(&mut self, write: Duration, cores: &[Option<CoreSample>], now: Duration) {
        // Startup is slow on all nodes, and says nothing about the time after it.
        let Some(last) = std::mem::replace(&mut self.checked, (!cores.is_empty()).then_some(now)) else { return };
        let late = now.saturating_sub(last + self.thresholds.check_interval());
        let responding = self.silences.iter().zip(cores).filter(|(_, sample)| sample.is_some());
        let missed = responding.map(|(silence, _)| silence.missed).max().unwrap_or(0);
        self.delays.record(write.max(late).max(self.lasted(missed)), self.thresholds, now);
    }

    fn note_writes(&mut self, writes: WriteSample, now: Duration) {
        self.unfinished = writes.unfinished.min(self.unfinished + self.thresholds.check_interval() * 2);
        self.episodes.retain(|at| now.saturating_sub(*at) < EPISODES_WITHIN);
        // One stall of the disk may end on two cores in two successive checks.
        let is_separate = self.episodes.back().is_none_or(|last| now.saturating_sub(*last) > self.thresholds.slow());
        if writes.finished >= self.thresholds.slow() && is_separate {
            self.episodes.push_back(now);
        }
    }

    fn symptom(&self) -> Option<Symptom> {
        if let Some(core) = self.silent_core(self.thresholds.stopped()) {
            Some(Symptom::StoppedCore(core))
        } else if self.unfinished >= self.thresholds.hung() {
            Some(Symptom::HungDisk)
        } else if self.unfinished >= self.thresholds.very_slow() || self.episodes.len() >= EPISODES {
            Some(Symptom::SlowDisk)
        } else {
            None
        }
    }

    /// Returns a core that has not responded for this long.
    pub(crate) fn silent_core(&self, time: Duration) -> Option<u16> {
        self.find_core(|silence| self.lasted(silence.missed) >= time)
    }

    fn lasted(&self, checks: u32) -> Duration {
        self.thresholds.check_interval() * checks
    }

    fn find_core(&self, is_wanted: impl Fn(&Silence) -> bool) -> Option<u16> {
        (0..).zip(&self.silences).find(|(_, silence)| is_wanted(silence)).map(|(core, _)| core)
    }

    /// Takes the processor time of a core that has missed the last check.
    pub fn note_cpu_time(&mut self, core: u16, cpu_time: Duration) {
        let silence = &mut self.silences[usize::from(core)];
        if silence.cpu_time.replace(cpu_time).is_some_and(|before| before < cpu_time) {
            silence.ran_until = Some(silence.missed);
        }
    }

    /// Returns true if a core does not respond although it runs.
    pub fn is_busy(&self, core: u16) -> bool {
        let silence = &self.silences[usize::from(core)];
        silence.ran_until.is_some() && self.lasted(silence.stood()) < self.thresholds.stopped()
    }

    /// Returns a core because of which the node must exit, and for how long it has not responded.
    pub fn dead_core(&self) -> Option<(u16, Duration)> {
        let core = self.find_core(|silence| {
            self.lasted(silence.stood()) >= self.thresholds.dead()
                || self.lasted(silence.missed) >= self.thresholds.endless()
        })?;
        Some((core, self.lasted(self.silences[usize::from(core)].missed)))
    }

    /// Returns true while a slow write is in progress.
    pub fn is_waiting_for_disk(&self) -> bool {
        self.unfinished >= self.thresholds.slow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::{DEFAULT, ms};

    /// Checks every 200 ms for 6 s. Returns when each symptom began or ended.
    fn changes(cores_at: impl Fn(u64) -> Vec<Option<CoreSample>>) -> Vec<(u64, Option<Symptom>)> {
        let mut check = SelfCheck::new(DEFAULT);
        let mut at = |now| (now, check.check(WriteSample::default(), &cores_at(now), ms(now)).symptom);
        let mut seen: Vec<_> = (0..6000).step_by(200).map(&mut at).collect();
        seen.dedup_by_key(|(_, symptom)| *symptom);
        seen.into_iter().skip_while(|(_, symptom)| symptom.is_none()).collect()
    }

    fn writes(unfinished: u64, finished: u64) -> Option<CoreSample> {
        let writes = WriteSample { unfinished: ms(unfinished), finished: ms(finished) };
        Some(CoreSample { writes, ..CoreSample::default() })
    }

    #[test]
    fn a_hung_write_is_first_slow_and_then_hung() {
        let hung = |now| vec![writes(0, 1), if now < 3000 { writes(now, 0) } else { writes(0, 1) }];
        assert_eq!(changes(hung), [(800, Some(Symptom::SlowDisk)), (1400, Some(Symptom::HungDisk)), (3000, None)]);
    }

    #[test]
    fn the_third_slow_write_makes_a_slow_disk_however_many_cores_see_each() {
        let slow_at = |now, phase| writes(0, if now % 1000 == phase { 400 } else { 1 });
        assert_eq!(changes(|now| vec![slow_at(now, 400), slow_at(now, 600)]), [(2400, Some(Symptom::SlowDisk))]);
    }

    #[test]
    fn a_core_has_stopped_after_a_second_without_a_response() {
        let stopped = |now| vec![writes(0, 0), writes(0, 0).filter(|_| !(1000..3000).contains(&now))];
        assert_eq!(changes(stopped), [(1800, Some(Symptom::StoppedCore(1))), (3000, None)]);
    }

    #[test]
    fn a_core_is_dead_10_seconds_after_it_has_last_run_or_after_5_minutes() {
        for (runs_for, expected) in [(0, (false, 10_000)), (20_000, (true, 30_000)), (u64::MAX, (true, 300_000))] {
            let (mut check, mut was_busy) = (SelfCheck::new(DEFAULT), false);
            let dead = (200..).step_by(200).find_map(|now| {
                check.check(WriteSample::default(), &[writes(0, 0), None], ms(now));
                check.note_cpu_time(1, ms(now.min(runs_for)));
                was_busy |= check.is_busy(1);
                check.dead_core()
            });
            assert_eq!((was_busy, dead), (expected.0, Some((1, ms(expected.1)))));
            assert_eq!(check.is_busy(1), runs_for == u64::MAX);
        }
    }

    #[test]
    fn pauses_of_the_process_and_of_a_core_and_writes_to_one_of_several_disks_recur_without_a_symptom() {
        let writes_to_several = WriteSample { unfinished: ms(0), finished: ms(800) };
        let slow_disk = Some(CoreSample { writes_to_several, ..CoreSample::default() });
        // What the checks see for 800 ms of every 2 s; `None` if they do not take place.
        for meanwhile in [None, Some(None), Some(slow_disk)] {
            let (mut check, mut last) = (SelfCheck::new(DEFAULT), Report::default());
            for now in (0..8200).step_by(200) {
                let Some(core) = (if now % 2000 < 1200 { Some(writes(0, 1)) } else { meanwhile.clone() }) else {
                    continue;
                };
                last = check.check(WriteSample::default(), &[core], ms(now));
                assert_eq!(last.symptom, None, "{meanwhile:?}");
            }
            assert_eq!(last.recurring_delay, ms(800), "{meanwhile:?}");
        }
    }

    #[test]
    fn the_report_of_an_older_version_has_no_recurring_delay() {
        let older = r#"{"symptom":"SlowDisk","slowest_write":{"secs":1,"nanos":0},"silent_leaders":[]}"#;
        let expected = Report { symptom: Some(Symptom::SlowDisk), slowest_write: ms(1000), ..Report::default() };
        assert_eq!(serde_json::from_str::<Report>(older).expect("a report"), expected);
    }

    #[test]
    fn the_first_check_after_a_pause_of_the_process_accuses_no_node() {
        let mut check = SelfCheck::new(DEFAULT);
        let leader = (BrokerId(2), 0);
        let overdue = [writes(15_000, 0).map(|core| CoreSample { silent_leaders: vec![leader], ..core })];
        let first = check.check(WriteSample::default(), &overdue, ms(20_000));
        assert_eq!((first.symptom, first.silent_leaders), (None, BTreeSet::new()));
        let second = check.check(WriteSample::default(), &overdue, ms(20_200));
        assert_eq!((second.symptom, second.silent_leaders), (Some(Symptom::SlowDisk), [leader].into()));
    }
}
