//! Describes and changes mirrors. Any broker responds for the whole cluster.

use super::{call_coreline, error_name};
use coreline_connection::Client;
use coreline_formats::protocol::mirror::{AlterMirrorRequest, DescribeMirrorRequest, MirrorRow, TopicRow};

/// Returns the mirror with this name, or all if it is empty.
pub fn describe(client: &mut Client, name: &str) -> Result<Vec<MirrorRow>, String> {
    let response = call_coreline(client, &DescribeMirrorRequest { name: name.to_owned(), ..Default::default() })?;
    check(response.error_code, response.error_message).map(|()| response.mirrors)
}

/// Asks for an action. Returns what was done or found.
pub fn alter(client: &mut Client, request: &AlterMirrorRequest) -> Result<Vec<String>, String> {
    let response = call_coreline(client, request)?;
    check(response.error_code, response.error_message).map(|()| response.messages)
}

fn check(code: i16, message: Option<String>) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(message.unwrap_or_else(|| error_name(code))) }
}

/// Returns the sum of the topics' lags in offsets, and their largest lag in milliseconds.
#[must_use]
pub fn lag(topics: &[TopicRow]) -> (i64, i64) {
    topics.iter().map(TopicRow::lag).fold((0, 0), |all, topic| (all.0.saturating_add(topic.0), all.1.max(topic.1)))
}

/// Formats a lag in milliseconds as seconds.
#[must_use]
pub fn seconds(lag_ms: i64) -> String {
    format!("{:.1}", lag_ms as f64 / 1000.0)
}

/// Returns the note of a topic, or else how many of its partitions are not being fetched.
#[must_use]
pub fn remark(topic: &TopicRow) -> String {
    use coreline_formats::protocol::mirror::partition_state::{CONNECTING, OFFLINE};
    let counts =
        [OFFLINE, CONNECTING].map(|state| (state, topic.partitions.iter().filter(|p| p.state == state).count()));
    let counts = counts.iter().filter(|(_, count)| *count > 0).map(|(state, count)| format!("{count} {state}"));
    topic.note.clone().unwrap_or_else(|| counts.collect::<Vec<_>>().join(", "))
}
