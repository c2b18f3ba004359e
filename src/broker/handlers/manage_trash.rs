//! ManageTrash, an API of Coreline: lists the topics in the trash, brings them back, or deletes them permanently.

use super::support::metadata_access::MetadataAccess;
use crate::features::trash::lacks_room;
use coreline_cluster::controller::commands::{PurgeReason, TrashEntry, UndeleteChanges};
use coreline_cluster::controller::trash::Trashed;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome, TopicImage};
use coreline_cluster::settings::dynamic_values;
use coreline_config::{ConfigError, resolve_topic, validate_effective, validate_topic};
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::protocol::manage_trash::{
    CHECK_ROOM, LIST, ManageTrashRequest, ManageTrashResponse, PURGE, REPLACE, TrashedTopic, UNDELETE,
};
use coreline_formats::protocol::topic_name::beginning;
use coreline_node::Shard;
use coreline_node::cores::pauses::Pauses;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use std::collections::BTreeSet;

/// How long the active controller may take.
const TIMEOUT_MS: i32 = 25_000;

type Found<'a> = (&'a TopicImage, &'a Trashed);

pub(super) async fn handle(
    shard: &Shard,
    node: &MetadataAccess<'_>,
    request: ManageTrashRequest,
) -> ManageTrashResponse {
    let done = match request.action {
        LIST => list(node).await,
        UNDELETE | PURGE | REPLACE => change(node, &request).await,
        CHECK_ROOM => check_room(shard, node, &request.names).await.map(|()| Vec::new()),
        other => invalid(format!("Expected an action from {LIST} to {CHECK_ROOM}, got {other}.")),
    };
    match done {
        Ok(mut topics) => {
            topics.order_by(|a, b| (&a.name, a.deleted_ms).cmp(&(&b.name, b.deleted_ms)));
            ManageTrashResponse { topics, ..ManageTrashResponse::default() }
        }
        Err(CommandError { code, message }) => {
            ManageTrashResponse { error_code: code.code(), error_message: Some(message), topics: Vec::new() }
        }
    }
}

