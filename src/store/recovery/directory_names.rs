//! The partition directories that a disk had at startup. A load from a state reads no file, so nothing else would show that its
//! directory is gone, as after an operator has removed it from a full disk.

use crate::types::StoreOptions;
use coreline_io::Runtime;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The sorted hashes of the names; `None` if they are unknown.
#[derive(Debug, Default)]
pub(crate) struct DirectoryNames(Option<Vec<u64>>);

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

impl DirectoryNames {
    /// Lists the data directory, once for all shards.
    pub(crate) async fn read<R: Runtime>(rt: &R, options: &StoreOptions) -> Arc<Self> {
        let read = async {
            let Ok(entries) = rt.list_dir(&options.data_dir).await else { return Self(None) };
            let mut hashes: Vec<u64> = entries.iter().map(|entry| hash(&entry.name)).collect();
            hashes.sort_unstable();
            Self(Some(hashes))
        };
        options.startup_reads.get(rt, (&options.data_dir, options.shard), read).await
    }

    pub(super) fn lacks(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|hashes| hashes.binary_search(&hash(name)).is_err())
    }
}
