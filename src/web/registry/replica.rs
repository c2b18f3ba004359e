//! All schemas, in the memory of this node. A thread reads the topic from its beginning, and then follows it. It begins with
//! the first one who needs a schema: most nodes have none.
//!
//! The code of the broker's log decodes the records: it bears whatever a producer has sent, and this is the broker's process.

use super::change::{Epoch, is_change};
use super::progress::{Place, Position, Progress, Writers};
use super::schemas_topic::{end_of_topics, find_topics, is_truncated, look_up, move_subjects};
use coreline_client::leaders::Leaders;
use coreline_client::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use coreline_client::{ClusterAccess, Outage};
use coreline_connection::{FetchedBatch, FetchedBatches, OffsetSpec};
use coreline_formats::cold::Gather;
use coreline_formats::log::batch::{BatchError, RecordBatchHeader, check_crc, for_each_record};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::schema_ids::{KnownSchemas, RegistryTrouble, SchemaIds};
use coreline_formats::{Error, failure};
use coreline_io::give_way;
use coreline_registry::{Budget, Log, Registry};
use flume::{Receiver, Sender, bounded};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How long a broker may wait for the next record.
const POLL: Duration = Duration::from_secs(2);
/// The same while there are local logs. Their leaders are asked in turn, so this delays each record.
const POLL_OF_SEVERAL: Duration = Duration::from_millis(200);
/// How long the first reading goes on while no broker answers.
const OUTAGE_MAX: Duration = Duration::from_secs(10);
/// The pause before the topic is looked for again.
const AGAIN: Duration = Duration::from_secs(1);
/// The time between two looks whether the topic was truncated, or deleted and made again.
const LOOK: Duration = Duration::from_secs(5);
/// How long somebody waits for the newest schemas.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
/// How long a request waits for them, while others may be looking.
const REFRESHED_WITHIN: Duration = Duration::from_secs(10);
/// The time between two attempts to find schemas that are unknown.
const UNKNOWN_AGAIN: Duration = Duration::from_secs(1);
/// How many records that are skipped, or partly ignored, the log names at a time. It counts the others.
const REFUSED_NAMED_MAX: usize = 100;

/// Where the thread is, and what it has seen.
#[derive(Debug)]
struct Cursor {
    at: Position,
    writers: Writers,
    /// The records that were skipped or partly ignored since the last [summary](Self::summarize).
    refused: usize,
    /// What the cores were last told.
    ids: SchemaIds,
}

impl Cursor {
    fn at(at: Position) -> Self {
        Self { at, writers: Writers::default(), refused: 0, ids: SchemaIds::default() }
    }

    /// Reads the log with this index up to an offset.
    fn read_to(&mut self, reader: &mut Reader, log: usize, end: i64, registry: &mut Registry) -> Result<(), Error> {
        let partition = vec![(self.at.places[log].name.clone(), 0)];
        reader.assign(partition.clone(), Start::Offset(self.at.places[log].next));
        while self.at.places[log].next < end {
            let from = self.at.places[log].next;
            match reader.poll_batches(POLL)?.pop() {
                Some(fetched) => {
                    self.apply(&fetched, registry)?;
                    if self.at.places[log].next == from && fetched.high_watermark >= end {
                        // Compaction has removed the last records.
                        self.at.places[log].next = end;
                        reader.assign(partition.clone(), Start::Offset(end));
                    }
                }
                None if reader.outage() > OUTAGE_MAX => return Err("no broker is reachable".into()),
                None => {}
            }
        }
        Ok(())
    }

    /// Applies whole batches, and moves behind them. Fails at a corrupt one: the next reading may find it repaired.
    fn apply(&mut self, fetched: &FetchedBatches, registry: &mut Registry) -> Result<(), Error> {
        let Some(index) = self.at.places.iter().position(|place| place.name == fetched.topic) else { return Ok(()) };
        let mut place = self.at.places[index].clone();
        for batch in fetched.complete() {
            let corrupt =
                |why: BatchError| failure!("{}: the batch at offset {} is corrupt: {why}", place.name, place.next);
            let FetchedBatch { header, range, is_hidden } = batch.map_err(corrupt)?;
            let bytes = &fetched.batches[range];
            check_crc(&header, bytes).map_err(corrupt)?;
            let (epoch, before) = (header.partition_leader_epoch.0, place.last_batch.map_or(0, |(epoch, _)| epoch));
            if place.log == self.at.written() {
                registry.note_leader_epochs(before, epoch);
            }
            place.last_batch = Some((epoch, header.next_offset().0));
            if !is_hidden {
                self.apply_batch(&place, &header, bytes, registry);
            }
            place.next = place.next.max(header.next_offset().0);
        }
        self.at.places[index] = place;
        Ok(())
    }

