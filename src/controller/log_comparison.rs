//! Drives the [comparison of logs](coreline_cluster::controller::longest_log_and_unclean_elections) on the active controller: keeps the reports of
//! candidates, and elects when the wait for absent ones is over.

use super::brokers::Brokers;
use super::command_queue::{CommandQueue, Waiting, Work};
use super::node::Node;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::longest_log_and_unclean_elections::{Choice, Comparison, LogReports};
use coreline_cluster::controller::partition_names::in_words;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{ClusterImage, Command};
use coreline_formats::ids::PartitionId;
use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// How many partitions are looked at, and get leaders, in one step. A million of them may be waiting.
const STEP: usize = 5_000;
/// The pause between two looks at all partitions that wait.
const ROUND: Duration = Duration::from_millis(500);

/// The reports of the logs of partitions that wait for a leader.
pub(super) struct LogComparison {
    node: Rc<Node>,
    commands: Rc<CommandQueue>,
    brokers: Rc<Brokers>,
    reports: RefCell<LogReports>,
}

impl LogComparison {
    pub(super) fn new(
        node: &Rc<Node>,
        commands: &Rc<CommandQueue>,
        brokers: &Rc<Brokers>,
        session: Duration,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            commands: Rc::clone(commands),
            brokers: Rc::clone(brokers),
            reports: RefCell::new(LogReports::new(session)),
        })
    }

    pub(super) fn reports(&self) -> Ref<'_, LogReports> {
        self.reports.borrow()
    }

    /// Notes the reports and the heartbeats among commands that are about to be evaluated on `image`.
    pub(super) fn note_log_reports(&self, image: &ClusterImage, batch: &[Waiting]) {
        let mut known = self.reports.borrow_mut();
        known.unwatched.begin_term(image);
        for waiting in batch {
            match &waiting.work {
                Work::Command(Command::ReportLogs { broker, epoch, reports }) => {
                    known.note(image, (*broker, *epoch), reports, self.node.now());
                }
                Work::Command(Command::Heartbeat { id, epoch, .. }) => known.unwatched.heard(*id, *epoch),
                _ => {}
            }
        }
    }

    fn due_choices(&self, image: &ClusterImage, partitions: &[PartitionId]) -> Vec<(PartitionId, Choice)> {
        let (mut reports, now) = (self.reports.borrow_mut(), self.node.now());
        reports.forget_decided(image, partitions);
        let comparison = Comparison { reports: &reports, now };
        let is_alive = |id| self.brokers.sessions().is_alive(id, now);
        let settings = ElectionSettings::of_node(&self.node.config);
        let may_lose =
            |id: PartitionId| image.topic_by_id(id.topic).is_some_and(|topic| settings.of_topic(image, topic).unclean);
        let unclean = |id: PartitionId| {
            let may_start = |broker| self.brokers.may_have_ended(broker) || is_alive(broker);
            let leader = may_lose(id).then(|| comparison.choose_automatically(image, id, &may_start))??;
            Some(Choice { leader, short: Vec::new(), is_unverified: false })
        };
        let choose = |id| comparison.choose(image, id, &is_alive).or_else(|| unclean(id));
        let may_elect = |id: &&PartitionId| !comparison.awaits_last_leader(image, **id) || may_lose(**id);
        partitions.iter().filter(may_elect).filter_map(|id| Some((*id, choose(*id)?))).collect()
    }

    /// While this node is the active controller, elects leaders of the partitions that do not wait for absent candidates any
    /// more. A report that completes a comparison elects by itself.
    pub(super) async fn elect_without_absent_candidates(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            replica.until(RaftNode::may_decide).await;
            let mut after = None;
            loop {
                let step: Vec<PartitionId> = self.reports.borrow().partitions(after).take(STEP).collect();
                if step.is_empty() {
                    break;
                }
                after = step.last().copied();
                self.elect_if_due(&step).await;
                self.node.runtime.yield_if_due().await;
            }
            self.node.runtime.sleep(ROUND).await;
        }
    }

    async fn elect_if_due(&self, partitions: &[PartitionId]) {
        let image = self.node.image();
        let due = self.due_choices(&image, partitions);
        let partitions = due.iter().map(|(id, _)| *id).collect();
        // An error means that another node decides, or that the disk is full.
        if due.is_empty() || self.commands.commit(Command::ElectLongestLogs { partitions }, None).await.is_err() {
            return;
        }
        let unverified = due.iter().filter(|(_, choice)| choice.is_unverified);
        let names: Vec<String> = unverified.map(|(id, _)| image.partition_name(*id)).collect();
        if !names.is_empty() {
            tracing::warn!(
                "failed to compare the logs of {}: no second candidate reported its log in time, so the new leader is \
                 unverified. Start the brokers of the other replicas",
                in_words(&names)
            );
        }
    }
}
