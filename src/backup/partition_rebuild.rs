//! Turns the chunks of a partition into its files. All replicas get the same bytes.
//!
//! - Transactions that are open at the cut get an abort marker.
//! - Producers are forgotten. Those that still run are ahead of the log, and their sequence numbers would be refused.
//! - Groups lose their members. Those that still run may have read beyond the cut, and must not commit such an offset.
//! - Committed offsets are lowered to their [`Limits`].

use crate::committed_offset_clamping::Limits;
use crate::format::Chain;
use crate::restore_plan::Plan;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::settings::is_restoring;
use coreline_coordinators::groups::records::{GroupMetadataValue, OffsetCommitValue};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch::{self, BatchBuilder, RecordBatchHeader, TRANSACTIONAL};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::log_start;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::synthetic_batches::{SPAN_MAX, end_markers, fillers};
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_formats::{Error, failure};

const SEGMENT_BYTES: usize = 128 << 20;
/// The key types of `__consumer_offsets` for a classic group, for members of consumer, share and Streams groups, and for offsets.
const CLASSIC_GROUP: i16 = 2;
const MEMBERS: [i16; 9] = [5, 7, 8, 10, 13, 14, 19, 21, 22];
const OFFSET_COMMITS: [i16; 2] = [0, 1];

/// Bytes to append to files of the partition's directory, in order.
pub type Files = Vec<(String, Vec<u8>)>;

/// A partition that is being restored.
#[derive(Debug)]
pub struct Rebuild {
    /// The text of the file with the log start offset.
    start_file: String,
    has_groups: bool,
    limits: Limits,
    /// The source of a mirror, or of a topic that is being restored, ends its transactions, and its next record must get the next offset.
    is_mirrored: bool,
    epoch: LeaderEpoch,
    time_ms: i64,
    start: i64,
    cut: i64,
    /// The offset after the last batch that was written.
    end: i64,
    /// The base offset and the size of the last segment.
    segment: Option<(i64, usize)>,
    producers: ProducerStates,
    epochs: LeaderEpochs,
    files: Files,
}

impl Rebuild {
    /// Begins a partition of the restored `image`.
    pub fn new(plan: &Plan, image: &ClusterImage, id: PartitionId, chain: &Chain) -> Self {
        let topic = image.topic_by_id(id.topic).map_or("", |topic| &topic.name);
        Self {
            start_file: log_start::encode(topic, id.index.0, chain.start),
            has_groups: topic == OFFSETS_TOPIC,
            limits: Limits::default(),
            is_mirrored: image.mirrors.read_only(id.topic).is_some()
                || image.topic_by_id(id.topic).is_some_and(|topic| is_restoring(topic)),
            epoch: plan.epoch,
            time_ms: plan.time_ms,
            start: chain.start,
            cut: chain.end,
            end: chain.start,
            segment: None,
            producers: ProducerStates::default(),
            epochs: LeaderEpochs::default(),
            files: Files::new(),
        }
    }

    /// Sets the limits for the committed offsets in this partition.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Leaves out the offsets before `end`, whose chunk is lost. Empty batches stand for them, so that the log has no hole.
    pub fn skip_to(&mut self, end: i64) -> Files {
        for (header, bytes) in fillers(self.end..end.min(self.cut), self.epochs.latest().unwrap_or_default()) {
            self.write(&header, &bytes);
        }
        std::mem::take(&mut self.files)
    }

    /// Adds the next chunk.
    ///
    /// # Errors
    /// It has an invalid batch.
    pub fn add(&mut self, chunk: &[u8]) -> Result<Files, Error> {
        for found in batch::batches(chunk) {
            let (header, range) = found.map_err(|error| error.to_string())?;
            let (base, bytes) = (header.base_offset.0, &chunk[range]);
            let next = base.checked_add(i64::from(header.last_offset_delta) + 1);
            let next = next.filter(|next| (0..*next).contains(&base) && *next <= self.cut);
            if next.is_some_and(|next| next <= self.start) {
                continue;
            }
            if next.is_none() || self.segment.is_some() && base < self.end {
                return Err(failure!("a batch begins at offset {base}, expected {}..{}", self.end, self.cut));
            }
            if !self.has_groups || header.is_control() {
                self.write(&header, bytes);
            } else if let Some(bytes) = self.without_members(&header, bytes)? {
                self.write(&batch::parse_header(&bytes).map_err(|error| error.to_string())?, &bytes);
            }
        }
        Ok(std::mem::take(&mut self.files))
    }

