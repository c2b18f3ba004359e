//! The journal's ring of files: laps, filling files with zeros ahead of the writer, reusing files.
//!
//! ```text
//! laps   (oldest)  [full, live: 3 partitions]  [full, live: 1]  [current: position ──▶ | filled ahead | rest of the file]
//! free   files whose lap is not needed any more; new laps overwrite them, oldest first
//! ```
//!
//! A lap is *live* for a partition until everything that it holds of the partition is durable in segments. Laps are
//! freed in order, so the laps on disk never have a gap, and replay finds each truncation behind the batches that it
//! removed. All blocks below `filled` have been written before, so overwriting and syncing them changes no metadata of
//! the file system.
//!
//! A restart refuses a journal with a gap between its laps. So a file is reused or removed only after a durable note
//! says that its lap is not needed ([`last_lap`](super::last_lap)).
//!
//! A file gets its full length before its lap begins, and the note records that length. No frame then extends the file,
//! so no crash leaves it shorter, and a restart can tell a truncation from a torn write. The length takes no disk space.
//! Later laps take such a file for filled: where it is not, their group commits are slower, once.
//!
//! Freeing a lap of very many partitions takes minutes, because each needs writes of its own, however little it has. So
//! the ring may grow meanwhile, by a block for each partition that is flushed ([`Journal::has_earned_file`]).
//!
//! On a full disk, a file may not grow. Then its lap ends early, and the next one begins in a free file, whose blocks
//! exist already. But a lap without frames does not end: behind another one, it would be a gap.
//!
//! A helper thread makes the write and the `fdatasync`, at a higher priority than the shard if the system allows it.
//! With `io_uring` or `O_DSYNC`, the completion would wait for a kernel worker, which takes milliseconds on a busy
//! core. Direct writes and the last write of a flush use helper threads for the same reason.

use crate::journal::Journal;
use crate::journal::last_lap::NewestLap;
use crate::types::{StoreError, StoreOptions};
use bytes::Bytes;
use coreline_formats::id_map::{IdMap, walk};
use coreline_formats::ids::PartitionId;
use coreline_formats::log::journal::{Entry, Lap};
use coreline_io::{BLOCK, File, IoError, IoErrorKind, IoResult, OpenOptions, Runtime, TaskGroup, WriteSyncError};
use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;

/// Zeros are written up to this many slices ahead of the writer.
const FILL_AHEAD_SLICES: u64 = 16;
/// A ring that has grown loses at most this many files with each new lap, because a group commit waits for that.
const REMOVED_AT_ONCE: usize = 2;
/// Files are filled in whole blocks.
const FILL_ALIGN: u64 = BLOCK as u64;

/// The part of a partition that a lap holds and that is not durable in segments yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Live {
    /// Batches below this offset.
    pub(crate) end: i64,
    /// A move of the log start.
    pub(crate) log_start: bool,
}

/// One use of a file.
#[derive(Debug)]
pub(crate) struct LapState {
    pub(crate) lap: Lap,
    pub(crate) file: usize,
    pub(crate) full: bool,
    /// Number of bytes that a restart would read from it. Set when the lap is full.
    pub(crate) bytes: u64,
    pub(crate) live: IdMap<Live>,
}

