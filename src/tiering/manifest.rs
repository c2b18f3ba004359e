//! The manifest of a partition: which objects hold which offsets. Older entries are moved to immutable pages, and older pages
//! to pages of pages, so that the manifest stays small however long the log is.
//!
//! ```text
//! levels of the entries, with 3 in a page    2 1 1 0 0    and after the next upload    2 2
//! ```

use crate::encoding::{Fields, Malformed, put_list, seal, unseal};
use crate::records_held_for_backups::{GivenUp, Held};
use bytes::{BufMut, Bytes};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::retention::LocalFacts;
use std::fmt;
use std::ops::Range;

const MANIFEST: &[u8; 4] = b"CTM2";
const PAGE: &[u8; 4] = b"CTP1";

/// How many sequence numbers share a subfolder. This bounds the size of a listing.
const SUBFOLDER_SEQUENCES: u64 = if cfg!(test) { 8 } else { 1024 };

/// Returns the subfolder of the objects with a sequence number.
pub(crate) const fn subfolder_of(sequence: u64) -> u64 {
    sequence / SUBFOLDER_SEQUENCES
}

/// The name of an object or a page within its partition's folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    /// The first offset that it is for.
    pub(crate) base: i64,
    /// The sequence number of the only manifest that it can be added to.
    pub(crate) sequence: u64,
    pub(crate) random: u64,
    pub(crate) is_page: bool,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_page { "page" } else { "data" };
        let Self { base, sequence, random, .. } = self;
        write!(f, "{}/{base:020}-{sequence}-{random:016x}.{kind}", subfolder_of(*sequence))
    }
}

impl Name {
    /// Returns `None` for any name that this program would not have given.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (stem, kind) = text.split_once('/')?.1.split_once('.')?;
        let mut parts = stem.split('-');
        let (base, sequence) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let random = u64::from_str_radix(parts.next()?, 16).ok()?;
        Some(Self { base, sequence, random, is_page: kind == "page" }).filter(|name| name.to_string() == text)
    }
}

/// An object with records, or a page that lists other entries. It stands for the offsets `name.base..end`, although the object
/// may hold more: its first batch may begin earlier, and an unclean election may have cut it short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) name: Name,
    /// 0 for an object. The entries in a page are one level below it.
    pub(crate) level: u8,
    pub(crate) end: i64,
    /// The size of its batches; 0 once it is cut short, so that retention never counts too much.
    pub(crate) bytes: u64,
    /// The largest timestamp of its records; negative if they have none.
    pub(crate) max_timestamp: i64,
    /// The time that retention goes by: the largest timestamp, or the time of the upload if there is none.
    pub(crate) newest_ms: i64,
    /// The position and size of the object's index. A page is all index.
    pub(crate) index_at: u64,
    pub(crate) index_len: u32,
}

