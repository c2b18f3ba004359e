//! Files that every store of a node needs at startup, read once for all of them.
//!
//! A partition may have been on any shard, so each store looks for it in the checkpoint files of all shards. If each read
//! them itself, the work and the memory would grow with the square of the number of shards.

use coreline_formats::id_map::IdMap;
use coreline_formats::ids::PartitionId;
use coreline_io::{Runtime, TaskGroup};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// How long the contents stay in memory for stores that have not asked yet. A later one reads the files again.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// A handle to what has been read. All stores of a node have the same.
#[derive(Clone, Debug, Default)]
pub struct StartupReads(Arc<Mutex<BTreeMap<PathBuf, Directory>>>);

#[derive(Debug, Default)]
struct Directory {
    /// The shards that have asked. Such a shard may have written its file since, so it does not get old contents again.
    asked: BTreeSet<u16>,
    /// Locked while the files are read.
    contents: Arc<futures_util::lock::Mutex<Option<Weak<dyn Any + Send + Sync>>>>,
}

impl StartupReads {
    /// Returns the contents of `dir` for a shard: the result of `read`, or of another shard's. A shard must call this
    /// before it writes to the directory.
    pub(crate) async fn get<T: Any + Send + Sync>(
        &self,
        rt: &Runtime,
        (dir, shard): (&Path, u16),
        read: impl Future<Output = T>,
    ) -> Arc<T> {
        let shared = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let directory = all.entry(dir.to_owned()).or_default();
            directory.asked.insert(shard).then(|| Arc::clone(&directory.contents))
        };
        let is_alone = Arc::strong_count(&self.0) == 1;
        let Some(shared) = shared.filter(|_| !is_alone) else { return Arc::new(read.await) };
        let mut contents = shared.lock().await;
        if let Some(known) = contents.as_ref().and_then(|known| known.upgrade()?.downcast().ok()) {
            return known;
        }
        let found = Arc::new(read.await);
        let kept: Arc<dyn Any + Send + Sync> = found.clone();
        *contents = Some(Arc::downgrade(&kept));
        let expired = rt.sleep(KEPT_FOR);
        drop(rt.spawn(TaskGroup::Background, "keep startup reads", async move {
            expired.await;
            drop(kept);
        }));
        found
    }
}

/// Contents about the partitions of all shards, from which a store copies each entry when it first needs it.
#[derive(Debug)]
pub(crate) struct Unclaimed<T> {
    contents: Arc<T>,
    claimed: IdMap<()>,
}

impl<T> Unclaimed<T> {
    pub(crate) fn new(contents: Arc<T>) -> Self {
        Self { contents, claimed: IdMap::default() }
    }

    /// Returns the contents at the first call for a partition. Afterwards, the store's own entry is newer.
    pub(crate) fn claim(&mut self, id: PartitionId) -> Option<&T> {
        if self.claimed.contains_key(&id) {
            return None;
        }
        self.claimed.insert(id, ());
        Some(&self.contents)
    }

    pub(crate) fn contents(&self) -> Arc<T> {
        Arc::clone(&self.contents)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};
    use futures_util::future::join_all;
    use std::cell::Cell;

    #[test]
    fn a_directory_is_read_once_for_all_shards_that_start_together() {
        let world = SimWorld::new(1, SimOptions::default());
        let (rt, reads, count) = (world.node("a").runtime(), StartupReads::default(), Cell::new(0));
        let get = async |dir: &str, shard| {
            let read = async {
                rt.sleep(Duration::from_millis(1)).await;
                count.replace(count.get() + 1)
            };
            *reads.clone().get(&rt, (Path::new(dir), shard), read).await
        };
        world.block_on(async {
            assert_eq!(join_all((0..64).map(|shard| get("a", shard))).await, [0; 64]);
            assert_eq!((get("a", 64).await, get("b", 0).await), (0, 1));
            assert_eq!(get("a", 3).await, 2, "a store that opens again may have written its file");
            rt.sleep(2 * KEPT_FOR).await;
            assert_eq!(get("a", 65).await, 3, "the memory is free again");
        });
    }
}
