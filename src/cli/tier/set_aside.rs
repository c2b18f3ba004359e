//! `coreline tier set-aside`: lists the records that are set aside in the object store, or prints them.

use super::StoreSettings;
use crate::json_records::{text_or_hex, write_line};
use crate::table::table;
use coreline_client::fetched_records::Fetched;
use coreline_connection::FetchedBatches;
use coreline_formats::ids::PartitionId;
use coreline_formats::{Error, failure};
use coreline_tiering::{Batches, Bucket, SetAside, TierError};
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(super) struct SetAsideArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// Only the partitions of this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Print the records, without those of aborted transactions, as lines that `coreline produce --format json` reads.
    #[arg(long, requires = "topic")]
    records: bool,
    /// Print the list as JSON.
    #[arg(long, conflicts_with = "records")]
    json: bool,
}

/// An object with records that are set aside.
struct Found {
    topic: String,
    id: PartitionId,
    object: SetAside,
}

async fn find(bucket: &Bucket, args: &SetAsideArgs) -> Result<Vec<Found>, TierError> {
    let mut found = Vec::new();
    for id in bucket.partitions().await?.into_iter().filter(|id| args.partition.is_none_or(|n| n == id.index.0)) {
        let manifest = match bucket.manifest(id).await {
            Ok(Some((manifest, _))) if args.topic.as_ref().is_none_or(|topic| *topic == manifest.topic) => manifest,
            Ok(_) => continue,
            Err(TierError::Corrupt(problem)) => {
                crate::print_error(&problem);
                continue;
            }
            Err(error) => return Err(error),
        };
        let objects = bucket.set_aside(id, &manifest).await?;
        found.extend(objects.into_iter().map(|object| Found { topic: manifest.topic.clone(), id, object }));
    }
    Ok(found)
}

/// Returns the list. Records are printed as they are downloaded.
pub(super) async fn run(args: &SetAsideArgs) -> Result<String, Error> {
    let (bucket, _) = StoreSettings::open(&args.settings.config()?).await?;
    let found = find(&bucket, args).await.map_err(|error| error.to_string())?;
    if !args.records {
        return Ok(if args.json { list_as_json(&found) } else { list_as_text(&found) });
    }
    let mut is_complete = true;
    for one in &found {
        match bucket.read_set_aside(one.id, &one.object).await {
            Ok(blocks) => blocks.into_iter().try_for_each(|block| crate::terminal::print(&lines(one, block)?))?,
            // The other objects are still worth having.
            Err(TierError::Corrupt(problem)) => {
                crate::print_error(&problem);
                is_complete = false;
            }
            Err(error) => return Err(failure!("{error}")),
        }
    }
    if is_complete { Ok(String::new()) } else { Err("the records of the named objects were left out".into()) }
}

fn lines(Found { topic, id, object }: &Found, batches: Batches) -> Result<String, Error> {
    let fetched = FetchedBatches {
        topic: topic.clone(),
        partition: id.index.0,
        error_code: 0,
        high_watermark: batches.end,
        batches: batches.records,
        aborted: batches.aborted.iter().map(|(producer, first)| (first.0, producer.0)).collect(),
    };
    let (decoded, mut out) = (Fetched::decode(fetched, object.offsets.start)?, Vec::new());
    if let Some(offset) = decoded.next_offset.filter(|offset| *offset < batches.end) {
        return Err(failure!("{topic}-{}: the batch at offset {offset} cannot be decoded", id.index));
    }
    for record in &decoded.records {
        let fields = (text_or_hex(record.key.as_deref()), text_or_hex(record.value.as_deref()));
        write_line(&mut out, id.index.0, record, fields).map_err(|error| error.to_string())?;
    }
    Ok(String::from_utf8(out).expect("JSON is UTF-8"))
}

fn list_as_text(found: &[Found]) -> String {
    if found.is_empty() {
        return "No records are set aside.\n".to_owned();
    }
    let row = |Found { topic, id, object }: &Found| {
        let numbers = [id.index.0.into(), object.offsets.start, object.offsets.end - 1].map(|n: i64| n.to_string());
        [&[topic.clone(), object.name()][..], &numbers].concat()
    };
    table(&["topic", "object", "partition", "first offset", "last offset"], 2.., &Vec::from_iter(found.iter().map(row)))
}

fn list_as_json(found: &[Found]) -> String {
    let object = |Found { topic, id, object }: &Found| {
        json!({
            "topic": topic, "topic_id": id.topic.to_string(), "partition": id.index.0, "object": object.name(),
            "first_offset": object.offsets.start, "last_offset": object.offsets.end - 1,
            "newest_ms": Some(object.newest_ms).filter(|newest| *newest != i64::MAX),
        })
    };
    format!("{:#}\n", json!({ "set_aside": Vec::from_iter(found.iter().map(object)) }))
}