impl Entry {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i64(self.name.base);
        out.put_u64(self.name.sequence);
        out.put_u64(self.name.random);
        out.put_u8(self.level);
        out.put_i64(self.end);
        out.put_u64(self.bytes);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.newest_ms);
        out.put_u64(self.index_at);
        out.put_u32(self.index_len);
    }

    fn get(fields: &mut Fields<'_>) -> Result<Self, Malformed> {
        let (base, sequence, random, level) = (fields.i64()?, fields.u64()?, fields.u64()?, fields.u8()?);
        Ok(Self {
            name: Name { base, sequence, random, is_page: level > 0 },
            level,
            end: fields.i64()?,
            bytes: fields.u64()?,
            max_timestamp: fields.i64()?,
            newest_ms: fields.i64()?,
            index_at: fields.u64()?,
            index_len: fields.u32()?,
        })
    }

    /// Returns what is left of this entry before `end`.
    fn before(self, end: i64) -> Option<Self> {
        let left = if self.end > end { Self { end, bytes: 0, ..self } } else { self };
        (self.name.base < end).then_some(left)
    }

    /// Encodes a page of these entries, of which there is at least one, and which have one level. Returns its entry, too.
    pub(crate) fn page_of(objects: &[Self], sequence: u64, random: u64) -> (Self, Bytes) {
        let page = seal(PAGE, |out| {
            out.put_u64(random);
            put_list(out, objects, Self::put);
        });
        let largest = |field: fn(&Self) -> i64| objects.iter().map(field).max().unwrap_or(-1);
        let entry = Self {
            name: Name { base: objects[0].name.base, sequence, random, is_page: true },
            level: objects[0].level.saturating_add(1),
            end: largest(|object| object.end),
            bytes: objects.iter().map(|object| object.bytes).sum(),
            max_timestamp: largest(|object| object.max_timestamp),
            newest_ms: largest(|object| object.newest_ms),
            index_at: 0,
            index_len: page.len() as u32,
        };
        (entry, page)
    }

    /// Decodes the page of this entry, and returns the entries within the entry's offsets.
    pub(crate) fn decode_page(&self, page: &[u8]) -> Result<Vec<Self>, Malformed> {
        let mut fields = unseal(PAGE, page)?;
        if fields.u64()? != self.name.random {
            return Err("it belongs to another object");
        }
        let entries = fields.list(Self::get)?;
        if entries.iter().any(|entry| entry.level >= self.level) {
            return Err("it lists a page that is not below it");
        }
        Ok(entries.into_iter().filter_map(|entry| entry.before(self.end)).collect())
    }
}

/// Visits entries in the order of their offsets. The caller decides which pages to download and descend into.
pub(crate) struct Walk<'a> {
    top: std::slice::Iter<'a, Entry>,
    /// In reverse order.
    below: Vec<Entry>,
    after: i64,
}

impl<'a> Walk<'a> {
    /// Visits only the entries that end after `offset`.
    pub(crate) fn after(entries: &'a [Entry], offset: i64) -> Self {
        Self { top: entries.iter(), below: Vec::new(), after: offset }
    }

    /// Continues with the entries of the page that was visited last.
    pub(crate) fn descend(&mut self, entries: Vec<Entry>) {
        self.below.extend(entries.into_iter().rev().filter(|entry| entry.end > self.after));
    }

    pub(crate) fn next_entry(&mut self) -> Option<Entry> {
        self.below.pop().or_else(|| self.top.find(|entry| entry.end > self.after).copied())
    }
}

pub(crate) fn bytes_of(entries: &[Entry]) -> u64 {
    entries.iter().fold(0, |sum, entry| sum.saturating_add(entry.bytes))
}

/// What the object store has of a partition. Invariant: `start ≤ end`; the entries are in order, do not overlap, and end after
/// `start`, or after the lower start of `held`; their levels do not increase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Grows with each write.
    pub(crate) sequence: u64,
    /// The epoch of the last leader that has written it.
    pub leader_epoch: LeaderEpoch,
    /// The newest index of the cluster metadata that a writer had.
    pub metadata_index: u64,
    /// The [generation](coreline_formats::log::log_config::Tiering::generation) that the records were uploaded in.
    pub generation: u32,
    /// When the records were given up, because the topic was deleted or is no longer tiered.
    pub closed_ms: Option<i64>,
    /// The topic's name, for tools.
    pub topic: String,
    /// The log start offset of the whole log.
    pub start: i64,
    /// The first offset that is not uploaded.
    pub end: i64,
    /// The largest local log start offset that a leader has announced. No local log begins after both this and `end`.
    pub local_start: i64,
    /// The leader epochs of the uploaded records.
    pub epochs: LeaderEpochs,
    pub(crate) entries: Vec<Entry>,
    /// The size of the objects in the first page that end before `start`.
    pub(crate) expired_bytes: u64,
    /// Records whose offsets were used again after an unclean election or a restore. They are not served, and stay until `retention.ms` is over.
    pub(crate) set_aside: Vec<Entry>,
    /// Deleted records that kept backups need.  It is stored only if present.
    pub(crate) held: Option<Held>,
    /// Present while `set_aside` has the records of an earlier generation. It is stored like `held`.
    pub(crate) given_up: Option<GivenUp>,
}

