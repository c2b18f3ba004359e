//! Decides when a group is warned that retention is about to delete records that it has not read, or has done so.

use super::groups::share::age_in_words;
use super::in_words::{counted, printable};
use coreline_formats::protocol::usage::{Lag, RETENTION_WARNED};

/// How long `coreline status` reports that records have expired.
const REPORTED_FOR_MS: i64 = 24 * 3_600_000;

/// Says that retention is about to overtake a group in a topic, and that it has done so lately.
pub fn retention_warnings(lag: &Lag) -> Vec<String> {
    let (group, topic) = (printable(&lag.group), &lag.topic);
    let when = match lag.expires_in_ms {
        _ if lag.retention_used >= 1.0 => "at any moment".to_owned(),
        ..0 => "soon".to_owned(),
        ms => format!("in {}", age_in_words(ms)),
    };
    let lost =
        format!("{group} has lost {} of {topic} to retention or DeleteRecords", counted(lag.expired, "unread record"));
    let warnings = [
        (lag.expired > 0 && lag.expired_ago_ms < REPORTED_FOR_MS).then_some(lost),
        (lag.retention_used >= RETENTION_WARNED)
            .then(|| format!("{group} may lose unread records of {topic} to retention {when}")),
    ];
    warnings.into_iter().flatten().collect()
}

/// What to do about [`retention_warnings`].
pub(crate) const FOR_RETENTION: &str = "Restart or add consumers, or gain time with: coreline topic alter TOPIC --config retention.ms=TIME (or retention.bytes)";
