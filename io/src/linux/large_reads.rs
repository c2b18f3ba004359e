//! Reads into [huge pages](super::pages), on threads of the shard. These take the page faults, and the device gets each read in
//! one piece. glommio reads only into its own buffers.

use super::pages::PagePool;
use crate::BLOCK;
use crate::blocking::Blocking;
use crate::disk::LARGE_READ_BYTES;
use bytes::Bytes;
use std::cell::OnceCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// With this many pages in flight, a device delivers more than one core can send.
const THREADS: usize = 4;

/// The threads and pages of one shard for one disk. They are created by the first read.
#[derive(Debug, Default)]
pub(crate) struct LargeReads(OnceCell<Option<(Blocking, PagePool)>>);

impl LargeReads {
    /// Implements [`crate::File::read_large_at`]. Returns `None` if the process can have no more threads or addresses.
    pub(crate) async fn read(
        &self,
        file: Arc<File>,
        offset: u64,
        len: usize,
        step: usize,
    ) -> Option<io::Result<Bytes>> {
        let skip = (offset % BLOCK as u64) as usize;
        assert!(skip + len <= LARGE_READ_BYTES && step > 0, "{len} bytes at {offset}, in steps of {step}");
        let start = || Some((Blocking::named("coreline-read", THREADS).ok()?, PagePool::default()));
        let (threads, pool) = self.0.get_or_init(start).as_ref()?;
        let pool = pool.clone();
        let read = move || {
            let mut page = pool.take()?;
            let blocks = &mut page.as_mut()[..(skip + len).next_multiple_of(BLOCK)];
            let filled = fill(&file, blocks, offset - skip as u64, (skip + step).next_multiple_of(BLOCK));
            Some(filled.map(|end| Bytes::from_owner(page).slice(skip.min(end)..end.min(skip + len))))
        };
        threads.run(read).await.expect("calls on files do not panic")
    }
}

/// Reads until `blocks` are full or the file ends. Returns the number of bytes.
fn fill(file: &File, blocks: &mut [u8], offset: u64, step: usize) -> io::Result<usize> {
    // A fault inside the read would hold the locks of the file and of the address space.
    blocks.iter_mut().take(1).for_each(|first| *first = 0);
    let mut done = 0;
    while done < blocks.len() && done.is_multiple_of(BLOCK) {
        let end = blocks.len().min(done + step);
        match file.read_at(&mut blocks[done..end], offset + done as u64) {
            Ok(0) => break,
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}
