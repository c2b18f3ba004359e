//! What a restore would do, and what it cannot bring back.

use super::backup_selection::{earlier_backup, expired_before, when};
use super::tiered::Manifests;
use super::{Restore, file_settings, retention_after_restore};
use crate::table::{joined, table};
use coreline_backup::backed_up_broker_settings::{self, Difference};
use coreline_backup::{Archive, Backup, Details};
use coreline_client::in_words::{bytes, counted, printable};
use coreline_client::{grouped, now_ms};
use coreline_cluster::controller::credential_encryption::{Credential, credentials};
use coreline_cluster::controller::{RackSettings, TopicImage};
use coreline_cluster::settings::topic_config;
use coreline_config::{BrokerConfig, keys};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::schema_ids;
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_security::keyring::{KEY, OLD_KEYS};
use coreline_tiering::Bucket;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// A line about retention names this many topics.
const NAMED_MAX: usize = 10;

#[derive(Default)]
pub(super) struct Survey {
    /// Records that the backup should have and has not, or that the restored node would delete.
    pub(super) losses: Vec<String>,
    /// The partitions whose manifests name objects that are missing.
    pub(super) lacking_objects: Vec<PartitionId>,
    /// Why retention makes the restore need a flag.
    pub(super) expiry: Option<String>,
    /// What else is left out.
    pub(super) notes: Vec<String>,
    warnings: Vec<String>,
    /// The credentials whose encryption key this node lacks.
    to_set_again: Vec<String>,
    /// The topics with records that can expire, by their `retention.ms`.
    expiring: BTreeMap<i64, Vec<String>>,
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

/// Returns true if a backup is older than a retention time. Its time is 0 if that is not known.
fn expires_all(backup_ms: i64, retention_ms: i64) -> bool {
    backup_ms > 0 && now_ms().saturating_sub(backup_ms) > retention_ms
}

fn first_few(topics: &[String]) -> String {
    let more = (topics.len() > NAMED_MAX).then(|| format!("and {} more", topics.len() - NAMED_MAX));
    joined(topics.iter().take(NAMED_MAX).chain(&more), ", ")
}

impl Survey {
    pub(super) async fn take(
        restore: &Restore,
        config: &BrokerConfig,
        bucket: &Bucket,
        archive: &Archive,
    ) -> Result<Self, Error> {
        let Restore { new, backup, choice, .. } = restore;
        let (mut survey, names) = (Self::default(), archive.names().await?);
        for (id, chunk) in
            backup.chunks().filter(|(id, chunk)| new.partition(*id).is_some() && !names.contains(&chunk.name))
        {
            let (name, why) = (new.partition_name(id), Archive::missing(chunk.name));
            survey.losses.push(format!("{name}: offsets {} to {}: {why}", chunk.base, chunk.end - 1));
        }
        let manifests = Manifests::read(bucket, &restore.old).await?;
        manifests.survey(restore, &mut survey);
        let is_whole = |other: &Backup| {
            let mut chains = other.chains.iter().filter(|(id, _)| !restore.plan.deleted.contains(&id.topic));
            chains.all(|(id, chain)| {
                manifests.has_all(*id, chain) && chain.chunks.iter().all(|c| names.contains(&c.name))
            })
        };
        if !survey.losses.is_empty()
            && let Some((other, _)) = earlier_backup(archive, &names, is_whole).await?
        {
            let (time, name) = (when(other.time_ms), other.index);
            survey
                .warnings
                .push(format!("the backup of {time} has all its objects. To restore that one, add --backup {name}"));
        }
        survey.losses.extend(choice.losses.clone());
        survey.warnings.extend(choice.warning.clone());
        match &backup.details {
            Some(details) => {
                survey.add_shortfall(restore, details);
                survey.add_defaults(restore, backed_up_broker_settings::differences(&details.defaults, config, new));
            }
            None => survey.add_unknown_defaults(restore, config),
        }
        survey.add_file_settings(restore, config);
        survey.add_metadata(restore);
        survey.add_racks(restore, config);
        survey.add_credentials(restore, config);
        survey.add_retention(restore, config);
        Ok(survey)
    }

