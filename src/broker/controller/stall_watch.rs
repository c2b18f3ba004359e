//! Checks this node for stalls, and reports them to the active controller. [`coreline_cluster::stalls::self_check`] decides.
//!
//! Nothing here waits for the disk, for another core or for the metadata log: any of them may be what hangs.

use super::Controller;
use super::submit::Leader;
use crate::cores::messages::{Reply, Request};
use crate::fatal::ExitReason;
use coreline_cluster::controller::node_messages::NodeRequest;
use coreline_cluster::stalls::self_check::{CoreSample, Report, SelfCheck, Symptom};
use coreline_cluster::stalls::{THRESHOLD_KEY, Thresholds};
use coreline_io::{Monotonic, Runtime};
use coreline_shards::ShardId;
use coreline_shards::activity::Activity;
use futures_util::future::{LocalBoxFuture, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long the active controller may take to accept a report.
const ACCEPTED_WITHIN: Duration = Duration::from_secs(1);

/// The checks that cores have not responded to yet. A core gets no further one meanwhile.
#[derive(Default)]
struct OpenChecks {
    cores: BTreeSet<ShardId>,
    responses: FuturesUnordered<LocalBoxFuture<'static, (ShardId, CoreSample, Activity)>>,
    /// Where each core that has ever responded shows what it is doing.
    activities: BTreeMap<u16, Activity>,
}

impl OpenChecks {
    /// Tells the check the processor time of each core that has not responded.
    fn note_cpu_times(&self, check: &mut SelfCheck, cores: &[Option<CoreSample>]) {
        for (core, _) in (0..).zip(cores).filter(|(_, sample)| sample.is_none()) {
            if let Some(cpu_time) = self.activities.get(&core).and_then(|activity| activity.look().0) {
                check.note_cpu_time(core, cpu_time);
            }
        }
    }

    /// Says why a core does not respond.
    fn explain(&self, check: &SelfCheck, core: u16) -> String {
        match (check.is_busy(core), self.activities.get(&core).and_then(|activity| activity.look().1)) {
            (true, Some(work)) => format!("it is busy with {work}"),
            (true, None) => "it is busy with other work than a named request; profile the process".to_owned(),
            (false, _) => "it does not run; check what else runs on its CPU".to_owned(),
        }
    }
}

impl<R: Runtime> Controller<R> {
    pub(super) fn thresholds(&self) -> Thresholds {
        Thresholds::from_millis(self.config.integer(THRESHOLD_KEY))
    }
}

/// Checks this node until it stops.
pub(super) async fn watch_stalls<R: Runtime>(controller: Rc<Controller<R>>) {
    let (replica, thresholds) = (Rc::clone(controller.replica()), controller.thresholds());
    let (mut check, mut open) = (SelfCheck::new(thresholds), OpenChecks::default());
    let session = Duration::from_millis(controller.config.integer("broker.session.timeout.ms").unsigned_abs());
    loop {
        let next = controller.runtime.now().plus(thresholds.check_interval());
        // While one core is stopped, the others get no new metadata.
        let lease = match controller.own_stalls.symptom.get() {
            Some(Symptom::StoppedCore(_)) => Some(Monotonic::default()),
            _ => controller.own_stalls.heartbeat_accepted.get().map(|sent| sent.plus(session / 2)),
        };
        let cores = sample_cores(&controller, &mut open, lease, next).await;
        let report = check.check(replica.writer.times.sample(controller.now()), &cores, controller.now());
        open.note_cpu_times(&mut check, &cores);
        if let Some((core, silent)) = check.dead_core() {
            let (seconds, why) = (silent.as_secs_f64(), open.explain(&check, core));
            (controller.fatal)(ExitReason::Shard, &format!("core {core} has not responded for {seconds} s: {why}"));
        }
        note_symptom(&controller, report.symptom, |core| open.explain(&check, core));
        // A node that is starting up relies on its own copy of the metadata being as new as that of its shards.
        replica.publish_before_stored(check.is_waiting_for_disk() && !cores.is_empty());
        if report != Report::default() {
            *controller.own_stalls.unsent.borrow_mut() = Some(report);
        }
        controller.own_stalls.checked.notify_all();
        controller.judge_stalls();
        controller.runtime.sleep(next.since(controller.runtime.now())).await;
    }
}

/// Returns the sample of each core that responds before `until`; no core while the shards do not run.
async fn sample_cores<R: Runtime>(
    controller: &Controller<R>,
    open: &mut OpenChecks,
    lease: Option<Monotonic>,
    until: Monotonic,
) -> Vec<Option<CoreSample>> {
    let Some(mesh) = controller.publisher.mesh() else { return Vec::new() };
    for core in ShardId::all(mesh.count()).filter(|core| open.cores.insert(*core)) {
        let (mesh, symptom) = (mesh.clone(), controller.own_stalls.symptom.get());
        open.responses.push(Box::pin(async move {
            match mesh.probe(core, Request::Check { lease, symptom }).await {
                Ok(Reply::Checked(sample, activity)) => (core, sample, activity),
                Ok(other) => unreachable!("expected the sample of a core, got {other:?}"),
                // The node is shutting down.
                Err(_) => (core, CoreSample::default(), Activity::default()),
            }
        }));
    }
    let mut samples = vec![None; mesh.count()];
    let collect = async {
        while let Some((core, sample, activity)) = open.responses.next().await {
            open.cores.remove(&core);
            open.activities.insert(core.0, activity);
            samples[usize::from(core.0)] = Some(sample);
        }
    };
    select(pin!(collect), pin!(controller.runtime.sleep(until.since(controller.runtime.now())))).await;
    samples
}

fn note_symptom<R: Runtime>(controller: &Controller<R>, symptom: Option<Symptom>, explain: impl Fn(u16) -> String) {
    if controller.own_stalls.symptom.replace(symptom) == symptom {
        return;
    }
    let directory = controller.config.data_dir.display();
    match symptom {
        Some(Symptom::SlowDisk) => tracing::warn!("writes to {directory} are slow; check the disk and its load"),
        Some(Symptom::HungDisk) => {
            tracing::warn!("a write to {directory} hangs; check the disk and the kernel log")
        }
        Some(Symptom::StoppedCore(core)) => {
            tracing::warn!("core {core} is not responding: {}", explain(core));
        }
        None => tracing::info!("the disk and all cores are responding normally again"),
    }
}

/// Sends reports to the active controller until the node stops. A report is no command: it needs neither a commit nor
/// current metadata. One that is lost, or refused by an older version, is replaced by the next.
pub(super) async fn report_stalls<R: Runtime>(controller: Rc<Controller<R>>) {
    loop {
        let Some(report) = controller.own_stalls.unsent.take() else {
            controller.own_stalls.checked.notified().await;
            continue;
        };
        match controller.leader() {
            Leader::Here => controller.take_report(controller.node_id(), report),
            Leader::At(address) => {
                let request =
                    NodeRequest::Stalls { cluster_id: controller.cluster_id(), node: controller.node_id(), report };
                drop(controller.ask(&address, &request, &[], ACCEPTED_WITHIN).await);
            }
            Leader::Unknown => {}
        }
    }
}

/// Fetches committed metadata while the disk of this voter hangs. The leader of the quorum may have stopped sending
/// it, because this voter confirms nothing; the shards would never learn that other brokers lead their partitions.
pub(super) async fn follow_without_disk<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    loop {
        let checked = controller.own_stalls.checked.notified();
        if replica.publishes_before_stored()
            && replica.raft(|node| node.is_voter() && node.is_led())
            && let Leader::At(address) = controller.leader()
            && controller.follow_once(&address).await
        {
            continue;
        }
        checked.await;
    }
}
