//! A broker that may lack acknowledged records, after a power loss or a salvaged journal, lets other replicas lead
//! before it serves clients.

use super::{OwnBroker, RETRY, is_passing};
use coreline_cluster::controller::{ClusterImage, Command, Outcome, PartitionImage, TopicImage};
use coreline_cluster::settings::topic_config;
use coreline_config::BrokerConfig;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::log::journal::salvage::{LEFT_FILE, LogEnd, LogEnds, decode_log_ends};
use coreline_formats::log::log_config::Durability;
use coreline_io::IoErrorKind;
use coreline_jobs::Rounds;
use coreline_store::{may_lack_unsynced, note_start_of_machine};
use std::path::Path;
use std::time::Duration;

/// How long a broker that may lack records waits for others that may serve soon. Each does, or its session ends. But one
/// that ends at every start begins another session each time.
const OTHERS_WITHIN: Duration = Duration::from_secs(60);

/// Why a broker may lack records that it has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Risk {
    /// The machine has lost its power. Only topics with `durability=written` lack records.
    PowerLoss,
    /// The data directory comes from a backup.
    OlderCopy,
    /// `coreline log salvage` has left out damaged parts of the journal. Only others may have what was in them.
    SalvagedJournal,
}

/// Another process has this node id, or somebody has removed the broker. Its first heartbeat is refused, and ends this process.
#[derive(Debug)]
pub(super) struct Replaced;

impl OwnBroker {
    /// Leaves the replicas that may lead partitions of topics with `durability=written`, if this machine has lost its
    /// power: the broker may lack records that it has acknowledged. It is fenced until its first heartbeat, so nobody
    /// has elected it since. Where no other replica can lead, it stays.
    pub(super) async fn leave_unsynced(&self) -> Result<(), Replaced> {
        let (dirs, mut may_lack) = (self.log_dirs.borrow().clone(), false);
        for dir in &dirs {
            may_lack |= may_lack_unsynced(&self.node.runtime, dir).await.unwrap_or_else(|error| {
                tracing::warn!("failed to determine whether the machine lost power; assuming that it did: {error}");
                true
            });
        }
        if may_lack {
            let why =
                "this machine lost power, and its replicas of topics with coreline.durability=written may lack records";
            self.let_others_lead(Risk::PowerLoss, why).await?;
        }
        for dir in &dirs {
            if let Err(error) = note_start_of_machine(&self.node.runtime, dir).await {
                tracing::warn!("failed to record the boot ID; the next startup will assume a power loss: {error}");
            }
        }
        Ok(())
    }

    /// Returns `None` if there is no marker. One that cannot be read, or is corrupt, has no ends of logs: this broker then waits for
    /// all others.
    async fn read_salvage_marker(&self, path: &Path) -> Option<LogEnds> {
        match self.node.runtime.read_file(path).await {
            Ok(file) => Some(decode_log_ends(&file).unwrap_or_default()),
            Err(error) if error.kind == IoErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!("failed to determine whether a journal was salvaged; assuming that it was: {error}");
                Some(LogEnds::default())
            }
        }
    }

    /// The same after a journal was salvaged, for all partitions that other brokers have, too. Waits until one of them can
    /// lead each partition: if this broker did, the others would remove what it lacks. If the others wait, too, the one
    /// whose log reaches furthest has no more to wait for, because they leave the partition to it.
    pub(super) async fn leave_salvaged(&self, log_dir: &Path) -> Result<(), Replaced> {
        let mark = log_dir.join("journal").join(LEFT_FILE);
        let mut rounds = Rounds::every(&self.node.runtime, RETRY);
        while let Some(log_ends) = self.read_salvage_marker(&mark).await {
            let (left, kept) = self.lose_records(Risk::SalvagedJournal, &log_ends).await?;
            if kept == 0 {
                let has_waited = rounds.note(false);
                if left == 0 && has_waited {
                    tracing::warn!(
                        "failed to recover the records missing from the salvaged journal: no other broker has them, so \
                         they are lost"
                    );
                }
                if let Err(error) = self.node.runtime.remove_file(&mark).await {
                    tracing::warn!(
                        "failed to remove the salvage marker; the next startup will wait for other brokers again: {error}"
                    );
                }
                break;
            }
            if rounds.note(true) {
                tracing::warn!(
                    partitions = kept,
                    "the journal was salvaged; waiting for other brokers that may have the missing records. If they \
                     will not return, remove {}",
                    mark.display()
                );
            }
            rounds.pause().await;
        }
        Ok(())
    }

    /// Leaves the replicas that may lead partitions although they may lack records, except where no other replica can
    /// lead.
    pub(super) async fn let_others_lead(&self, risk: Risk, why: &str) -> Result<(), Replaced> {
        let (left, kept) = self.lose_records(risk, &[]).await?;
        if left + kept > 0 {
            tracing::warn!(left, kept, "{why}: other replicas take over leadership of these partitions where possible");
        }
        Ok(())
    }

    /// Tells the active controller which partitions may lack records here, and how far the logs reach if the journal was
    /// salvaged. Returns how many of them this broker leaves to others, and how many it keeps, because no other replica
    /// can lead. The broker stays fenced until the controller has recorded that.
    async fn lose_records(&self, risk: Risk, log_ends: &[(PartitionId, LogEnd)]) -> Result<(usize, usize), Replaced> {
        let (mut left, until) = (0, self.node.now() + OTHERS_WITHIN);
        let mut told = None;
        loop {
            let partitions = partitions_at_risk(&self.node.config, &self.node.image(), risk);
            let Some(epoch) = self.node.epoch().filter(|_| !partitions.is_empty()) else { return Ok((left, 0)) };
            let (broker, log_ends) = (self.node.node_id(), log_ends.to_vec());
            match self.submitter.submit(Command::LoseRecords { broker, epoch, partitions, log_ends }).await {
                Ok(Outcome::Partitions(results)) => {
                    if let Some(Err(error)) = results.first()
                        && error.code == ErrorCode::StaleBrokerEpoch
                    {
                        return Err(Replaced);
                    }
                    let refused: Vec<ErrorCode> = results.iter().filter_map(|r| Some(r.as_ref().err()?.code)).collect();
                    left += results.len() - refused.len();
                    if !refused.iter().any(|code| is_passing(*code)) || self.node.now() >= until {
                        return Ok((left, refused.len()));
                    }
                    self.node.runtime.sleep(RETRY).await;
                }
                Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
                Err(error) if error.code == ErrorCode::StaleBrokerEpoch => return Err(Replaced),
                Err(error) => {
                    if !is_passing(error.code) && told.replace(error.code) != Some(error.code) {
                        tracing::warn!("failed to report lost records to the controller; will retry: {error}");
                    }
                    self.node.runtime.sleep(RETRY).await;
                }
            }
        }
    }
}

