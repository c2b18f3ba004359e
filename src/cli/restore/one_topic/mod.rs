//! `coreline restore --topic`: copies one topic from a backup into a running cluster. It only reads the object store.
//!
//! ```text
//! 1. create    the new topic, with a setting that names the backup. Clients cannot use it, and a repeated run continues it
//! 2. copy      each partition, from the end that its leader reports
//! 3. remove    the setting
//! ```

mod copy;
mod share_groups;
mod source;
mod target;

use super::backup_selection::{Choice, NO_BACKUP, earlier_backup, when};
use super::{RestoreArgs, choose_unchanged};
use crate::table::table;
use crate::terminal::note;
use coreline_backup::{Archive, Backup, Name, incarnation_index};
use coreline_client::in_words::{bytes, counted, not_found, printable};
use coreline_client::topic_changes::Mode;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::backup::RESTORING_FROM;
use coreline_config::deletion::PROTECTION;
use coreline_config::tiering::{ENABLE, is_enabled};
use coreline_config::{TOPIC_KEYS, topic_key};
use coreline_tiering::{Bucket, Origin};
use serde_json::json;
use source::Source;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;
use target::Target;

/// Longer than a leader waits for its followers.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The new topic keeps the old defaults of these settings, with which the cluster could delete more than the old one did.
const DELETING: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"];

type Settings = BTreeMap<String, String>;

/// Finds a topic by its name, or else the last one that had this name before it went to the trash.
fn find<'a>(image: &'a ClusterImage, name: &str) -> Option<&'a TopicImage> {
    let trashed = image.trash().filter(|(topic, trashed)| &*trashed.name == name || &*topic.name == name);
    let last = trashed.max_by_key(|(_, trashed)| trashed.at_ms).map(|(topic, _)| topic);
    image.topic(name).map(|topic| &**topic).or(last)
}

/// Returns the backup that the flags name. By default, that is the one that an earlier run has begun, or the last one with the topic.
async fn choose(
    args: &RestoreArgs,
    archive: &Archive,
    topic: &str,
    begun: Option<Name>,
) -> Result<(Choice, Backup), String> {
    let (head, _) = archive.head().await?.ok_or(NO_BACKUP)?;
    let has_topic = |backup: &Backup| backup.image().is_ok_and(|image| find(&image, topic).is_some());
    if let Some(name) = begun
        && let Err(why) = archive.backup(name).await?
    {
        return Err(format!(
            "the restore has begun from backup {name}, which is no longer kept: {why}. Delete the new topic, and restore it again"
        ));
    }
    let selection = begun.filter(|_| !args.selection.is_given()).map_or(args.selection, Into::into);
    let chosen = choose_unchanged(archive, &head, &selection).await?;
    if args.selection.is_given() || has_topic(&chosen.1) {
        return Ok(chosen);
    }
    match earlier_backup(archive, &archive.names().await?, has_topic).await? {
        Some((latest, _)) => choose_unchanged(archive, &head, &latest.index.into()).await,
        None => Err(not_found("topic", topic) + " in any backup"),
    }
}

/// Returns the settings of the new topic, but for those that it inherits.
fn own_settings(topic: &TopicImage, changes: &Settings) -> Settings {
    // Throttles name the brokers of the old replicas.
    let is_copied = |name: &str| topic_key(name).is_ok() && !name.ends_with(".throttled.replicas");
    let mut settings = topic.configs.clone();
    settings.retain(|name, _| is_copied(name));
    settings.extend(changes.clone());
    settings
}

/// Returns the defaults that a topic had in a backup, and that the new topic would not get.
fn lost_defaults(backup: &Backup, own: &Settings, effective: &Settings) -> Settings {
    let keys = TOPIC_KEYS.iter().filter(|key| DELETING.contains(&key.key.name) && !own.contains_key(key.key.name));
    let lost = keys.filter_map(|key| {
        let before = backup.details.as_ref()?.defaults.get(key.synonyms.first()?.0)?;
        (effective.get(key.key.name) != Some(before)).then(|| (key.key.name.to_owned(), before.clone()))
    });
    lost.collect()
}