    /// Returns true if another leader has written some of these batches than the last one that was applied.
    fn has_new_leader(&self, fetched: &FetchedBatches) -> bool {
        let last = self.at.places.iter().find(|place| place.name == fetched.topic).and_then(|place| place.last_batch);
        last.is_some_and(|(epoch, _)| {
            fetched.complete().flatten().any(|it| it.header.partition_leader_epoch.0 != epoch)
        })
    }

    fn apply_batch(&mut self, place: &Place, header: &RecordBatchHeader, batch: &[u8], registry: &mut Registry) {
        let (log, name, from) = (place.log, place.name.as_str(), place.next);
        let epoch = Epoch { producer: header.producer_id.0, number: header.producer_epoch.0 };
        let read = for_each_record(header, batch, DECOMPRESSED_BYTES_MAX, |record| {
            if record.offset.0 < from {
                return;
            }
            match registry.apply_from((log, record.offset.0), record.key, record.value, Some(record.timestamp)) {
                Ok(None) => {}
                Ok(Some(why)) => self.ignore_part(name, record.offset.0, &why),
                Err(why) => self.refuse(name, record.offset.0, why.message()),
            }
            if log == self.at.written() {
                self.writers.note(epoch, is_change(record.key));
            }
        });
        if let Err(why) = read {
            let (offset, why) = (header.base_offset.0, why.to_string());
            registry.note_unreadable_batch((log, offset), name, &why);
            self.refuse(name, offset, &why);
        }
    }

    fn refuse(&mut self, name: &str, offset: i64, why: &str) {
        self.refused += 1;
        if self.refused <= REFUSED_NAMED_MAX {
            tracing::warn!("{name}: failed to apply the record at offset {offset}: {why}");
        }
    }

    fn ignore_part(&mut self, name: &str, offset: i64, why: &str) {
        self.refused += 1;
        if self.refused <= REFUSED_NAMED_MAX {
            tracing::warn!("{name}: ignoring a part of the record at offset {offset}: {why}");
        }
    }

    /// Logs how many records were not named, and lets the log name further ones.
    fn summarize(&mut self) {
        let unnamed = std::mem::take(&mut self.refused).saturating_sub(REFUSED_NAMED_MAX);
        if unnamed > 0 {
            let (name, next) = self.at.places.last().map_or(("", 0), |place| (&place.name, place.next));
            tracing::warn!("{name}: {unnamed} more records before offset {next} were not applied, or only in part");
        }
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) access: ClusterAccess,
    pub(super) progress: Progress,
    pub(super) budget: Budget,
    known: KnownSchemas,
    state: RwLock<Registry>,
    has_begun: AtomicBool,
    /// Ends the pause of the thread that reads.
    wake: (Sender<()>, Receiver<()>),
    /// When somebody last looked for a schema that is unknown.
    looked: Mutex<Option<Instant>>,
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> bool {
    let thread = std::thread::Builder::new().name(name.to_owned());
    let spawned = thread.spawn(move || {
        give_way();
        work();
    });
    spawned.inspect_err(|cause| tracing::error!("failed to start the schema registry thread: {cause}")).is_ok()
}

impl Replica {
    /// Creates a replica that reads nothing yet. `known` gets the ids of all schemas, also for appends that wait for
    /// newer ones.
    pub(super) fn new(access: ClusterAccess, known: KnownSchemas) -> Arc<Self> {
        let (waiting, budget) = (known.waiting(), Budget::default());
        let replica = Arc::new(Self {
            access,
            progress: Progress::default(),
            known,
            state: RwLock::new(Registry::within(budget.clone())),
            budget,
            has_begun: AtomicBool::new(false),
            wake: bounded(1),
            looked: Mutex::default(),
        });
        let for_waiting = Arc::clone(&replica);
        spawn("coreline-schema-ids", move || for_waiting.serve_waiting(&waiting));
        replica
    }

    /// Returns the schemas. Do not hold them while you wait for something.
    pub(super) fn state(&self) -> RwLockReadGuard<'_, Registry> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the schemas to the thread that reads the topic, or to a test.
    pub(super) fn state_mut(&self) -> RwLockWriteGuard<'_, Registry> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes sure that the topic is read, and looked for at once if there was none.
    pub(super) fn begin(self: &Arc<Self>) {
        if !self.has_begun.swap(true, Ordering::Relaxed) {
            let replica = Arc::clone(self);
            let has_begun = spawn("coreline-schemas", move || replica.follow());
            self.has_begun.store(has_begun, Ordering::Relaxed);
        }
        // If the channel is full, the thread will look all the same.
        let _ = self.wake.0.try_send(());
    }

