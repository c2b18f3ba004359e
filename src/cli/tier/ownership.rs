//! `coreline tier take-over` and `discard`: the decisions about the object store that only an operator can make.

use super::StoreSettings;
use crate::dry_run::DryRun;
use coreline_backup::Archive;
use coreline_client::in_words::{counted, not_found, printable};
use coreline_client::now_ms;
use coreline_formats::ids::TopicId;
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, Incarnation};
use serde_json::json;
use uuid::Uuid;

#[derive(Debug, clap::Args)]
pub(super) struct TakeOverArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// The incarnation of the cluster that gets the store, as its log and `coreline status` print it.
    #[arg(long, value_name = "ID")]
    incarnation: Incarnation,
    /// The id of the cluster. Only for a location that no cluster has used.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, clap::Args)]
pub(super) struct DiscardArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// The id of the topic, as `coreline status` and `coreline tier status --json` print it.
    #[arg(long, value_name = "ID")]
    topic_id: Uuid,
    /// Delete only the topic's records that are set aside, once no kept backup needs them. The topic may exist.
    #[arg(long)]
    set_aside: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn take_over(args: &TakeOverArgs) -> Result<String, Error> {
    let config = args.settings.config()?;
    let (bucket, archive) = match &args.cluster_id {
        None => StoreSettings::open(&config).await?,
        Some(cluster_id) => {
            let store = StoreSettings::store(&config)?;
            (Bucket::new(store.clone(), cluster_id), Archive::new(store))
        }
    };
    let backup_index = archive.head().await?.map_or(0, |(head, _)| head.metadata_index);
    let incarnation = args.incarnation;
    let previous = if args.dry_run.is_on {
        bucket.check_read_only().await.map_err(|error| error.to_string())?;
        let present = bucket.owner().await.map_err(|error| error.to_string())?.map(|(owner, _)| owner);
        present
            .and_then(|owner| if owner.incarnation == incarnation { owner.previous } else { Some(owner.incarnation) })
    } else {
        bucket.take_over(incarnation, backup_index, now_ms()).await.map_err(|error| error.to_string())?.previous
    };
    if args.json {
        let (incarnation, previous) = (incarnation.to_string(), previous.map(|id| id.to_string()));
        return Ok(format!("{:#}\n", json!({ "incarnation": incarnation, "previous_incarnation": previous })));
    }
    let undo = previous.map_or_else(String::new, |previous| {
        format!("To reverse this, repeat the command with --incarnation {previous}.\n")
    });
    Ok(format!(
        "Incarnation {} of cluster {} {} the object store. Its next backup replaces the present one.\n{undo}",
        incarnation,
        printable(bucket.cluster_id()),
        args.dry_run.words("owns", "would own")
    ))
}

pub(super) async fn discard(args: &DiscardArgs) -> Result<String, Error> {
    let (bucket, _) = StoreSettings::open(&args.settings.config()?).await?;
    let mut ids = bucket.partitions().await.map_err(|error| error.to_string())?;
    ids.retain(|id| id.topic == TopicId(args.topic_id));
    if ids.is_empty() {
        return Err(failure!("{} in the object store", not_found("topic id", args.topic_id)));
    }
    let (mut count, failed) = (0_usize, |error: coreline_tiering::TierError| error.to_string());
    for id in ids {
        let stored = if args.set_aside { bucket.manifest(id).await.map_err(failed)? } else { None };
        match stored.filter(|(manifest, _)| manifest.set_aside_bytes() > 0) {
            None if args.set_aside => continue,
            _ if args.dry_run.is_on => {}
            Some((manifest, _)) => bucket.discard_set_aside(id, &manifest).await.map_err(failed)?,
            None => bucket.discard(id).await.map_err(failed)?,
        }
        count += 1;
    }
    if args.json {
        return Ok(format!("{:#}\n", json!({ "topic_id": args.topic_id.to_string(), "partitions": count })));
    }
    let (deletes, partitions) = (args.dry_run.words("deletes", "would delete"), counted(count, "partition"));
    Ok(if args.set_aside {
        format!("The cluster {deletes} what is set aside in {partitions}, once no kept backup needs it.\n")
    } else {
        format!("The cluster {deletes} {partitions}, except those that it has as tiered.\n")
    })
}