    /// The index has no timestamps, and a plan downloads no records. But none is newer than the backup.
    fn add_retention(&mut self, restore: &Restore, config: &BrokerConfig) {
        let Restore { new, backup, choice, .. } = restore;
        let can_expire = |topic: &TopicImage, index| {
            backup.chains.get(&topic.partition_id(index)).is_some_and(|chain| {
                chain.tiered_offsets().start < chain.end && !(restore.is_rehearsal() && chain.tiered.is_some())
            })
        };
        let topics = new.topics().filter(|topic| (0..topic.partitions.len()).any(|index| can_expire(topic, index)));
        self.expiring = grouped(topics.filter_map(|topic| {
            let (log, _) = topic_config(config, new, topic);
            (log.deletes && log.retention_ms >= 0).then(|| (log.retention_ms, topic.name.to_string()))
        }));
        // All nodes of a restore go by the same time, however long they take.
        let began_ms = if restore.is_rehearsal() { now_ms() } else { restore.plan.time_ms };
        let age_ms = Some(choice.latest.time_ms).filter(|ms| *ms > 0).map_or(0, |ms| began_ms.saturating_sub(ms));
        let endangered = self
            .expiring
            .iter()
            .filter(|(retention_ms, _)| retention_after_restore::is_too_old(age_ms, **retention_ms));
        let endangered: Vec<String> = endangered.flat_map(|(_, topics)| topics.clone()).collect();
        self.expiry = (!endangered.is_empty()).then(|| {
            format!(
                "retention deletes many or all records of {} as soon as the nodes start, because the backup is older than {} % of \
                 retention.ms (to keep them, add --keep-expired on all nodes)",
                printable(&first_few(&endangered)),
                retention_after_restore::AGE_PERCENT_MAX
            )
        });
        self.warnings.extend(self.expiry.clone());
        let lifted = restore.head.additions.unexpiring.iter().filter_map(|id| new.topic_by_id(*id));
        let lifted: Vec<String> = lifted.map(|topic| topic.name.to_string()).collect();
        self.warnings.extend((!lifted.is_empty()).then(|| {
            format!("these topics get retention.ms=-1, and grow until you set it again: {}", lifted.join(", "))
        }));
    }

    fn retention_lines(&self) -> Vec<String> {
        let line = |(retention_ms, topics): (&i64, &Vec<String>)| {
            let (time, topics) = (expired_before(*retention_ms), first_few(topics));
            format!("retention.ms={retention_ms} at once deletes any records from before {time} in {topics}")
        };
        self.expiring.iter().map(line).collect()
    }

    fn add_credentials(&mut self, Restore { new, .. }: &Restore, config: &BrokerConfig) {
        let unreadable = || credentials(new).filter(|one| !one.is_readable(config.credential_keys.ids()));
        self.to_set_again = unreadable().map(|one| one.to_string()).collect();
        let mut keys: BTreeSet<_> = unreadable().filter_map(Credential::key).gather();
        if keys.remove(&coreline_security::keyring::KeyId::LEFT_OUT) {
            self.warnings.push(
                "the backup has left out credentials of mirrors that were not encrypted. Those mirrors copy nothing until you run \
                 `coreline mirror alter NAME --from HOST:PORT --source-config FILE`"
                    .to_owned(),
            );
        }
        for key in keys {
            self.warnings.push(format!(
                "this node lacks the encryption key {key}. All records are restored, but the credentials to set again do not \
                 work until you set them, or add the key to {KEY} or {OLD_KEYS} on all nodes"
            ));
        }
    }

