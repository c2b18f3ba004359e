//! Whether the schema ids in mirrored records mean the same here as at the source. See
//! [`local_schema_logs`](coreline_formats::log::local_schema_logs).

use super::source_response_parsing::Cluster;
use super::topic_selection::Selection;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::features::FORMAT_VERSION;
use coreline_cluster::controller::mirrors::schemas::{local_logs, own_log};
use coreline_cluster::controller::mirrors::{Link, LinkState};
use coreline_formats::log::local_schema_logs::LocalLog;
use coreline_formats::log::schema_ids::{TOPIC, is_registry_topic};
use std::collections::BTreeSet;

/// How the problems of a mirror begin that concern the meaning of ids.
pub const IDS_DIFFER: &str = "schema ids do not mean the same here as at the source";

/// Describes that both clusters have a `_schemas` of their own.
#[must_use]
pub fn two_registries(name: &str, link: &Link) -> String {
    // The flag replaces the exclusion, so the remedy must repeat it.
    let excluded = match link.filters.exclude_topics.as_str() {
        "" => TOPIC.to_owned(),
        others => format!("'{}|{TOPIC}'", others.replace('\'', r"'\''")),
    };
    format!(
        "{IDS_DIFFER}: this cluster has another {TOPIC}, or one that a deleted mirror has copied; only if no records need \
         its schemas, delete it here, and otherwise do without those of the source: `coreline mirror alter {name} --exclude-topics {excluded}`"
    )
}

/// Returns why the registry here cannot use the local logs of a source.
#[must_use]
pub fn unusable_logs(image: &ClusterImage, selection: &Selection, source: &Cluster) -> Option<String> {
    let mut logs: BTreeSet<LocalLog> = selection.topics(source).filter_map(|(name, _)| LocalLog::parse(name)).collect();
    let first = logs.first()?;
    if !image.features.has_recorded_decisions() {
        return Some(format!(
            "{IDS_DIFFER}: to read {first}, upgrade all nodes and run `coreline feature upgrade {FORMAT_VERSION}=1`"
        ));
    }
    logs.extend(local_logs(image));
    let (one, other) =
        logs.iter().find_map(|log| Some((log, logs.iter().find(|other| *other > log && other.range == log.range)?)))?;
    Some(format!(
        "{IDS_DIFFER}: {one} and {other} have the same range of ids; delete one of them in all clusters, and register its schemas again"
    ))
}

/// Returns true if the registry needs its local log after a promotion, because the source may go on changing schemas that are
/// mirrored here, or because local logs decide about them. `is_move` is false for the promotion of the whole link.
#[must_use]
pub fn stay_shared(image: &ClusterImage, (name, link): (&str, &Link), is_move: bool) -> bool {
    let links = || image.mirrors.links.iter().filter(|(_, other)| other.source_cluster_id == link.source_cluster_id);
    let mut topics = links()
        .flat_map(|(name, _)| image.mirrors.topics_of(name))
        .filter(|(id, _)| image.mirrors.read_only(*id).is_some());
    let has_other = links().any(|(other, link)| other != name && link.state != LinkState::Promoted);
    image.features.has_recorded_decisions()
        && (is_move || link.is_partial() || has_other || local_logs(image).next().is_some())
        && topics.any(|(id, _)| image.topic_by_id(id).is_some_and(|topic| is_registry_topic(&topic.name)))
}

/// Describes what the registry keeps when a mirror is deleted with its topics.
#[must_use]
pub fn left_after_deletion(image: &ClusterImage) -> Option<String> {
    own_log(image).map(|log| {
        format!(
            "The schemas that were registered, deleted or moved here remain in {log}, and override those of a later mirror. \
             After a rehearsal, run `coreline topic delete {log}`."
        )
    })
}