/// The file that the writer appends to.
struct Current {
    lap: Lap,
    /// The first lap that is needed according to the note about this one.
    live_from: Lap,
    plain: File,
    position: Cell<u64>,
    sequence: Cell<u64>,
    /// All blocks below this position have been written, and the file's size is durable.
    filled: Cell<u64>,
    /// End of the frame that is being written.
    writing: Cell<u64>,
    /// Start of the slice of zeros that is being written.
    filling: Cell<Option<u64>>,
    /// The last sync of zeros.
    fill_sync: Cell<FillSync>,
    /// A task fills the file; it may be between two slices. There must never be two: the second could begin with the
    /// same slice as the first, and its zeros could overwrite frames that were written after the first task had
    /// finished that slice.
    has_filler: Cell<bool>,
    /// The lap is full. Filling must stop, because the file may soon be used for a new lap.
    closed: Cell<bool>,
    /// Bytes of frames that are not synced.
    unsynced: Cell<u64>,
    /// Number of frames that are not synced.
    unsynced_frames: Cell<u32>,
    /// The disk had no space for the last frame.
    was_refused: Cell<bool>,
    /// The next frame begins a new lap, although this one has space.
    must_end: Cell<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FillSync {
    Done,
    UnderWay,
    Failed,
}

impl Current {
    /// Returns where the next zeros may go: behind all frames, also the one that is being written.
    fn fill_start(&self) -> u64 {
        self.filled.get().max(self.position.get()).max(self.writing.get())
    }
}

/// The ring of files as recovery found it.
#[derive(Debug)]
pub(crate) struct Ring {
    /// The laps that are needed, oldest first.
    pub(crate) laps: VecDeque<LapState>,
    /// The free files, oldest first.
    pub(crate) free: VecDeque<usize>,
    /// The newest lap that was ever begun.
    pub(crate) last: Lap,
    /// Number of frames in the newest lap, if it was read.
    pub(crate) frames: Option<u64>,
}

pub(super) struct State {
    laps: VecDeque<LapState>,
    free: VecDeque<usize>,
    /// The file in which a lap is about to begin.
    taken: Option<usize>,
    next_file: usize,
    /// The files whose full length this process has made durable. The sync of an earlier process may have failed.
    extended: BTreeSet<usize>,
    current: Option<Rc<Current>>,
    last_lap: Lap,
    /// Number of frames in the lap before the current one, if known.
    frames_before: Option<u64>,
    /// This process has begun a lap.
    begun: bool,
    /// Number of partitions that flushes have released from the oldest lap since the newest one began.
    released: u64,
}

impl State {
    /// Takes the number of a file that does not exist yet.
    fn new_file(&mut self) -> usize {
        self.next_file += 1;
        self.next_file - 1
    }

    /// Takes over the ring that recovery found. The first frame begins a new lap.
    pub(crate) fn new(ring: Ring) -> Self {
        let Ring { laps, free, last, frames } = ring;
        let next_file = laps.iter().map(|l| l.file).chain(free.iter().copied()).max().map_or(0, |n| n + 1);
        Self {
            laps,
            free,
            taken: None,
            next_file,
            extended: BTreeSet::new(),
            current: None,
            last_lap: last,
            frames_before: frames,
            begun: false,
            released: 0,
        }
    }
}

/// `journal/shard-0003`
pub(crate) fn journal_dir(options: &StoreOptions) -> PathBuf {
    options.data_dir.join("journal").join(format!("shard-{:04}", options.shard))
}

/// `000002.journal`
pub(crate) fn file_name(index: usize) -> String {
    format!("{index:06}.journal")
}

pub(crate) fn parse_file_name(name: &str) -> Option<usize> {
    let digits = name.strip_suffix(".journal")?;
    if digits.len() == 6 && digits.bytes().all(|b| b.is_ascii_digit()) { digits.parse().ok() } else { None }
}

impl Journal {
    pub(super) fn path(&self, index: usize) -> PathBuf {
        self.dir.join(file_name(index))
    }

    fn current(&self) -> Option<Rc<Current>> {
        self.state.borrow().current.clone()
    }

    /// Returns true if the next frame is the first of its lap. Call after [`Self::make_room`].
    pub(crate) fn at_start(&self) -> bool {
        self.current().is_some_and(|c| c.sequence.get() == 0)
    }

    /// Returns the lap and the number of the next frame. Call after [`Self::make_room`].
    pub(crate) fn next_frame(&self) -> (Lap, u64) {
        let current = self.current().expect("make_room came before");
        (current.lap, current.sequence.get())
    }

    /// Returns the number of frames in the current lap that may not be durable.
    pub(crate) fn unsynced_frames(&self) -> u32 {
        self.current().map_or(0, |c| c.unsynced_frames.get())
    }

    /// Returns the entry that begins a lap: the oldest lap that is needed, and the number of frames in the previous
    /// lap.
    pub(crate) fn start_of_lap(&self) -> Entry {
        let state = self.state.borrow();
        let lap = state.laps.front().map_or(state.last_lap, |l| l.lap);
        Entry::LiveFrom { lap, frames_before: state.frames_before }
    }

