//! Creates the topic of the audit log, and appends the events of one node to it.
//!
//! A batch is sent until it is acknowledged, so its events can be stored twice, under the same `metadata.uid`. Meanwhile newer
//! events wait in the [queue](crate::queue). What cannot be written at shutdown goes to the node's log.

use crate::ocsf::Formatter;
use crate::queue::AuditLog;
use bytes::Bytes;
use coreline_cluster::controller::commands::AuditLogSettings;
use coreline_cluster::controller::feature_updates::awaits_first_levels;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch::{BatchBuilder, Compression};
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use coreline_io::{Runtime, within};
use coreline_jobs::{Job, Jobs, Kind, Obstacle, Rounds};
use futures_util::future::select;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The time between two looks at an empty queue. A crash loses the events of this time.
const INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a failed attempt, and that at shutdown.
const RETRY: Duration = Duration::from_millis(500);
const LAST_RETRY: Duration = Duration::from_millis(20);
/// How long a shutdown waits for the last events.
const LAST_WRITE_WITHIN: Duration = Duration::from_millis(500);
/// After this time without a write, `coreline status` reports it. A failover takes less.
const PATIENCE: Duration = Duration::from_secs(30);
/// A batch ends with the event that reaches this size.
const BATCH_BYTES: usize = 128 << 10;

const NEXT_STEP: &str = Kind::Audit.next_step();
/// The next step for a dedicated controller whose events no broker takes.
const FOR_CONTROLLER: &str = "check that the controller reaches the inter-broker listener, has the settings and credentials for it \
    (inter.broker.listener.name), and has ClusterAction on the cluster";

/// The way from a node to the topic.
pub trait Destination {
    /// Returns the clock and the randomness of the shard.
    fn runtime(&self) -> &Runtime;

    /// Returns the newest metadata.
    fn image(&self) -> Arc<ClusterImage>;

    /// Changes the metadata, and waits until this node has the change.
    fn submit(&self, command: Command) -> impl Future<Output = Result<Outcome, CommandError>>;

    /// Appends a batch at the leader of the partition, and waits for the in-sync replicas.
    fn append(&self, id: PartitionId, leader: BrokerId, batch: Bytes) -> impl Future<Output = Result<(), Error>>;
}

/// Appends the events of a node to the audit log. A node has one.
#[derive(Debug)]
pub struct Writer<D> {
    log: AuditLog,
    destination: D,
    job: Job,
    rounds: Rounds,
    formatter: Formatter,
    settings: AuditLogSettings,
    /// The next step if the leader does not take the events.
    if_refused: &'static str,
    /// True once the topic has had these settings. Nodes whose settings differ then do not undo each other's for ever.
    has_applied_settings: bool,
    /// The events that have left the queue, and are not acknowledged.
    pending: Vec<String>,
    /// True while the node's log says that events are not written.
    has_warned: bool,
}

impl<D: Destination> Writer<D> {
    /// Creates the writer of a node.
    pub fn new(log: AuditLog, destination: D, config: &BrokerConfig, jobs: &Jobs) -> Self {
        let (cluster_id, runtime) = (destination.image().cluster_id.clone(), destination.runtime());
        let mut formatter = Formatter { cluster_id, node_id: config.node_id, process: runtime.next_u64(), sequence: 0 };
        Self {
            pending: vec![formatter.lifecycle(true, runtime.wall_ms())],
            job: jobs.track(Kind::Audit, "").with_patience(PATIENCE),
            rounds: Rounds::every(runtime, INTERVAL).with_retry(RETRY),
            settings: AuditLogSettings::of_node(config),
            if_refused: if config.quorum.is_broker { NEXT_STEP } else { FOR_CONTROLLER },
            log,
            destination,
            formatter,
            has_applied_settings: false,
            has_warned: false,
        }
    }

    /// Writes events until the node has stopped serving clients, and then the last ones.
    ///
    /// The broker may have the only replica that is left, which takes no events once the broker has handed over its partitions.
    /// So all events are written when the shutdown begins, and the broker waits for that.
    pub async fn run(mut self, is_stopping: impl Future<Output = ()>, has_stopped: impl Future<Output = ()>) {
        select(pin!(is_stopping), pin!(self.write_for_ever())).await;
        self.pending.push(self.formatter.lifecycle(false, self.destination.runtime().wall_ms()));
        self.flush().await;
        self.log.note_flushed();
        select(pin!(has_stopped), pin!(self.write_for_ever())).await;
        self.flush().await;
        while self.fill().await {
            self.pending.drain(..).for_each(|event| tracing::warn!("audit event was not written: {event}"));
        }
        self.log.end();
    }

