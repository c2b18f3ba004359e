//! CompactTopic, an API of Coreline: starts the compaction of this broker's replicas of a topic, or reports how far compaction is.

use coreline_backup::Archive;
use coreline_cluster::controller::TopicImage;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::protocol::compact_topic::{
    COPY_IN_BACKUPS, COPY_IN_DISABLED_BACKUPS, CompactTopicRequest, CompactTopicResponse, CompactedPartition,
    JournalErasure,
};
use coreline_formats::protocol::topic_name::{
    DAMAGED_SUFFIX, DELETED_SUFFIX, OUTDATED_SUFFIX, SET_ASIDE, STRAY_SUFFIX, TRUNCATED_SUFFIX, parse_directory,
    parse_directory_aside,
};
use coreline_io::within;
use coreline_node::Shard;
use coreline_node::cores::messages::{PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{refused, scatter, scatter_resolved, stopping};
use coreline_node::cores::resolve::{enter_named, replica_of};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use coreline_store::{CompactionState, DELETED_FILE_SUFFIX, ReadError};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LISTED_WITHIN: Duration = Duration::from_secs(10);
const NAMED_MAX: usize = 20;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    mut request: CompactTopicRequest,
) -> CompactTopicResponse {
    let refuse = |code: ErrorCode, message: String| CompactTopicResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..CompactTopicResponse::default()
    };
    let needed = if request.begin { Operation::AlterConfigs } else { Operation::Describe };
    if let Err(code) = context.rights.check(needed, Resource::Topic(&request.topic)) {
        return refuse(code, format!("the client needs {} permission on topic {}", needed.name(), request.topic));
    }
    let count = request.partitions.len();
    let remove_repeated = move || {
        let mut seen = BTreeSet::new();
        request.partitions.retain(|index| seen.insert(*index));
        request
    };
    let request = shard.off_core_if_many(count, remove_repeated).await;
    let named = |topic: &str, index: i32| {
        topic == request.topic && (request.partitions.is_empty() || request.partitions.contains(&index))
    };
    let permit = enter_named(shard, named).await;
    let image = shard.image();
    let Some(topic) = image.topic(&request.topic) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("topic {} does not exist", request.topic));
    };
    let indexes: Vec<i32> = if request.partitions.is_empty() {
        (0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)).collect()
    } else {
        request.partitions
    };
    let items = indexes.iter().map(|index| {
        let (resolved, _) = replica_of(shard, topic, *index).map_err(|code| match topic.partition(*index) {
            Some(partition) if code == ErrorCode::NotLeaderOrFollower => ReadError::new(
                code,
                format!("it is on broker {}: send the compaction request to that broker", partition.leader),
            ),
            _ => refused(code),
        })?;
        Ok((resolved.shard, (resolved.id, request.begin)))
    });
    let unwrap = |reply| match reply {
        PartitionReply::CompactionStates(states) => states,
        other => unreachable!("expected states of compactions, got {other:?}"),
    };
    let answers = scatter_resolved(shard, items, PartitionRequest::Compact, unwrap, stopping).await;
    let is_refused = answers.iter().any(|answer| answer.as_ref().is_err_and(|e| e.code == ErrorCode::PolicyViolation));
    let partition = |(&index, answer): (&i32, Result<CompactionState, ReadError>)| {
        let mut partition = CompactedPartition { index, ..CompactedPartition::default() };
        match answer {
            Ok(state) => {
                partition.pending = state.pending;
                (partition.start, partition.compacted_end, partition.end) =
                    (state.log_start.0, state.compacted_end.0, state.high_watermark.0);
                partition.error_message = state.failure;
                if partition.error_message.is_some() {
                    partition.error_code = ErrorCode::KafkaStorageError.code();
                }
            }
            Err(error) => {
                partition.error_code = error.code.code();
                partition.error_message = Some(error.message);
            }
        }
        partition
    };
    let partitions: Vec<CompactedPartition> = indexes.iter().zip(answers).map(partition).collect();
    drop(permit);
    let journals = erase_journals(shard, request.begin && !is_refused).await;
    let mut copies =
        if request.begin { other_copies(shard, topic, &indexes.into_iter().gather()).await } else { Vec::new() };
    // Retention may delete a segment until the compaction has reached it.
    let ended: BTreeSet<i32> =
        partitions.iter().filter(|it| it.error_code == 0 && !it.pending).map(|it| it.index).gather();
    if !ended.is_empty() && has_deleted_segments(shard, topic, &ended).await {
        let me = shard.node_id();
        copies.push(format!("deleted segments on broker {me}: repeat this after file.delete.delay.ms"));
    }
    CompactTopicResponse {
        error_code: 0,
        error_message: (!copies.is_empty()).then(|| copies.join("\n")),
        partitions,
        journals,
    }
}

