//! Writes the replicas of a node. `partition.metadata` comes last in each, so a repeated run knows which are complete.

use super::Restore;
use crate::log::data_dir::{names, sync_dir, write_file};
use coreline_backup::{Archive, Chain, Files, Limits, Rebuild};
use coreline_client::in_words::bytes;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::partition_metadata;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::cell::{Cell, RefCell};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const TOPIC_FILE: &str = "partition.metadata";
/// With chunks of 8 MiB, these take 256 MiB of memory.
const PARTITIONS_AT_ONCE: usize = 8;
const CHUNKS_AT_ONCE: usize = 4;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

struct Download<'a> {
    restore: &'a Restore,
    archive: &'a Archive,
    accepts_loss: bool,
    limits: Limits,
    lost: RefCell<Vec<String>>,
    /// Partitions and bytes.
    total: (usize, u64),
    done: Cell<(usize, u64)>,
    shown: Cell<Instant>,
}

/// Restores the replicas of this node, spread over its log directories. Returns the losses that the user has accepted.
pub(super) async fn replicas(
    restore: &Restore,
    archive: &Archive,
    log_dirs: &[PathBuf],
    accepts_loss: bool,
) -> Result<Vec<String>, String> {
    let is_here = |id| restore.new.partition(id).is_some_and(|partition| partition.is_on(restore.node));
    let chains: Vec<_> = restore.backup.chains.iter().filter(|(id, chain)| is_here(**id) && chain.end > 0).collect();
    let total = (chains.len(), chains.iter().map(|(_, chain)| chain.bytes()).sum());
    let (lost, done, shown) = (RefCell::default(), Cell::default(), Cell::new(Instant::now()));
    let limits = Limits::of(&restore.backup, &restore.new);
    let download = Download { restore, archive, accepts_loss, limits, lost, total, done, shown };
    let mut sizes = vec![(0, 0); log_dirs.len()];
    let replicas = stream::iter(chains).map(|(id, chain)| {
        let disk = (0..sizes.len()).min_by_key(|disk| sizes[*disk]).unwrap_or(0);
        sizes[disk] = (sizes[disk].0 + chain.bytes(), sizes[disk].1 + 1);
        download.replica(*id, chain, log_dirs[disk].join(restore.new.partition_name(*id)))
    });
    crate::terminal::note("");
    download.show();
    replicas.buffer_unordered(PARTITIONS_AT_ONCE).try_collect::<()>().await?;
    download.show();
    Ok(download.lost.into_inner())
}

fn append(directory: &Path, files: Files) -> io::Result<()> {
    let append = |(name, bytes): (String, Vec<u8>)| {
        OpenOptions::new().create(true).append(true).open(directory.join(name))?.write_all(&bytes)
    };
    files.into_iter().try_for_each(append)
}

impl Download<'_> {
    fn show(&self) {
        let ((partitions, size), (all_partitions, all_size)) = (self.done.get(), self.total);
        crate::terminal::note(format_args!(
            "Restored {partitions} of {all_partitions} partitions, {} of {}",
            bytes(size),
            bytes(all_size)
        ));
        self.shown.set(Instant::now());
    }

    fn advance(&self, partitions: usize, size: u64) {
        self.done.set((self.done.get().0 + partitions, self.done.get().1 + size));
        if self.shown.get().elapsed() >= PROGRESS_EVERY {
            self.show();
        }
    }

    async fn replica(&self, id: PartitionId, chain: &Chain, directory: PathBuf) -> Result<(), String> {
        let failed = |error: io::Error| format!("{}: {error}", directory.display());
        if directory.join(TOPIC_FILE).try_exists().map_err(failed)? {
            self.advance(1, chain.bytes());
            return Ok(());
        }
        if directory.try_exists().map_err(failed)? {
            fs::remove_dir_all(&directory).map_err(failed)?;
        }
        fs::create_dir(&directory).map_err(failed)?;
        let (image, archive) = (&self.restore.new, self.archive);
        let mut rebuild = Rebuild::new(&self.restore.plan, image, id, chain).with_limits(self.limits.clone());
        let read = async |chunk| (chunk, archive.chunk(chunk).await);
        let mut chunks = stream::iter(&chain.chunks).map(read).buffered(CHUNKS_AT_ONCE);
        while let Some((chunk, read)) = chunks.next().await {
            let offsets = || format!("{}: offsets {} to {}", image.partition_name(id), chunk.base, chunk.end - 1);
            match read? {
                Ok(bytes) => {
                    let files = rebuild.add(&bytes).map_err(|why| format!("{}: {why}", offsets()))?;
                    append(&directory, files).map_err(failed)?;
                }
                Err(why) if self.accepts_loss => {
                    self.lost.borrow_mut().push(format!("{}: {why}", offsets()));
                    append(&directory, rebuild.skip_to(chunk.end)).map_err(failed)?;
                }
                Err(why) => return Err(format!("{}: {why}. To continue without them, add --accept-loss", offsets())),
            }
            self.advance(0, chunk.bytes);
        }
        append(&directory, rebuild.finish()).map_err(failed)?;
        let path = directory.clone();
        let complete = move || {
            names(&path)?.iter().try_for_each(|name| File::open(path.join(name))?.sync_all())?;
            sync_dir(&path)?;
            write_file(&path.join(TOPIC_FILE), partition_metadata::encode(id.topic).as_bytes())
        };
        tokio::task::spawn_blocking(complete).await.map_err(|error| error.to_string())?.map_err(failed)?;
        self.advance(1, 0);
        Ok(())
    }
}
