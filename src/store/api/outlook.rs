//! What a log can tell about the future of a record, without I/O.

use super::log::PartitionLog;
use crate::partition::Log;
use coreline_formats::ids::Offset;

/// How close the record at an offset is to its deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// Changes when records are replaced, as by compaction.
    pub version: u64,
    /// The start of the local log.
    pub local_start: i64,
    /// False while a new leader does not know how far its predecessor's high watermark was.
    pub is_end_known: bool,
    /// The size of the segments after that of the record. It is deleted when this reaches `retention_bytes`.
    pub later_bytes: u64,
    /// An estimate of the bytes from the record to the end of its own segment.
    pub own_bytes: u64,
    /// The bytes that its segment can still take.
    pub room_bytes: u64,
    /// `retention.ms`, if it applies.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`, if it applies.
    pub retention_bytes: Option<u64>,
}

impl PartitionLog<'_> {
    /// Returns the outlook of the record at an offset; `None` if the partition is not loaded.
    pub fn local_outlook(self, Offset(offset): Offset) -> Option<Outlook> {
        self.with(|store, id| {
            let partition = store.common.partitions.get_active(id)?;
            let ([retention_ms, retention_bytes], segment_bytes) = {
                let config = &partition.spec.borrow().config;
                let limit = |limit: i64| limit.try_into().ok().filter(|_| config.deletes);
                ([config.retention_ms, config.retention_bytes].map(limit), config.segment_bytes)
            };
            partition.with(|log: &mut Log| {
                let (version, is_end_known) = (log.segments.version(), !log.is_behind_its_epoch());
                let mut outlook =
                    Outlook { version, is_end_known, retention_ms, retention_bytes, ..Outlook::default() };
                let mut end = log.end();
                for (newer, segment) in log.segments.iter().rev().enumerate() {
                    if segment.base <= offset {
                        let part = (end - offset) as f64 / (end - segment.base).max(1) as f64;
                        outlook.own_bytes = (segment.size as f64 * part) as u64;
                        outlook.room_bytes = if newer == 0 { segment_bytes.saturating_sub(segment.size) } else { 0 };
                        break;
                    }
                    (outlook.later_bytes, end) = (outlook.later_bytes + segment.size, segment.base);
                }
                Outlook { local_start: log.start(), ..outlook }
            })
        })
    }
}