    fn add_racks(&mut self, Restore { new, plan, .. }: &Restore, config: &BrokerConfig) {
        let rack_of = |id| plan.nodes.brokers.get(&id)?.as_deref();
        let is_short = |topic: &TopicImage| {
            let racks = RackSettings::of_node(config).of_topic(new, &topic.configs);
            topic.partitions.iter().any(|partition| racks.check_placement_by(&partition.replicas, rack_of).is_err())
        };
        let short = new.topics().filter(|topic| is_short(topic)).count();
        if short > 0 {
            self.warnings.push(format!(
                "the replicas of {} may be in fewer racks than min.insync.racks, which stops writes and groups. Give \
                 --brokers ID:RACK, or lower the setting after the start",
                counted(short, "topic")
            ));
        }
    }

    fn add_shortfall(&mut self, Restore { new, backup, .. }: &Restore, details: &Details) {
        for (id, why) in details.gaps.iter().filter(|(id, _)| new.partition(**id).is_some()) {
            let (name, end) = (new.partition_name(*id), backup.chains.get(id).map_or(0, |chain| chain.end));
            self.notes.push(format!("{name} from offset {end} on, which could not be copied: {why}"));
        }
        for (id, count) in details.purged.iter().filter(|(id, _)| new.partition(**id).is_some()) {
            let (count, name) = (counted(*count, "offset"), new.partition_name(*id));
            self.notes.push(format!(
                "the first {count} of {name}, which retention or DeleteRecords removed during the backup"
            ));
        }
        if backup.is_partial() {
            let effect = "Transactions may be restored in part, and applications may skip input whose results are lost";
            self.warnings.push(format!("this backup is partial. {effect}"));
        }
    }

    fn add_defaults(&mut self, restore: &Restore, differences: Vec<Difference>) {
        for (name, value) in &restore.head.additions.kept_defaults {
            self.warnings.push(format!(
                "{name}={value} of the old brokers becomes a dynamic default of the cluster, because the new \
                 configuration lacks it or would delete more. It takes precedence over the configuration files"
            ));
        }
        for difference in differences.iter().filter(|_| restore.plan.nodes.brokers.contains_key(&restore.node)) {
            let Difference { name, before, now } = difference;
            if difference.deletes_more() {
                let advice = "Set the old value in its configuration file";
                self.losses
                    .push(format!("what this node would delete with {name}={now} instead of {before}. {advice}"));
            } else {
                self.notes.push(format!("the setting {name}={before} of the old brokers; this node has {now}"));
            }
        }
    }

    fn add_file_settings(&mut self, restore: &Restore, config: &BrokerConfig) {
        for (name, value) in file_settings::lacking(restore, config) {
            self.notes.push(format!("the setting {name}={value} of the old brokers, which only a file can set"));
        }
        self.warnings.extend(file_settings::open_to_everybody(restore, config));
    }

    fn add_unknown_defaults(&mut self, Restore { new, .. }: &Restore, config: &BrokerConfig) {
        let inherits = |topic: &TopicImage| {
            !topic.internal
                && [keys::topic::RETENTION_MS.name, keys::topic::RETENTION_BYTES.name]
                    .iter()
                    .any(|key| !topic.configs.contains_key(*key))
        };
        let topics: Vec<&str> = new.topics().filter(|topic| inherits(topic)).map(|topic| &*topic.name).collect();
        let now = backed_up_broker_settings::effective(config, new);
        let shown = [keys::LOG_RETENTION_MS.name, keys::LOG_RETENTION_BYTES.name, keys::LOG_CLEANUP_POLICY.name]
            .map(|key| format!("{key}={}", now[key]));
        if !topics.is_empty() {
            self.warnings.push(format!(
                "the backup does not have the settings of the old brokers. Check that {} will not delete records of: {}",
                shown.join(", "),
                topics.join(", ")
            ));
        }
    }

