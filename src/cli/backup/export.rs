//! `coreline backup export`: copies one backup to another object store.
//!
//! ```text
//! 1. head        marks an empty target as an export, so that the command never writes to the store of a cluster
//! 2. objects     the chunks and tiered objects that the target lacks, each checked, and written atomically
//! 3. manifests   reduced to the offsets of the backup
//! 4. index, head make the copy the backup of the target
//! ```
//! A running cluster cannot change the copy. It can only delete a backup that has expired or was purged meanwhile.

use super::{backups_in, manifest_for, open_patiently};
use crate::dry_run::DryRun;
use crate::restore::{Choice, NO_BACKUP, Patient, Selection, when};
use crate::terminal::note;
use crate::tier::StoreSettings;
use coreline_backup::{Archive, Backup, Chain, Chunk, Head, Name, incarnation_index};
use coreline_client::in_words::{bytes, counted, printable};
use coreline_config::tiering::URL;
use coreline_config::{Override, parse_override};
use coreline_formats::ids::PartitionId;
use coreline_formats::{Error, failure};
use coreline_io::objects::Version;
use coreline_tiering::{Bucket, Manifest, Object, Origin, TierError};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

const LISTINGS_AT_ONCE: usize = 16;
/// Each takes up to 8 MiB.
const COPIES_AT_ONCE: usize = 8;
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// How often the export goes on with a newer backup, if its own has expired.
const RESTARTS_MAX: usize = 8;
const TARGET_CHANGED: &str = "a restore or another export has written to the target meanwhile";

#[derive(Debug, clap::Args)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// The target, such as s3://bucket/prefix or file:///directory. It must be empty, or have an earlier export.
    #[arg(long, value_name = "URL")]
    to: String,
    /// A setting that differs for the target, such as its region or credentials; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_override)]
    to_override: Vec<Override>,
    #[command(flatten)]
    selection: Selection,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// An object that the target lacks.
enum Lacking {
    /// One chunk, or those of a pack that the backup needs.
    Chunks(Vec<Chunk>),
    Tiered(Object),
}

impl Lacking {
    fn bytes(&self) -> u64 {
        match self {
            Self::Chunks(chunks) => chunks.iter().map(|chunk| chunk.bytes).fold(0, u64::saturating_add),
            Self::Tiered(object) => object.bytes(),
        }
    }
}

struct Store {
    bucket: Bucket,
    archive: Archive,
}

struct Export {
    from: Store,
    to: Store,
    dry_run: DryRun,
}

impl Export {
    /// Checks that the target is empty, or an export of the same cluster. Returns its head.
    async fn check_target(&self, is_used: bool) -> Result<Option<(Head, Version)>, Error> {
        let text = |error: TierError| error.to_string();
        let head = self.to.archive.head().await?;
        if head.as_ref().map_or(is_used, |(head, _)| !head.additions.is_export) {
            return Err("a cluster or a restore has used the target. Export to an empty bucket or prefix".into());
        }
        self.to.bucket.check_read_only().await.map_err(text)?;
        let lineage = async |store: &Store| {
            store.bucket.owner().await.map(|owner| owner.and_then(|(owner, _)| owner.incarnation.lineage))
        };
        let theirs = lineage(&self.to).await.map_err(text)?;
        if theirs.is_some() && theirs != lineage(&self.from).await.map_err(text)? {
            return Err("the target has the export of another cluster with the same id. Use another prefix".into());
        }
        Ok(head)
    }

