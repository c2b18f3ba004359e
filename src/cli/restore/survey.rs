//! What a restore would do, and what it cannot bring back.

use super::{REQUESTS_AT_ONCE, Restore, patiently};
use crate::table::{printable, table};
use crate::tier::now_ms;
use coreline_backup::{Archive, Chain};
use coreline_client::in_words::{bytes, counted};
use coreline_pure::controller::TopicImage;
use coreline_pure::ids::{BrokerId, Offset, PartitionId};
use coreline_pure::log::schema_ids;
use coreline_pure::protocol::topic_name::STATE_TOPIC;
use coreline_tiering::{Bucket, TierError};
use futures_util::{StreamExt, stream};
use serde_json::json;
use std::fmt::Write;

#[derive(Default)]
pub(super) struct Survey {
    /// Records that the backup should have, and has not.
    pub(super) losses: Vec<String>,
    /// What else is left out.
    notes: Vec<String>,
}

/// One topic of the plan.
struct Row<'a> {
    topic: &'a TopicImage,
    source: &'static str,
    /// The size of one replica of each partition, and that of the replicas of this node.
    bytes: u64,
    bytes_here: u64,
}

impl Row<'_> {
    fn replicas(&self) -> usize {
        self.topic.partitions.first().map_or(0, |partition| partition.replicas.len())
    }
}

/// Compares the chain of a tiered partition with its manifest. The inner error is a loss.
pub(crate) async fn check_tiered(
    bucket: &Bucket,
    id: PartitionId,
    chain: &Chain,
) -> Result<Result<i64, String>, TierError> {
    let Some(tiered) = chain.tiered.filter(|tiered| tiered.start < chain.start) else { return Ok(Ok(0)) };
    let why = match bucket.manifest(id).await {
        Ok(Some((manifest, _))) if manifest.closed_ms.is_none() => {
            let epochs = manifest.epochs.epoch_of(Offset(chain.start - 1)).zip(tiered.last_epoch);
            if manifest.end >= chain.start && epochs.is_none_or(|(now, then)| now == then) {
                return Ok(Ok((manifest.start.min(chain.start) - tiered.start).max(0)));
            }
            "an unclean election after the backup has set some of them aside".to_owned()
        }
        Ok(Some(_)) => "the topic was deleted or tiered storage was disabled after the backup".to_owned(),
        Ok(None) => "its manifest is missing".to_owned(),
        Err(TierError::Corrupt(why)) => why,
        Err(error) => return Err(error),
    };
    Ok(Err(format!("the tiered records before offset {}: {why}", chain.start)))
}

impl Survey {
    pub(super) async fn take(restore: &Restore, bucket: &Bucket, archive: &Archive) -> Result<Self, String> {
        let Restore { old, new, backup, plan, .. } = restore;
        let (mut survey, names) = (Self::default(), patiently(async || archive.names().await).await?);
        for (id, chunk) in
            backup.chunks().filter(|(id, chunk)| new.partition(*id).is_some() && !names.contains(&chunk.name))
        {
            let (name, why) = (new.partition_name(id), Archive::missing(chunk.name));
            survey.losses.push(format!("{name}: offsets {} to {}: {why}", chunk.base, chunk.end - 1));
        }
        let chains = backup.chains.iter().filter(|(id, _)| new.partition(**id).is_some());
        let check = async |(id, chain)| {
            (id, patiently(async || check_tiered(bucket, PartitionId::clone(id), chain).await).await)
        };
        let mut checks = stream::iter(chains).map(check).buffered(REQUESTS_AT_ONCE);
        while let Some((id, checked)) = checks.next().await {
            match checked? {
                Ok(0) => {}
                Ok(count) => survey.notes.push(format!(
                    "the first {} of {}, which retention or DeleteRecords removed after the backup",
                    counted(count, "offset"),
                    new.partition_name(*id)
                )),
                Err(loss) => survey.losses.push(format!("{}: {loss}", new.partition_name(*id))),
            }
        }
        let deleted = plan.deleted.iter().filter_map(|id| old.topic_by_id(*id));
        survey.notes.extend(deleted.map(|topic| format!("topic {}, which was deleted after the backup", topic.name)));
        for (broker, settings) in old.broker_configs.iter().filter_map(|(id, settings)| Some(((*id)?, settings))) {
            let keys: Vec<&str> = settings.keys().map(String::as_str).collect();
            survey.notes.push(format!("the dynamic settings of broker {broker}: {}", keys.join(", ")));
        }
        survey.notes.push("transactional ids, open transactions and the members of groups".to_owned());
        Ok(survey)
    }

