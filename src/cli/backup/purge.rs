//! `coreline backup purge`: records in the head that kept backups give up records. The cluster then deletes their objects.

use super::backups_in;
use crate::dry_run::DryRun;
use crate::restore::{NO_BACKUP, parse_point};
use crate::tier::StoreSettings;
use coreline_backup::{Archive, Head};
use coreline_client::in_words::{counted, not_found, printable};
use coreline_cluster::controller::TopicImage;
use coreline_formats::ids::TopicId;
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true).args(["topic", "before"]))]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// Remove all deleted topics with this name. A topic that has the name now is not affected.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Give up the backups before this time, except the last complete one. In UTC unless an offset follows.
    #[arg(long, value_name = "TIME", value_parser = parse_point)]
    before: Option<i64>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Returns the ids of the deleted topics that had a name in any backup.
async fn deleted_topics(archive: &Archive, head: &Head, name: &str) -> Result<BTreeSet<TopicId>, String> {
    if head.restore.is_some() {
        return Err("a restore is under way. Repeat the command once the restored cluster has a backup".to_owned());
    }
    let has_name = |topic: &TopicImage| {
        &*topic.name == name || topic.trashed.as_ref().is_some_and(|trashed| &*trashed.name == name)
    };
    let (mut found, mut existing) = (BTreeSet::new(), BTreeSet::new());
    for backup in backups_in(head) {
        let is_newest = [head.latest, head.additions.partial].contains(&Some(backup));
        let image = match archive.backup(backup.index).await?.and_then(|backup| backup.image()) {
            Ok(image) => image,
            Err(why) if is_newest => return Err(why),
            Err(_) => continue,
        };
        found.extend(image.topics().filter(|topic| has_name(topic)).map(|topic| topic.id));
        existing.extend(image.topics().map(|topic| topic.id).filter(|id| is_newest && !head.deleted.contains(id)));
    }
    match &found - &existing {
        _ if found.is_empty() => Err(not_found("topic", name) + " in the kept backups"),
        deleted if deleted.is_empty() => Err(format!(
            "topic {} still exists in the newest backup. Delete it first, also from the trash, or use --before to remove \
             records that were deleted from it",
            printable(name)
        )),
        deleted => Ok(deleted),
    }
}

pub(super) async fn run(args: &PurgeArgs) -> Result<String, String> {
    let (_, archive) = StoreSettings::open(&args.settings.config()?).await?;
    let read_head = async || archive.head().await?.ok_or_else(|| NO_BACKUP.to_owned());
    let topics = match &args.topic {
        Some(name) => deleted_topics(&archive, &read_head().await?.0, name).await?,
        None => BTreeSet::new(),
    };
    // The cluster writes the head twice for each backup.
    let (given_up, left) = loop {
        let (mut head, version) = read_head().await?;
        let (latest, kept) = (head.latest.map(|latest| latest.index), &mut head.additions.kept);
        let before = kept.clone();
        kept.points.retain(|point| args.before.is_none_or(|time| point.time_ms >= time) || Some(point.index) == latest);
        topics.iter().for_each(|topic| kept.purge(*topic));
        let counts = (before.points.len() - kept.points.len(), kept.points.len());
        if args.dry_run.is_on || *kept == before || archive.put_head(&head, Some(version)).await?.is_some() {
            break counts;
        }
    };
    if args.json {
        let ids = Vec::from_iter(topics.iter().map(ToString::to_string));
        return Ok(format!("{:#}\n", json!({ "topic_ids": ids, "backups_given_up": given_up, "backups_kept": left })));
    }
    let done = match &args.topic {
        Some(name) => format!(
            "{} {} named {} from {}",
            args.dry_run.words("Removed", "Would remove"),
            counted(topics.len(), "deleted topic"),
            printable(name),
            counted(left, "kept backup")
        ),
        None => {
            format!("{} {}; {left} left", args.dry_run.words("Gave up", "Would give up"), counted(given_up, "backup"))
        }
    };
    Ok(format!("{done}. The cluster deletes the objects during its next backups.\n"))
}
