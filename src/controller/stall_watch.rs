//! Checks this node for stalls, and reports them to the active controller. [`coreline_cluster::stalls::self_check`] decides.
//!
//! Nothing here waits for the disk, for another core or for the metadata log: any of them may be what hangs.

use super::brokers::Brokers;
use super::contacts::{Contacts, Leader};
use super::node::Node;
use super::observer_fetch::MetadataFetcher;
use super::published_images::Publisher;
use super::registration::OwnBroker;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse};
use coreline_cluster::stalls::self_check::{CoreSample, Report, SelfCheck, Symptom};
use coreline_io::sync::Notify;
use coreline_io::{Monotonic, within};
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::exit_codes::ExitReason;
use coreline_shards::ShardId;
use coreline_shards::activity::Activity;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long the active controller may take to accept a report.
const ACCEPTED_WITHIN: Duration = Duration::from_secs(1);
/// For how long the controller's comparison holds. A node with a slow disk gets a new one after each check.
const COMPARISON_HOLDS_FOR: Duration = Duration::from_secs(10);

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

/// What this node knows of its own stalls.
pub(super) struct StallWatch {
    node: Rc<Node>,
    contacts: Rc<Contacts>,
    publisher: Rc<Publisher>,
    brokers: Rc<Brokers>,
    fetcher: Rc<MetadataFetcher>,
    broker: Rc<OwnBroker>,
    /// The result of the last check.
    symptom: Cell<Option<Symptom>>,
    /// The newest report, until it is sent.
    unsent: RefCell<Option<Report>>,
    /// How long a slow write takes on the other nodes, and when the active controller said so.
    usual_write: Cell<(Duration, Duration)>,
    /// Notified after each check.
    checked: Notify,
}

impl StallWatch {
    pub(super) fn new(
        node: &Rc<Node>,
        contacts: &Rc<Contacts>,
        publisher: &Rc<Publisher>,
        brokers: &Rc<Brokers>,
        fetcher: &Rc<MetadataFetcher>,
        broker: &Rc<OwnBroker>,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            contacts: Rc::clone(contacts),
            publisher: Rc::clone(publisher),
            brokers: Rc::clone(brokers),
            fetcher: Rc::clone(fetcher),
            broker: Rc::clone(broker),
            symptom: Cell::new(None),
            unsent: RefCell::default(),
            usual_write: Cell::default(),
            checked: Notify::default(),
        })
    }

    /// Returns the result of the last check.
    pub(super) fn symptom(&self) -> Option<Symptom> {
        self.symptom.get()
    }

    /// Checks this node until it stops.
    pub(super) async fn watch_stalls(&self) {
        let (replica, thresholds) = (Rc::clone(self.node.replica()), self.node.thresholds());
        let (mut check, mut open) = (SelfCheck::new(thresholds), OpenChecks::default());
        let lease_duration = coreline_node::leader_lease::duration(&self.node.config);
        let mut had_findings = false;
        loop {
            let next = self.node.runtime.now().plus(thresholds.check_interval());
            // While one core is stopped, the others get no new metadata.
            let lease = match self.symptom.get() {
                Some(Symptom::StoppedCore(_)) => Some(Monotonic::default()),
                _ => self.broker.lease_start().map(|sent| sent.plus(lease_duration)),
            };
            let cores = self.sample_cores(&mut open, lease, next).await;
            let report = check.check(replica.writer.times.sample(self.node.now()), &cores, self.node.now());
            open.note_cpu_times(&mut check, &cores);
            if let Some((core, silent)) = check.dead_core() {
                let (seconds, why) = (silent.as_secs_f64(), open.explain(&check, core));
                (self.node.fatal)(ExitReason::Shard, &format!("core {core} has not responded for {seconds} s: {why}"));
            }
            self.note_symptom(report.symptom, |core| open.explain(&check, core));
            // A node that is starting up relies on its own copy of the metadata being as new as that of its shards.
            replica.publish_before_stored(check.is_waiting_for_disk() && !cores.is_empty());
            // One empty report withdraws the last finding, which would otherwise count until it expires.
            let has_findings = report != Report::default();
            if std::mem::replace(&mut had_findings, has_findings) || has_findings {
                *self.unsent.borrow_mut() = Some(report);
            }
            self.checked.notify_all();
            self.brokers.judge_stalls();
            self.node.runtime.sleep(next.since(self.node.runtime.now())).await;
        }
    }

    /// Returns the sample of each core that responds before `until`; no core while the shards do not run.
    async fn sample_cores(
        &self,
        open: &mut OpenChecks,
        lease: Option<Monotonic>,
        until: Monotonic,
    ) -> Vec<Option<CoreSample>> {
        let Some(mesh) = self.publisher.mesh() else { return Vec::new() };
        let (usual_write, told) = self.usual_write.get();
        let usual_write = if self.node.now() < told + COMPARISON_HOLDS_FOR { usual_write } else { Duration::ZERO };
        for core in ShardId::all(mesh.count()).filter(|core| open.cores.insert(*core)) {
            let (mesh, symptom) = (mesh.clone(), self.symptom.get());
            open.responses.push(Box::pin(async move {
                match mesh.probe(core, Request::Check { lease, symptom, usual_write }).await {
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
        within(&self.node.runtime, until.since(self.node.runtime.now()), collect).await;
        samples
    }

    fn note_symptom(&self, symptom: Option<Symptom>, explain: impl Fn(u16) -> String) {
        if self.symptom.replace(symptom) == symptom {
            return;
        }
        let directory = self.node.config.data_dir.display();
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
    pub(super) async fn report_stalls(&self) {
        loop {
            let Some(report) = self.unsent.take() else {
                self.checked.notified().await;
                continue;
            };
            let usual_write = match self.contacts.leader() {
                Leader::Here => self.brokers.take_report(self.node.node_id(), report),
                Leader::At(address) => {
                    let request = NodeRequest::Stalls {
                        cluster_id: self.node.directory.cluster_id(),
                        node: self.node.node_id(),
                        report,
                    };
                    match self.contacts.ask(&address, &request, &[], ACCEPTED_WITHIN).await {
                        Ok((NodeResponse::Compared { usual_write }, _)) => Some(usual_write),
                        Ok(_) | Err(_) => None,
                    }
                }
                Leader::Unknown => None,
            };
            if let Some(usual_write) = usual_write {
                self.usual_write.set((usual_write, self.node.now()));
            }
        }
    }

    /// Fetches committed metadata while the disk of this voter hangs. The leader of the quorum may have stopped sending
    /// it, because this voter confirms nothing; the shards would never learn that other brokers lead their partitions.
    pub(super) async fn follow_without_disk(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            let checked = self.checked.notified();
            if replica.publishes_before_stored()
                && replica.raft(|node| node.is_voter() && node.is_led())
                && let Leader::At(address) = self.contacts.leader()
                && self.fetcher.follow_once(&address).await
            {
                continue;
            }
            checked.await;
        }
    }
}
