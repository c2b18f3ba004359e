//! The reversal of a promotion: the former source mirrors the promoted cluster, and keeps the records that both have.
//!
//! ```text
//! promoted cluster   [ 0 ‥ 100 mirrored ) [ 100 ‥ 180 written there )
//! former source      [ 0 ‥ 100 mirrored ) [ 100 ‥ 130 never mirrored )   sets 100 to 129 aside, and fetches from 100
//! ```
//!
//! | step | who | recorded by |
//! | --- | --- | --- |
//! | The topic becomes read-only. | the broker that gets the request | `Reverse` |
//! | The surplus is copied to a directory, and synced. | the leader | `Rewind` with a copy |
//! | The log is truncated. Followers wait. | the leader | `Rewind` without one, which leaves only the leader in the ISR |
//! | Followers copy their surplus, truncate, and rejoin. | replication | |
//! | Group offsets are moved back to the common end. | each coordinator | `EndRewind` |
//!
//! Each step follows from the metadata and the leader's log, so a new leader repeats what is not recorded.

use super::source_response_parsing::Cluster;
use super::topic_selection::Selection;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::commands::ReversedTopic;
use coreline_cluster::controller::mirrors::{MirroredTopic, Rewind, TopicState, moved_from};
use coreline_config::topic_protection_and_trash::is_protected;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::local_schema_logs::{LocalLog, is_local_log};
use coreline_formats::log::schema_ids;
use coreline_formats::protocol::mirror::Origin;
use std::collections::{BTreeMap, BTreeSet};

/// Describes the topics that are or were mirrored from the cluster with this id.
pub(crate) fn origins(image: &ClusterImage, source_cluster_id: &str) -> Vec<Origin> {
    let links = image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == source_cluster_id);
    let origin = |(id, topic): (TopicId, &std::sync::Arc<MirroredTopic>)| Origin {
        id: id.0,
        source_id: topic.source_id,
        since_ms: topic.since_ms,
        is_reversible: topic.state == TopicState::Promoted && !topic.is_reversed,
        promoted_ms: topic.promoted_ms,
        ends: topic.ends.clone(),
    };
    let of_deleted = moved_from(source_cluster_id);
    let names = links.map(|(name, _)| name).chain([&of_deleted]);
    names.flat_map(|name| image.mirrors.topics_of(name)).map(origin).collect()
}

/// Returns the topics that a link can take over, and why it cannot take over others. `origins` are those of the source.
pub(crate) fn reversible(
    image: &ClusterImage,
    selection: &Selection,
    source: &Cluster,
    origins: &[Origin],
) -> (Vec<ReversedTopic>, Vec<String>) {
    let origins: BTreeMap<_, _> = origins.iter().map(|origin| (origin.id, origin)).gather();
    let (mut topics, mut refusals) = (Vec::new(), Vec::new());
    // A local log has one writer, so there is nothing to rewind. Beside one, `_schemas` is still needed by the applications here.
    let has_log = source.topics.keys().filter_map(|name| LocalLog::parse(name)).any(|log| log.is_of(&source.id));
    let is_left_out = |name: &str| is_local_log(name) || name == schema_ids::TOPIC && has_log && selection.is_partial;
    for (name, there) in selection.topics(source).filter(|(name, _)| !is_left_out(name)) {
        let local = image.topic(name).filter(|local| image.mirrors.read_only(local.id).is_none());
        let Some((local, origin)) = local.zip(origins.get(&there.id)) else { continue };
        let Origin { id: source_id, promoted_ms, ends, .. } = (*origin).clone();
        let topic = ReversedTopic { id: local.id, source_id, promoted_ms, ends };
        let why = if origin.source_id != local.id.0 {
            "it was deleted and created again here"
        } else if topic.is_outdated(image) {
            "it was reversed before, and has been promoted here since"
        } else if !origin.is_reversible || topic.ends.iter().any(|end| *end < 0) {
            "the source has not promoted it"
        } else if is_protected(&local.configs) {
            "it has coreline.deletion.protection here, and a reversal removes the records that were not mirrored"
        } else if local.partitions.len() > there.leaders.len() {
            "it has more partitions here; add them at the source first"
        } else {
            topics.push(topic);
            continue;
        };
        refusals.push(format!("{name} is not reversed: {why}"));
    }
    let reversed: BTreeSet<TopicId> = topics.iter().map(|topic| topic.id).gather();
    let mut writable = image.visible_topics().filter(|topic| image.mirrors.read_only(topic.id).is_none());
    if has_log
        && writable.any(|topic| {
            !topic.name.starts_with("__") && *topic.name != *schema_ids::TOPIC && !reversed.contains(&topic.id)
        })
    {
        let schemas = image.topic(schema_ids::TOPIC).map(|topic| topic.id);
        topics.retain(|topic| Some(topic.id) != schemas);
    }
    (topics, refusals)
}

/// Returns the promoted topics of a link that its source has reversed, each with the time of its promotion.
pub(crate) fn reversed_at_source(image: &ClusterImage, link: &str, origins: &[Origin]) -> Vec<(TopicId, i64)> {
    let reverses = |(id, since_ms): &(TopicId, i64)| {
        let promoted = image.mirrors.topic(*id).filter(|t| t.link == link && t.state == TopicState::Promoted);
        promoted.is_some_and(|topic| !topic.is_reversed && topic.promoted_ms == *since_ms)
    };
    origins.iter().map(|origin| (TopicId(origin.source_id), origin.since_ms)).filter(reverses).collect()
}

/// What the leader of a partition does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Copy the records from this offset on, and report the copy.
    SetAside(i64),
    /// Truncate to this offset, and report that the partition is done.
    Truncate(i64),
    /// Report that the partition is done.
    Finish,
}

/// Returns the next step of the leader `me`, whose log ends at `log_end`.
///
/// A compacted partition with a surplus is set aside as a whole, and copied again: any replica may have removed a mirrored
/// record because the surplus has its key.
pub(crate) fn next_step(rewind: &Rewind, me: BrokerId, log_end: i64, is_compacted: bool) -> Next {
    let had_surplus = log_end > rewind.common_end || !rewind.copies.is_empty();
    let to = if is_compacted && had_surplus { 0 } else { rewind.common_end };
    if log_end <= to {
        Next::Finish
    } else if rewind.copies.iter().any(|copy| copy.broker == me && copy.end >= log_end) {
        Next::Truncate(to)
    } else {
        Next::SetAside(to)
    }
}

/// Describes the records of a topic that were set aside.
pub(crate) fn set_aside(name: &str, topic: &MirroredTopic) -> Vec<String> {
    let line = |(index, rewind): (usize, &Rewind)| {
        let copy = rewind.copies.iter().max_by_key(|copy| copy.end)?;
        let (first, last) = (rewind.common_end.max(copy.start), copy.end - 1);
        let mut line = if first > last {
            format!("{name}-{index}: offsets {} to {last} were never mirrored, and had expired", rewind.common_end)
        } else {
            let place = format!("on broker {} in {}", copy.broker, copy.directory);
            format!("{name}-{index}: offsets {first} to {last} were never mirrored, and are set aside {place}")
        };
        if copy.start < rewind.common_end {
            line += "; the partition is compacted, so its other records are there too, and are copied again";
        }
        if schema_ids::is_registry_topic(name) {
            line += "; restart the brokers, so that their schema registries forget these records";
        }
        Some(line)
    };
    topic.rewinds.iter().enumerate().filter_map(line).collect()
}
