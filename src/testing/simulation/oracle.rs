//! Checks all answers about topics and records, whatever faults there were. Pure: it is told what was sent and what was
//! answered, and reports what is wrong.
//!
//! | rule | checked by |
//! | --- | --- |
//! | an acknowledged record stays at its offset | [`Oracle::acked`], [`Oracle::read`], [`Oracle::finish`] |
//! | a record that was read stays at its offset | `read`, `finish` |
//! | readers get only records that were sent, and only below the high watermark | `read` |
//! | without compaction, offsets have no gaps | `read`, `finish` |
//! | records of an idempotent producer are in the log once, in order, without gaps | `read`, `finish` |
//! | records of other producers are in the log at most as many times as they were sent | `finish` |
//! | the high watermark covers everything that was acknowledged or readable before the request | [`Oracle::end_seen`] |
//! | so does the upper bound that a new leader reports in its place | [`Oracle::end_bound_seen`] |
//! | a follower or a replaced leader may lag, but does not go back behind what its process and replica have told | [`Oracle::floor`] |
//! | only DeleteRecords and retention move the log start offset, and not too far | [`Oracle::start_seen`] |
//! | records that a client has deleted do not come back with another leader | [`Oracle::deleted_to`] |
//! | retention deletes only records that are old enough or exceed the size | `start_seen`, `finish` |
//! | compaction keeps the last record of each key, and removed records do not come back | [`Removed`] |
//! | leader epochs never go back along a log | [`Epochs`] |
//! | each process of a leader has higher epochs, also for a topic that was deleted and created again | [`ToldEpoch`] |
//! | an epoch has one leader, and no server goes back to an earlier one | [`ToldLeaders`] |
//! | timestamps do not change, and a search by time finds the first record | `read`, [`Oracle::by_time`] |
//! | an acknowledged topic keeps its id and partitions until it is deleted, and does not come back | [`Topics`] |
//!
//! Times in this file are numbers of checks: `asked_at` is how many checks the oracle had made when a request was sent.

use crate::cleanup::{Cleanup, Removed};
use crate::epochs::{Epochs, ToldEpoch, ToldLeader, ToldLeaders};
use crate::records::{ReadBatch, ReadRecord, RecordId, is_tombstone, key};
use crate::topics::{Asked, Life, LifeNumber, Listed, ServerNumber, Topics};
use crate::world::Teller;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Identifies a partition of a life of a topic, in the order in which the oracle learnt of them. Every record contains it.
pub(crate) type PartitionNumber = u32;

/// The result of a check. The error says what is wrong.
pub(crate) type Verdict = Result<(), String>;

/// Everything known about a partition's log.
#[derive(Debug, Default)]
struct Log {
    name: String,
    life: LifeNumber,
    /// By offset: the record that was acknowledged or read there.
    records: Vec<Option<RecordId>>,
    /// By offset: the timestamp, if known.
    times: Vec<Option<i64>>,
    /// The least and the greatest possible log start offset: the last one that was seen, and the greatest one that was
    /// requested or seen.
    start: (i64, i64),
    /// There was a DeleteRecords request.
    cut: bool,
    /// Clients were told that the records before this offset are deleted.
    deleted_to: i64,
    cleanup: Cleanup,
    removed: Removed,
    /// Records before the log start offset that were too new for retention, by offset. Compaction must have removed them for
    /// a record that nobody had seen then.
    replaced: BTreeMap<i64, RecordId>,
    epochs: Epochs,
    leaders: ToldLeaders,
    /// Sizes of the batches that were read, by base offset.
    batch_bytes: BTreeMap<i64, usize>,
    /// Offsets of the records of idempotent producers.
    places: BTreeMap<RecordId, i64>,
    /// All records below this offset were acknowledged or readable at some time.
    committed_end: i64,
    /// With replicas: the high watermark and the log start offset that each process has told.
    told: BTreeMap<Teller, (i64, i64)>,
    /// The records that each producer sent.
    sent: BTreeMap<u32, Sent>,
}

/// The records that a producer sent to a partition, by their number.
#[derive(Debug, Default)]
struct Sent {
    idempotent: bool,
    /// How many times each record was sent.
    times: Vec<u32>,
    /// Whether each record was acknowledged.
    acked: Vec<bool>,
    /// The timestamps from the producer.
    stamps: Vec<i64>,
}