    async fn write_for_ever(&mut self) {
        loop {
            self.end_windows(Some(self.destination.runtime().wall_ms())).await;
            if self.fill().await {
                let is_full = self.pending_bytes() >= BATCH_BYTES;
                if self.write().await && is_full {
                    continue;
                }
            }
            self.rounds.pause().await;
        }
    }

    /// Tries for a short time to write all events, also the repeats so far.
    async fn flush(&mut self) {
        self.end_windows(None).await;
        let runtime = self.destination.runtime().clone();
        let write_all = async {
            while self.fill().await {
                if !self.write().await {
                    self.destination.runtime().sleep(LAST_RETRY).await;
                }
            }
        };
        within(&runtime, LAST_WRITE_WITHIN, pin!(write_all)).await;
    }

    async fn end_windows(&self, now_ms: Option<i64>) {
        while self.log.end_windows(now_ms) {
            self.destination.runtime().yield_if_due().await;
        }
    }

    fn pending_bytes(&self) -> usize {
        self.pending.iter().map(String::len).sum()
    }

    /// Takes events from the queue until they fill a batch. Returns false if none is pending.
    async fn fill(&mut self) -> bool {
        let (mut bytes, now_ms) = (self.pending_bytes(), self.destination.runtime().wall_ms());
        // While nothing can be written, losses add up to one gap.
        if self.pending.is_empty()
            && let Some(gap) = self.log.take_gap(now_ms)
        {
            self.pending.push(self.formatter.gap(gap, now_ms));
        }
        while bytes < BATCH_BYTES
            && let Some((held, times)) = self.log.pop()
        {
            let event = self.formatter.event(&held.event, times);
            bytes += event.len();
            self.pending.push(event);
            self.destination.runtime().yield_if_due().await;
        }
        !self.pending.is_empty()
    }

    /// Makes one attempt to write the pending events. Returns true if it has succeeded.
    async fn write(&mut self) -> bool {
        self.job.working();
        let Err(obstacle) = self.try_write().await else {
            self.pending.clear();
            self.rounds.report(&self.job, None);
            if std::mem::take(&mut self.has_warned) {
                tracing::info!("audit events are written again");
            }
            return true;
        };
        let why = format!("{}: {}", obstacle.cause, obstacle.next_step);
        self.rounds.report(&self.job, Some(obstacle));
        if self.job.is_stuck() && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!("failed to write audit events; will retry: {why}");
        }
        false
    }

    async fn try_write(&mut self) -> Result<(), Obstacle> {
        self.prepare_topic().await?;
        let image = self.destination.image();
        let missing = || Obstacle::passing(format!("this node does not know topic {AUDIT_TOPIC} yet"), NEXT_STEP);
        let topic = image.audit_log().ok_or_else(missing)?;
        let leader = topic.partition(0).and_then(|partition| image.leader_of(partition));
        let leader = leader.ok_or_else(|| Obstacle::passing(format!("{AUDIT_TOPIC}-0 has no leader"), NEXT_STEP))?;
        let (mut builder, now_ms) =
            (BatchBuilder::with_capacity(self.pending_bytes()), self.destination.runtime().wall_ms());
        for event in &self.pending {
            builder.push(now_ms, None, Some(event.as_bytes()));
        }
        let batch = builder.compression(Compression::Lz4).finish(Offset(0), LeaderEpoch(-1));
        let id = topic.partition_id(0);
        drop(image);
        let appended = self.destination.append(id, leader, batch.into()).await;
        appended.map_err(|why| {
            Obstacle::passing(format!("broker {leader} does not take the events: {why}"), self.if_refused)
        })
    }

    async fn prepare_topic(&mut self) -> Result<(), Obstacle> {
        let image = self.destination.image();
        if awaits_first_levels(&image) {
            let cause = "the new cluster has no feature levels until all its controllers have started";
            return Err(Obstacle::passing(cause, "start them, all with this version"));
        }
        match image.topic(AUDIT_TOPIC) {
            Some(topic) if !topic.is_audit_log() => {
                let cause = format!("a user has created a topic with the name {AUDIT_TOPIC}");
                return Err(Obstacle::lasting(cause, "copy the records that you need, and delete that topic"));
            }
            Some(topic) if self.has_applied_settings || self.settings.changes(topic).next().is_none() => {}
            _ => {
                let outcome = self.destination.submit(Command::PrepareAuditLog(self.settings)).await;
                if let Err(error) | Ok(Outcome::Decisions(Err(error))) = outcome {
                    let why = error.message.trim_end_matches('.');
                    return Err(Obstacle::passing(format!("topic {AUDIT_TOPIC} cannot be set up: {why}"), NEXT_STEP));
                }
            }
        }
        self.has_applied_settings = true;
        Ok(())
    }
}
