//! Writes the replicas of a node. `partition.metadata` comes last in each, so a repeated run knows which are complete.
//!
//! The chunks of all replicas are downloaded ahead, in parallel, while one replica after the other is written.

use super::Restore;
use super::progress::Progress;
use crate::log::data_dir::{names, sync_dir, write_file};
use bytes::Bytes;
use coreline_backup::{Archive, BackupError, Chain, Files, Limits, Rebuild};
use coreline_formats::ids::PartitionId;
use coreline_formats::log::partition_metadata;
use coreline_formats::{Error, failure};
use futures_util::{Stream, TryStreamExt};
use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::{Duration, Instant};

const TOPIC_FILE: &str = "partition.metadata";
const SYNCS_AT_ONCE: usize = 16;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

struct Replica<'a> {
    id: PartitionId,
    chain: &'a Chain,
    directory: PathBuf,
}

struct Download<'a> {
    restore: &'a Restore,
    accepts_loss: bool,
    limits: Limits,
    lost: Vec<String>,
    progress: Progress,
    began: Instant,
    shown: Instant,
}

/// Restores the replicas of this node, spread over its log directories. Returns the losses that the user has accepted.
pub(super) async fn replicas(
    restore: &Restore,
    archive: &Archive,
    log_dirs: &[PathBuf],
    accepts_loss: bool,
) -> Result<Vec<String>, Error> {
    let is_here = |id| restore.new.partition(id).is_some_and(|partition| partition.is_on(restore.node));
    let (mut sizes, mut replicas, mut total, mut skipped) = (vec![(0, 0); log_dirs.len()], Vec::new(), (0, 0), (0, 0));
    for (id, chain) in restore.backup.chains.iter().filter(|(id, chain)| is_here(**id) && chain.end > 0) {
        let disk = (0..sizes.len()).min_by_key(|disk| sizes[*disk]).unwrap_or(0);
        sizes[disk] = (sizes[disk].0 + chain.bytes(), sizes[disk].1 + 1);
        total = (total.0 + 1, total.1 + chain.bytes());
        let directory = log_dirs[disk].join(restore.new.partition_name(*id));
        if directory.join(TOPIC_FILE).try_exists().map_err(|error| failure!("{}: {error}", directory.display()))? {
            skipped = (skipped.0 + 1, skipped.1 + chain.bytes());
        } else {
            replicas.push(Replica { id: *id, chain, directory });
        }
    }
    let (progress, began) = (Progress { total, skipped, done: skipped }, Instant::now());
    let limits = Limits::of(&restore.backup, &restore.new);
    let mut download = Download { restore, accepts_loss, limits, lost: Vec::new(), progress, began, shown: began };
    crate::terminal::note("");
    download.show();
    let chunks = Vec::from_iter(replicas.iter().flat_map(|replica| &replica.chain.chunks).copied());
    let (mut reads, mut syncs) = (pin!(archive.chunks(&chunks)), VecDeque::new());
    for (number, replica) in replicas.iter().enumerate() {
        download.write(replica, &mut reads).await?;
        let (id, path) = (replica.id, replica.directory.clone());
        let sync = move || complete(id, &path).map_err(|error| failure!("{}: {error}", path.display()));
        syncs.push_back(tokio::task::spawn_blocking(sync));
        while syncs.len() > SYNCS_AT_ONCE.min(replicas.len() - number - 1)
            && let Some(sync) = syncs.pop_front()
        {
            sync.await.map_err(|error| error.to_string())??;
            download.advance(1, 0);
        }
    }
    download.show();
    Ok(download.lost)
}

fn complete(id: PartitionId, directory: &Path) -> io::Result<()> {
    names(directory)?.iter().try_for_each(|name| File::open(directory.join(name))?.sync_all())?;
    sync_dir(directory)?;
    write_file(&directory.join(TOPIC_FILE), partition_metadata::encode(id.topic).as_bytes())
}

fn append(directory: &Path, files: Files) -> io::Result<()> {
    let append = |(name, bytes): (String, Vec<u8>)| {
        OpenOptions::new().create(true).append(true).open(directory.join(name))?.write_all(&bytes)
    };
    files.into_iter().try_for_each(append)
}

impl Download<'_> {
    fn show(&mut self) {
        crate::terminal::note(self.progress.line(self.began.elapsed()));
        self.shown = Instant::now();
    }

    fn advance(&mut self, partitions: usize, size: u64) {
        let done = &mut self.progress.done;
        *done = (done.0 + partitions, done.1 + size);
        if self.shown.elapsed() >= PROGRESS_EVERY {
            self.show();
        }
    }

    /// Writes the files of a replica, whose chunks are the next of `reads`.
    async fn write(
        &mut self,
        Replica { id, chain, directory }: &Replica<'_>,
        reads: &mut (impl Stream<Item = Result<Result<Bytes, Error>, BackupError>> + Unpin),
    ) -> Result<(), Error> {
        let failed = |error: io::Error| failure!("{}: {error}", directory.display());
        if directory.try_exists().map_err(failed)? {
            fs::remove_dir_all(directory).map_err(failed)?;
        }
        fs::create_dir(directory).map_err(failed)?;
        let image = &self.restore.new;
        let mut rebuild = Rebuild::new(&self.restore.plan, image, *id, chain).with_limits(self.limits.clone());
        for chunk in &chain.chunks {
            let offsets = || format!("{}: offsets {} to {}", image.partition_name(*id), chunk.base, chunk.end - 1);
            let files = match reads.try_next().await?.expect("each chunk is read") {
                Ok(bytes) => rebuild.add(&bytes).map_err(|why| why.about(offsets()))?,
                Err(why) if self.accepts_loss => {
                    self.lost.push(format!("{}: {why}", offsets()));
                    rebuild.skip_to(chunk.end)
                }
                Err(why) => return Err(failure!("{}: {why}. To continue without them, add --accept-loss", offsets())),
            };
            append(directory, files).map_err(failed)?;
            self.advance(0, chunk.bytes);
        }
        append(directory, rebuild.finish()).map_err(failed)
    }
}
