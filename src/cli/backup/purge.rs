//! `coreline backup purge`: records in the head that kept backups give up records. The cluster then deletes their objects.

use super::backups_in;
use crate::dry_run::DryRun;
use crate::refusal_wording::refusal;
use crate::restore::{NO_BACKUP, parse_point};
use crate::tier::StoreSettings;
use coreline_backup::{Archive, Head};
use coreline_client::in_words::{counted, not_found, printable};
use coreline_cluster::controller::TopicImage;
use coreline_cluster::controller::object_store::restore_of;
use coreline_config::keys;
use coreline_config::tiering::{generation, is_enabled};
use coreline_formats::ids::TopicId;
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, TierError};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::collections::BTreeSet;
use std::pin::pin;

const MANIFESTS_AT_ONCE: usize = 16;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true).args(["topic", "before", "all"]))]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// Remove all deleted topics with this name. A topic that has the name now is not affected.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Give up the backups before this time, except the last complete one. In UTC unless an offset follows.
    #[arg(long, value_name = "TIME", value_parser = parse_point)]
    before: Option<i64>,
    /// Give up all kept backups, as after disabling backups. The last one then holds no deleted records.
    #[arg(long)]
    all: bool,
    /// Purge although Google Cloud Storage or Azure may keep the deleted objects, by their soft delete.
    #[arg(long)]
    except_soft_deleted: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Returns the ids of the deleted topics that had a name in any backup.
async fn deleted_topics(archive: &Archive, head: &Head, name: &str) -> Result<BTreeSet<TopicId>, Error> {
    if head.restore.is_some() {
        return Err("a restore is under way. Repeat the command once the restored cluster has a backup".into());
    }
    let has_name = |topic: &TopicImage| {
        &*topic.name == name || topic.trashed.as_ref().is_some_and(|trashed| &*trashed.name == name)
    };
    let (mut found, mut existing) = (BTreeSet::new(), BTreeSet::new());
    // A topic may have existed only in backups that were thinned out.
    let mut indexes = archive.names().await?;
    indexes.retain(|name| name.is_marked_as_index());
    indexes.extend(backups_in(head).iter().map(|backup| backup.index));
    let mut backups = pin!(archive.backups(indexes));
    while let Some((index, backup)) = backups.try_next().await? {
        let is_newest = head.latest.iter().chain(&head.additions.partial).any(|newest| newest.index == index);
        let image = match backup.and_then(|backup| backup.image()) {
            Ok(image) => image,
            Err(why) if is_newest => return Err(why),
            Err(_) => continue,
        };
        found.extend(image.topics().filter(|topic| has_name(topic)).map(|topic| topic.id));
        existing.extend(image.topics().map(|topic| topic.id).filter(|id| is_newest && !head.deleted.contains(id)));
    }
    match &found - &existing {
        _ if found.is_empty() => Err(failure!(
            "{} in the kept backups. `coreline tier status` lists what tiered storage has",
            not_found("topic", name)
        )),
        deleted if deleted.is_empty() => Err(failure!(
            "topic {} still exists in the newest backup. Delete it first, also from the trash, or use --before to remove \
             records that were deleted from it",
            printable(name)
        )),
        deleted => Ok(deleted),
    }
}

/// Tiered records that no purge of backups removes, because they may be the only copy of acknowledged records.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Remainder {
    id: TopicId,
    topic: String,
    /// False if the cluster does not know their partitions as tiered.
    is_set_aside: bool,
}

impl Remainder {
    fn command(&self) -> String {
        let flag = if self.is_set_aside { " --set-aside" } else { "" };
        format!("coreline tier discard --config server.properties --topic-id {}{flag}", self.id)
    }
}

/// Returns what restores and unclean elections have left in tiered storage.
async fn remainders(bucket: &Bucket, archive: &Archive, head: &Head) -> Result<BTreeSet<Remainder>, Error> {
    let Some(latest) = head.latest else { return Ok(BTreeSet::new()) };
    let (image, mut found) = (archive.backup(latest.index).await??.image()?, BTreeSet::new());
    let ids = bucket.partitions().await.map_err(|error| error.to_string())?;
    let mut manifests = stream::iter(ids).map(async |id| (id, bucket.manifest(id).await)).buffered(MANIFESTS_AT_ONCE);
    while let Some((id, stored)) = manifests.next().await {
        let manifest = match stored {
            Ok(Some((manifest, _))) if manifest.closed_ms.is_none() => manifest,
            Ok(_) | Err(TierError::Corrupt(_)) => continue,
            Err(error) => return Err(failure!("{error}")),
        };
        let configs = image.partition(id).and(image.topic_by_id(id.topic)).map(|topic| &topic.configs);
        let (is_tiered, has_set_aside) = (configs.is_some_and(is_enabled), manifest.set_aside_bytes() > 0);
        // A partition of this incarnation may just be newer than the backup.
        let is_inherited = restore_of(manifest.metadata_index) != restore_of(head.metadata_index);
        let is_given_up = image.object_store.is_discarded(id.topic)
            || !is_tiered && configs.is_some_and(|configs| manifest.generation < generation(configs));
        if (has_set_aside || is_inherited && !is_tiered) && !is_given_up {
            found.insert(Remainder { id: id.topic, topic: manifest.topic, is_set_aside: is_tiered });
        }
    }
    Ok(found)
}

