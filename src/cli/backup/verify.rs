//! `coreline backup verify`: downloads and checks all that the kept backups need. An object that they share is read once.

use super::{backups_in, manifest_for, open_patiently};
use crate::restore::{Choice, NO_BACKUP, Selection, when};
use crate::table::table;
use crate::tier::StoreSettings;
use coreline_backup::{Archive, Chain, Chunk, Head, Latest, Name, incarnation_index};
use coreline_client::in_words::{bytes, counted};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::PartitionId;
use coreline_tiering::{Bucket, Manifest, Origin, TierError, verify};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

const PARTITIONS_AT_ONCE: usize = 16;

#[derive(Debug, clap::Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    settings: StoreSettings,
    #[command(flatten)]
    selection: Selection,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The manifest of a partition, and the problems of its objects.
type Tiered = (Option<Manifest>, Vec<String>);
/// What is wrong with each chunk of an object.
type Problems = BTreeMap<(PartitionId, i64), Option<String>>;

struct Verifier {
    bucket: Bucket,
    archive: Archive,
    head: Head,
    /// The chunks that were read, each with its problem, by object, partition and offset.
    chunks: RefCell<BTreeMap<Name, Problems>>,
    /// By partition and origin.
    tiered: RefCell<BTreeMap<(PartitionId, Origin), Tiered>>,
    /// The number and the size of the intact objects.
    intact: Cell<(u64, u64)>,
}

impl Verifier {
    fn count(&self, objects: u64, size: u64) {
        self.intact.update(|before| (before.0 + objects, before.1 + size));
    }

    /// The oldest backup comes first, so the objects of later ones are checked with it.
    async fn read_tiered(&self, (id, origin): (PartitionId, Origin), start: i64) -> Result<Tiered, TierError> {
        let mut manifest = match manifest_for(&self.bucket, id, origin).await {
            Ok(Some(manifest)) => manifest,
            Ok(None) => return Ok((None, Vec::new())),
            Err(TierError::Corrupt(why)) => return Ok((None, vec![why])),
            Err(error) => return Err(error),
        };
        manifest.revive(start);
        let verified = verify(&self.bucket, id, &manifest).await?;
        self.count(verified.objects, verified.bytes);
        manifest.revive(i64::MIN);
        Ok((Some(manifest), verified.problems))
    }

    /// Reads those of the chunks that no earlier backup has.
    async fn read_chunks(&self, all: impl Iterator<Item = (PartitionId, &Chunk)>) -> Result<(), Error> {
        let is_new = |(id, chunk): &(PartitionId, &Chunk)| {
            !self.chunks.borrow().get(&chunk.name).is_some_and(|read| read.contains_key(&(*id, chunk.base)))
        };
        let (ids, chunks): (Vec<_>, Vec<_>) = all.filter(is_new).map(|(id, chunk)| (id, *chunk)).unzip();
        let problems = self.archive.problems_of(&chunks).await?;
        let mut known = self.chunks.borrow_mut();
        for ((id, chunk), problem) in ids.into_iter().zip(chunks).zip(problems) {
            let of_object = known.entry(chunk.name).or_default();
            if problem.is_none() {
                self.count(of_object.is_empty().into(), chunk.bytes);
            }
            of_object.insert((id, chunk.base), problem);
        }
        Ok(())
    }

    async fn check_chain(
        &self,
        key: (PartitionId, Origin),
        chain: &Chain,
        is_kept: bool,
    ) -> Result<Vec<String>, Error> {
        let (mut problems, mut offsets) = (Vec::new(), chain.tiered_offsets());
        for chunk in &chain.chunks {
            problems.extend(self.chunks.borrow()[&chunk.name][&(key.0, chunk.base)].clone());
        }
        let Some(tiered) = chain.tiered.filter(|_| !offsets.is_empty()) else { return Ok(problems) };
        if !self.tiered.borrow().contains_key(&key) {
            let read = self.read_tiered(key, offsets.start).await.map_err(|error| error.to_string())?;
            self.tiered.borrow_mut().insert(key, read);
        }
        let (manifest, of_objects) = &self.tiered.borrow()[&key];
        problems.extend_from_slice(of_objects);
        if let Some(manifest) = manifest.as_ref().filter(|_| !is_kept) {
            // Only kept backups hold deleted records.
            offsets.start = offsets.start.max(manifest.start);
        }
        if !manifest.as_ref().is_some_and(|manifest| manifest.has(&offsets, tiered.last_epoch)) {
            problems.push(format!("tiered storage lacks some of the offsets {} to {}", offsets.start, offsets.end - 1));
        }
        Ok(problems)
    }

