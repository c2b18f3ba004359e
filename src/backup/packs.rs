//! A *pack* is an object that the small chunks of one shard and attempt share, so that requests do not grow with the partitions.
//!
//! It is only those chunks, one after the other. The index has the position and the checksum of each, so a chunk can be read by
//! itself, and overwritten with zeros without a change to any index.
//!
//! ```text
//! written                 │ orders-0 │ users-0 │ orders-1 │
//! users is purged         │ orders-0 │ 0000000 │ orders-1 │
//! ```

use crate::archive::{Archive, checked};
use crate::error::BackupError;
use crate::format::{Chain, Chunk, Name, PackKind};
use crate::merge_rules::Rules;
use crate::shard_steps::Worker;
use bytes::Bytes;
use coreline_formats::Error;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// A pack that is not uploaded yet.
struct Open {
    name: Name,
    parts: Vec<Bytes>,
    bytes: u64,
}

/// The uploads of one call on one shard. A chain that has got a chunk here is valid only once they [end](Worker::end_uploads).
pub(crate) struct Uploads {
    pub(crate) rules: Rules,
    open: RefCell<BTreeMap<PackKind, Open>>,
    /// The packs that could not be written, each with the reason.
    failed: RefCell<BTreeMap<Name, Error>>,
}

impl Uploads {
    pub(crate) fn new(rules: Rules) -> Self {
        Self { rules, open: RefCell::default(), failed: RefCell::default() }
    }

    /// Returns why a pack that a chain names was not written.
    pub(crate) fn failure_of(&self, chain: &Chain) -> Option<Error> {
        let failed = self.failed.borrow();
        chain.chunks.iter().find_map(|chunk| failed.get(&chunk.name).cloned())
    }
}

impl Worker {
    /// Uploads the `parts` of a chunk, or adds them to a `pack` if they are small. Returns the chunk with its place.
    pub(crate) async fn upload(
        &self,
        uploads: &Uploads,
        (chunk, parts): (Chunk, Vec<Bytes>),
        pack: Option<PackKind>,
    ) -> Result<Chunk, Error> {
        let attempt = uploads.rules.attempt;
        let Some(kind) = pack.filter(|_| uploads.rules.fits_pack(chunk.bytes)) else {
            let name = Name::of_chunk(attempt, self.rt.next_u64());
            self.archive.put(name, parts).await?;
            self.local.admit_upload(chunk.bytes).await;
            return Ok(Chunk { name, ..chunk });
        };
        let begin = || Open { name: Name::of_pack(attempt, kind, self.rt.next_u64()), parts: Vec::new(), bytes: 0 };
        let mut open = uploads.open.borrow_mut().remove(&kind).unwrap_or_else(begin);
        let chunk = Chunk { name: open.name, position: open.bytes, ..chunk };
        // A copy, because the parts may be slices of much larger reads.
        open.parts.push(parts.concat().into());
        open.bytes += chunk.bytes;
        if open.bytes < self.chunk_bytes {
            uploads.open.borrow_mut().insert(kind, open);
        } else {
            self.put_pack(uploads, open).await;
        }
        Ok(chunk)
    }

    /// Writes the packs that are not full.
    pub(crate) async fn end_uploads(&self, uploads: &Uploads) {
        for open in uploads.open.take().into_values() {
            self.put_pack(uploads, open).await;
        }
    }

    async fn put_pack(&self, uploads: &Uploads, Open { name, parts, bytes }: Open) {
        match self.archive.put(name, parts).await {
            Ok(()) => self.local.admit_upload(bytes).await,
            Err(error) => drop(uploads.failed.borrow_mut().insert(name, error.into())),
        }
    }
}

/// Copies the bytes of some chunks of a pack to the same positions in `to`, as far as `from` has them.
fn copy_spans(from: &[u8], chunks: &[Chunk], to: &mut [u8]) {
    let within = |position: u64| position.min(from.len() as u64) as usize;
    for chunk in chunks {
        let span = within(chunk.span().start)..within(chunk.span().end);
        to[span.clone()].copy_from_slice(&from[span]);
    }
}

impl Archive {
    /// Overwrites all of a pack with zeros, except the `needed` chunks. The write is atomic, so readers of those notice nothing.
    pub(crate) async fn erase_from_pack(&self, name: Name, needed: &[Chunk]) -> Result<(), BackupError> {
        let Some((old, version)) = self.get_with_version(name).await? else { return Ok(()) };
        let mut new = vec![0; old.len()];
        copy_spans(&old, needed, &mut new);
        if new == old { Ok(()) } else { self.replace(name, new.into(), Some(version)).await }
    }

    /// Checks chunks of a pack, and adds them to the pack of that name in another store.
    pub(crate) async fn copy_from_pack(
        &self,
        to: &Self,
        name: Name,
        chunks: &[Chunk],
    ) -> Result<Result<(), Error>, BackupError> {
        let check = |pack: Bytes| chunks.iter().try_for_each(|chunk| checked(chunk, &pack, 0).map(drop)).map(|()| pack);
        let pack = match self.get(name, None).await?.and_then(check) {
            Ok(pack) => pack,
            Err(why) => return Ok(Err(why)),
        };
        let (earlier, version) = to.get_with_version(name).await?.unzip();
        let mut copy = earlier.map_or_else(Vec::new, Vec::from);
        copy.resize(pack.len(), 0);
        copy_spans(&pack, chunks, &mut copy);
        to.replace(name, copy.into(), version).await.map(Ok)
    }
}