/// Says for how long a store keeps deleted objects unless its owner has changed that, which a broker's permissions do not show.
fn soft_delete(url: &str) -> Option<&'static str> {
    match url.trim().split_once("://")?.0 {
        "gs" => Some(
            "Google Cloud Storage keeps deleted objects for 7 days by default, so the records would stay recoverable. To turn \
             that off first, run `gcloud storage buckets update gs://BUCKET --clear-soft-delete`",
        ),
        "az" => Some(
            "Azure keeps deleted blobs while soft delete is on, as in accounts from its portal, so the records would stay \
             recoverable. To turn that off first, run `az storage blob service-properties delete-policy update --enable false`",
        ),
        _ => None,
    }
}

/// Returns the output, and true unless tiered storage keeps records.
pub(super) async fn run(args: &PurgeArgs) -> Result<(String, bool), Error> {
    let config = args.settings.config()?;
    if let Some(kept) =
        soft_delete(&config.get(keys::REMOTE_STORAGE_URL).unwrap_or_default()).filter(|_| !args.except_soft_deleted)
    {
        return Err(
            refusal(&format!("{kept}. This command cannot see that setting"), &["--except-soft-deleted"]).into()
        );
    }
    let (bucket, archive) = StoreSettings::open(&config).await?;
    let read_head = async || archive.head().await?.ok_or_else(|| Error::from(NO_BACKUP));
    let topics = match &args.topic {
        Some(name) => deleted_topics(&archive, &read_head().await?.0, name).await?,
        None => BTreeSet::new(),
    };
    let mut remaining = remainders(&bucket, &archive, &read_head().await?.0).await?;
    let is_asked_for = |left: &Remainder| args.topic.as_ref().is_none_or(|name| *name == left.topic);
    remaining.retain(|left| !topics.contains(&left.id) && is_asked_for(left));
    // The cluster writes the head twice for each backup.
    let (given_up, left) = loop {
        let (mut head, version) = read_head().await?;
        let (latest, kept) = (head.latest.map(|latest| latest.index), &mut head.additions.kept);
        let before = kept.clone();
        kept.points.retain(|point| args.before.is_none_or(|time| point.time_ms >= time) || Some(point.index) == latest);
        if args.all {
            kept.points.clear();
        }
        topics.iter().for_each(|topic| kept.purge(*topic));
        let counts = (before.points.len() - kept.points.len(), kept.points.len());
        head.note_purge(args.topic.is_some());
        if args.dry_run.is_on
            || head.additions.kept == before
            || archive.put_head(&head, Some(version)).await?.is_some()
        {
            break counts;
        }
    };
    // A cluster that was restored to a time before a topic existed has no record of its deletion.
    if !args.dry_run.is_on && !topics.is_empty() {
        let ids = bucket.partitions().await.map_err(|error| error.to_string())?;
        for id in ids.into_iter().filter(|id| topics.contains(&id.topic)) {
            bucket.discard(id).await.map_err(|error| failure!("{error}. Repeat the command"))?;
        }
    }
    // Giving up all backups is how they are disabled, and promises no erasure.
    let is_erased = remaining.is_empty() || args.all;
    if args.json {
        let remaining = Vec::from_iter(remaining.iter().map(|left| {
            json!({
                "topic": left.topic, "topic_id": left.id.to_string(), "set_aside": left.is_set_aside, "command": left.command(),
            })
        }));
        let ids = Vec::from_iter(topics.iter().map(ToString::to_string));
        let report =
            json!({ "topic_ids": ids, "backups_given_up": given_up, "backups_kept": left, "remaining": remaining });
        return Ok((format!("{report:#}\n"), is_erased));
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
    let without = if args.all { ". Without backups, it deletes only the tiered records" } else { "" };
    let mut text = format!("{done}. The cluster deletes the objects during its next backups{without}.\n");
    for left in &remaining {
        let why = if left.is_set_aside { "that are set aside" } else { "that the cluster does not know" };
        let (topic, command) = (printable(&left.topic), left.command());
        text += &format!("Tiered storage keeps records of {topic} {why}. To delete them, run `{command}`.\n");
    }
    Ok((text, is_erased))
}