/// The oracle. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    pub(crate) topics: Topics,
    /// The answers come from the members of a cluster.
    pub(crate) is_cluster: bool,
    /// Partitions have several replicas.
    pub(crate) is_replicated: bool,
    logs: Vec<Log>,
    /// By leader and name of a partition, which a later topic may have, too.
    told_epochs: BTreeMap<(ServerNumber, String), ToldEpoch>,
    /// By name of a partition: the processes that may have lost their replica, and got an empty one since.
    moved_away: BTreeMap<String, BTreeSet<Teller>>,
    checks: u64,
}

/// A search by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    /// Finds the first record with this or a later timestamp.
    From(i64),
    /// Finds the record with the latest timestamp.
    Largest,
}

impl Oracle {
    /// Checks a topic in an answer of a server to CreateTopics or Metadata.
    pub(crate) fn topic_seen(&mut self, server: ServerNumber, asked: &Asked, listed: &Listed) -> Verdict {
        self.checks += 1;
        let (logs, is_replicated) = (&mut self.logs, self.is_replicated);
        let life = self.topics.by_id(listed.id).map_or_else(|| self.topics.all().count(), |(life, _)| life);
        let cleanup = self.topics.cleanup(&listed.name);
        self.topics.seen(server, asked, listed, |name| {
            let removed = Removed::new(is_replicated);
            logs.push(Log { name, life, cleanup, removed, ..Log::default() });
            logs.len() as u32 - 1
        })
    }

    /// Checks an answer that lists all topics.
    pub(crate) fn topics_listed(&mut self, asked: &Asked, listed: &[Listed]) -> Verdict {
        self.checks += 1;
        self.topics.listed(asked, listed)
    }

    /// Checks the leader of a partition, which is given by topic id and index, in an answer to Metadata.
    pub(crate) fn leader_seen(&mut self, (topic, index): (Uuid, i32), told: ToldLeader) -> Verdict {
        self.checks += 1;
        let (life, may_lag) = (self.topics.by_id(topic).map(|(_, life)| life), self.topics.may_lag(told.server));
        let Some(&partition) = life.and_then(|life| life.partitions.get(index as usize)) else { return Ok(()) };
        let log = &mut self.logs[partition as usize];
        let mut verdict = log.leaders.seen(told, may_lag);
        // Others may not know yet that the leader has a new process.
        if told.server == told.leader {
            let mut name = log.name.clone();
            if self.is_replicated {
                // Elections raise the epochs of a topic, and its successor begins without them.
                name.push_str(&format!(" of topic {}", log.life));
            }
            let last = self.told_epochs.entry((told.leader, name)).or_default();
            let may_lag = may_lag && self.is_replicated;
            verdict = verdict.and_then(|()| last.seen(told.process, told.epoch, self.is_cluster, may_lag));
        }
        verdict.map_err(|what| format!("{}: {what}", log.name))
    }

    /// Returns the topic of a partition.
    pub(crate) fn life_of(&self, partition: PartitionNumber) -> &Life {
        self.topics.get(self.logs[partition as usize].life)
    }

    /// Returns the partition's index in its topic.
    pub(crate) fn index_of(&self, partition: PartitionNumber) -> i32 {
        let place = self.life_of(partition).partitions.iter().position(|p| *p == partition);
        place.expect("the topic has the partition") as i32
    }

    /// Returns the number of partitions that the oracle knows.
    pub(crate) fn partitions(&self) -> PartitionNumber {
        self.logs.len() as u32
    }

    pub(crate) fn name(&self, partition: PartitionNumber) -> &str {
        &self.logs[partition as usize].name
    }

    /// Returns the number of checks so far. A run without checks would prove nothing.
    pub(crate) fn checks(&self) -> u64 {
        self.checks
    }

    /// Returns the number of records that are known to be in a log.
    pub(crate) fn records(&self) -> usize {
        self.logs.iter().map(|l| l.records.iter().flatten().count()).sum()
    }

    /// Returns the least high watermark that the answer to a request may have if it is sent now.
    pub(crate) fn committed_end(&self, partition: PartitionNumber) -> i64 {
        self.logs[partition as usize].committed_end
    }

    /// Returns true if a record stays once it is acknowledged. With replicas, only `acks=all` promises that.
    pub(crate) fn stays(&self, acks: i16) -> bool {
        acks == -1 || !self.is_replicated
    }

    /// Returns the least high watermark and the least log start offset that the answer of a process to a request may
    /// have if it is sent now.
    pub(crate) fn floor(&self, partition: PartitionNumber, teller: Teller) -> (i64, i64) {
        let log = &self.logs[partition as usize];
        if self.is_replicated {
            let may_be_another = self.moved_away.get(&log.name).is_some_and(|from| from.contains(&teller));
            return log.told.get(&teller).copied().filter(|_| !may_be_another).unwrap_or_default();
        }
        (log.committed_end, log.start.0)
    }

