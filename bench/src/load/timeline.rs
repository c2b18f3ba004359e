//! Samples of the cores' usage, and of the broker's CPU and memory, several times per second while a load runs.

use super::broker_process;
use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// One sample.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Moment {
    /// Seconds since the load began.
    pub at_seconds: f64,
    /// Usage of each core since the previous sample, in percent, by all processes and the kernel.
    pub cores: Vec<u8>,
    /// CPU usage of the broker since the previous sample, in percent of a core.
    pub broker_cpu_percent: Option<f64>,
    /// Resident memory of the broker, in bytes.
    pub broker_rss_bytes: Option<u64>,
}

const INTERVAL: Duration = Duration::from_millis(250);
/// At this number of samples, each pair of neighbours is merged, and the interval doubles.
const MOMENTS_MAX: usize = 240;

/// A thread that takes samples until it is stopped.
pub(super) struct Recorder {
    stop: Sender<()>,
    thread: JoinHandle<Vec<Moment>>,
}

impl Recorder {
    pub(super) fn start(broker: Option<u32>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let begin = Instant::now();
            let (mut moments, mut interval) = (Vec::new(), INTERVAL);
            let mut earlier = Snapshot::now(broker);
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let snapshot = Snapshot::now(broker);
                moments.push(snapshot.since(&earlier, begin));
                earlier = snapshot;
                if moments.len() >= MOMENTS_MAX {
                    halve(&mut moments);
                    interval *= 2;
                }
            }
            moments
        });
        Self { stop, thread }
    }

    pub(super) fn stop(self) -> Vec<Moment> {
        let _ = self.stop.send(());
        self.thread.join().unwrap_or_default()
    }
}

/// Merges each two neighbouring samples.
fn halve(moments: &mut Vec<Moment>) {
    let pairs = std::mem::take(moments);
    moments.extend(pairs.as_chunks::<2>().0.iter().map(|pair| {
        let mean = |a: Option<f64>, b: Option<f64>| a.zip(b).map(|(a, b)| f64::midpoint(a, b));
        Moment {
            cores: pair[0].cores.iter().zip(&pair[1].cores).map(|(a, b)| u8::midpoint(*a, *b)).collect(),
            broker_cpu_percent: mean(pair[0].broker_cpu_percent, pair[1].broker_cpu_percent),
            ..pair[1].clone()
        }
    }));
}

struct Snapshot {
    at: Instant,
    /// Busy ticks and all ticks of each core.
    cores: Vec<(u64, u64)>,
    broker: Option<broker_process::Sample>,
}

impl Snapshot {
    fn now(broker: Option<u32>) -> Self {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        Self { at: Instant::now(), cores: cores(&stat), broker: broker.and_then(broker_process::sample) }
    }

    fn since(&self, earlier: &Self, begin: Instant) -> Moment {
        let busy = |((busy, all), (busy_before, all_before)): (&(u64, u64), &(u64, u64))| {
            let all = all.saturating_sub(*all_before).max(1);
            (100 * busy.saturating_sub(*busy_before) / all).min(100) as u8
        };
        let seconds = self.at.duration_since(earlier.at).as_secs_f64().max(1e-6);
        let broker = self.broker.zip(earlier.broker);
        Moment {
            at_seconds: self.at.duration_since(begin).as_secs_f64(),
            cores: self.cores.iter().zip(&earlier.cores).map(busy).collect(),
            broker_cpu_percent: broker.map(|(now, then)| 100.0 * (now.cpu_seconds - then.cpu_seconds) / seconds),
            broker_rss_bytes: self.broker.map(|sample| sample.rss_bytes),
        }
    }
}

/// Returns the busy ticks and all ticks of each core. The columns of `/proc/stat` are user, nice, system, idle, iowait,
/// irq, softirq and steal; the guest columns after them are already part of user.
fn cores(stat: &str) -> Vec<(u64, u64)> {
    let lines = stat.lines().filter(|l| l.starts_with("cpu") && !l.starts_with("cpu "));
    lines
        .map(|line| {
            let ticks: Vec<u64> = line.split_whitespace().skip(1).take(8).filter_map(|t| t.parse().ok()).collect();
            let all: u64 = ticks.iter().sum();
            (all - ticks.iter().skip(3).take(2).sum::<u64>(), all)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_is_all_but_idle_and_waiting() {
        let stat = "cpu  9 9 9 9 9 9 9 9 9 9\ncpu0 10 1 5 80 4 0 0 0 0 0\ncpu1 1 0 1 8 0 1 1 0 0 0\nintr 5\n";
        assert_eq!(cores(stat), [(16, 100), (4, 12)]);
        assert_eq!(cores("cpu0 x\n"), [(0, 0)]);
    }

    #[test]
    fn thinning_keeps_the_mean_and_the_end() {
        let moment = |at, core, cpu| Moment {
            at_seconds: at,
            cores: vec![core],
            broker_cpu_percent: Some(cpu),
            broker_rss_bytes: Some(at as u64),
        };
        let mut moments = vec![moment(1.0, 10, 50.0), moment(2.0, 30, 70.0)];
        halve(&mut moments);
        assert_eq!(moments, [moment(2.0, 20, 60.0)]);
    }
}
