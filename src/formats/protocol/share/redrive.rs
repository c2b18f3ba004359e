//! RedriveRecords, an API of Coreline's own: has a share group deliver the records of dead letters again. The client reads the
//! dead-letter topic itself, and tells the leader of the records' partition what the letters say and where they are.

use crate::protocol::own_api_codec::{encoded_as_fields, own_api};
use uuid::Uuid;

/// The names of the headers that tell where a dead letter comes from begin with this (KIP-1191).
pub const HEADER_PREFIX: &str = "__dlq.errors.";
/// The rest of the name of Coreline's header with `CLUSTER_ID:TOPIC_ID:LEADER_EPOCH`. It tells the record from later ones with
/// the same topic name and offset. The epoch is that of the record's batch, or -1 if it is not known.
pub const IDENTITY_HEADER: &str = "coreline.identity";

/// A place in a partition of a dead-letter topic. The leader epoch is compared first, so a letter at an offset that an
/// unclean election has reused comes after all letters that were lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The leader epoch of the batch.
    pub epoch: i32,
    /// The offset.
    pub offset: i64,
}

impl Position {
    /// Returns the position after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self { epoch: self.epoch, offset: self.offset.saturating_add(1) }
    }

    /// Returns true if a letter can be at this position.
    pub const fn is_valid(self) -> bool {
        self.epoch >= 0 && self.offset >= 0 && self.offset < i64::MAX
    }
}

/// One dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Letter {
    /// Where it is.
    pub position: Position,
    /// From here to `position`, no other letter of this share-partition is left to be redriven. The broker remembers that
    /// whole span, so the letters of other groups and partitions leave no gaps in what it stores.
    pub from: Position,
    /// The offset of its record.
    pub offset: i64,
    /// The leader epoch of its record, or -1.
    pub epoch: i32,
}

/// Letters of one share-partition, from one partition of a dead-letter topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedriveRequest {
    /// The share group.
    pub group: String,
    /// The name of the records' topic.
    pub topic: String,
    /// The id that this topic must have.
    pub topic_id: Uuid,
    /// The index of the records' partition.
    pub partition: i32,
    /// The topic id and the index of the partition that has the letters.
    pub letters_in: (Uuid, i32),
    /// That partition has no letter of this share-partition before this position.
    pub oldest: Position,
    /// At most [`Self::LETTERS_MAX`].
    pub letters: Vec<Letter>,
    /// True to change nothing.
    pub validate_only: bool,
}

impl RedriveRequest {
    /// Limits the work of one request.
    pub const LETTERS_MAX: usize = 500;
}

/// What has become of a letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its record is available again, and has not been delivered yet. With `validate_only`: the record is in the log.
    Redriven = 0,
    /// It counts as redriven, because the group will deliver its record anyway.
    Unfinished = 1,
    /// An earlier request has redriven it.
    Earlier = 2,
    /// Retention or DeleteRecords has removed its record.
    Deleted = 3,
    /// Compaction has removed its record.
    Compacted = 4,
    /// Its record was truncated from the log, and the offset may have another one.
    Truncated = 5,
    /// The share-partition has as many unfinished records as it may have.
    Full = 6,
    /// The record could not be read in time, or is still being dead-lettered.
    Later = 7,
    /// The share-partition cannot remember another gap between redriven letters.
    TooScattered = 8,
}

impl Verdict {
    /// Returns the verdict with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        use Verdict::{Compacted, Deleted, Earlier, Full, Later, Redriven, TooScattered, Truncated, Unfinished};
        let all = [Redriven, Unfinished, Earlier, Deleted, Compacted, Truncated, Full, Later, TooScattered];
        all.into_iter().find(|verdict| *verdict as i8 == code)
    }
}

/// The response, once the state of the share-partition is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedriveResponse {
    /// Kafka's error code. The request may have taken effect all the same, and can be repeated.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// The code of the [`Verdict`] on each letter.
    pub verdicts: Vec<i8>,
}

encoded_as_fields!(Position { epoch, offset });
encoded_as_fields!(Letter { position, from, offset, epoch });
encoded_as_fields!(RedriveRequest { group, topic, topic_id, partition, letters_in, oldest, letters, validate_only });
encoded_as_fields!(RedriveResponse { error_code, error_message, verdicts });
own_api!(RedriveRecords: RedriveRequest => RedriveResponse);
