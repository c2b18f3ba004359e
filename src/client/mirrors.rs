//! Describes and changes mirrors. Any broker responds for the whole cluster.

use super::{call_coreline, check_coreline};
use coreline_cluster::controller::mirrors::LinkDetails;
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::mirror::{
    AlterMirrorRequest, AlterMirrorResponse, DescribeMirrorRequest, MirrorRow, TopicRow,
};
use coreline_formats::{Error, failure};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Returns the mirror with this name, or all if it is empty.
pub fn describe(client: &mut Client, name: &str) -> Result<Vec<MirrorRow>, Error> {
    Ok(describe_with_details(client, name)?.into_iter().map(|(row, _)| row).collect())
}

/// As [`describe`], each with its filters and the applications that have moved. Older brokers have neither.
pub fn describe_with_details(client: &mut Client, name: &str) -> Result<Vec<(MirrorRow, LinkDetails)>, Error> {
    describe_as(client, name)
}

/// As [`describe_with_details`], for a type that reads more of the details.
pub fn describe_as<D: DeserializeOwned + Default>(
    client: &mut Client,
    name: &str,
) -> Result<Vec<(MirrorRow, D)>, Error> {
    let response = call_coreline(client, &DescribeMirrorRequest { name: name.to_owned(), ..Default::default() })?;
    check_coreline(response.error_code, response.error_message.as_deref())?;
    let mut details: BTreeMap<String, D> = match &response.details_json.0[..] {
        [] => BTreeMap::new(),
        json => {
            serde_json::from_slice(json).map_err(|error| failure!("cannot read the description of mirrors: {error}"))?
        }
    };
    Ok(response
        .mirrors
        .into_iter()
        .map(|row| (details.remove(&row.name), row))
        .map(|(more, row)| (row, more.unwrap_or_default()))
        .collect())
}

/// Asks for an action. Returns what was done or found.
pub fn alter(client: &mut Client, request: &AlterMirrorRequest) -> Result<Vec<String>, Error> {
    ask(client, request).map(|response| response.messages)
}

/// As [`alter`], with the whole response. A broker that does not know the action is reported as `UNSUPPORTED_VERSION`.
pub fn ask(client: &mut Client, request: &AlterMirrorRequest) -> Result<AlterMirrorResponse, Error> {
    let response = call_coreline(client, request)?;
    if response.error_message == Some(format!("action {} is unknown", request.action)) {
        let why = "The broker is too old for this command or one of its flags. Upgrade all nodes.";
        return Err(Error::refused(ErrorCode::UnsupportedVersion.code(), why));
    }
    check_coreline(response.error_code, response.error_message.as_deref()).map(|()| response)
}

/// Returns the sum of the topics' lags in offsets, and their largest lag in milliseconds.
pub fn lag(topics: &[TopicRow]) -> (i64, i64) {
    topics.iter().map(TopicRow::lag).fold((0, 0), |all, topic| (all.0.saturating_add(topic.0), all.1.max(topic.1)))
}

/// Formats a lag in milliseconds as seconds.
pub fn seconds(lag_ms: i64) -> String {
    format!("{:.1}", lag_ms as f64 / 1000.0)
}

/// Returns the note of a topic, or else how many of its partitions are not being fetched.
pub fn remark(topic: &TopicRow) -> String {
    use coreline_formats::protocol::mirror::partition_state::{CONNECTING, OFFLINE};
    let counts =
        [OFFLINE, CONNECTING].map(|state| (state, topic.partitions.iter().filter(|p| p.state == state).count()));
    let counts = counts.iter().filter(|(_, count)| *count > 0).map(|(state, count)| format!("{count} {state}"));
    topic.note.clone().unwrap_or_else(|| counts.collect::<Vec<_>>().join(", "))
}