    /// Waits until everything is applied that is in the topic now. It asks a broker: call it on a thread that may block.
    pub(super) fn catch_up(self: &Arc<Self>) -> Result<(), Error> {
        self.begin();
        let mut leaders = Leaders::connect(&self.access.servers, &self.access.options)?;
        let end = find_topics(&mut leaders).and_then(|found| end_of_topics(&mut leaders, found))?;
        let reached = self.progress.when(Some(end)).recv_timeout(CATCH_UP_MAX);
        reached.map_err(|_| self.progress.why_not_yet())?;
        match is_truncated(&mut leaders, &self.progress.position().unwrap_or_default())? {
            true => Err("the registry's topic has lost records, and is read again".into()),
            false => Ok(()),
        }
    }

    /// Does the same for an unknown schema, unless that was done a moment ago: thousands of records may have an id that
    /// nobody knows.
    pub(super) fn look_for_unknown(self: &Arc<Self>) {
        // Others wait here for the one who looks.
        let mut looked = self.looked.lock().unwrap_or_else(PoisonError::into_inner);
        if looked.is_none_or(|at| at.elapsed() >= UNKNOWN_AGAIN) {
            if let Err(why) = self.catch_up() {
                tracing::debug!("failed to read the latest schemas: {why}");
            }
            *looked = Some(Instant::now());
        }
    }

    /// Waits until everything is applied that is in the topic now, or until that has taken too long. One thread looks for all who
    /// wait: if each had one, none would be left for others while no broker answers. Returns false if it has failed.
    pub(super) async fn refresh(&self) -> bool {
        timeout(REFRESHED_WITHIN, self.known.refreshed()).await == Ok(true)
    }

    /// Tells cores and requests when the newest schemas are known.
    fn serve_waiting(self: &Arc<Self>, waiting: &Receiver<Sender<()>>) {
        while let Ok(first) = waiting.recv() {
            let others: Vec<_> = waiting.try_iter().collect();
            for (moving, done) in self.known.take_moving() {
                let replica = Arc::clone(self);
                // It may have given up.
                spawn("coreline-schema-move", move || drop(done.try_send(move_subjects(&replica, moving))));
            }
            match self.catch_up() {
                Ok(()) => {
                    for one in others.iter().chain([&first]) {
                        // It may have given up.
                        let _ = one.try_send(());
                    }
                }
                // Dropping the channels tells them.
                Err(why) => tracing::debug!("failed to read the latest schemas: {why}"),
            }
        }
    }

    /// Reads the topic until the process ends.
    fn follow(&self) {
        let mut outage = Outage::default();
        loop {
            let mut needs_operator = false;
            if let Err(why) = self.read(&mut outage, &mut needs_operator) {
                let why = format!("failed to read the schemas: {why}");
                outage.note(&why);
                let next_step = if needs_operator {
                    "copy its records to a topic with 1 partition and this name"
                } else {
                    "check the partitions of the registry's topics"
                };
                self.known.set_trouble(Some(RegistryTrouble { cause: why.clone(), next_step, needs_operator }));
                self.progress.note_trouble(why);
            }
            let _ = self.wake.1.recv_timeout(AGAIN);
        }
    }

    /// Reads the topics from their beginning until one is created, truncated or deleted. Sets `needs_operator` if one cannot be
    /// used.
    fn read(&self, outage: &mut Outage, needs_operator: &mut bool) -> Result<(), Error> {
        let mut leaders = Leaders::connect(&self.access.servers, &self.access.options)?;
        let found = find_topics(&mut leaders)?;
        *needs_operator = found.check().is_err();
        let end = end_of_topics(&mut leaders, found)?;
        let (mut cursor, mut registry) = (Cursor::at(end.clone()), Registry::within(self.budget.clone()));
        if let Some(own) = &end.own {
            registry = registry.with_local_log(own.range);
        }
        if let Some(id) = &leaders.cluster().id {
            registry.set_cluster_id(id.as_str());
        }
        if end.places.is_empty() {
            if self.progress.position() != Some(end) || self.progress.has_trouble() {
                self.replace(registry, &mut cursor);
            }
            outage.end();
            return Ok(());
        }
        for place in &mut cursor.at.places {
            place.next = look_up(&mut leaders, &place.name, OffsetSpec::Earliest)?;
        }
        let options = ReadOptions {
            isolation_level: IsolationLevel::ReadCommitted,
            reset: None,
            partition_bytes: PARTITION_BYTES,
        };
        let mut reader = Reader::new(leaders, options);
        // Until the end is reached, requests see what was there before.
        for (log, place) in end.places.iter().enumerate() {
            cursor.read_to(&mut reader, log, place.next, &mut registry)?;
        }
        if end.places.len() > 1 {
            let offsets: BTreeMap<_, _> =
                cursor.at.places.iter().map(|place| ((place.name.clone(), 0), place.next)).gather();
            reader.resume(offsets.keys().cloned().collect(), offsets, OffsetSpec::Earliest)?;
        }
        if self.progress.position().is_some_and(|before| before.is_comparable(&end)) {
            registry.keep_ids_of(&self.state());
        }
        self.replace(registry, &mut cursor);
        outage.end();
        self.read_on(reader, cursor, if end.places.len() > 1 { POLL_OF_SEVERAL } else { POLL })
    }

