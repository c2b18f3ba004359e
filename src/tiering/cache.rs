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
use std::collections::{BTreeMap, VecDeque};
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
    fn is_evictable(&self, now: Monotonic) -> bool {
        match self.result {
            None => false,
            Some(Ok(_)) => self.is_finished || now.since(self.used) >= KEEP_UNREAD,
            Some(Err(_)) => now.since(self.used) >= RETRY_AFTER,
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

pub(crate) struct Cache<R> {
    rt: R,
    bucket: Bucket,
    logs: Rc<dyn LocalLogs>,
    /// Lets one large download at a time be checked. Many of them often arrive together.
    checking: Rc<Semaphore>,
    bytes_max: usize,
    /// The sum of the charges. It exceeds `bytes_max` only if a single part does.
    pub(crate) bytes: Cell<usize>,
    slots: RefCell<BTreeMap<Part, Slot>>,
    waiting: RefCell<Waiting>,
    changed: Notify,
    pace: RateLimiter,
    next_warning: Cell<Monotonic>,
}

impl<R: Runtime> Cache<R> {
    pub(crate) fn new(
        rt: R,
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
            match self.slots.borrow_mut().get_mut(&part) {
                Some(Slot { result: Some(Ok(bytes)), used, .. }) => {
                    *used = now;
                    return Ok(bytes.clone());
                }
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
        let mut slots = self.slots.borrow_mut();
        let Some(slot) = slots.get_mut(&part) else { return false };
        if matches!(slot.result, Some(Ok(_))) {
            slot.used = self.rt.now();
        }
        true
    }

    /// Returns a part if it is downloaded.
    pub(crate) fn peek(&self, part: Part) -> Option<Bytes> {
        self.slots.borrow().get(&part)?.result.as_ref()?.as_ref().ok().cloned()
    }

    /// Notes that a reader is done with a part.
    pub(crate) fn finish(self: &Rc<Self>, part: Part) {
        if self.slots.borrow_mut().get_mut(&part).is_some_and(|slot| !std::mem::replace(&mut slot.is_finished, true)) {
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
        let remove = |slots: &mut BTreeMap<Part, Slot>, part: &Part| {
            slots.remove(part);
            self.bytes.set(self.bytes.get() - charge(part));
        };
        match slots.get(&part) {
            Some(slot) if matches!(slot.result, Some(Err(_))) && slot.is_evictable(now) => remove(&mut slots, &part),
            Some(_) => return true,
            None => {}
        }
        let pinned: usize =
            slots.iter().filter(|(_, slot)| !slot.is_evictable(now)).map(|(part, _)| charge(part)).sum();
        let downloads = slots.values().filter(|slot| slot.result.is_none()).count();
        if pinned > 0 && pinned + charge(&part) > pinned_max || downloads >= DOWNLOADS_MAX {
            return false;
        }
        while self.bytes.get() + charge(&part) > self.bytes_max {
            let evictable = slots.iter().filter(|(_, slot)| slot.is_evictable(now));
            let Some((&oldest, _)) = evictable.min_by_key(|(_, slot)| slot.used) else { break };
            remove(&mut slots, &oldest);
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
