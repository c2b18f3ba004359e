//! The topics of the schema registry in a cluster that shares them with others. See [`local_schema_logs`].

use super::{LinkState, MirrorChange, MirroredTopic, TopicState, moved_from};
use crate::controller::image::{ClusterImage, TopicImage};
use coreline_formats::log::local_schema_logs::{self, LocalLog};
use coreline_formats::log::schema_ids::TOPIC;
use uuid::Uuid;

/// Returns the local logs of all clusters that this one has.
pub fn local_logs(image: &ClusterImage) -> impl Iterator<Item = LocalLog> {
    let names = image.visible_topics().map(|topic| &*topic.name).skip_while(|name| *name < local_schema_logs::PREFIX);
    names.take_while(|name| name.starts_with(local_schema_logs::PREFIX)).filter_map(LocalLog::parse)
}

/// Returns this cluster's own local log. While it exists, the registry writes no other topic. One that the cluster had lost, and
/// that a mirror copies back, does not count.
pub fn own_log(image: &ClusterImage) -> Option<LocalLog> {
    let newest = local_logs(image).filter(|log| log.is_of(&image.cluster_id)).max();
    newest.filter(|log| image.topic(&log.to_string()).is_some_and(|topic| image.mirrors.read_only(topic.id).is_none()))
}

/// Returns the mirror that copies `_schemas`, or that keeps the name free because its source may get that topic. Otherwise, both
/// clusters would assign the same ids.
pub(crate) fn mirror_of_schemas(image: &ClusterImage) -> Option<&String> {
    match image.topic(TOPIC) {
        Some(topic) => image.mirrors.read_only(topic.id).map(|mirrored| &mirrored.link),
        None => {
            let mut links = image.mirrors.links.iter();
            links.find(|(_, link)| link.extras.schemas && link.state != LinkState::Promoted).map(|(name, _)| name)
        }
    }
}

/// Returns the change that keeps the origin of `_schemas` beyond the deletion of its link, if that topic stays a copy.
pub(crate) fn origin_to_keep(image: &ClusterImage, link: &str, source_cluster_id: &str) -> Option<MirrorChange> {
    let id = image.topic(TOPIC)?.id;
    let copy = image.mirrors.topic(id).filter(|topic| topic.link == link && topic.stays_a_copy)?;
    Some(MirrorChange::Topic(id, Box::new(MirroredTopic { link: moved_from(source_cluster_id), ..(**copy).clone() })))
}

/// Returns true if a mirror may continue a topic that no mirror follows now, because it is a copy that this cluster never writes:
/// the local log of another cluster, or `_schemas` of that source if it was promoted beside a local log.
pub fn may_continue(image: &ClusterImage, local: &TopicImage, (source_cluster_id, source_id): (&str, Uuid)) -> bool {
    if image.mirrors.read_only(local.id).is_some() {
        return false;
    }
    if let Some(log) = LocalLog::parse(&local.name) {
        return own_log(image) != Some(log);
    }
    image.mirrors.topic(local.id).is_some_and(|mirrored| {
        let is_same_source = mirrored.link == moved_from(source_cluster_id)
            || image.mirrors.links.get(&mirrored.link).is_some_and(|link| link.source_cluster_id == source_cluster_id);
        let is_copy = mirrored.state == TopicState::Promoted && mirrored.stays_a_copy && !mirrored.is_reversed;
        is_copy && is_same_source && mirrored.source_id == source_id && own_log(image).is_some()
    })
}