    /// Returns the newest lap.
    pub(crate) fn last_lap(&self) -> Lap {
        self.state.borrow().last_lap
    }

    /// Makes sure that the current file has space for `len` bytes; begins a new lap if necessary, or if the disk had no
    /// space for the last frame. Returns `Ok(false)` if the ring is full: the caller must flush the partitions that
    /// [`Self::oldest_live_after`] leads to, and wait for `changed`. With `may_grow`, the ring gets one more file
    /// instead.
    pub(crate) async fn make_room(&self, len: usize, may_grow: bool) -> Result<bool, WriteSyncError> {
        assert!(len as u64 <= self.file_bytes, "a frame of {len} bytes in files of {}", self.file_bytes);
        if let Some(current) = self.current() {
            let fits = current.position.get() + len as u64 <= self.file_bytes;
            if fits && !self.ends_early(&current) {
                return Ok(true);
            }
            self.sync_frames().await.map_err(WriteSyncError::Sync)?;
            assert_eq!(current.unsynced_frames.get(), 0, "a lap is synced before the next one begins");
            current.closed.set(true);
            while current.has_filler.get() {
                self.changed.notified().await;
            }
            let mut state = self.state.borrow_mut();
            state.current = None;
            state.frames_before = Some(current.sequence.get());
            let lap = state.laps.back_mut().expect("the current lap");
            (lap.full, lap.bytes) = (true, current.position.get());
            self.old.lap_ended(lap.lap, lap.file, lap.bytes);
            let ended = lap.file;
            drop(state);
            self.free_front();
            let mut state = self.state.borrow_mut();
            // An erasure has ended the lap because it needs the file at rest, so even the only one is not reused at once.
            if current.must_end.get() && state.free == [ended] && state.laps.is_empty() {
                let new = state.new_file();
                state.free.push_front(new);
            }
        }
        let Some(index) = self.take_file(may_grow) else { return Ok(false) };
        self.state.borrow_mut().taken = Some(index);
        let begun = self.begin_lap(index).await;
        self.state.borrow_mut().taken = None;
        if let Err(error) = begun {
            self.state.borrow_mut().free.push_front(index);
            // Also if a sync has failed: nothing in this file counts yet, and the next attempt writes the note again.
            return Err(WriteSyncError::Write(error));
        }
        Ok(true)
    }

    /// Returns true if the current lap must end, or the disk had no space for its last frame and another file is free.
    fn ends_early(&self, current: &Current) -> bool {
        current.must_end.get()
            || current.was_refused.get() && current.sequence.get() > 0 && !self.state.borrow().free.is_empty()
    }

    /// Lets the next frame be the first of its lap. Returns false, and changes nothing, if it would have to wait for a
    /// flush. Only the writer may call this.
    pub(crate) fn end_lap(&self) -> bool {
        let has_file = !self.is_short();
        if let Some(current) = self.current().filter(|current| has_file && current.sequence.get() > 0) {
            current.must_end.set(true);
        }
        has_file
    }

    /// Returns the files that may have had a lap, in the order of their last laps.
    pub(super) fn files(&self) -> Vec<usize> {
        let state = self.state.borrow();
        state.free.iter().copied().chain(state.laps.iter().map(|lap| lap.file)).chain(state.taken).collect()
    }

    /// Returns true if a file is free, or its lap is full.
    pub(super) fn is_at_rest(&self, file: usize) -> bool {
        let state = self.state.borrow();
        state.free.contains(&file) || state.laps.iter().any(|lap| lap.file == file && lap.full)
    }

    pub(super) fn oldest_full_lap(&self) -> Option<Lap> {
        self.state.borrow().laps.front().filter(|lap| lap.full).map(|lap| lap.lap)
    }

    /// Returns a lap before which no recovery reads, if the first frame of the current lap is durable.
    pub(super) fn durably_live_from(&self) -> Option<Lap> {
        self.current().filter(|c| c.sequence.get() > u64::from(c.unsynced_frames.get())).map(|c| c.live_from)
    }