fn invalid<T>(message: String) -> Result<T, CommandError> {
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

async fn list(node: &MetadataAccess<'_>) -> Result<Vec<TrashedTopic>, CommandError> {
    let image = node.newest_image(TIMEOUT_MS).await?;
    let seen =
        image.trash().filter(|(_, trashed)| node.rights.sees(Operation::Describe, Resource::Topic(&trashed.name)));
    Ok(Pauses::new(node.runtime).collect(seen.map(|found| row(&image, found))).await)
}

/// Leaves out the topics that the client may not delete: their deletion fails anyway.
async fn check_room(shard: &Shard, node: &MetadataAccess<'_>, names: &[String]) -> Result<(), CommandError> {
    let (image, pauses, mut seen) = (shard.image(), Pauses::new(node.runtime), BTreeSet::new());
    let may_delete = |resource| node.rights.sees(Operation::Delete, resource);
    for name in names {
        if let Some(topic) = image.topic(name).filter(|topic| seen.insert(topic.id))
            && (may_delete(Resource::Cluster) || may_delete(Resource::Topic(name)))
            && let Some(why) = lacks_room(shard, topic).await
        {
            return Err(CommandError::new(ErrorCode::PolicyViolation, why));
        }
        pauses.step().await;
    }
    Ok(())
}

async fn change(node: &MetadataAccess<'_>, request: &ManageTrashRequest) -> Result<Vec<TrashedTopic>, CommandError> {
    let (pauses, mut names) = (Pauses::new(node.runtime), BTreeSet::new());
    for name in &request.names {
        check_rights(node, request, name)?;
        names.insert(name.as_str());
        pauses.step().await;
    }
    if names.is_empty() {
        return invalid("Expected the name of a topic, got none.".to_owned());
    }
    if names.len() > 1 && !(request.new_name.is_empty() && request.id.is_nil()) {
        return invalid(format!("A new name or an id is for 1 topic, got {} names.", names.len()));
    }
    // The controller refuses this, too, but the settings are checked here for each topic before.
    let mut keys = BTreeSet::new();
    for (key, _) in &request.settings {
        if !keys.insert(key) {
            return invalid(format!("Error due to duplicate config keys: {}", beginning(key)));
        }
        pauses.step().await;
    }
    let (image, mut found) = (node.newest_image(TIMEOUT_MS).await?, Vec::new());
    for name in names {
        found.extend(find(&image, request, name)?);
        pauses.step().await;
    }
    let mut rows = pauses.collect(found.iter().map(|found| row(&image, *found))).await;
    let command = if request.action != PURGE {
        for (row, found) in rows.iter_mut().zip(&found) {
            row.retention_ms = check_retention(node, &image, request, *found)?;
            pauses.step().await;
        }
        let topics = found.iter().map(|found| (TrashEntry::of(*found), next_name(request, &found.1.name).to_owned()));
        let (accept_loss, validate_only) = (request.accept_loss, request.validate_only);
        Command::UndeleteTopics {
            topics: topics.collect(),
            changes: UndeleteChanges { settings: request.settings.clone(), replaces: request.action == REPLACE },
            accept_loss,
            validate_only,
        }
    } else if request.validate_only {
        return Ok(rows);
    } else {
        Command::PurgeTopics { topics: found.into_iter().map(TrashEntry::of).collect(), reason: PurgeReason::Requested }
    };
    match node.controller.submit_within(node.runtime, command, TIMEOUT_MS).await? {
        Outcome::Decisions(decided) => decided.map(|_| rows),
        other => unreachable!("expected decisions, got {other:?}"),
    }
}

/// Returns the retention time with which a topic comes back. Refuses one that has passed in the trash: all records would go at once.
fn check_retention(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    request: &ManageTrashRequest,
    (topic, trashed): Found<'_>,
) -> Result<i64, CommandError> {
    let (mut own, dynamic) = (topic.configs.clone(), dynamic_values(image, node.node_id()));
    if !request.settings.is_empty() {
        let changed = request.settings.iter().cloned().gather();
        let refuse = |error: ConfigError| CommandError::new(ErrorCode::InvalidConfig, error.to_string());
        validate_topic(&changed).map_err(refuse)?;
        own.extend(changed);
        validate_effective(node.config, dynamic, &own).map_err(refuse)?;
    }
    let (log, _) = resolve_topic(node.config, dynamic, &own);
    let retention_ms = if log.deletes { log.retention_ms } else { -1 };
    if (0..=node.runtime.wall_ms().saturating_sub(trashed.at_ms).max(0)).contains(&retention_ms) && !request.accept_loss
    {
        let message = format!(
            "The topic '{}' has been in the trash for longer than its retention.ms={retention_ms}, so its records would be \
             deleted at once. To keep them, add --set retention.ms=-1; otherwise add --accept-loss.",
            trashed.name
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(retention_ms)
}

fn next_name<'a>(request: &'a ManageTrashRequest, name: &'a str) -> &'a str {
    if request.new_name.is_empty() { name } else { &request.new_name }
}

/// As for CreateTopics and DeleteTopics, a permission on the cluster counts for all topics.
fn check_rights(node: &MetadataAccess<'_>, request: &ManageTrashRequest, name: &str) -> Result<(), CommandError> {
    let (next, returns) = (next_name(request, name), request.action != PURGE);
    let needed = [
        (Operation::Delete, name, true),
        (Operation::Create, next, returns),
        (Operation::AlterConfigs, next, returns && !request.settings.is_empty()),
        // ACLs go by name, so other clients may read the records from then on.
        (Operation::Read, name, returns && next != name),
        (Operation::Delete, next, request.action == REPLACE && next != name),
    ];
    let is_missing = |(operation, name, is_needed): &(Operation, &str, bool)| {
        let counts_for_all = matches!(operation, Operation::Create | Operation::Delete);
        *is_needed
            && !(counts_for_all && node.rights.sees(*operation, Resource::Cluster))
            && !node.rights.may(*operation, Resource::Topic(name))
    };
    let missing = needed.into_iter().filter(is_missing);
    let missing: Vec<String> = missing
        .map(|(operation, name, _)| format!("{} permission on topic {}", operation.name(), beginning(name)))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(CommandError::new(ErrorCode::TopicAuthorizationFailed, format!("The client needs {}.", missing.join(", and "))))
}

/// Returns the topics in the trash that a name stands for. Which of several should come back is not guessed: the newest is often
/// an empty one that was created automatically.
fn find<'a>(
    image: &'a ClusterImage,
    request: &ManageTrashRequest,
    name: &'a str,
) -> Result<Vec<Found<'a>>, CommandError> {
    let trashed = image.formerly_named(name).filter_map(|(topic, _)| Some((topic, topic.trashed.as_ref()?)));
    let is_meant =
        |(topic, trashed): &Found<'_>| *trashed.name == *name && (request.id.is_nil() || topic.id.0 == request.id);
    let found: Vec<Found<'a>> = trashed.filter(is_meant).collect();
    if found.is_empty() {
        let id =
            if request.id.is_nil() { String::new() } else { format!(" with id {}", encode_id(TopicId(request.id))) };
        let message = format!("The trash has no topic '{}'{id}. `coreline topic trash` lists it.", beginning(name));
        return Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    if found.len() > 1 && request.action != PURGE {
        return invalid(format!(
            "The trash has {} topics '{name}'. Choose one with --id; `coreline topic trash` lists them.",
            found.len()
        ));
    }
    // Otherwise a repeated command would put the topic that it has recovered back into the trash.
    let mut holder = image.topic(next_name(request, name)).into_iter().flat_map(|holder| &holder.former_names);
    let is_recovered = holder.any(|(former, at_ms)| **former == *name && *at_ms <= found[0].1.at_ms);
    if request.action == REPLACE && request.id.is_nil() && is_recovered {
        return invalid(format!(
            "Topic '{name}' has already been undeleted, and the trash has the one that was deleted after it. To exchange them, \
             add --id={}.",
            encode_id(found[0].0.id)
        ));
    }
    Ok(found)
}

fn row(image: &ClusterImage, (topic, trashed): Found<'_>) -> TrashedTopic {
    let count = |count: usize| i32::try_from(count).expect("indexes are 31 bits");
    TrashedTopic {
        name: trashed.name.to_string(),
        id: topic.id.0,
        deleted_ms: trashed.at_ms,
        expires_ms: trashed.until_ms,
        partitions: count(topic.partitions.len()),
        offline_partitions: count(topic.partitions.iter().filter(|each| image.leader_of(each).is_none()).count()),
        has_lost_records: trashed.has_lost_records,
        was_mirrored: trashed.was_mirrored,
        retention_ms: -1,
    }
}
