//! Batches of records, and what is left of one that a broker has refused.

use super::error_reason;
use coreline_connection::{NewRecord, ProduceRefusal, ProducerSequence};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

/// Records of one partition that are sent together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batch {
    /// Shared with the thread that sends them.
    pub records: Arc<Vec<NewRecord>>,
    /// The line of each record.
    pub lines: Vec<u64>,
    pub bytes: usize,
    /// When the batch was complete.
    pub since: Option<Instant>,
    /// How often the broker has refused it for a reason that passes.
    pub refusals: u32,
    pub was_sent: bool,
    /// True after an answer was lost.
    pub may_be_stored: bool,
    /// Its place among those of an idempotent producer, from the first time that it is sent.
    pub sequence: Option<ProducerSequence>,
}

impl Batch {
    pub(crate) fn push(&mut self, line: u64, record: NewRecord) {
        self.bytes += record.size();
        self.lines.push(line);
        Arc::make_mut(&mut self.records).push(record);
    }

    /// Returns some of the records as a batch that was not sent yet.
    pub(crate) fn part(&self, range: Range<usize>) -> Self {
        let records = self.records[range.clone()].to_vec();
        let bytes = records.iter().map(NewRecord::size).sum();
        let (records, lines) = (Arc::new(records), self.lines[range].to_vec());
        Self { records, lines, bytes, since: self.since, ..Self::default() }
    }

    /// Forgets the records of later lines. Returns true if others are left.
    pub(crate) fn keep_before(&mut self, line: u64) -> bool {
        let count = self.lines.partition_point(|known| *known < line);
        if count < self.lines.len() {
            *self = self.part(0..count);
        }
        count > 0
    }
}

/// A part of a refused batch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Records to send again, because only others were refused.
    Again(Range<usize>),
    /// Refused records, with the reason.
    Refused(Range<usize>, String),
}

/// Divides a refused batch of `count` records into those that are refused for good, and those that may be sent without
/// them.
pub(crate) fn divide(refusal: &ProduceRefusal, count: usize) -> Vec<Part> {
    use ErrorCode::{MessageTooLarge, RecordListTooLarge};
    let whole = || error_reason(refusal.code, Some(&refusal.message));
    let too_large = [MessageTooLarge, RecordListTooLarge].iter().any(|c| c.code() == refusal.code);
    if too_large && count > 1 {
        return vec![Part::Again(0..count / 2), Part::Again(count / 2..count)];
    }
    if refusal.records.is_empty() {
        return vec![Part::Refused(0..count, whole())];
    }
    let faulty: BTreeMap<usize, &String> = refusal.records.iter().map(|(index, why)| (*index, why)).gather();
    let (mut parts, mut next) = (Vec::new(), 0);
    for (index, why) in faulty {
        if next < index {
            parts.push(Part::Again(next..index));
        }
        let why = if why.is_empty() { whole() } else { error_reason(refusal.code, Some(why)) };
        parts.push(Part::Refused(index..index + 1, why));
        next = index + 1;
    }
    if next < count {
        parts.push(Part::Again(next..count));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: ErrorCode, records: &[(usize, &str)]) -> ProduceRefusal {
        let records = records.iter().map(|(index, why)| (*index, (*why).to_owned())).collect();
        ProduceRefusal { code: code.code(), message: "all".to_owned(), records }
    }

    #[test]
    fn only_faulty_records_are_refused() {
        let refused = |range, why: &str| Part::Refused(range, why.to_owned());
        let named = refusal(ErrorCode::InvalidRecord, &[(3, "no key"), (1, "")]);
        let parts = [
            Part::Again(0..1),
            refused(1..2, "INVALID_RECORD: all"),
            Part::Again(2..3),
            refused(3..4, "INVALID_RECORD: no key"),
            Part::Again(4..6),
        ];
        assert_eq!(divide(&named, 6), parts);
        let large = refusal(ErrorCode::MessageTooLarge, &[]);
        assert_eq!(divide(&large, 5), [Part::Again(0..2), Part::Again(2..5)]);
        assert_eq!(divide(&large, 1), [refused(0..1, "MESSAGE_TOO_LARGE: all")]);
        let whole = refusal(ErrorCode::TopicAuthorizationFailed, &[]);
        assert_eq!(divide(&whole, 5), [refused(0..5, "TOPIC_AUTHORIZATION_FAILED: all")]);
    }
}