    /// Notes that a process may lose its replica of a partition. If it gets one again, that begins empty, and does not
    /// know what the first one has told. Must be called before it gets one again.
    pub(crate) fn moving_away(&mut self, partition: String, teller: Teller) {
        self.moved_away.entry(partition).or_default().insert(teller);
    }

    /// Notes that a process has a new replica of a partition, which is in sync. What it tells from now on counts again.
    pub(crate) fn moved_back(&mut self, partition: &str, teller: Teller) {
        if self.moved_away.get_mut(partition).is_some_and(|from| from.remove(&teller)) {
            for log in self.logs.iter_mut().filter(|log| log.name == partition) {
                log.told.remove(&teller);
            }
        }
    }

    /// Notes a high watermark and a log start offset that a process has told.
    pub(crate) fn told(&mut self, partition: PartitionNumber, teller: Teller, (end, start): (i64, i64)) {
        if self.is_replicated {
            let told = self.logs[partition as usize].told.entry(teller).or_default();
            *told = (told.0.max(end), told.1.max(start));
        }
    }

    /// Returns the least and the greatest possible log start offset.
    pub(crate) fn start(&self, partition: PartitionNumber) -> (i64, i64) {
        self.logs[partition as usize].start
    }

    /// Returns the greatest log start offset that was requested or seen for a partition with this name, in its last topic.
    pub(crate) fn greatest_start(&self, name: &str) -> i64 {
        self.logs.iter().rfind(|log| log.name == name).map_or(0, |log| log.start.1)
    }

    /// Registers an attempt to send records with these timestamps. Must be called before each attempt.
    pub(crate) fn sending(&mut self, partition: PartitionNumber, first: RecordId, times: &[i64], idempotent: bool) {
        let count = times.len();
        let sent = self.logs[partition as usize].sent.entry(first.producer).or_default();
        let (from, to) = (first.number as usize, first.number as usize + count);
        sent.idempotent = idempotent;
        sent.times.resize(sent.times.len().max(to), 0);
        sent.acked.resize(sent.times.len(), false);
        sent.stamps.resize(sent.times.len(), 0);
        sent.stamps[from..to].copy_from_slice(times);
        sent.times[from..to].iter_mut().for_each(|t| *t += 1);
    }

    /// Checks an acknowledgement of records. `base` is their first offset, if the answer contains it.
    pub(crate) fn acked(
        &mut self,
        partition: PartitionNumber,
        first: RecordId,
        count: usize,
        base: Option<i64>,
    ) -> Verdict {
        self.checks += 1;
        let own_times = !self.life_of(partition).log_append_time;
        let log = &mut self.logs[partition as usize];
        let (from, to) = (first.number as usize, first.number as usize + count);
        let sent = log.sent.get_mut(&first.producer).filter(|s| s.acked.len() >= to);
        let Some(sent) = sent else { return Err(format!("{}: {first:?} acknowledged but never sent", log.name)) };
        sent.acked[from..to].fill(true);
        let Some(base) = base else { return Ok(()) };
        if base < 0 {
            return Err(format!("{}: {first:?} acknowledged at offset {base}", log.name));
        }
        for i in 0..count {
            let id = RecordId { number: first.number + i as u32, ..first };
            let time = sent_time(log, id).filter(|_| own_times);
            log.place(base + i as i64, id, time).map_err(|e| format!("acknowledged: {e}"))?;
        }
        log.committed_end = log.committed_end.max(base + count as i64);
        Ok(())
    }

    /// Checks a high watermark, `end`. When the request was sent, `committed_end` was `floor`.
    pub(crate) fn end_seen(&mut self, partition: PartitionNumber, floor: i64, end: i64, what: &str) -> Verdict {
        self.end_bound_seen(partition, floor, end, what)?;
        let log = &mut self.logs[partition as usize];
        log.committed_end = log.committed_end.max(end);
        Ok(())
    }

    /// As [`Self::end_seen`], but `end` may be above the committed records.
    pub(crate) fn end_bound_seen(&mut self, partition: PartitionNumber, floor: i64, end: i64, what: &str) -> Verdict {
        self.checks += 1;
        if end < floor {
            return Err(format!(
                "{}: {what} is {end}, but {floor} was committed before the request",
                self.name(partition)
            ));
        }
        Ok(())
    }