    /// Returns true if flushes have got far enough with the oldest lap for the ring to grow by a file. A partition counts
    /// once while a lap is in the ring, because its flush releases it from all laps. So their number limits the growth.
    pub(crate) fn has_earned_file(&self) -> bool {
        self.state.borrow().released * BLOCK as u64 >= self.file_bytes
    }

    /// Returns the number of a free file, or of a new one. Returns `None` if the ring is full.
    fn take_file(&self, may_grow: bool) -> Option<usize> {
        let mut state = self.state.borrow_mut();
        if let Some(index) = state.free.pop_front() {
            return Some(index);
        }
        // After a restart, the recovered laps may fill the ring. One more file is allowed then, so that the first
        // appends need not wait for a flush.
        if state.begun && state.laps.len() >= self.common.options.journal_files && !may_grow {
            return None;
        }
        Some(state.new_file())
    }

    /// Returns the number of a new file if the ring lacks one. No lap begins in it before [`Self::add_free_file`].
    pub(super) fn take_missing_file(&self) -> Option<usize> {
        let mut state = self.state.borrow_mut();
        // Numbers are not reused, so only a ring that has never been complete lacks files.
        (state.next_file < self.common.options.journal_files).then(|| state.new_file())
    }

    /// Adds a file that has never had a lap.
    pub(super) fn add_free_file(&self, index: usize) {
        self.state.borrow_mut().free.push_front(index);
        self.changed.notify_all();
    }

    /// Returns the oldest lap that is needed, or `next` if there is none. Also takes free files that the ring does
    /// not need once a lap begins in another file.
    fn spare_files(&self, next: Lap) -> (Lap, Vec<usize>) {
        let mut state = self.state.borrow_mut();
        let surplus = (state.laps.len() + state.free.len() + 1).saturating_sub(self.common.options.journal_files);
        let surplus = surplus.min(state.free.len()).min(REMOVED_AT_ONCE);
        (state.laps.front().map_or(next, |l| l.lap), state.free.drain(..surplus).collect())
    }

    /// Gives a file of `size` bytes its full length, durably. Returns the length that no crash can take from it: 0 if the
    /// disk is too full even for that, so that frames have to extend the file.
    async fn extend(&self, index: usize, file: &File, size: u64) -> IoResult<u64> {
        let is_extended = self.state.borrow().extended.contains(&index);
        let result = if is_extended { Ok(()) } else { file.truncate(size.max(self.file_bytes)).await };
        let has_length = match result {
            Ok(()) => true,
            Err(error) if error.kind == IoErrorKind::StorageFull => false,
            Err(error) => return Err(error),
        };
        // A file size that was never synced may shrink at a power loss.
        file.sync_data().await?;
        if !has_length {
            return Ok(0);
        }
        self.state.borrow_mut().extended.insert(index);
        Ok(self.file_bytes)
    }