    /// Tells those who wait how far the topics are applied.
    fn advance(&self, cursor: &Cursor) {
        let own = cursor.at.places.iter().find(|place| place.log == Log::Local);
        self.known.set_own_log_end(own.map_or(0, |place| place.next));
        self.progress.advance(cursor.at.clone(), cursor.writers.clone());
    }

    fn replace(&self, mut registry: Registry, cursor: &mut Cursor) {
        self.known.set_trouble(registry.trouble());
        cursor.summarize();
        registry.update_ids(&mut cursor.ids);
        *self.state_mut() = registry;
        self.known.publish(cursor.ids.clone());
        self.advance(cursor);
    }

    /// Applies new records. Nothing here may take longer with more subjects. Returns false if all must be read again.
    fn apply(&self, fetched: &FetchedBatches, cursor: &mut Cursor) -> Result<bool, Error> {
        let mut registry = self.state_mut();
        cursor.apply(fetched, &mut registry)?;
        if registry.needs_replay() {
            return Ok(false);
        }
        if registry.update_ids(&mut cursor.ids) {
            self.known.publish(cursor.ids.clone());
        }
        self.known.set_trouble(registry.trouble());
        drop(registry);
        self.advance(cursor);
        Ok(true)
    }

    fn read_on(&self, mut reader: Reader, mut cursor: Cursor, poll: Duration) -> Result<(), Error> {
        let has_other_topics = |reader: &mut Reader, at: &Position| {
            find_topics(reader.leaders()).is_ok_and(|found| !found.is_comparable(at))
        };
        let mut look_at = Instant::now() + LOOK;
        'reading: loop {
            let fetched = match reader.poll_batches(poll) {
                // The reader gives up a deleted topic. That leaves no schemas, and is no failure.
                Err(_) if has_other_topics(&mut reader, &cursor.at) => break,
                fetched => fetched?,
            };
            for part in fetched.iter().filter(|part| !part.batches.is_empty()) {
                // Afterwards, nothing would show a truncation. So a check that fails counts as one.
                let is_in_doubt =
                    cursor.has_new_leader(part) && is_truncated(reader.leaders(), &cursor.at) != Ok(false);
                if is_in_doubt || !self.apply(part, &mut cursor)? {
                    break 'reading;
                }
            }
            if look_at <= Instant::now() || self.progress.is_other_topic_awaited() {
                look_at = Instant::now() + LOOK;
                cursor.summarize();
                if has_other_topics(&mut reader, &cursor.at) || is_truncated(reader.leaders(), &cursor.at) == Ok(true) {
                    break;
                }
            }
        }
        // Somebody may wait, so the next reading begins without a pause.
        let _ = self.wake.0.try_send(());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use coreline_formats::log::batch::BatchBuilder;
    use coreline_formats::log::schema_ids::TOPIC;
    use coreline_registry::SchemaId;
    use proptest::prelude::*;

    const TRANSACTIONAL: i16 = 0x10;

    /// Returns a batch with a schema, whose id and version are one more than the offset.
    fn batch(offset: i64, attributes: i16, producer: i64) -> Vec<u8> {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"a","version":{},"magic":1}}"#, offset + 1);
        let value = format!(r#"{{"id":{},"schema":"\"int\""}}"#, offset + 1);
        let mut builder = BatchBuilder::default().attributes(attributes);
        builder = builder.producer(ProducerId(producer), ProducerEpoch(2), 0);
        builder.push(0, Some(key.as_bytes()), Some(value.as_bytes()));
        builder.build(Offset(offset), LeaderEpoch(0))
    }

    fn cursor() -> Cursor {
        let place =
            Place { log: Log::Main, name: TOPIC.to_owned(), topic: Default::default(), next: 0, last_batch: None };
        Cursor::at(Position { places: vec![place], own: None })
    }

