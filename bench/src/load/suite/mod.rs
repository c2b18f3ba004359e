//! `coreline bench suite`: runs a set of workloads against 1 or 2 clusters, and reports them side by side.
//!
//! | module | purpose |
//! | --- | --- |
//! | `spec` | a workload, and the standard set |
//! | `workload_file` | reads workloads of the OpenMessaging Benchmark |
//! | `target` | a cluster: its settings, and the topics of a run |
//! | `step` | one measurement at one rate, with threads for `writing` and `reading` |
//! | `report`, `page` | the results, and their HTML page |

mod page;
mod reading;
mod report;
mod spec;
mod step;
mod target;
mod workload_file;
mod writing;

pub use page::suite_page;
pub use report::{ClusterFacts, Report, StepResult, WorkloadResult};
pub use spec::{Pace, Spec, standard_workloads};
pub use target::Target;
pub use workload_file::{WORKLOAD_BYTES_MAX, parse_workload};

use super::LoadError;
use step::Step;

/// The shares of the highest throughput at which latency is measured, in percent.
const SWEEP: [u64; 4] = [10, 25, 50, 75];

/// What to run, and where.
#[derive(Clone, Debug)]
pub struct Suite {
    /// The clusters. They take turns, so that a change of the machine's speed affects both.
    pub targets: Vec<Target>,
    /// The workloads.
    pub workloads: Vec<Spec>,
    /// Seconds of load on each cluster before anything is measured.
    pub warmup_seconds: f64,
    /// The most producer threads of a run, and the most consumer threads of a subscription, for each broker.
    pub threads: usize,
    /// The replication factor; `None` for 3, or fewer if a cluster has fewer brokers.
    pub replication_factor: Option<i16>,
    /// Settings of the topics.
    pub topic_configs: Vec<(String, String)>,
}

impl Suite {
    /// Runs all workloads. Calls `progress` with a line about each result. A step that fails is reported, and the others go on.
    ///
    /// # Errors
    /// A cluster cannot be reached, or does not take the load of the warm-up.
    pub fn run(&self, progress: &dyn Fn(&str)) -> Result<Report, LoadError> {
        let clusters = self.targets.iter().map(Target::describe).collect::<Result<Vec<_>, _>>()?;
        let brokers = clusters.iter().map(|cluster| cluster.brokers.len()).min().unwrap_or(1);
        let replication_factor = self.replication_factor.unwrap_or(brokers.clamp(1, 3) as i16);
        let step = |target, spec, rate| Step { suite: self, replication_factor, target, spec, rate };
        let warmup = spec::warmup(self.warmup_seconds);
        for target in self.targets.iter().filter(|_| self.warmup_seconds > 0.0) {
            progress(&format!("{}: warming up for {} s", target.name, self.warmup_seconds));
            step(target, &warmup, Some(spec::WARMUP_RATE)).run()?;
        }
        let mut workloads = Vec::new();
        for spec in &self.workloads {
            let measure = |rate| -> Vec<StepResult> {
                let measure = |target| {
                    let failed = |error: LoadError| StepResult::failed(target, rate, &error.to_string());
                    let result = step(target, spec, rate).run().unwrap_or_else(failed);
                    progress(&format!("{}: {}", spec.name, result.text()));
                    result
                };
                self.targets.iter().map(measure).collect()
            };
            let steps = match spec.pace {
                Pace::Fixed(rate) => measure(Some(rate)),
                Pace::Sweep => {
                    let highest = measure(None);
                    let mut steps: Vec<_> = sweep_rates(&highest).flat_map(|rate| measure(Some(rate))).collect();
                    steps.extend(highest);
                    steps
                }
            };
            workloads.push(WorkloadResult { spec: spec.clone(), steps });
        }
        let topic_configs = self.topic_configs.clone();
        Ok(Report { clusters, replication_factor, topic_configs, threads: self.threads, workloads })
    }
}

/// Returns the rates of a sweep. All clusters get the same: shares of what the slowest has achieved.
fn sweep_rates(highest: &[StepResult]) -> impl Iterator<Item = u64> + use<> {
    let slowest = highest.iter().filter(|step| step.error.is_none()).map(|step| step.records_per_second as u64).min();
    slowest.into_iter().flat_map(|slowest| SWEEP.map(|percent| slowest * percent / 100)).filter(|rate| *rate > 0)
}