    async fn begin_lap(&self, index: usize) -> IoResult<()> {
        assert!(self.state.borrow().laps.iter().all(|lap| lap.file != index), "file {index} still holds a needed lap");
        self.wait_for_erasure(index).await;
        let path = self.path(index);
        let plain = self.common.rt.open(&path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        self.common.rt.sync_dir(&self.dir).await?;
        let size = plain.size().await?;
        let file_bytes = self.extend(index, &plain, size).await?;
        let salt = self.common.rt.next_u64() as u32;
        let lap = self.last_lap().next(salt);
        // Determine both at the same moment: a file that becomes free while the note is written belongs to a lap that
        // counts according to the note, and must not be removed.
        let (live_from, surplus) = self.spare_files(lap);
        let frames_before = self.state.borrow().frames_before.unwrap_or(0);
        let begun = NewestLap { lap, file: index, live_from, file_bytes, frames_before };
        if let Err(error) = super::last_lap::begin(&self.common.rt, &self.dir, begun).await {
            surplus.into_iter().rev().for_each(|index| self.state.borrow_mut().free.push_front(index));
            return Err(error);
        }
        surplus.iter().for_each(|index| self.old.forget(*index));
        for index in surplus {
            self.wait_for_erasure(index).await;
            self.state.borrow_mut().extended.remove(&index);
            self.common.rt.remove_file(&self.path(index)).await?;
        }
        let mut state = self.state.borrow_mut();
        assert!(state.laps.iter().all(|older| older.full && older.lap < lap), "laps follow each other");
        state.last_lap = lap;
        (state.begun, state.released) = (true, 0);
        state.laps.push_back(LapState { lap, file: index, full: false, bytes: 0, live: IdMap::default() });
        state.current = Some(Rc::new(Current {
            lap,
            live_from,
            plain,
            position: Cell::new(0),
            sequence: Cell::new(0),
            filled: Cell::new(size.min(self.file_bytes) / FILL_ALIGN * FILL_ALIGN),
            writing: Cell::new(0),
            filling: Cell::new(None),
            fill_sync: Cell::new(FillSync::Done),
            has_filler: Cell::new(false),
            closed: Cell::new(false),
            unsynced: Cell::new(0),
            unsynced_frames: Cell::new(0),
            was_refused: Cell::new(false),
            must_end: Cell::new(false),
        }));
        Ok(())
    }

    /// Writes the next frame. With `sync`, the frame is durable when this returns.
    pub(crate) async fn write(&self, frame: &Bytes, sync: bool) -> Result<(), WriteSyncError> {
        let current = self.current().expect("make_room came before");
        let result = self.write_at_end(&current, frame, sync).await;
        let is_full = matches!(&result, Err(WriteSyncError::Write(error)) if error.kind == IoErrorKind::StorageFull);
        current.was_refused.set(is_full);
        if is_full {
            self.void(&current).await?;
        }
        result
    }

    /// Overwrites the header of a refused frame, so that replay does not find it: other batches may get its offsets.
    ///
    /// If the sync fails, the process must end, even if that was for lack of space, as it may be on btrfs or a
    /// thin-provisioned volume. A power loss might bring the frame back, beside batches with the same offsets that went
    /// directly to a segment. And with `durability=written`, the sync covers frames that are acknowledged already.
    async fn void(&self, current: &Current) -> Result<(), WriteSyncError> {
        let zeros = Bytes::from_static(&[0; BLOCK]);
        match current.plain.write_at(current.position.get(), &[zeros]).await {
            Err(error) if error.kind != IoErrorKind::StorageFull => Err(WriteSyncError::Write(error)),
            // If the zeros were refused, too, there was no space for either, or both are in the file, and only its
            // metadata found no space. Then a power loss must not take just the zeros.
            _ => {
                current.plain.sync_data().await.map_err(WriteSyncError::Sync)?;
                self.confirm_sync(current).await.map_err(WriteSyncError::Sync)
            }
        }
    }

    async fn write_at_end(&self, current: &Current, frame: &Bytes, sync: bool) -> Result<(), WriteSyncError> {
        let position = current.position.get();
        let end = position + frame.len() as u64;
        let frame = std::slice::from_ref(frame);
        assert!(end <= self.file_bytes, "a frame ends at {end}, in a file of {} bytes", self.file_bytes);
        assert!(end.is_multiple_of(BLOCK as u64), "a torn frame must not share a block with an earlier one");
        assert!(!current.closed.get(), "a lap that has ended gets no more frames");
        self.wait_for_fill(current, end).await;
        current.writing.set(end);
        if !sync {
            current.plain.write_at(position, frame).await.map_err(WriteSyncError::Write)?;
            current.unsynced.set(current.unsynced.get() + (end - position));
            current.unsynced_frames.set(current.unsynced_frames.get() + 1);
        } else {
            current.plain.write_and_sync(position, frame).await?;
            self.confirm_sync(current).await.map_err(WriteSyncError::Sync)?;
            current.filled.set(current.filled.get().max(end));
            current.unsynced.set(0);
            current.unsynced_frames.set(0);
        }
        current.position.set(end);
        current.sequence.set(current.sequence.get() + 1);
        Ok(())
    }

    /// Makes all frames durable.
    pub(crate) async fn sync_frames(&self) -> IoResult<()> {
        let Some(current) = self.current().filter(|c| c.unsynced.get() > 0) else { return Ok(()) };
        current.plain.sync_data().await?;
        self.confirm_sync(&current).await?;
        current.unsynced.set(0);
        current.unsynced_frames.set(0);
        Ok(())
    }

    /// Waits for a sync of zeros that has overlapped one of frames. The kernel reports an error of an open file only once, so that
    /// sync may get the error that has cost the frames.
    async fn confirm_sync(&self, current: &Current) -> IoResult<()> {
        while current.fill_sync.get() == FillSync::UnderWay {
            self.changed.notified().await;
        }
        match current.fill_sync.get() {
            FillSync::Failed => {
                Err(IoError::new("fdatasync", std::io::Error::other("another sync of the journal has failed")))
            }
            _ => Ok(()),
        }
    }

    async fn wait_for_fill(&self, current: &Current, end: u64) {
        while current.filling.get().is_some_and(|from| from < end) {
            self.changed.notified().await;
        }
    }

    /// Fills the current file with zeros ahead of the writer, in the background. Called after a group commit is
    /// answered, so that no append waits for it.
    pub(crate) fn fill_ahead(self: &Rc<Self>, failed: impl FnOnce(WriteSyncError) + 'static) {
        let Some(current) = self.current() else { return };
        if !self.wants_fill(&current) || current.has_filler.replace(true) {
            return;
        }
        current.filling.set(Some(current.fill_start()));
        let ring = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "journal zero-fill", async move {
            let result = ring.fill(&current).await;
            current.filling.set(None);
            current.has_filler.set(false);
            ring.changed.notify_all();
            if let Err(error) = result {
                failed(error);
            }
        }));
    }

