//! Whether the schema ids in mirrored records mean the same here as at the source. See
//! [`local_schema_logs`](coreline_formats::log::local_schema_logs).

use super::source_response_parsing::Cluster;
use super::topic_selection::Selection;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::schemas::{local_logs, own_log};
use coreline_cluster::controller::mirrors::{Link, LinkState};
use coreline_formats::cold::Gather;
use coreline_formats::log::local_schema_logs::LocalLog;
use coreline_formats::log::schema_ids::{TOPIC, is_registry_topic};
use coreline_formats::protocol::mirror::ProblemKind;
use std::collections::BTreeSet;

/// Describes that both clusters have a `_schemas` of their own.
pub(crate) fn two_registries(name: &str) -> String {
    ProblemKind::IdsDiffer.describe(&format!(
        "this cluster has another {TOPIC}, or one that a deleted mirror has copied; only if no records need \
         its schemas, delete it here, and otherwise do without those of the source: `coreline mirror alter {name} --no-schemas`"
    ))
}

/// Describes that the source's copy of this cluster's local log is longer than the log, as after a restore.
pub(crate) fn lost_changes(log: &str, here: i64, there: i64) -> String {
    ProblemKind::IdsDiffer.describe(&format!(
        "{log} ends at offset {here} here, and its copy at the source at {there}; run `coreline topic delete {log}`, so \
         that the mirror copies it, and repeat the changes of schemas that were made here since this cluster was restored or rebuilt"
    ))
}

/// Tells that an exclusion does not apply to the registry.
pub(crate) fn note_on_exclusion(selection: &Selection) -> Option<String> {
    selection
        .overrules_exclusion()
        .then(|| format!("{TOPIC} is copied although --exclude-topics matches it. Use --no-schemas to leave it out."))
}

/// Returns why the registry here cannot use the local logs of a source.
pub(crate) fn unusable_logs(image: &ClusterImage, selection: &Selection, source: &Cluster) -> Option<String> {
    let mut logs: BTreeSet<LocalLog> = selection.topics(source).filter_map(|(name, _)| LocalLog::parse(name)).gather();
    logs.first()?;
    logs.extend(local_logs(image));
    let (one, other) =
        logs.iter().find_map(|log| Some((log, logs.iter().find(|other| *other > log && other.range == log.range)?)))?;
    Some(ProblemKind::IdsDiffer.describe(&format!(
        "{one} and {other} have the same range of ids; delete one of them in all clusters, and register its schemas again"
    )))
}

/// Returns true if the registry needs its local log after a promotion, because the source may go on changing schemas that are
/// mirrored here, or because local logs decide about them. `is_move` is false for the promotion of the whole link.
pub(crate) fn stay_shared(image: &ClusterImage, (name, link): (&str, &Link), is_move: bool) -> bool {
    let links = || image.mirrors.links.iter().filter(|(_, other)| other.source_cluster_id == link.source_cluster_id);
    let mut topics = links()
        .flat_map(|(name, _)| image.mirrors.topics_of(name))
        .filter(|(id, _)| image.mirrors.read_only(*id).is_some());
    let has_other = links().any(|(other, link)| other != name && link.state != LinkState::Promoted);
    (is_move || link.is_partial() || has_other || local_logs(image).next().is_some())
        && topics.any(|(id, _)| image.topic_by_id(id).is_some_and(|topic| is_registry_topic(&topic.name)))
}

/// Returns true if a mirrored topic outlasts its mirror. Beside a local log, applications here use the ids of the registry, and only
/// the subjects that are named after their topics were copied.
pub(crate) fn outlasts_mirror(image: &ClusterImage, topic: &str) -> bool {
    is_registry_topic(topic) && own_log(image).is_some()
}

/// Describes what the registry keeps when a mirror is deleted with its topics.
pub(crate) fn left_after_deletion(image: &ClusterImage) -> Option<String> {
    let own = own_log(image)?;
    let names = local_logs(image).map(|log| log.to_string()).chain([TOPIC.to_owned()]);
    let left = names.filter(|name| image.topic(name).is_some_and(|topic| image.mirrors.read_only(topic.id).is_none()));
    Some(format!(
        "The schemas remain, because records here may need them. Those that were registered, deleted or moved here are in {own}, and \
         override those of a later mirror. After a rehearsal, run `coreline topic delete {}`.",
        left.collect::<Vec<_>>().join(" ")
    ))
}
