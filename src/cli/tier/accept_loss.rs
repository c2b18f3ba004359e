//! `coreline tier accept-loss`: takes the offsets whose objects are missing out of the manifests of a topic.

use super::StoreSettings;
use crate::dry_run::DryRun;
use coreline_client::in_words::{not_found, printable};
use coreline_formats::ids::PartitionId;
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, TierError};
use serde_json::json;
use std::ops::Range;

#[derive(Debug, clap::Args)]
pub(super) struct AcceptLossArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// The topic.
    #[arg(long)]
    topic: String,
    /// Only this partition.
    #[arg(long)]
    partition: Option<i32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Offsets that are given up.
struct Loss {
    id: PartitionId,
    offsets: Range<i64>,
}

/// Returns `None` if the store has no manifest of the topic.
async fn give_up(bucket: &Bucket, args: &AcceptLossArgs) -> Result<Option<Vec<Loss>>, TierError> {
    let mut losses: Option<Vec<Loss>> = None;
    for id in bucket.partitions().await?.into_iter().filter(|id| args.partition.is_none_or(|n| n == id.index.0)) {
        let manifest = match bucket.manifest(id).await {
            Ok(Some((manifest, _))) if manifest.topic == args.topic => manifest,
            Ok(_) => continue,
            Err(TierError::Corrupt(problem)) => {
                crate::print_error(&problem);
                continue;
            }
            Err(error) => return Err(error),
        };
        let missing = match args.dry_run.is_on {
            true => bucket.missing_offsets(id, &manifest).await?,
            false => bucket.skip_missing(id).await?,
        };
        losses.get_or_insert_default().extend(missing.into_iter().map(|offsets| Loss { id, offsets }));
    }
    Ok(losses)
}

pub(super) async fn run(args: &AcceptLossArgs) -> Result<String, Error> {
    let (bucket, _) = StoreSettings::open(&args.settings.config()?).await?;
    let losses = give_up(&bucket, args).await.map_err(|error| error.to_string())?;
    let losses = losses.ok_or_else(|| failure!("{} in the object store", not_found("topic", &args.topic)))?;
    if args.json {
        let row = |Loss { id, offsets }: &Loss| {
            json!({
                "topic_id": id.topic.to_string(), "partition": id.index.0,
                "first_offset": offsets.start, "last_offset": offsets.end - 1,
            })
        };
        return Ok(format!("{:#}\n", json!({ "topic": args.topic, "lost": Vec::from_iter(losses.iter().map(row)) })));
    }
    let (topic, skip) = (printable(&args.topic), args.dry_run.words("skip", "would skip"));
    if losses.is_empty() {
        return Ok(format!("No object of {topic} is missing.\n"));
    }
    let line = |Loss { id, offsets }: &Loss| {
        format!("Consumers of {topic}-{} {skip} the offsets {} to {}.\n", id.index, offsets.start, offsets.end - 1)
    };
    let lines: String = losses.iter().map(line).collect();
    Ok(lines + "If only a .page object is missing, or objects come back, delete the manifest to have it rebuilt.\n")
}