    fn wants_fill(&self, current: &Current) -> bool {
        let filled = current.filled.get();
        let ahead = current.position.get() + self.common.options.journal_fill_bytes * FILL_AHEAD_SLICES;
        !current.closed.get() && filled < self.file_bytes && (filled < ahead || self.fills_whole_files.get())
    }

    async fn fill(&self, current: &Current) -> Result<(), WriteSyncError> {
        let slice = self.common.options.journal_fill_bytes.min(self.file_bytes);
        let zeros = Bytes::from(vec![0; slice as usize]);
        while self.wants_fill(current) {
            let start = current.fill_start();
            if start >= self.file_bytes {
                return Ok(());
            }
            let len = slice.min(self.file_bytes - start);
            current.filling.set(Some(start));
            let written = current.plain.write_at(start, &[zeros.slice(..len as usize)]).await;
            written.map_err(WriteSyncError::Write)?;
            current.fill_sync.set(FillSync::UnderWay);
            let synced = current.plain.sync_data().await;
            current.fill_sync.set(if synced.is_ok() { FillSync::Done } else { FillSync::Failed });
            synced.map_err(WriteSyncError::Sync)?;
            current.filled.set(start + len);
            // A writer that waits for this slice goes first.
            current.filling.set(None);
            self.changed.notify_all();
            self.common.rt.yield_now().await;
        }
        Ok(())
    }

    /// Notes what a frame of the current lap holds of a partition.
    pub(crate) fn note(&self, id: PartitionId, note: Live) {
        let mut state = self.state.borrow_mut();
        let live = state.laps.back_mut().expect("a lap was begun").live.get_or_default(id);
        live.end = live.end.max(note.end);
        live.log_start |= note.log_start;
    }

    /// Releases the journal's copy of what is durable in segments: records of `id` below `synced_end`, and with
    /// `log_start` also the moves of the log start.
    pub(crate) fn release(&self, id: PartitionId, synced_end: i64, log_start: bool) {
        let mut state = self.state.borrow_mut();
        let State { laps, released, .. } = &mut *state;
        for (at, lap) in laps.iter_mut().enumerate() {
            if let Some(live) = lap.live.get_mut(&id) {
                live.log_start &= !log_start;
                if live.end <= synced_end && !live.log_start {
                    lap.live.remove(&id);
                    *released += u64::from(at == 0 && lap.full);
                }
            }
        }
        drop(state);
        self.free_front();
    }

