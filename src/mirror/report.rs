//! Builds the response to DescribeMirror from the metadata and the progress that brokers report.

use super::reversal;
use super::states::Row;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::{Link, LinkDetails, LinkState, TopicState};
use coreline_formats::cold::{Gather, Order};
use coreline_formats::protocol::mirror::{
    Appended, MirrorRow, MirrorStatus, PartitionRow, PartitionStatus, Progress, TopicRow, TopicStatus,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most problems of one mirror in a response.
const PROBLEMS_MAX: usize = 20;

/// Describes a link. It has nothing of the security settings.
pub fn describe(image: &ClusterImage, name: &str, link: &Link, progress: Progress) -> MirrorRow {
    let Progress { partitions, written_at_source, mut problems } = progress;
    let mut reported: BTreeMap<_, _> = partitions.into_iter().map(|(id, row)| ((id, row.index), row)).gather();
    let written: BTreeMap<_, _> = written_at_source.into_iter().gather();
    let topics = image.mirrors.topics_of(name).filter_map(|(id, mirrored)| {
        let local = image.topic_by_id(id)?;
        let written_at_source = written.get(&id.0).copied().unwrap_or(0);
        let (state, note) = match &mirrored.state {
            TopicState::Mirroring if !mirrored.has_caught_up => (TopicStatus::Copying, None),
            TopicState::Mirroring => (TopicStatus::Mirroring, None),
            TopicState::Rewinding => (TopicStatus::Rewinding, None),
            TopicState::Promoted if mirrored.is_reversed => (TopicStatus::Reversed, None),
            TopicState::Stopped(why) => (TopicStatus::Stopped, Some(why.clone())),
            TopicState::Promoting => {
                (TopicStatus::Promoting, Some("if this lasts, run `coreline mirror promote` again".to_owned()))
            }
            TopicState::Promoted => {
                let note =
                    || format!("the source has {written_at_source} offsets that were not mirrored: stop its producers");
                (TopicStatus::Promoted, (written_at_source > 0).then(note))
            }
        };
        let is_promoted = mirrored.state == TopicState::Promoted;
        let count = if is_promoted { mirrored.ends.len() } else { local.partitions.len() };
        let partitions = (0i32..).take(count).map(|index| {
            if is_promoted {
                let (state, end) = (PartitionStatus::Promoted, mirrored.ends[index as usize]);
                return PartitionRow { index, state, end, last_stable: end, source_end: -1, lag_ms: 0 };
            }
            reported.remove(&(id.0, index)).unwrap_or(PartitionRow {
                index,
                state: PartitionStatus::Offline,
                end: -1,
                last_stable: -1,
                source_end: -1,
                lag_ms: 0,
            })
        });
        let name = local.name.to_string();
        let note = note.or_else(|| mirrored.warning.clone());
        let set_aside = reversal::set_aside(&name, mirrored);
        Some(TopicRow { name, state, note, written_at_source, set_aside, partitions: partitions.collect() })
    });
    let mut topics: Vec<TopicRow> = topics.collect();
    topics.order_by(|a, b| a.name.cmp(&b.name));
    problems.sort();
    problems.dedup();
    problems.truncate(PROBLEMS_MAX);
    let state = match link.state {
        LinkState::Active => MirrorStatus::Active,
        LinkState::Paused => MirrorStatus::Paused,
        LinkState::Promoted => MirrorStatus::Promoted,
    };
    MirrorRow {
        name: name.to_owned(),
        source: link.access.bootstrap.clone(),
        source_cluster_id: link.source_cluster_id.clone(),
        pattern: link.topics.clone(),
        state,
        throttle: i64::try_from(link.throttle).unwrap_or(i64::MAX),
        topics,
        problems,
    }
}

/// The details of a link, with the table of its source. Older clients ignore that.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Details {
    /// Its filters, and the applications that have moved.
    #[serde(flatten)]
    pub link: LinkDetails,
    /// Empty unless the request names the link.
    #[serde(default)]
    pub states: Vec<Row>,
}

/// Returns the details of some links as JSON, by name.
pub(crate) fn details(image: &ClusterImage, rows: &[MirrorRow], states: &[Row]) -> Appended {
    let of = |link: &Link| LinkDetails {
        filters: link.filters.clone(),
        tiered: link.tiers,
        moved: image.mirrors.applications_from(&link.source_cluster_id).map(|(_, moved)| moved.clone()).collect(),
    };
    let of = |link: &Link| Details { link: of(link), states: states.to_vec() };
    let all: BTreeMap<_, _> =
        rows.iter().filter_map(|row| Some((&row.name, of(image.mirrors.links.get(&row.name)?)))).gather();
    Appended(if all.is_empty() {
        Default::default()
    } else {
        serde_json::to_vec(&all).expect("the keys are strings").into()
    })
}