pub(super) async fn run(
    args: &RestoreArgs,
    (from, to): (&str, &str),
    store: (&Bucket, &Archive),
) -> Result<(), String> {
    crate::dry_run::check_not_internal(to)?;
    let mut target = Target::connect(args.common.access(TIMEOUT)?, to)?;
    let begun = target.begun_from()?;
    let begun_backup = begun.as_ref().and_then(|mark| Name::parse(mark.split_once('/')?.0));
    let (choice, backup) = choose(args, store.1, from, begun_backup).await?;
    let (old, name) = (backup.image()?, choice.latest.index);
    let topic = find(&old, from)
        .ok_or_else(|| not_found("topic", from) + &format!(" in the backup of {}", when(choice.latest.time_ms)))?;
    if choice.deleted.contains(&topic.id) {
        return Err(format!("topic {} was purged from the backups", printable(from)));
    }
    if coreline_cluster::settings::is_restoring(&old, topic) {
        return Err(format!(
            "topic {} was itself being restored in backup {name}: choose another one",
            printable(from)
        ));
    }
    let mark = format!("{name}/{}", topic.id);
    if let Some(begun) = begun.as_ref().filter(|begun| **begun != mark) {
        let (to, begun) = (printable(to), printable(begun));
        return Err(format!(
            "topic {to} is being restored from {begun}, not from {mark}. Delete it, or choose another name"
        ));
    }
    let change = |text: &String| crate::units::setting(text).map(|(name, value)| (name.to_owned(), value));
    let mut changes = args.set.iter().map(change).collect::<Result<Settings, _>>()?;
    let mut settings = own_settings(topic, &changes);
    // These two change only when the topic is complete.
    changes.retain(|name, _| name != RESTORING_FROM && name != PROTECTION);
    settings.insert(RESTORING_FROM.to_owned(), mark);
    let had_replicas = topic.partitions.first().map_or(1, |partition| partition.target().count());
    let replicas = had_replicas.min(target.brokers);
    let shape = (topic.partitions.len(), replicas);
    let effective = if begun.is_some() {
        target.change(&changes, Mode::ValidateOnly)?;
        target.settings()?.into_iter().chain(changes.clone()).collect()
    } else {
        let mut effective = target.create(shape, &settings, Mode::ValidateOnly)?;
        settings.extend(lost_defaults(&backup, &settings, &effective));
        effective.extend(settings.clone());
        effective
    };
    if target.is_rehearsal && is_enabled(&effective) {
        return Err(format!(
            "the cluster is a rehearsal, which cannot upload the records of a tiered topic. Add --set {ENABLE}=false"
        ));
    }
    let sources =
        Source::of_topic(store, (Origin::new(incarnation_index(&old), &old, topic.id), &backup), topic).await?;
    let (retention, policy) = (effective.get("retention.ms"), effective.get("cleanup.policy"));
    let expiry = retention.filter(|ms| *ms != "-1" && policy.is_some_and(|policy| policy.contains("delete")));
    let mut warnings = Vec::from_iter(choice.warning.clone().into_iter().chain(expiry.map(|ms| {
        format!("records keep their timestamps, so retention.ms={ms} deletes older ones. To keep them, add --set retention.ms=-1")
    })));
    warnings.extend(
        (replicas < had_replicas)
            .then(|| format!("the topic had {had_replicas} replicas, but the cluster has fewer brokers")),
    );
    warnings.extend(share_groups::warnings(&args.common.access(share_groups::TIMEOUT)?, to));
    let plan =
        TopicPlan { choice: &choice, topic, to, replicas, sources: &sources, warnings, is_resumed: begun.is_some() };
    crate::finish(Ok((if args.common.json { plan.json() } else { plan.text() }, true)));
    if !args.execute {
        if !args.dry_run.is_on {
            note(format_args!("\nNothing was changed. To restore, repeat the command with --backup {name} --execute."));
        }
        return Ok(());
    }
    if sources.iter().any(|source| !source.losses.is_empty()) && !args.accept_loss {
        return Err(super::WOULD_LOSE.to_owned());
    }
    if args.dry_run.is_on {
        return Ok(());
    }
    // An incomplete topic must be deletable.
    let protection = settings.remove(PROTECTION);
    if begun.is_none() {
        target.create(shape, &settings, Mode::Apply)?;
    } else {
        target.change(&changes, Mode::Apply)?;
    }
    let copied = copy::partitions(&target, &sources, args.accept_loss).await;
    copied.and_then(|()| target.finish(protection.as_deref())).map_err(|why| {
        format!(
            "{why}\nTopic {} is incomplete, and clients cannot use it. Repeat the command, or delete the topic",
            printable(to)
        )
    })?;
    note(format_args!("Topic {} is restored.", printable(to)));
    Ok(())
}

/// What the command would do.
struct TopicPlan<'a> {
    choice: &'a Choice,
    topic: &'a TopicImage,
    to: &'a str,
    replicas: usize,
    sources: &'a [Source<'a>],
    warnings: Vec<String>,
    is_resumed: bool,
}

impl TopicPlan<'_> {
    fn lines(&self, of: impl Fn(&Source<'_>) -> Vec<String>) -> Vec<String> {
        let named = |source| of(source).into_iter().map(move |line| format!("partition {}: {line}", source.id.index));
        self.sources.iter().flat_map(named).collect()
    }

    fn text(&self) -> String {
        let row = |source: &Source<'_>| {
            vec![source.id.index.to_string(), source.start.to_string(), source.end().to_string(), bytes(source.bytes())]
        };
        let mut text = format!(
            "Topic {} (id {}) of backup {} of {} {} {}, with {}.\n\n{}",
            printable(&self.topic.name),
            self.topic.id,
            self.choice.latest.index,
            when(self.choice.latest.time_ms),
            if self.is_resumed { "continues as" } else { "becomes" },
            printable(self.to),
            counted(self.replicas, "replica"),
            table(&["partition", "log start", "log end", "size"], .., &Vec::from_iter(self.sources.iter().map(row)))
        );
        let (notes, losses) = (self.lines(|source| source.notes.clone()), self.lines(|source| source.losses.clone()));
        for (label, lines) in [("Not restored", &notes), ("LOST", &losses), ("Warning", &self.warnings)] {
            lines.iter().for_each(|line| _ = writeln!(text, "{label}: {}", printable(line)));
        }
        text
    }

    fn json(&self) -> String {
        let partition = |source: &Source<'_>| json!({ "partition": source.id.index.0, "log_start_offset": source.start, "log_end_offset": source.end(), "bytes": source.bytes() });
        let plan = json!({
            "topic": &*self.topic.name, "topic_id": self.topic.id.to_string(), "as": self.to, "replicas": self.replicas, "is_resumed": self.is_resumed,
            "backup": self.choice.latest.index.to_string(), "backup_time_ms": self.choice.latest.time_ms,
            "partitions": Vec::from_iter(self.sources.iter().map(partition)), "advice": self.warnings,
            "left_out": self.lines(|source| source.notes.clone()), "lost": self.lines(|source| source.losses.clone()),
        });
        format!("{plan:#}\n")
    }
}