    /// Returns what is left of a batch of `__consumer_offsets`.
    fn without_members(&self, header: &RecordBatchHeader, bytes: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let (mut kept, mut count) = (BatchBuilder::default(), 0);
        if header.is_transactional() {
            let producer = (header.producer_id, header.producer_epoch);
            kept = kept.attributes(TRANSACTIONAL).producer(producer.0, producer.1, header.base_sequence);
        }
        let read = batch::for_each_record(header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
            let kind = record.key.and_then(<[u8]>::first_chunk).map_or(-1, |kind| i16::from_be_bytes(*kind));
            let classic =
                record.value.filter(|_| kind == CLASSIC_GROUP).and_then(|v| GroupMetadataValue::decode(v).ok());
            let emptied = classic.filter(|group| !group.members.is_empty()).map(|group| {
                // The retention of its offsets begins now.
                let (current_state_timestamp_ms, members) = (self.time_ms, Vec::new());
                GroupMetadataValue { protocol: None, leader: None, current_state_timestamp_ms, members, ..group }
                    .encode()
            });
            let changed = emptied.or_else(|| self.limits.lower(record.key?, record.value?));
            // No offset expires before its own timestamp is a whole retention time old.
            let commit = changed.as_deref().or(record.value).filter(|_| OFFSET_COMMITS.contains(&kind));
            let commit = commit.and_then(|value| OffsetCommitValue::decode(value).ok());
            let changed = commit.map(|commit| commit.renewed(self.time_ms).encode()).or(changed);
            if !MEMBERS.contains(&kind) {
                kept.push(record.timestamp, record.key, changed.as_deref().or(record.value));
                count += 1;
            }
        });
        read.map_err(|error| format!("the batch at offset {}: {error}", header.base_offset))?;
        if count > i64::from(header.last_offset_delta) + 1 {
            return Err(failure!("the batch at offset {} has more records than offsets", header.base_offset));
        }
        Ok((count > 0).then(|| kept.build(header.base_offset, header.partition_leader_epoch)))
    }

    fn append(&mut self, base: i64, kind: FileKind, bytes: &[u8]) {
        let name = file_name(base, kind);
        match self.files.iter_mut().rfind(|(known, _)| *known == name) {
            Some((_, file)) => file.extend_from_slice(bytes),
            None => self.files.push((name, bytes.to_vec())),
        }
    }

    fn write(&mut self, header: &RecordBatchHeader, bytes: &[u8]) {
        let fits = |(base, size): &(i64, usize)| *size < SEGMENT_BYTES && header.last_offset().0 - base <= SPAN_MAX;
        let first = header.base_offset.0;
        // Compaction may have removed the first batches, but the first segment must not begin after the log does.
        let is_near = self.segment.is_none() && header.last_offset().0 - self.start <= SPAN_MAX;
        if self.segment.is_none() && !is_near && self.start < first {
            self.append(self.start, FileKind::Log, &[]);
        }
        let (base, size) =
            self.segment.filter(fits).unwrap_or((if is_near { first.min(self.start) } else { first }, 0));
        if size == 0 && base > self.end {
            // Compaction has left this hole, but the topic may not be compacted any more.
            self.files.push((GAPS_FILE.to_owned(), Vec::new()));
        }
        self.append(base, FileKind::Log, bytes);
        (self.segment, self.end) = (Some((base, size + bytes.len())), header.next_offset().0);
        self.epochs.note(header.partition_leader_epoch, header.base_offset);
        if let Some(aborted) = self.producers.note(header, bytes).aborted {
            self.append(base, FileKind::TxnIndex, &coreline_formats::log::txn_index::encode(&[aborted]));
        }
        self.producers.committed(header.next_offset());
    }

    /// Ends the log. The node builds the indexes.
    pub fn finish(mut self) -> Files {
        self.files = self.skip_to(self.cut);
        // Tells consumers where the epochs of the old cluster end.
        self.epochs.note(self.epoch, Offset(self.end));
        if !self.is_mirrored {
            let open: Vec<_> = self.producers.open_transactions().map(|(_, producer)| producer).collect();
            for (header, bytes) in end_markers(&open, self.end, self.epoch, self.time_ms) {
                self.write(&header, &bytes);
            }
            self.producers = ProducerStates::default();
        }
        self.append(self.end, FileKind::Log, &[]);
        self.append(self.end, FileKind::Snapshot, &self.producers.encode_snapshot());
        self.files.push(("log-start-offset-checkpoint".to_owned(), self.start_file.into_bytes()));
        self.files.push(("leader-epoch-checkpoint".to_owned(), self.epochs.encode().into_bytes()));
        self.files
    }
}