/// Asks all shards, because any of them may have had a replica.
async fn erase_journals(shard: &Shard, begin: bool) -> JournalErasure {
    let all = (0..shard.shards as u16).map(|to| (ShardId(to), ())).collect();
    let unwrap = |reply| match reply {
        PartitionReply::JournalErasure(state) => vec![state],
        other => unreachable!("expected the state of an erasure, got {other:?}"),
    };
    let states = scatter(shard, all, |_| PartitionRequest::EraseJournals { begin }, unwrap, || JournalErasure::Failing);
    states.await.into_iter().max().unwrap_or(JournalErasure::Failing)
}

/// Returns the names in a directory. Most disks lack those that are asked for.
async fn names_in(shard: &Shard, directory: &Path) -> Vec<String> {
    let entries = within(&shard.runtime, LISTED_WITHIN, shard.runtime.list_dir(directory)).await;
    entries.and_then(Result::ok).unwrap_or_default().into_iter().map(|entry| entry.name).collect()
}

async fn has_deleted_segments(shard: &Shard, topic: &TopicImage, indexes: &BTreeSet<i32>) -> bool {
    for directory in shard.config.log_dirs() {
        for index in indexes {
            let names = names_in(shard, &directory.join(format!("{}-{index}", topic.directory))).await;
            if names.iter().any(|name| name.ends_with(DELETED_FILE_SUFFIX)) {
                return true;
            }
        }
    }
    false
}

/// Names the backups, unless there are none. Disabling them deletes none.
async fn copy_in_backups(shard: &Shard) -> Option<String> {
    if shard.config.effective_backup_interval(coreline_cluster::settings::cluster_values(&shard.image())).is_some() {
        return Some(format!("{COPY_IN_BACKUPS}: see \"Erase records from kept backups\" in restore.md"));
    }
    let archive = Archive::new(shard.store.tiers().filter(|tiers| !tiers.is_rehearsal())?.store());
    let head = within(&shard.runtime, LISTED_WITHIN, archive.head()).await;
    let why = match head {
        Some(Ok(None)) => return None,
        Some(Ok(Some(_))) => "set coreline.backup.interval.ms and repeat this",
        _ => "repeat this once the object store can be read",
    };
    Some(format!("{COPY_IN_DISABLED_BACKUPS}: {why}, or add --except-backups"))
}

/// Names the copies of these partitions that no compaction reaches.
async fn other_copies(shard: &Shard, topic: &TopicImage, indexes: &BTreeSet<i32>) -> Vec<String> {
    let me = shard.node_id();
    let is_named = |(of, index): (&str, i32)| *topic.directory == *of && indexes.contains(&index);
    let is_copy = |name: &str| {
        let has_left = |(_, index): &(&str, i32)| topic.partition(*index).is_none_or(|partition| !partition.is_on(me));
        let aside = [DAMAGED_SUFFIX, DELETED_SUFFIX, OUTDATED_SUFFIX, TRUNCATED_SUFFIX, STRAY_SUFFIX]
            .into_iter()
            .find_map(|suffix| parse_directory_aside(name, suffix));
        let found = aside.or_else(|| parse_directory(name).filter(has_left));
        found.is_some_and(is_named)
    };
    // The journal's records of a replica that could not be loaded: `<topic id>-<partition>`, perhaps with an ending.
    let prefix = format!("{}-", encode_id(topic.id));
    let is_refused_part = |name: &str| {
        let index = name.strip_prefix(&prefix).and_then(|rest| rest.split('.').next()?.parse().ok());
        index.is_some_and(|index| indexes.contains(&index))
    };
    let mut copies = Vec::new();
    for directory in shard.config.log_dirs() {
        let Some(Ok(entries)) = within(&shard.runtime, LISTED_WITHIN, shard.runtime.list_dir(directory)).await else {
            copies.push(format!("{} on broker {me}, which cannot be listed", directory.display()));
            continue;
        };
        let name = |path: PathBuf| format!("{} on broker {me}", path.display());
        for entry in entries {
            copies.extend(is_copy(&entry.name).then(|| name(directory.join(&entry.name))));
            shard.runtime.yield_if_due().await;
        }
        let refused = directory.join("journal").join("refused");
        let files = names_in(shard, &refused).await;
        copies.extend(files.iter().filter(|file| is_refused_part(file)).map(|file| name(refused.join(file))));
        for number in names_in(shard, &directory.join(SET_ASIDE)).await {
            let salvaged = directory.join(SET_ASIDE).join(number);
            for old in names_in(shard, &salvaged).await {
                let has_records = old == "journal" || parse_directory(&old).is_some_and(is_named);
                copies.extend(has_records.then(|| name(salvaged.join(&old))));
            }
        }
    }
    if let Some(more @ 1..) = copies.len().checked_sub(NAMED_MAX) {
        copies.truncate(NAMED_MAX);
        copies.push(format!("{more} more copies on broker {me}"));
    }
    copies.extend(copy_in_backups(shard).await);
    copies
}