    fn fetched(batches: &[Vec<u8>], aborted: Vec<(i64, i64)>) -> FetchedBatches {
        let (topic, batches) = (TOPIC.to_owned(), batches.concat().into());
        FetchedBatches { topic, partition: 0, error_code: 0, high_watermark: 9, batches, aborted }
    }

    #[test]
    fn only_committed_batches_are_applied_and_a_corrupt_one_is_not_skipped() {
        let mut all = [batch(0, 0, 7), batch(1, TRANSACTIONAL, 8), batch(2, 0, 7), batch(3, 0, 7)[..70].to_vec()];
        let (mut reading, mut registry) = (cursor(), Registry::default());
        assert_eq!(reading.apply(&fetched(&all, vec![(1, 8)]), &mut registry), Ok(()));
        let known = (1..9).filter(|id| !registry.subjects_of(SchemaId(*id)).is_empty()).collect::<Vec<_>>();
        assert_eq!((known, reading.at.places[0].next), (vec![1, 3], 3));
        assert_eq!(reading.writers.changes_in(Epoch { producer: 7, number: 2 }), 2);
        *all[2].last_mut().expect("a record") ^= 1;
        let why = cursor().apply(&fetched(&all, Vec::new()), &mut Registry::default()).expect_err("a bit has changed");
        assert!(why.message().starts_with("_schemas: the batch at offset 2 is corrupt"), "{why}");
    }

    #[test]
    fn a_batch_with_unreadable_records_is_reported_until_it_is_discarded() {
        use coreline_registry::rest::{RestMethod, RestRequest};
        // It claims to be compressed with gzip.
        let mut bytes = batch(0, 0, 7);
        bytes[22] |= 1;
        let checksum = crc32c::crc32c(&bytes[21..]).to_be_bytes();
        bytes[17..21].copy_from_slice(&checksum);
        let mut registry = Registry::default();
        assert_eq!(cursor().apply(&fetched(&[bytes], Vec::new()), &mut registry), Ok(()));
        assert!(registry.trouble().is_some_and(|it| it.cause.contains("the batch at offset 0 of _schemas")));
        let path = vec!["unreadable".to_owned()];
        let request = RestRequest { method: RestMethod::Delete, path, query: Vec::new(), body: "".into() };
        let coreline_registry::Decision::Write { records, .. } = registry.decide(&request) else { panic!("no change") };
        for record in records {
            registry.apply(Some(&record.key), record.value.as_deref()).expect("valid");
        }
        assert!(registry.trouble().is_none());
    }

    #[test]
    fn ids_that_a_restore_or_an_unclean_election_may_have_lost_are_skipped() {
        use coreline_registry::rest::{RestMethod, RestRequest};
        let next_id = |registry: &Registry, subject: &str| {
            let (path, body) =
                (["subjects", subject, "versions"].map(str::to_owned).into(), r#"{"schema":"\"long\""}"#);
            match registry.decide(&RestRequest { method: RestMethod::Post, path, query: Vec::new(), body: body.into() })
            {
                coreline_registry::Decision::Write { answer, .. } => answer.body["id"].as_i64().expect("an id"),
                other => panic!("{other:?}"),
            }
        };
        // The leader epoch of the next change's first record, and the next ids in the default context and in a new one.
        for (epoch, expected) in [
            (7, [2, 1]),
            (1002, [1002, 1001]),
            (2004, [2002, 2001]),
            (100_003, [10_002, 10_001]),
            (101_005, [11_002, 11_001]),
            (200_000, [20_002, 20_001]),
        ] {
            let mut noop = BatchBuilder::default();
            noop.push(0, Some(&coreline_registry::records::noop().key), None);
            let all = [batch(0, 0, 7), noop.build(Offset(1), LeaderEpoch(epoch))];
            let mut registry = Registry::default();
            assert_eq!(cursor().apply(&fetched(&all, Vec::new()), &mut registry), Ok(()));
            assert_eq!(["b", ":.new:b"].map(|subject| next_id(&registry, subject)), expected, "{epoch}");
        }
    }

    proptest! {
        #[test]
        fn whatever_a_producer_has_sent_is_borne(at in 0..200_usize, damage in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut bytes = batch(0, 0, 7);
            for (byte, damage) in bytes.iter_mut().skip(at).zip(&damage) {
                *byte = *damage;
            }
            // With a checksum that fits, as a producer would send it.
            let checksum = crc32c::crc32c(&bytes[21..]).to_be_bytes();
            bytes[17..21].copy_from_slice(&checksum);
            let _ = cursor().apply(&fetched(&[bytes], Vec::new()), &mut Registry::default());
        }
    }
}