    /// Checks the batches of a fetch from offset `asked`. Returns the next offset to fetch from.
    pub(crate) fn read(
        &mut self,
        partition: PartitionNumber,
        asked: i64,
        asked_at: u64,
        high_watermark: i64,
        batches: &[ReadBatch],
    ) -> Result<i64, String> {
        self.checks += 1;
        let appends = self.life_of(partition).log_append_time;
        let log = &mut self.logs[partition as usize];
        let compacted = log.cleanup.compacted;
        let (mut next, mut there) = (None, BTreeSet::new());
        for batch in batches {
            let right = match next {
                None => (batch.base_offset <= asked || compacted) && asked < batch.end(),
                Some(next) => batch.base_offset == next || (compacted && batch.base_offset > next),
            };
            if !right || !(compacted || batch.is_whole()) {
                return Err(format!(
                    "{}: a batch at {}..{} where {} is expected next",
                    log.name,
                    batch.base_offset,
                    batch.end(),
                    next.unwrap_or(asked)
                ));
            }
            if batch.log_append_time != appends {
                return Err(format!("{}: the batch at {} has the wrong timestamp type", log.name, batch.base_offset));
            }
            log.batch_bytes.insert(batch.base_offset, batch.bytes);
            let epochs = log.epochs.read(batch.base_offset, batch.last_offset, batch.leader_epoch);
            epochs.map_err(|what| format!("{}: {what}", log.name))?;
            for ReadRecord { offset, id, time } in &batch.records {
                let offset = *offset;
                there.insert(offset);
                let sent = sent_time(log, *id).filter(|sent| !appends && sent != time);
                if let Some(sent) = sent {
                    return Err(format!("{}: offset {offset}: {id:?} was sent with time {sent}, has {time}", log.name));
                }
                log.place(offset, *id, Some(*time)).map_err(|e| format!("read: {e}"))?;
            }
            next = Some(batch.end());
        }
        let next = next.unwrap_or(asked);
        if next > high_watermark && !batches.is_empty() {
            return Err(format!("{}: read up to {next}, past the high watermark {high_watermark}", log.name));
        }
        if let Some(first) = batches.first().filter(|_| compacted) {
            let read = log.removed.read(asked.min(first.base_offset)..next, &there, asked_at, self.checks);
            read.map_err(|offset| format!("{}: offset {offset} was compacted away and came back", log.name))?;
        }
        log.committed_end = log.committed_end.max(if batches.is_empty() { 0 } else { next });
        Ok(next)
    }

    /// Records a DeleteRecords request up to offset `to`. Must be called before the request is sent.
    pub(crate) fn cutting(&mut self, partition: PartitionNumber, to: i64) {
        let log = &mut self.logs[partition as usize];
        log.start.1 = log.start.1.max(to);
        log.cut = true;
    }

    /// Records that a client was told that all records before `to` are deleted.
    pub(crate) fn deleted(&mut self, partition: PartitionNumber, to: i64) {
        let log = &mut self.logs[partition as usize];
        log.deleted_to = log.deleted_to.max(to);
    }

    /// Returns the offset at which a log must begin at least, whoever leads it in the end.
    pub(crate) fn deleted_to(&self, partition: PartitionNumber) -> i64 {
        self.logs[partition as usize].deleted_to
    }

    /// Checks a log start offset, `start`. When the request was sent, it was at least `floor`. The broker's wall clock has
    /// never been past `now_ms`.
    pub(crate) fn start_seen(&mut self, partition: PartitionNumber, floor: i64, start: i64, now_ms: i64) -> Verdict {
        self.checks += 1;
        let log = &mut self.logs[partition as usize];
        if start < floor || (start > log.start.1 && !log.cleanup.moves_start()) {
            return Err(format!("{}: begins at {start}, expected {floor}..={}", log.name, log.start.1));
        }
        let is_cleaned = log.cleanup.compacted && start > log.start.1;
        let (last_of_keys, open) = if is_cleaned { (log.last_of_keys(), log.open()) } else { Default::default() };
        let open_keys: BTreeSet<u32> = open.into_iter().map(key).collect();
        for offset in log.start.1..start {
            // Other records may have been removed by compaction before.
            let last = last_of_keys.get(&offset);
            if is_cleaned && last.is_none() {
                continue;
            }
            let time = log.times.get(offset as usize).copied().flatten();
            if let Some(time) = time.filter(|time| !log.cleanup.may_delete(*time, now_ms)) {
                if let Some(id) = last.filter(|id| open_keys.contains(&key(**id))) {
                    log.replaced.insert(offset, *id);
                    continue;
                }
                return Err(format!(
                    "{}: begins at {start}, but offset {offset} with time {time} is too new",
                    log.name
                ));
            }
        }
        log.start = (log.start.0.max(start), log.start.1.max(start));
        Ok(())
    }