    /// Returns the manifest of a tiered partition for the target, and the objects that it lacks.
    async fn survey(
        &self,
        (id, origin): (PartitionId, Origin),
        chain: &Chain,
        is_kept: bool,
    ) -> Result<Option<(Manifest, Vec<Object>)>, TierError> {
        let (mut offsets, last_epoch) = (chain.tiered_offsets(), chain.tiered.and_then(|tiered| tiered.last_epoch));
        let lost = TierError::Corrupt(format!("tiered storage lacks some of the offsets before {}", offsets.end));
        let Some(mut manifest) = manifest_for(&self.from.bucket, id, origin).await? else {
            return if offsets.is_empty() { Ok(None) } else { Err(lost) };
        };
        manifest.reduce_to(&offsets);
        if !is_kept {
            // Only kept backups hold deleted records.
            offsets.start = offsets.start.max(manifest.start);
        }
        if !manifest.has(&offsets, last_epoch) {
            return Err(lost);
        }
        let lacking = self.from.bucket.lacking_in(&self.to.bucket, id, &manifest).await?;
        Ok(Some((manifest, lacking)))
    }

    async fn lacking_chunks(&self, chunks: impl Iterator<Item = &Chunk>) -> Result<Vec<Lacking>, Error> {
        let present = self.to.archive.names().await?;
        let (mut there, mut lacking): (Vec<Chunk>, Vec<Chunk>) =
            chunks.partition(|chunk| present.contains(&chunk.name));
        // An earlier export has copied only those chunks of a pack that it needed.
        there.retain(|chunk| chunk.name.is_pack());
        let problems = self.to.archive.problems_of(&there).await?;
        lacking.extend(there.into_iter().zip(problems).filter_map(|(chunk, problem)| problem.and(Some(chunk))));
        let mut objects = BTreeMap::<Name, Vec<Chunk>>::new();
        lacking.into_iter().for_each(|chunk| objects.entry(chunk.name).or_default().push(chunk));
        Ok(objects.into_values().map(Lacking::Chunks).collect())
    }

    async fn copy(&self, lacking: &[Lacking], size: u64) -> Result<(), Error> {
        let copy = async |object: &Lacking| {
            match object {
                Lacking::Chunks(chunks) => self.from.archive.copy_chunks(&self.to.archive, chunks).await??,
                Lacking::Tiered(tiered) => {
                    self.from.bucket.copy_to(&self.to.bucket, *tiered).await.map_err(|error| error.to_string())?;
                }
            }
            Ok::<_, Error>(object.bytes())
        };
        let mut copies = stream::iter(lacking).map(copy).buffer_unordered(COPIES_AT_ONCE);
        let (mut done, mut said) = (0, Instant::now());
        while let Some(copied) = copies.try_next().await? {
            done += copied;
            if said.elapsed() >= PROGRESS_EVERY {
                note(format_args!("Copied {} of {}", bytes(done), bytes(size)));
                said = Instant::now();
            }
        }
        Ok(())
    }

    /// Copies a backup to a target whose head has this version. Returns the number and the size of the objects that it lacked.
    async fn transfer(
        &self,
        (head, choice, backup): (&Head, &Choice, &Backup),
        version: Option<&Version>,
    ) -> Result<(usize, u64), Error> {
        let (image, index) = (backup.image()?, choice.latest.index);
        let (incarnation, is_kept) = (incarnation_index(&image), head.additions.kept.holds(index, backup));
        let chains = backup.chains.iter().filter(|(id, _)| !choice.deleted.contains(&id.topic));
        let mut lacking = self.lacking_chunks(chains.clone().flat_map(|(_, chain)| &chain.chunks)).await?;
        let mut manifests = Vec::new();
        let survey = async |(id, chain): (&PartitionId, &Chain)| {
            let found = self.survey((*id, Origin::new(incarnation, &image, id.topic)), chain, is_kept).await;
            found.map(|found| (*id, found)).map_err(|why| failure!("{}: {why}", image.partition_name(*id)))
        };
        let tiered = stream::iter(chains.filter(|(_, chain)| chain.tiered.is_some()));
        for (id, found) in tiered.map(survey).buffered(LISTINGS_AT_ONCE).try_collect::<Vec<_>>().await? {
            let Some((manifest, objects)) = found else { continue };
            lacking.extend(objects.into_iter().map(Lacking::Tiered));
            manifests.push((id, manifest));
        }
        let size = lacking.iter().map(Lacking::bytes).fold(0, u64::saturating_add);
        if self.dry_run.is_on {
            return Ok((lacking.len(), size));
        }
        self.copy(&lacking, size).await?;
        if self.to.archive.head().await?.as_ref().map(|(_, version)| version) != version {
            return Err(TARGET_CHANGED.into());
        }
        let writes = stream::iter(&manifests).map(|(id, manifest)| self.to.bucket.put_exported(*id, manifest));
        writes.buffer_unordered(COPIES_AT_ONCE).try_collect::<()>().await.map_err(|error| error.to_string())?;
        self.to.archive.put_index(index, backup).await?;
        let mut exported = head.exported(Some(choice.latest), choice.deleted.clone());
        if !choice.is_point_in_time {
            exported.additions.trashed.clone_from(&head.additions.trashed);
        }
        self.to.archive.put_head(&exported, version.cloned()).await?.ok_or(TARGET_CHANGED)?;
        Ok((lacking.len(), size))
    }
}

