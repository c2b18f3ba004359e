//! Runs long steps of a state machine, such as the rebalance of a large group, on a helper thread.
//!
//! ```text
//! shard    request 1 ─┐  2 and 3 wait in the backlog   ┌─ records of 1, then steps 2 and 3
//! helper              └─ the state machine: step 1 ────┘
//! ```
//!
//! The state machine moves to the thread and back, so nothing is shared, and it gets the same events in the same order as on
//! the shard. The ids of its own partition wait, and the long steps of other partitions. If it is dropped meanwhile, because the log refuses earlier records or
//! the partition leaves, the step ends as it would with a crash, and its client gets an error.

use super::Coordinators;
use super::backlog::{Input, Visit};
use super::kind::Kind;
use super::partition_coordinator::{Hosted, LongStep, Stepped};
use coreline_formats::ids::PartitionId;
use coreline_io::sync::oneshot;
use coreline_jobs::{Job, Kind as JobKind};
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// After this time the log names a step that has not ended, and a reader does without the state machine.
const PATIENCE: Duration = Duration::from_secs(5);

impl<K: Kind> Coordinators<K> {
    /// Runs a long step, and then everything that has come meanwhile.
    pub(super) async fn work_off(self: Rc<Self>, hosted: Rc<Hosted<K>>, first: LongStep<K>) {
        let load = first.load;
        let mut told = self.shard.runtime.now();
        // A single step is no progress: what counts for the other clients of the partition is that the backlog ends.
        let job = self.shard.jobs.track(JobKind::Coordinator, format!("{} partition {}", K::NAME, hosted.id.index.0));
        self.run_long(&hosted, first, &job).await;
        while let Some(input) = hosted.next_input(load) {
            if let Input::Visit(visitor) = input {
                let (_ends, ended) = oneshot();
                visitor.send(Visit { _ends });
                ended.await;
                continue;
            }
            if self.shard.runtime.now().since(told) >= PATIENCE {
                told = self.shard.runtime.now();
                let index = hosted.id.index.0;
                let seconds = PATIENCE.as_secs();
                tracing::warn!(
                    index,
                    "requests to the {} coordinator have been queuing behind long steps for {seconds} s",
                    K::NAME
                );
            }
            if self.refuse_outdated(&hosted, &input) {
                continue;
            }
            match hosted.step_now(&self.kind, self.now(), input) {
                Some(Stepped::Short(result)) => self.apply(&hosted, result),
                Some(Stepped::Long(step)) => self.run_long(&hosted, *step, &job).await,
                None => {}
            }
            self.shard.runtime.yield_if_due().await;
        }
    }

    /// Refuses a request whose transaction has ended while it waited. Returns true if it has.
    fn refuse_outdated(&self, hosted: &Hosted<K>, input: &Input<K>) -> bool {
        let Input::Request(event, _) = input else { return false };
        let Some((token, request)) = K::request_in(event) else { return false };
        let Some(code) = K::transaction(request).and_then(|found| self.refusal(hosted.id, found)) else { return false };
        if let Some(target) = hosted.remove_target(token) {
            self.reply_error(token, target, code);
        }
        true
    }

    async fn run_long(self: &Rc<Self>, hosted: &Rc<Hosted<K>>, step: LongStep<K>, job: &Job) {
        let LongStep { load, name, quota, now, run } = step;
        let next_step = JobKind::Coordinator.next_step();
        job.waits_for(format_args!("requests queue behind long steps, now {name}"), next_step);
        let runtime = &self.shard.runtime;
        let running = pin!(self.shard.coordinator_work.run(runtime, quota, run));
        let (machine, leading, effects) = match select(running, pin!(runtime.sleep(PATIENCE))).await {
            Either::Left((done, _)) => done,
            Either::Right(((), running)) => {
                let index = hosted.id.index.0;
                let seconds = PATIENCE.as_secs();
                tracing::warn!(index, "the {} coordinator has been busy with {name} for {seconds} s", K::NAME);
                running.await
            }
        };
        for records in leading {
            let Some(result) = hosted.add_leading(load, now.wall_ms, records) else { return };
            self.apply(hosted, result);
            runtime.yield_if_due().await;
        }
        if let Some(result) = hosted.take_back(load, machine, now.wall_ms, effects) {
            self.apply(hosted, result);
        }
    }

    /// Waits until the state machine of a partition is on this shard, for [`Self::look_at`]. Drop the result right after that.
    pub async fn visit(&self, partition: PartitionId) -> Option<Visit> {
        let hosted = self.hosted.borrow().get(&partition).filter(|hosted| hosted.has_backlog()).cloned()?;
        let (visitor, admitted) = oneshot();
        hosted.step(&self.kind, self.now(), Input::Visit(visitor));
        match select(admitted, pin!(self.shard.runtime.sleep(PATIENCE))).await {
            Either::Left((visit, _)) => visit,
            Either::Right(_) => None,
        }
    }
}