    /// Returns the offsets of the tombstones that are the last known records of their keys.
    pub(crate) fn last_tombstones(&self, partition: PartitionNumber) -> impl Iterator<Item = i64> {
        let known = self.logs[partition as usize].known();
        let last: BTreeMap<u32, (i64, RecordId)> = known.map(|(at, id)| (key(id), (at, id))).collect();
        last.into_values().filter(|(_, id)| is_tombstone(*id)).map(|(at, _)| at)
    }

    /// Returns the timestamp of a record, to search for. `at` selects the record, in thousandths of the log.
    pub(crate) fn some_time(&self, partition: PartitionNumber, at: u64) -> Option<i64> {
        let times = &self.logs[partition as usize].times;
        times.get(times.len() * at as usize / 1000).copied().flatten()
    }

    /// Checks the result of a search by time: offset and timestamp. When the request was sent, `committed_end` was `floor`.
    pub(crate) fn by_time(
        &mut self,
        partition: PartitionNumber,
        floor: i64,
        time: Time,
        found: Option<(i64, i64)>,
        now_ms: i64,
    ) -> Verdict {
        self.checks += 1;
        let log = &self.logs[partition as usize];
        let stays = |time: i64| !log.cleanup.compacted && !log.cleanup.may_delete(time, now_ms);
        let known = |to: i64| {
            let (from, to) = (log.start.1.max(0) as usize, log.times.len().min(to as usize));
            (from..to).filter_map(|at| log.times[at].filter(|t| stays(*t)).map(|t| (at, t)))
        };
        // Look for a record that is a better result, or any result if nothing was found.
        let better = match (time, found) {
            (Time::From(time), Some((offset, at))) if at >= time => known(offset).find(|(_, t)| *t >= time),
            (Time::From(time), None) => known(floor).find(|(_, t)| *t >= time),
            (Time::Largest, Some((_, at))) => known(floor).find(|(_, t)| *t > at),
            (Time::Largest, None) => known(floor).next(),
            (Time::From(_), Some(_)) => Some((0, -1)),
        };
        if let Some((offset, known)) = better {
            return Err(format!(
                "{}: the search {time:?} found {found:?}, but offset {offset} has time {known}; committed end {floor}",
                log.name
            ));
        }
        let right = found.and_then(|(offset, at)| log.times.get(offset as usize).copied().flatten().map(|t| (t, at)));
        match right {
            Some((known, at)) if known != at => {
                Err(format!("{}: the search {time:?} found {found:?}, but its time is {known}", log.name))
            }
            _ => Ok(()),
        }
    }

    /// Checks the whole log at the end of a run. The log was read up to `end`, and all clients are done.
    pub(crate) fn finish(&mut self, partition: PartitionNumber, end: i64) -> Verdict {
        self.checks += 1;
        let log = &self.logs[partition as usize];
        let fail = |what: String| Err(format!("{} at the end of the run: {what}", log.name));
        if end < log.committed_end || log.records.len() as i64 > end {
            let known = log.records.len();
            return fail(format!(
                "ends at {end}, but the committed end was {}, the last record {known}",
                log.committed_end
            ));
        }
        let mut count: BTreeMap<RecordId, u32> = BTreeMap::new();
        let mut next: BTreeMap<u32, u32> = BTreeMap::new();
        let start = log.start.1;
        for offset in start..end {
            if log.removed.contains(offset) {
                continue;
            }
            let Some(id) = log.records.get(offset as usize).copied().flatten() else {
                return fail(format!("nothing was read at offset {offset}"));
            };
            *count.entry(id).or_default() += 1;
            let sent = &log.sent[&id.producer];
            // If the log start offset has moved, the first records of a producer may be missing.
            let expected = next.entry(id.producer).or_insert(if start > 0 { id.number } else { 0 });
            if sent.idempotent && id.number != *expected && !log.cleanup.compacted {
                return fail(format!("offset {offset}: {id:?}, but number {expected} of this producer is next"));
            }
            *expected = id.number + 1;
        }
        for (producer, sent) in &log.sent {
            for (number, times) in sent.times.iter().enumerate() {
                let id = RecordId { producer: *producer, number: number as u32 };
                let there = count.get(&id).copied().unwrap_or(0);
                if sent.acked[number] && there == 0 && start == 0 && !log.cleanup.compacted {
                    return fail(format!("{id:?} was acknowledged but is not in the log"));
                }
                if there > if sent.idempotent { 1 } else { *times } {
                    return fail(format!("{id:?} is in the log {there} times, but was sent {times} times"));
                }
            }
        }
        if log.cleanup.compacted {
            log.removed.check(log.known(), &log.open()).or_else(fail)?;
        }
        for (offset, id) in &log.replaced {
            let mut later = (offset + 1..end).map(|at| log.records.get(at as usize).copied().flatten());
            if later.all(|other| other.is_some_and(|other| key(other) != key(*id))) {
                return fail(format!("offset {offset} was too new for retention, and no later record has its key"));
            }
        }
        let bytes: usize = log.batch_bytes.range(start..end).map(|(_, bytes)| bytes).sum();
        let only_by_size = log.cleanup.retention_ms.is_none() && !log.cleanup.compacted && !log.cut;
        // A leader also counts records that its successor did not have.
        let counts = only_by_size && !self.is_replicated && start > 0;
        match log.cleanup.retention_bytes.filter(|least| counts && (bytes as u64) < *least) {
            Some(least) => fail(format!("retention left {bytes} bytes, but must keep {least}")),
            None => Ok(()),
        }
    }
}