    fn add_metadata(&mut self, restore: &Restore) {
        let Restore { old, plan, .. } = restore;
        if restore.is_rehearsal() {
            self.warnings.push(
                "a rehearsal takes no backups, its mirrors are paused, and what is written to its tiered topics stays on its disks"
                    .to_owned(),
            );
        }
        let deleted = plan.deleted.iter().filter_map(|id| old.topic_by_id(*id));
        self.notes.extend(deleted.map(|topic| format!("topic {}, which was deleted after the backup", topic.name)));
        for (broker, settings) in old.broker_configs.iter().filter_map(|(id, settings)| Some(((*id)?, settings))) {
            let keys: Vec<&str> = settings.keys().map(String::as_str).collect();
            self.notes.push(format!("the dynamic settings of broker {broker}: {}", keys.join(", ")));
        }
        self.notes.push("transactional ids, open transactions and the members of groups".to_owned());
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
        let Restore { old, new, plan, node, choice, .. } = restore;
        let (rows, security) = (Self::rows(restore), &new.security);
        let time = when(choice.latest.time_ms);

        let mut text = format!(
            "Cluster {} has a backup of {time}. Later writes are lost.\nBrokers: {}\n",
            printable(&old.cluster_id),
            joined(plan.nodes.brokers.keys(), ", ")
        );
        if restore.is_rehearsal() {
            let _ = writeln!(
                text,
                "Rehearsal: backup {} becomes cluster {}",
                choice.latest.index,
                printable(&new.cluster_id)
            );
        }
        if !plan.nodes.controllers.is_empty() {
            let _ = writeln!(text, "Controllers: {}", joined(plan.nodes.controllers.keys(), ", "));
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
             Also restored: settings, group offsets, {}{}{}, {} and {}.\n",
            table(&headings, 2.., &rows.iter().map(cells).collect::<Vec<_>>()),
            bytes(rows.iter().map(|row| row.bytes_here).sum()),
            if new.topic(schema_ids::TOPIC).is_some() { "schemas, " } else { "" },
            if security.acls.roles().user_count() > 0 { "roles, " } else { "" },
            counted(security.scram.len(), "SCRAM credential"),
            counted(security.acls.iter().count(), "ACL"),
            counted(security.quotas.iter().count(), "quota"),
        );
        let lines =
            self.notes.iter().map(|note| ("Not restored", note)).chain(self.losses.iter().map(|loss| ("LOST", loss)));
        let warnings = self.warnings.iter().chain(&restore.obstacle).map(|warning| ("Warning", warning));
        let to_set_again = self.to_set_again.iter().map(|credential| ("Set again", credential));
        let retention = self.retention_lines();
        let retention = retention.iter().map(|line| ("Retention", line));
        for (label, line) in lines.chain(to_set_again).chain(retention).chain(warnings) {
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
        let retention = |(retention_ms, topics): (&i64, &Vec<String>)| {
            let deletes_all = expires_all(restore.choice.latest.time_ms, *retention_ms);
            json!({ "retention_ms": retention_ms, "deletes_all": deletes_all, "topics": topics })
        };
        let nodes = &restore.plan.nodes;
        let plan = json!({
            "cluster_id": restore.new.cluster_id, "backup_time_ms": restore.choice.latest.time_ms, "node_id": restore.node.0,
            "backup": restore.choice.latest.index.to_string(), "is_partial": restore.backup.is_partial(),
            "is_rehearsal": restore.is_rehearsal(), "kept_settings": restore.head.additions.kept_defaults, "advice": self.warnings,
            "brokers": Vec::from_iter(nodes.brokers.keys()), "controllers": Vec::from_iter(nodes.controllers.keys()),
            "topics": Vec::from_iter(Self::rows(restore).into_iter().map(topic)),
            "left_out": self.notes, "lost": self.losses, "warning": restore.obstacle,
            "credentials_to_set_again": self.to_set_again, "retention": Vec::from_iter(self.expiring.iter().map(retention)),
        });
        format!("{plan:#}\n")
    }
}