fn put_epochs(out: &mut Vec<u8>, epochs: &LeaderEpochs) {
    put_list(out, epochs.entries(), |entry, out| {
        out.put_i32(entry.epoch.0);
        out.put_i64(entry.start.0);
    });
}

fn get_epoch(fields: &mut Fields<'_>) -> Result<LeaderEpoch, Malformed> {
    fields.u32().map(|epoch| LeaderEpoch(epoch.cast_signed()))
}

fn get_epochs(fields: &mut Fields<'_>) -> Result<LeaderEpochs, Malformed> {
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in fields.list(|fields| Ok((get_epoch(fields)?, Offset(fields.i64()?))))? {
        epochs.note(epoch, start);
    }
    Ok(epochs)
}

impl Manifest {
    pub(crate) fn encode(&self) -> Bytes {
        seal(MANIFEST, |out| {
            out.put_u64(self.sequence);
            out.put_i32(self.leader_epoch.0);
            out.put_u64(self.metadata_index);
            out.put_u32(self.generation);
            out.put_u64(self.expired_bytes);
            out.put_i64(self.closed_ms.unwrap_or(-1));
            put_list(out, self.topic.as_bytes(), |byte, out| out.put_u8(*byte));
            [self.start, self.end, self.local_start].into_iter().for_each(|offset| out.put_i64(offset));
            put_epochs(out, &self.epochs);
            put_list(out, &self.entries, Entry::put);
            put_list(out, &self.set_aside, Entry::put);
            if let Some(held) = &self.held {
                out.put_i64(held.start);
                put_epochs(out, &held.epochs);
            } else if self.given_up.is_some() {
                out.put_i64(self.start);
                put_epochs(out, &LeaderEpochs::default());
            }
            if let Some(given_up) = self.given_up {
                out.put_u64(given_up.sequence);
                out.put_u64(given_up.metadata_index);
            }
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = unseal(MANIFEST, bytes)?;
        let mut manifest = Self {
            sequence: fields.u64()?,
            leader_epoch: get_epoch(&mut fields)?,
            metadata_index: fields.u64()?,
            generation: fields.u32()?,
            expired_bytes: fields.u64()?,
            closed_ms: Some(fields.i64()?).filter(|time| *time >= 0),
            topic: String::from_utf8(fields.list(Fields::u8)?).map_err(|_| "its topic name is not UTF-8")?,
            start: fields.i64()?,
            end: fields.i64()?,
            local_start: fields.i64()?,
            epochs: get_epochs(&mut fields)?,
            ..Self::default()
        };
        (manifest.entries, manifest.set_aside) = (fields.list(Entry::get)?, fields.list(Entry::get)?);
        if !fields.0.is_empty() {
            let held = Held { start: fields.i64()?, epochs: get_epochs(&mut fields)? };
            manifest.held = (held.start != manifest.start).then_some(held);
        }
        if !fields.0.is_empty() {
            manifest.given_up = Some(GivenUp { sequence: fields.u64()?, metadata_index: fields.u64()? });
        }
        Ok(manifest)
    }

    /// Checks what readers and retention rely on.
    pub(crate) fn check_invariants(&self) -> Result<(), Malformed> {
        if self.start > self.end || self.held_start() > self.start {
            return Err("it ends before its start");
        }
        if self.entries.iter().any(|entry| entry.end <= self.held_start().max(entry.name.base) || entry.end > self.end)
        {
            return Err("it has an entry outside its offsets");
        }
        if self.entries.windows(2).any(|pair| pair[0].end > pair[1].name.base) {
            return Err("its entries overlap");
        }
        Ok(())
    }

    /// Returns the size of the uploaded batches.
    pub fn bytes(&self) -> u64 {
        bytes_of(self.live_entries()).saturating_sub(self.expired_bytes)
    }

    /// Estimates the size of the uploaded batches with some offsets. Within an entry, all records count as equally large.
    pub fn bytes_within(&self, offsets: Range<i64>) -> u64 {
        let part = |entry: &Entry| {
            let shared = entry.end.min(offsets.end) - entry.name.base.max(offsets.start);
            entry.bytes as f64 * shared.max(0) as f64 / (entry.end - entry.name.base).max(1) as f64
        };
        self.entries.iter().map(part).sum::<f64>() as u64
    }

    /// Returns the size of the batches that were set aside.
    pub fn set_aside_bytes(&self) -> u64 {
        bytes_of(&self.set_aside)
    }

    /// Returns true if the object store has records of the log.
    pub fn has_records(&self) -> bool {
        !self.live_entries().is_empty()
    }

    /// Gives up the records before `start`, also those that are held.
    pub(crate) fn begin_at(&mut self, start: i64) {
        self.expire(start, start);
    }

    /// Returns true if this manifest accounts for everything before a local log that begins at `local_start`.
    pub(crate) fn covers(&self, local_start: i64) -> bool {
        local_start <= self.local_start.max(self.end)
    }

    /// Returns the first uploaded offset at which the log of a new leader has other records or none. It is never before the
    /// local start, so what is given up from there on is either on the leader's disk, or not part of its log.
    ///
    /// ```text
    /// manifest    epoch 1: 0..=199
    /// leader      epoch 1: 0..=99   epoch 4: 100..=149     elected uncleanly; parts at 100
    /// ```
    fn divergence(&self, local: &LocalFacts) -> Option<i64> {
        let starts = self.epochs.entries().iter().chain(local.epochs.entries()).map(|entry| entry.start.0);
        let differs =
            |offset: &i64| match (local.epochs.epoch_of(Offset(*offset)), self.epochs.epoch_of(Offset(*offset))) {
                (Some(own), Some(uploaded)) => own != uploaded,
                // The earlier leader has deleted these offsets, which a later one has used again.
                (Some(own), None) => own > self.leader_epoch,
                (None, _) => false,
            };
        let mismatch = starts.chain([local.start]).filter(|offset| *offset >= local.start).filter(differs).min();
        Some(mismatch.unwrap_or(local.end).min(local.end)).filter(|offset| *offset < self.end)
    }

    /// Returns true if the log of a new leader lacks the last uploaded records, and has no others in their place.
    pub(crate) fn continues(&self, local: &LocalFacts) -> bool {
        self.has_records() && self.divergence(local) == Some(local.end)
    }

    /// Adapts the manifest of earlier leaders to the log of a new one. Returns the offset from which records were set aside.
    pub(crate) fn adopt(&mut self, local: &LocalFacts) -> Option<i64> {
        self.divergence(local).inspect(|at| self.cut_at(*at))
    }

    /// Sets aside the records from `at` on, which is not after `end`.
    pub(crate) fn cut_at(&mut self, at: i64) {
        // A follower may have begun at the end (KIP-1023).
        (self.local_start, self.expired_bytes) = (self.local_start.max(self.end), 0);
        self.set_aside.extend(self.entries.iter().filter(|entry| entry.end > at));
        let (held_start, epochs) = (self.held_start(), self.all_epochs());
        (self.start, self.end) = (self.start.min(at), at);
        self.entries = self.entries.iter().filter_map(|entry| entry.before(at)).collect();
        self.hold_from(held_start, epochs);
        self.epochs.truncate_from_end(Offset(at));
    }

    /// Lets the uploaded part end where the local log begins, if that is later. Returns the offsets in between, which readers
    /// skip: two unclean elections or a restore have given them up. The records before them stay in the log.
    pub(crate) fn follow(&mut self, local: &LocalFacts) -> Option<Range<i64>> {
        let gap = Some(self.end..local.start).filter(|gap| !gap.is_empty())?;
        if !self.has_records() && !self.covers(local.start) {
            self.expire(local.start, i64::MIN);
        }
        self.end = local.start;
        Some(gap)
    }
}