/// Returns the timestamp from the record's producer.
fn sent_time(log: &Log, id: RecordId) -> Option<i64> {
    log.sent.get(&id.producer)?.stamps.get(id.number as usize).copied()
}

impl Log {
    /// Returns all records that were ever seen after the log start offset, by offset.
    fn known(&self) -> impl Iterator<Item = (i64, RecordId)> {
        let known = self.records.iter().enumerate().filter_map(|(at, id)| Some((at as i64, (*id)?)));
        known.skip_while(|(offset, _)| *offset < self.start.1)
    }

    /// Returns the last known record of each key, by offset, unless it is a tombstone.
    fn last_of_keys(&self) -> BTreeMap<i64, RecordId> {
        let last: BTreeMap<u32, (i64, RecordId)> = self.known().map(|(at, id)| (key(id), (at, id))).collect();
        last.into_values().filter(|(_, id)| !is_tombstone(*id)).collect()
    }

    /// Records that were sent more often than they were seen, so that there may be further copies in the log.
    fn open(&self) -> Vec<RecordId> {
        let mut seen: BTreeMap<RecordId, u32> = BTreeMap::new();
        self.records.iter().flatten().for_each(|id| *seen.entry(*id).or_default() += 1);
        let sent = self.sent.iter().flat_map(|(producer, sent)| {
            let most = if sent.idempotent { 1 } else { u32::MAX };
            let sent = sent.times.iter().enumerate().map(move |(number, times)| (number as u32, (*times).min(most)));
            sent.map(|(number, times)| (RecordId { producer: *producer, number }, times))
        });
        sent.filter(|(id, times)| seen.get(id).copied().unwrap_or(0) < *times).map(|(id, _)| id).collect()
    }

