//! Downloads in bounded memory. A download outlives the request that began it, and all readers share it.
//!
//! What no reader has finished is not evicted for [`KEEP_UNREAD`]. Otherwise many readers would evict each other's blocks, and
//! none would advance. Parts that find no memory wait in a queue, or the last partitions of a large fetch would starve.

use crate::TierError;
use crate::bucket::{Bucket, Part};
use crate::host::LocalLogs;
use crate::request_timeouts_and_quotas::admit;
use crate::shard::RETRY_AFTER;
use crate::turns::{PIECE_BYTES, end_turn_if_due};
use bytes::Bytes;
use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{Monotonic, Runtime, TaskGroup, within};
use coreline_pacing::rate_limiter::RateLimiter;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

const KEEP_UNREAD: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Each part counts as at least this large, which limits their number.
const CHARGE_MIN: usize = 2 << 10;
/// A shard has at most this many downloads of each kind under way.
const DOWNLOADS_MAX: usize = 128;
const WAITING_MAX: usize = 16_384;

struct Slot {
    /// `None` during the download.
    result: Option<Result<Bytes, TierError>>,
    used: Monotonic,
    is_finished: bool,
}

impl Slot {
    /// Returns the time from which it may be evicted; `None` during the download.
    fn kept_until(&self) -> Option<Monotonic> {
        Some(match self.result.as_ref()? {
            Ok(_) if self.is_finished => self.used,
            Ok(_) => self.used.plus(KEEP_UNREAD),
            Err(_) => self.used.plus(RETRY_AFTER),
        })
    }
}

/// The parts in memory, of which there may be 50,000. No operation visits all of them.
///
/// Invariant: each part is counted in `downloads`, or is in `kept`, or is in `evictable`.
#[derive(Default)]
struct Slots {
    all: BTreeMap<Part, Slot>,
    downloads: usize,
    /// By [`Slot::kept_until`].
    kept: BTreeSet<(Monotonic, Part)>,
    /// By their last use.
    evictable: BTreeSet<(Monotonic, Part)>,
    /// The sum of their charges.
    evictable_bytes: usize,
}

impl Slots {
    fn insert(&mut self, part: Part, slot: Slot) {
        self.remove(part);
        match slot.kept_until() {
            Some(until) => _ = self.kept.insert((until, part)),
            None => self.downloads += 1,
        }
        self.all.insert(part, slot);
    }

    fn remove(&mut self, part: Part) -> Option<Slot> {
        let slot = self.all.remove(&part)?;
        match slot.kept_until() {
            None => self.downloads -= 1,
            Some(until) if self.kept.remove(&(until, part)) => {}
            Some(_) => {
                assert!(self.evictable.remove(&(slot.used, part)), "a downloaded part is kept or evictable");
                self.evictable_bytes -= charge(&part);
            }
        }
        Some(slot)
    }

    /// Changes the slot of a part, if it has one.
    fn update<T>(&mut self, part: Part, change: impl FnOnce(&mut Slot) -> T) -> Option<T> {
        let mut slot = self.remove(part)?;
        let result = change(&mut slot);
        self.insert(part, slot);
        Some(result)
    }

    /// Makes the parts evictable whose time is over.
    fn release(&mut self, now: Monotonic) {
        while let Some(&(_, part)) = self.kept.first().filter(|(until, _)| *until <= now) {
            self.kept.pop_first();
            self.evictable.insert((self.all[&part].used, part));
            self.evictable_bytes += charge(&part);
        }
    }
}

fn charge(part: &Part) -> usize {
    CHARGE_MIN.max(part.len as usize)
}

/// The parts that readers need, and whose downloads have not begun.
#[derive(Default)]
struct Waiting {
    order: VecDeque<Part>,
    /// When a reader has last asked for each of them.
    asked: BTreeMap<Part, Monotonic>,
}

pub(crate) struct Cache {
    rt: Runtime,
    bucket: Bucket,
    logs: Rc<dyn LocalLogs>,
    /// Lets one large download at a time be checked. Many of them often arrive together.
    checking: Rc<Semaphore>,
    bytes_max: usize,
    /// The sum of the charges. It exceeds `bytes_max` only if a single part does.
    pub(crate) bytes: Cell<usize>,
    slots: RefCell<Slots>,
    waiting: RefCell<Waiting>,
    changed: Notify,
    pace: RateLimiter,
    next_warning: Cell<Monotonic>,
}

impl Cache {
    pub(crate) fn new(
        rt: Runtime,
        bucket: Bucket,
        logs: Rc<dyn LocalLogs>,
        bytes_max: usize,
        bytes_per_second: u64,
    ) -> Rc<Self> {
        let (bytes, slots, waiting, changed, next_warning) = Default::default();
        Rc::new(Self {
            rt,
            bucket,
            logs,
            checking: Semaphore::new(1),
            bytes_max,
            bytes,
            slots,
            waiting,
            changed,
            next_warning,
            pace: RateLimiter::new(bytes_per_second),
        })
    }

