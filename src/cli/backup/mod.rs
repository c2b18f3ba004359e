//! `coreline backup`: takes, lists, verifies, exports and purges the backups in the object store. Except to take one, it uses the
//! store directly, as `coreline tier` does, so it also works while the cluster is down.

pub(crate) mod create;
mod export;
mod list;
mod purge;
mod verify;

use crate::restore::Patient;
use crate::tier::{StoreSettings, block_on};
use coreline_backup::{Archive, Head, Latest};
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::ids::PartitionId;
use coreline_tiering::{Bucket, Manifest, Origin, TierError};
use std::process::ExitCode;
use std::rc::Rc;

#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Take a backup now, and wait until it is complete. Backups must be enabled.
    Create(create::CreateArgs),
    /// List the backups that `coreline restore` can use, and estimate the requests of a month.
    List(list::ListArgs),
    /// Download and check all that the kept backups need. The exit code is 1 if anything is missing or corrupt.
    Verify(verify::VerifyArgs),
    /// Copy one backup to another object store, from which `coreline restore` can restore it.
    ///
    /// The cluster may be running. If the command is interrupted, run it again to resume. A later export to the same store
    /// copies only what is new.
    Export(export::ExportArgs),
    /// Remove a deleted topic from all kept backups, or give up the backups before a time, or all. This cannot be undone.
    Purge(purge::PurgeArgs),
}

pub(crate) fn run(args: &BackupArgs) -> ExitCode {
    let done = match &args.action {
        Action::Create(args) => create::run(args),
        Action::List(args) => return crate::finish_with_problems(list::run(args)),
        Action::Verify(args) => return crate::finish_with_problems(block_on(verify::run(args))),
        Action::Export(args) => block_on(export::run(args)),
        Action::Purge(args) => return crate::finish(block_on(purge::run(args))),
    };
    crate::finish(done.map(|text| (text, true)))
}

/// Opens the store for a long command, which a short outage must not end.
async fn open_patiently(settings: &StoreSettings) -> Result<(Bucket, Archive), Error> {
    StoreSettings::contents(Rc::new(Patient(StoreSettings::store(&settings.config()?)?))).await
}

/// Returns all backups that a head names, the oldest first.
fn backups_in(head: &Head) -> Vec<Latest> {
    let points = head.additions.kept.backups().into_iter();
    let mut all: Vec<Latest> = points.chain(head.latest).chain(head.additions.partial).collect();
    all.order_by_key(|backup| backup.index);
    all.dedup_by_key(|backup| backup.index);
    all
}

/// Returns the manifest for a backup of this origin; `None` if there is none, or it was given up.
async fn manifest_for(bucket: &Bucket, id: PartitionId, origin: Origin) -> Result<Option<Manifest>, TierError> {
    match bucket.manifest(id).await?.filter(|(manifest, _)| manifest.closed_ms.is_none()) {
        Some((stored, _)) => bucket.manifest_of_backup(id, stored, origin).await.map(Some),
        None => Ok(None),
    }
}