    /// Checks and records that `id` is at `offset`: nobody may have seen another record there, and records of an idempotent
    /// producer must not have a second offset.
    fn place(&mut self, offset: i64, id: RecordId, time: Option<i64>) -> Verdict {
        let at = offset as usize;
        if self.records.len() <= at {
            self.records.resize(at + 1, None);
            self.times.resize(at + 1, None);
        }
        match (self.times[at], time) {
            (Some(known), Some(time)) if known != time => {
                return Err(format!("{}: offset {offset} had time {known} and now has {time}", self.name));
            }
            (known, time) => self.times[at] = known.or(time),
        }
        match self.records[at] {
            Some(known) if known != id => {
                return Err(format!("{}: offset {offset} had {known:?} and now has {id:?}", self.name));
            }
            Some(_) => return Ok(()),
            None => self.records[at] = Some(id),
        }
        let sent = self.sent.get(&id.producer).filter(|s| s.times.get(id.number as usize).is_some_and(|t| *t > 0));
        let Some(sent) = sent else { return Err(format!("{}: offset {offset}: {id:?} was never sent", self.name)) };
        if !sent.idempotent {
            return Ok(());
        }
        if let Some(before) = self.places.insert(id, offset) {
            return Err(format!("{}: {id:?} is at offset {before} and at {offset}", self.name));
        }
        let mut neighbours = self.places.range(..id).next_back().into_iter().chain(self.places.range(id..).nth(1));
        let wrong =
            neighbours.find(|(other, place)| other.producer == id.producer && (**other < id) != (**place < offset));
        match wrong {
            Some((other, place)) => {
                Err(format!("{}: out of order: {other:?} at {place}, {id:?} at {offset}", self.name))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::Intent;

    fn id(producer: u32, number: u32) -> RecordId {
        RecordId { producer, number }
    }

    /// Creates a batch whose timestamps are ten times the record's number.
    fn batch(base_offset: i64, ids: &[RecordId]) -> ReadBatch {
        let record = |(i, id): (usize, &RecordId)| ReadRecord {
            offset: base_offset + i as i64,
            id: *id,
            time: i64::from(id.number) * 10,
        };
        let last_offset = base_offset + ids.len() as i64 - 1;
        let records = ids.iter().enumerate().map(record).collect();
        ReadBatch { base_offset, last_offset, leader_epoch: 0, bytes: 100, log_append_time: false, records }
    }

    /// Creates an oracle of one partition. The idempotent producer 1 and the other producer 2 have sent ten records
    /// each.
    fn oracle() -> Oracle {
        let mut oracle = Oracle::default();
        oracle.topics.intend("t", Intent { lives: 1, partitions_max: 1, ..Intent::default() });
        let listed = Listed { name: "t".to_owned(), id: Uuid::from_u128(1), partitions: 1 };
        oracle.topic_seen(0, &Asked::default(), &listed).expect("new");
        let times: Vec<i64> = (0..10).map(|n| n * 10).collect();
        oracle.sending(0, id(1, 0), &times, true);
        oracle.sending(0, id(2, 0), &times, false);
        oracle
    }

    #[test]
    fn correct_answers_pass() {
        let mut oracle = oracle();
        oracle.acked(0, id(1, 0), 2, Some(0)).expect("the first");
        assert_eq!(oracle.read(0, 1, 0, 4, &[batch(0, &[id(1, 0), id(1, 1)]), batch(2, &[id(2, 0)])]), Ok(3));
        oracle.end_seen(0, 3, 4, "end").expect("as far as read");
        assert_eq!(oracle.committed_end(0), 4);
        assert_eq!(oracle.read(0, 3, 0, 4, &[batch(3, &[id(1, 2)])]), Ok(4));
        oracle.by_time(0, 4, Time::From(11), Some((3, 20)), 0).expect("the first record from that time on");
        oracle.by_time(0, 4, Time::From(21), None, 0).expect("none");
        oracle.by_time(0, 4, Time::Largest, Some((3, 20)), 0).expect("the latest");
        oracle.finish(0, 4).expect("complete");
    }

    type Case = (&'static str, fn(&mut Oracle) -> Verdict);

    #[test]
    fn every_rule_finds_its_violation() {
        let cases: [Case; 18] = [
            ("with time 20, has 21", |o| {
                let mut wrong = batch(2, &[id(1, 2)]);
                wrong.records[0].time = 21;
                o.read(0, 2, 0, 9, &[wrong]).map(drop)
            }),
            ("offset 1 has time 10", |o| o.by_time(0, 2, Time::From(5), None, 0)),
            ("offset 0 has time 0", |o| o.by_time(0, 2, Time::From(0), Some((1, 10)), 0)),
            ("its time is 10", |o| o.by_time(0, 2, Time::From(9), Some((1, 11)), 0)),
            ("offset 1 has time 10", |o| o.by_time(0, 2, Time::Largest, Some((0, 0)), 0)),
            ("now has", |o| o.read(0, 0, 0, 9, &[batch(0, &[id(2, 0)])]).map(drop)),
            ("was read with epoch 0", |o| {
                o.read(0, 2, 0, 9, &[batch(2, &[id(1, 2)])])?;
                let earlier = ReadBatch { leader_epoch: -1, ..batch(3, &[id(1, 3)]) };
                o.read(0, 3, 0, 9, &[earlier]).map(drop)
            }),
            ("past the high", |o| o.read(0, 2, 0, 2, &[batch(2, &[id(1, 2)])]).map(drop)),
            ("is expected next", |o| o.read(0, 2, 0, 9, &[batch(3, &[id(1, 2)])]).map(drop)),
            ("never sent", |o| o.read(0, 2, 0, 9, &[batch(2, &[id(1, 10)])]).map(drop)),
            ("is at offset", |o| o.read(0, 2, 0, 9, &[batch(2, &[id(1, 0)])]).map(drop)),
            ("out of order", |o| {
                o.acked(0, id(1, 4), 1, Some(4))?;
                o.read(0, 2, 0, 9, &[batch(2, &[id(1, 5)])]).map(drop)
            }),
            ("is 1, but 2", |o| o.end_seen(0, 2, 1, "the end")),
            ("ends at 1", |o| o.finish(0, 1)),
            ("nothing was read", |o| o.finish(0, 3)),
            ("is next", |o| {
                o.read(0, 2, 0, 3, &[batch(2, &[id(1, 3)])])?;
                o.finish(0, 3)
            }),
            ("acknowledged but is not", |o| {
                o.acked(0, id(2, 0), 1, None)?;
                o.finish(0, 2)
            }),
            ("2 times, but was sent 1", |o| {
                o.read(0, 2, 0, 4, &[batch(2, &[id(2, 0), id(2, 0)])])?;
                o.finish(0, 4)
            }),
        ];
        for (expected, case) in cases {
            let mut oracle = oracle();
            oracle.acked(0, id(1, 0), 2, Some(0)).expect("the first");
            let said = case(&mut oracle).expect_err(expected);
            assert!(said.contains(expected), "expected {expected:?} in {said:?}");
        }
    }

    #[test]
    fn replicas_may_lag_behind_each_other_but_none_goes_back() {
        let mut alone = oracle();
        alone.end_seen(0, 0, 7, "end").expect("new");
        assert_eq!(alone.floor(0, (2, 1)), (7, 0), "any process of a single replica knows it");
        assert!(alone.stays(1) && alone.stays(-1));
        let mut oracle = Oracle { is_replicated: true, ..oracle() };
        oracle.told(0, (1, 1), (7, 3));
        oracle.told(0, (1, 1), (6, 4));
        assert_eq!([(1, 1), (1, 2), (2, 1)].map(|teller| oracle.floor(0, teller)), [(7, 4), (0, 0), (0, 0)]);
        oracle.told(0, (2, 1), (5, 0));
        oracle.moving_away(oracle.name(0).to_owned(), (1, 1));
        assert_eq!([(1, 1), (2, 1)].map(|teller| oracle.floor(0, teller)), [(0, 0), (5, 0)]);
        assert!(!oracle.stays(1) && oracle.stays(-1));
    }

    #[test]
    fn the_log_start_offset_moves_only_on_request() {
        let mut oracle = oracle();
        oracle.cutting(0, 2);
        assert!(oracle.start_seen(0, 0, 3, 0).is_err());
        oracle.start_seen(0, 0, 2, 0).expect("as requested");
        assert!(oracle.start_seen(0, 2, 1, 0).is_err());
        assert_eq!(oracle.start(0), (2, 2));
        oracle.deleted(0, 2);
        oracle.deleted(0, 1);
        assert_eq!(oracle.deleted_to(0), 2);
        assert_eq!(oracle.read(0, 2, 0, 3, &[batch(2, &[id(1, 4)])]), Ok(3));
        oracle.finish(0, 3).expect("records before the start do not matter");
    }

    #[test]
    fn retention_may_pass_a_new_record_only_if_compaction_may_have_removed_it() {
        let first = id(1, 0);
        let same_key = (1..).map(|number| id(1, number)).find(|other| key(*other) == key(first)).expect("one");
        let begins_at = |start: i64, last_sent: RecordId| {
            let mut oracle = oracle();
            oracle.logs[0].cleanup = Cleanup { compacted: true, retention_ms: Some(100), ..Cleanup::default() };
            oracle.logs[0].sent.clear();
            oracle.sending(0, first, &vec![0; last_sent.number as usize + 1], true);
            oracle.read(0, 0, 0, 9, &[batch(0, &[first])]).expect("the only record that was seen");
            oracle.start_seen(0, 0, start, 0).map(|()| oracle)
        };
        let mut unseen = begins_at(9, same_key).expect("a record that nobody has seen may have replaced it");
        unseen.finish(0, 9).expect("retention has deleted that one, too");
        assert!(begins_at(9, first).is_err(), "no other record of its key was sent");
        for (next, is_replaced) in [(same_key, true), (id(1, 1), false)] {
            assert_eq!(key(next) == key(first), is_replaced);
            let mut oracle = begins_at(1, same_key).expect("that record may be after the new start, too");
            let mut read = batch(1, &[next]);
            read.records[0].time = 0;
            oracle.read(0, 1, 0, 2, &[read]).expect("it was sent");
            assert_eq!(oracle.finish(0, 2).is_ok(), is_replaced, "{next:?}");
        }
    }
}