pub(super) async fn run(args: &ExportArgs) -> Result<String, Error> {
    let (bucket, archive) = open_patiently(&args.settings).await?;
    let overrides = [&args.to_override[..], &[(URL.to_owned(), args.to.clone())]].concat();
    let of_target = |why: Error| why.about(printable(&args.to));
    let store =
        args.settings.config_with(&overrides).and_then(|config| StoreSettings::store(&config)).map_err(of_target)?;
    let store = Rc::new(Patient(store));
    let is_used = Bucket::of_owner(store.clone()).await.map_err(|error| of_target(failure!("{error}")))?.is_some();
    let to = Store { bucket: Bucket::new(store.clone(), bucket.cluster_id()), archive: Archive::new(store) };
    let export = Export { from: Store { bucket, archive }, to, dry_run: args.dry_run };
    let (earlier, mut version) = export.check_target(is_used).await.map_err(of_target)?.unzip();
    let read_head = async || Ok::<_, Error>(export.from.archive.head().await?.ok_or(NO_BACKUP)?.0);
    let mut restarts = 0;
    let (choice, (objects, size)) = loop {
        let head = read_head().await?;
        let (choice, backup) = Choice::make(&export.from.archive, &head, &args.selection).await?;
        if let Some(loss) = choice.losses.first() {
            return Err(failure!(
                "the export would lack {loss}. To export that one, add --backup {}",
                choice.latest.index
            ));
        }
        if let Some(newer) = earlier.as_ref().and_then(|head| head.latest).filter(|it| it.index > choice.latest.index) {
            return Err(of_target(failure!("it has a newer export, of {}. Use another prefix", when(newer.time_ms))));
        }
        if !args.dry_run.is_on {
            if version.is_none() {
                let marked = export.to.archive.put_head(&head.exported(None, Vec::new()), None).await;
                version = Some(marked.map_err(|error| of_target(error.into()))?.ok_or(TARGET_CHANGED)?);
            }
            export
                .from
                .bucket
                .copy_owner_to(&export.to.bucket)
                .await
                .map_err(|error| of_target(failure!("{error}")))?;
        }
        match export.transfer((&head, &choice, &backup), version.as_ref()).await {
            Ok(copied) => break (choice, copied),
            Err(why) if backups_in(&read_head().await?).contains(&choice.latest) => return Err(why),
            Err(_) if !args.selection.is_given() && restarts < RESTARTS_MAX => restarts += 1,
            Err(why) => return Err(why.about("the backup is no longer kept")),
        }
        note("The backup has expired meanwhile. The export continues with the newest one.");
    };
    let (name, time_ms) = (choice.latest.index.to_string(), choice.latest.time_ms);
    if args.json {
        return Ok(format!("{:#}\n", json!({ "name": name, "time_ms": time_ms, "objects": objects, "bytes": size })));
    }
    Ok(format!(
        "{} backup {name} of {} to {}, which lacked {} ({}).\n",
        args.dry_run.words("Exported", "Would export"),
        when(time_ms),
        printable(&args.to),
        counted(objects, "object"),
        bytes(size)
    ))
}