    fn rows(restore: &Restore) -> Vec<Row<'_>> {
        let row = |topic| {
            let mut row = Row { topic, source: "backup", bytes: 0, bytes_here: 0 };
            for (index, partition) in row.topic.partitions.iter().enumerate() {
                let Some(chain) = restore.backup.chains.get(&row.topic.partition_id(index)) else { continue };
                row.bytes += chain.bytes();
                row.bytes_here += if partition.is_on(restore.node) { chain.bytes() } else { 0 };
                row.source = if chain.tiered.is_some() { "tiered storage" } else { row.source };
            }
            row
        };
        restore.new.topics().filter(|topic| &*topic.name != STATE_TOPIC).map(|topic| row(topic)).collect()
    }

    pub(super) fn text(&self, restore: &Restore) -> String {
        let Restore { new, plan, node, backup_ms, .. } = restore;
        let (rows, security) = (Self::rows(restore), &new.security);
        let time =
            jiff::Timestamp::from_millisecond(*backup_ms).map_or_else(|_| "?".to_owned(), |time| format!("{time:.0}"));
        let age = now_ms().saturating_sub(*backup_ms) / 1000;
        let list = |ids: Vec<&BrokerId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let mut text = format!(
            "Cluster {} has a backup of {time}, {age} s ago. Later writes are lost.\nBrokers: {}\n",
            printable(&new.cluster_id),
            list(plan.nodes.brokers.keys().collect())
        );
        if !plan.nodes.controllers.is_empty() {
            let _ = writeln!(text, "Controllers: {}", list(plan.nodes.controllers.keys().collect()));
        }
        let cells = |row: &Row<'_>| {
            let counts = [row.topic.partitions.len(), row.replicas()].map(|count| count.to_string());
            let names = [row.topic.name.to_string(), row.source.to_owned()];
            [names, counts, [row.bytes, row.bytes_here].map(bytes)].concat()
        };
        let headings = ["topic", "records from", "partitions", "replicas", "in backup", "for this node"];
        let _ = write!(
            text,
            "\n{}\nNode {node} downloads {} before it can start. Records in tiered storage are read on demand.\n\
             Also restored: settings, group offsets, {}{}, {} and {}.\n",
            table(&headings, 2.., &rows.iter().map(cells).collect::<Vec<_>>()),
            bytes(rows.iter().map(|row| row.bytes_here).sum()),
            if new.topic(schema_ids::TOPIC).is_some() { "schemas, " } else { "" },
            counted(security.scram.len(), "SCRAM credential"),
            counted(security.acls.iter().count(), "ACL"),
            counted(security.quotas.iter().count(), "quota"),
        );
        let lines =
            self.notes.iter().map(|note| ("Not restored", note)).chain(self.losses.iter().map(|loss| ("LOST", loss)));
        for (label, line) in lines.chain(restore.obstacle.iter().map(|obstacle| ("Warning", obstacle))) {
            let _ = writeln!(text, "{label}: {}", printable(line));
        }
        text
    }

    pub(super) fn json(&self, restore: &Restore) -> String {
        let topic = |row: Row<'_>| {
            json!({
                "topic": &*row.topic.name, "topic_id": row.topic.id.to_string(), "partitions": row.topic.partitions.len(),
                "replicas": row.replicas(), "source": row.source, "bytes": row.bytes, "download_bytes": row.bytes_here,
            })
        };
        let nodes = &restore.plan.nodes;
        let plan = json!({
            "cluster_id": restore.new.cluster_id, "backup_time_ms": restore.backup_ms, "node_id": restore.node.0,
            "brokers": Vec::from_iter(nodes.brokers.keys()), "controllers": Vec::from_iter(nodes.controllers.keys()),
            "topics": Vec::from_iter(Self::rows(restore).into_iter().map(topic)),
            "left_out": self.notes, "lost": self.losses, "warning": restore.obstacle,
        });
        format!("{plan:#}\n")
    }
}
