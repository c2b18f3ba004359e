//! Reports the partitions of a shard that do not advance, whatever the reason is and however routine it looks: in `describe`,
//! and as a job, which `coreline status` shows.

use super::mirror_on_shard::Running;
use super::partition::{Duty, Partition};
use coreline_cluster::controller::mirrors::TopicState;
use coreline_io::Monotonic;
use coreline_jobs::{Kind, Obstacle, Rounds};
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
/// How long a partition may go without advancing. A change of leaders takes less.
const ROUTINE_FOR: Duration = Duration::from_secs(10);

/// Returns the next step for an operator whose mirror is stuck.
pub(super) fn see_describe(name: &str) -> String {
    format!("check the source, and see `coreline mirror describe {name}`")
}

impl Running {
    pub(super) async fn keep_reporting(self: Rc<Self>) {
        let job = self.shard.jobs.track(Kind::Mirror, format!("the records of {}", self.name));
        let mut oldest = Monotonic::default();
        let mut rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        loop {
            rounds.pause().await;
            let (now, mut has_backlog) = (self.shard.runtime.now(), false);
            let mut worst: Option<(Monotonic, Rc<Partition>)> = None;
            for partition in self.select(|partition| !matches!(partition.duty.get(), Duty::Pause | Duty::None)) {
                has_backlog |= partition.has_backlog();
                let since = match partition.duty.get() {
                    Duty::Stop => Monotonic::default(),
                    Duty::Copy if partition.obstacle().is_none() => {
                        partition.advanced().max(self.throttle.next_fetch())
                    }
                    _ => partition.advanced(),
                };
                if worst.as_ref().is_none_or(|(known, _)| since < *known) {
                    worst = Some((since, partition));
                }
                self.shard.runtime.yield_if_due().await;
            }
            self.throttle.measure(self.copied_bytes.get(), has_backlog, now);
            match worst
                .filter(|(since, partition)| partition.duty.get() == Duty::Stop || now.since(*since) >= ROUTINE_FOR)
            {
                Some((since, partition)) => {
                    // With long transactions at the source, some partition always waits, and yet all advance.
                    if std::mem::replace(&mut oldest, since) < since {
                        job.advanced();
                    }
                    rounds.report(&job, self.note_obstacle(&partition));
                }
                None => rounds.report(&job, None),
            }
        }
    }

    /// Returns why a partition does not advance. If it should be copying, `describe` shows that, too.
    fn note_obstacle(&self, partition: &Partition) -> Option<Obstacle> {
        let ((topic, index), name) = (&partition.key, &self.name);
        let state = self.shard.controller.look(|image| Some(image.mirrors.topic(partition.id.topic)?.state.clone()));
        let obstacle = match state? {
            TopicState::Stopped(why) => Obstacle::lasting(
                format!("topic {topic} has stopped: {why}"),
                format!(
                    "resume the mirror, delete the topic here, or run `coreline mirror promote {name} --force --topic {topic}`"
                ),
            ),
            TopicState::Promoting => Obstacle::passing(
                format!("the promotion of {topic} is not complete"),
                format!("run `coreline mirror promote {name}` again"),
            ),
            TopicState::Rewinding => {
                Obstacle::passing(format!("the reversal of {topic} is not complete"), see_describe(name))
            }
            TopicState::Mirroring => {
                let why = partition.obstacle().unwrap_or_else(|| "the source has not sent its records".to_owned());
                let why = format!("{topic}-{index} does not advance: {why}");
                self.note_problem(why.clone());
                Obstacle::passing(why, see_describe(name))
            }
            TopicState::Promoted => return None,
        };
        Some(obstacle)
    }
}