/// Returns the partitions that this broker may lead, and that may lack records here.
fn partitions_at_risk(config: &BrokerConfig, image: &ClusterImage, risk: Risk) -> Vec<PartitionId> {
    let me = BrokerId(config.node_id);
    let may_lead = |partition: &PartitionImage| {
        let leaders = || partition.isr.iter().chain(&partition.eligible);
        // Where nobody else can lead, nobody has what a salvaged journal lacks: there is nothing to wait for.
        let is_shared = || risk != Risk::SalvagedJournal || leaders().any(|id| *id != me);
        partition.replicas.len() > 1 && leaders().any(|id| *id == me) && is_shared()
    };
    let of_topic = |topic: &TopicImage| {
        let numbered = topic.partitions.iter().enumerate().filter(|(_, partition)| may_lead(partition));
        let found: Vec<PartitionId> = numbered.map(|(index, _)| topic.partition_id(index)).collect();
        // To find out the settings of a topic takes some microseconds.
        let is_written = || !found.is_empty() && topic_config(config, image, topic).0.durability == Durability::Written;
        if risk != Risk::PowerLoss || is_written() { found } else { Vec::new() }
    };
    image.topics().flat_map(|topic| of_topic(topic)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    #[test]
    fn only_what_this_broker_may_lead_and_has_not_synced_is_given_up() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partition = |replicas: &[i32], isr: &[i32], eligible: &[i32]| PartitionImage {
            leader: BrokerId(isr[0]),
            replicas: ids(replicas).into(),
            isr: ids(isr).into(),
            eligible: ids(eligible).into(),
            ..PartitionImage::default()
        };
        let mut image = ClusterImage::default();
        let topic = TopicId(Uuid::from_u128(1));
        image.apply(&MetadataRecord::TopicCreated { id: topic, name: "t".into() });
        let partitions = vec![
            partition(&[1, 2, 3], &[2, 3], &[]),
            partition(&[1, 2, 3], &[2], &[1, 3]),
            partition(&[1, 2], &[1], &[]),
            partition(&[1], &[1], &[]),
        ];
        image.apply(&MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
        for (durability, risk, expected) in [
            ("durable", Risk::PowerLoss, vec![]),
            ("written", Risk::PowerLoss, vec![1, 2]),
            ("durable", Risk::OlderCopy, vec![1, 2]),
            ("durable", Risk::SalvagedJournal, vec![1]),
        ] {
            let config = BrokerConfig::of(&[("node.id", "1"), ("coreline.durability", durability)]);
            let found: Vec<i32> = partitions_at_risk(&config, &image, risk).iter().map(|id| id.index.0).collect();
            assert_eq!(found, expected, "{durability}, {risk:?}");
        }
    }
}