    /// Returns true if a lap would need nothing of `id` any more after [`Self::release`] with these arguments.
    pub(super) fn can_release(&self, id: PartitionId, synced_end: i64, log_start: bool) -> bool {
        let state = self.state.borrow();
        let mut held = state.laps.iter().filter_map(|lap| lap.live.get(&id));
        held.any(|live| live.end <= synced_end && (log_start || !live.log_start))
    }

    /// Releases everything of a partition that was deleted, has left, or never belonged to this shard.
    pub(crate) fn release_all(&self, id: PartitionId) {
        for lap in &mut self.state.borrow_mut().laps {
            lap.live.remove(&id);
        }
        self.free_front();
    }

    /// Records that the log of `id` was truncated to `to`: records behind it need no flush.
    pub(crate) fn cut(&self, id: PartitionId, to: i64) {
        for live in self.state.borrow_mut().laps.iter_mut().filter_map(|l| l.live.get_mut(&id)) {
            live.end = live.end.min(to);
        }
    }

    pub(super) fn free_front(&self) {
        let mut freed = false;
        let mut state = self.state.borrow_mut();
        while let Some(lap) = state.laps.pop_front_if(|l| l.full && l.live.is_empty()) {
            state.free.push_back(lap.file);
            freed = true;
        }
        drop(state);
        if freed {
            self.changed.notify_all();
        }
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Returns the number of bytes that a restart after a crash would read.
    pub(crate) fn held_bytes(&self) -> u64 {
        let state = self.state.borrow();
        let current = state.current.as_ref().map_or(0, |c| c.position.get());
        state.laps.iter().map(|l| l.bytes).sum::<u64>() + current
    }

    /// Returns true if no free file is left for the next lap.
    pub(crate) fn is_short(&self) -> bool {
        let state = self.state.borrow();
        state.free.is_empty() && state.laps.len() >= self.common.options.journal_files
    }

    /// Returns true if no free file is left for the next lap, and the current lap is more than half full or missing:
    /// the writer waits for the oldest lap, or soon will.
    pub(crate) fn is_pressed(&self) -> bool {
        self.is_short() && self.current().is_none_or(|c| c.position.get() > self.file_bytes / 2)
    }

    /// Returns true if the writer finds no space, on a full disk or in a full ring, before a lap is freed.
    pub(crate) fn needs_free_file(&self) -> bool {
        let state = self.state.borrow();
        state.free.is_empty() && state.current.as_ref().map_or(state.begun, |current| current.was_refused.get())
    }

    /// Returns the oldest lap that a partition keeps from being freed.
    pub(crate) fn oldest_lap_of(&self, id: PartitionId) -> Option<Lap> {
        self.state.borrow().laps.iter().find(|lap| lap.live.contains_key(&id)).map(|lap| lap.lap)
    }

    /// Returns the first partition after `last` that keeps the oldest lap from being freed.
    pub(crate) fn oldest_live_after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        self.state.borrow().laps.front()?.live.after(last)
    }

    /// Returns the first partition after `last` that keeps any lap from being freed.
    pub(crate) fn live_after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        self.state.borrow().laps.iter().filter_map(|lap| lap.live.after(last)).min()
    }

    /// [Walks](walk) through the partitions that keep any lap from being freed.
    pub(crate) fn all_live(&self) -> impl Iterator<Item = PartitionId> {
        walk(|last| self.live_after(last))
    }

    /// Closes the current lap when the store is closed.
    pub(crate) fn finish(&self) {
        let mut state = self.state.borrow_mut();
        state.current = None;
        if let Some(lap) = state.laps.back_mut() {
            lap.full = true;
        }
        drop(state);
        self.free_front();
    }
}

/// Creates the journal's directory and makes its name durable.
pub(crate) async fn make_dir(rt: &Runtime, options: &StoreOptions) -> Result<PathBuf, StoreError> {
    let dir = journal_dir(options);
    rt.create_dir_all(&dir).await.map_err(StoreError::io("make the journal's directory"))?;
    let parent = options.data_dir.join("journal");
    rt.sync_dir(&parent).await.map_err(StoreError::io("make the journal's directory durable"))?;
    rt.sync_dir(&options.data_dir).await.map_err(StoreError::io("make the journal's directory durable"))?;
    Ok(dir)
}