    /// Returns a part, and downloads it if necessary.
    pub(crate) async fn get(self: &Rc<Self>, part: Part) -> Result<Bytes, TierError> {
        loop {
            let (changed, now) = (self.changed.notified(), self.rt.now());
            if let Some(bytes) = self.peek(part) {
                self.slots.borrow_mut().update(part, |slot| slot.used = now);
                return Ok(bytes);
            }
            match self.slots.borrow().all.get(&part) {
                Some(Slot { result: Some(Err(error)), used, .. }) if now.since(*used) < RETRY_AFTER => {
                    return Err(error.clone());
                }
                Some(Slot { result: None, .. }) => {}
                _ => {
                    let Waiting { order, asked } = &mut *self.waiting.borrow_mut();
                    if order.len() < WAITING_MAX && asked.insert(part, now).is_none() {
                        order.push_back(part);
                    }
                }
            }
            self.start_waiting();
            // Memory also becomes free as time passes.
            within(&self.rt, RETRY_AFTER, changed).await;
        }
    }

    /// Begins to download a part that a reader will probably need, or keeps it. Such parts leave 25 % of the memory to those
    /// that are needed. Returns false if there is no room.
    pub(crate) fn read_ahead(self: &Rc<Self>, part: Part) -> bool {
        if self.waiting.borrow().order.is_empty() {
            self.start(part, self.bytes_max / 4 * 3);
        }
        let (mut slots, now) = (self.slots.borrow_mut(), self.rt.now());
        let Some(slot) = slots.all.get(&part) else { return false };
        // Each read asks for all parts ahead of it, so most of these calls must be cheap.
        if matches!(slot.result, Some(Ok(_))) && now.since(slot.used) >= KEEP_UNREAD / 10 {
            slots.update(part, |slot| slot.used = now);
        }
        true
    }

    /// Returns a part if it is downloaded.
    pub(crate) fn peek(&self, part: Part) -> Option<Bytes> {
        self.slots.borrow().all.get(&part)?.result.as_ref()?.as_ref().ok().cloned()
    }

    /// Notes that a reader is done with a part.
    pub(crate) fn finish(self: &Rc<Self>, part: Part) {
        if self.slots.borrow_mut().update(part, |slot| std::mem::replace(&mut slot.is_finished, true)) == Some(false) {
            self.start_waiting();
        }
    }

    /// Begins the downloads that wait, in order, as far as there is memory for them.
    fn start_waiting(self: &Rc<Self>) {
        loop {
            let Some(part) = self.waiting.borrow().order.front().copied() else { return };
            let is_wanted = self.rt.now().since(self.waiting.borrow().asked[&part]) < KEEP_UNREAD;
            if is_wanted && !self.start(part, self.bytes_max) {
                return;
            }
            let Waiting { order, asked } = &mut *self.waiting.borrow_mut();
            (_, _) = (order.pop_front(), asked.remove(&part));
        }
    }

    /// Downloads a part, and checks it in turns with producers.
    async fn download(&self, part: Part) -> Result<Bytes, TierError> {
        let bytes = self.bucket.download(part).await?;
        if bytes.len() <= PIECE_BYTES {
            return self.bucket.checked(part, bytes, &async || {}).await;
        }
        let _checking = self.checking.acquire(1).await;
        self.logs.yield_to_producers(part.id).await;
        self.bucket.checked(part, bytes, &async || end_turn_if_due(&self.rt, &*self.logs, part.id).await).await
    }

    /// Begins a download, unless more than `pinned_max` bytes could not be evicted then. Returns false in that case.
    fn start(self: &Rc<Self>, part: Part, pinned_max: usize) -> bool {
        let (mut slots, now) = (self.slots.borrow_mut(), self.rt.now());
        let remove = |slots: &mut Slots, part: Part| {
            slots.remove(part);
            self.bytes.set(self.bytes.get() - charge(&part));
        };
        match slots.all.get(&part) {
            Some(Slot { result: Some(Err(_)), used, .. }) if now.since(*used) >= RETRY_AFTER => {
                remove(&mut slots, part)
            }
            Some(_) => return true,
            None => {}
        }
        slots.release(now);
        let pinned = self.bytes.get() - slots.evictable_bytes;
        if pinned > 0 && pinned + charge(&part) > pinned_max || slots.downloads >= DOWNLOADS_MAX {
            return false;
        }
        while self.bytes.get() + charge(&part) > self.bytes_max {
            let Some(&(_, oldest)) = slots.evictable.first() else { break };
            remove(&mut slots, oldest);
        }
        slots.insert(part, Slot { result: None, used: now, is_finished: false });
        self.bytes.set(self.bytes.get() + charge(&part));
        // A new task may begin to run at once.
        drop(slots);
        let this = Rc::clone(self);
        drop(self.rt.spawn(TaskGroup::Background, "download", async move {
            admit(&this.pace, &this.rt, part.len.into()).await;
            let result = this.download(part).await;
            if let Err(error) = &result
                && this.rt.now() >= this.next_warning.get()
            {
                this.next_warning.set(this.rt.now().plus(WARNING_INTERVAL));
                tracing::warn!("failed to download tiered records; clients will retry: {error}");
            }
            let slot = Slot { result: Some(result), used: this.rt.now(), is_finished: false };
            this.slots.borrow_mut().insert(part, slot);
            this.changed.notify_all();
        }));
        true
    }
}