    async fn check(&self, index: Name) -> Result<Vec<String>, Error> {
        let read = self.archive.backup(index).await?;
        let (image, backup) = match read.and_then(|backup| Ok((backup.image()?, backup))) {
            Ok(found) => found,
            Err(why) => return Ok(vec![why.into_message()]),
        };
        let (kept, incarnation) = (&self.head.additions.kept, incarnation_index(&image));
        let is_kept = kept.holds(index, &backup);
        let is_left_out = |topic| kept.is_purged(topic, index) || !is_kept && self.head.deleted.contains(&topic);
        let check = async |(id, chain): (&PartitionId, &Chain)| {
            let problems = self.check_chain((*id, Origin::new(incarnation, &image, id.topic)), chain, is_kept).await?;
            Ok(Vec::from_iter(problems.iter().map(|why| format!("{}: {why}", image.partition_name(*id)))))
        };
        self.read_chunks(backup.chunks().filter(|(id, _)| !is_left_out(id.topic))).await?;
        let needed = backup.chains.iter().filter(|(id, _)| !is_left_out(id.topic));
        stream::iter(needed).map(check).buffered(PARTITIONS_AT_ONCE).try_concat().await
    }
}

/// Returns the output, and the problems.
pub(super) async fn run(args: &VerifyArgs) -> Result<(String, Vec<String>), Error> {
    let (bucket, archive) = open_patiently(&args.settings).await?;
    let (head, _) = archive.head().await?.ok_or(NO_BACKUP)?;
    let named = backups_in(&head);
    let backups = match args.selection.is_given() {
        false if named.is_empty() => return Err(NO_BACKUP.into()),
        false => named.clone(),
        true => vec![Choice::make(&archive, &head, &args.selection).await?.0.latest],
    };
    let (chunks, tiered, intact) = Default::default();
    let (verifier, mut results) = (Verifier { bucket, archive, head, chunks, tiered, intact }, Vec::new());
    for backup in backups {
        results.push((backup, verifier.check(backup.index).await?));
    }
    // A running cluster deletes the objects of backups that have expired meanwhile.
    let still_named = backups_in(&verifier.archive.head().await?.ok_or(NO_BACKUP)?.0);
    results.retain(|(backup, problems)| problems.is_empty() || still_named.contains(backup) || !named.contains(backup));
    if results.is_empty() {
        return Err("the backup has expired while it was checked. Repeat the command".into());
    }
    let problems = Vec::from_iter(results.iter().flat_map(|(_, problems)| problems.clone()).gather::<BTreeSet<_>>());
    let (objects, size) = verifier.intact.get();
    if args.json {
        let backups = Vec::from_iter(results.iter().map(|(Latest { index, time_ms }, problems)| {
            json!({ "name": index.to_string(), "time_ms": time_ms, "problems": problems.len() })
        }));
        let report = json!({ "backups": backups, "objects": objects, "bytes": size, "problems": problems });
        return Ok((format!("{report:#}\n"), problems));
    }
    let rows = Vec::from_iter(
        results
            .iter()
            .map(|(backup, found)| vec![backup.index.to_string(), when(backup.time_ms), found.len().to_string()]),
    );
    let summary =
        format!("{} ({}), {}", counted(objects, "intact object"), bytes(size), counted(problems.len(), "problem"));
    Ok((format!("{}\n{summary}\n", table(&["name", "time", "problems"], 2.., &rows)), problems))
}
