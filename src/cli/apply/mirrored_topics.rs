//! Refuses changes of what a mirror copies. It would undo them, so the cluster would never match the file.

use super::cluster::Cluster;
use coreline_client::topic_changes::Mode;
use coreline_client::{Admin, mirrors};
use coreline_desired_state::plan::Plan;
use coreline_desired_state::state::{File, Item, Problem};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_mirror::copied_topic_settings::follows_source;
use std::collections::BTreeMap;

/// Returns a problem for each mirrored topic whose partitions or copied settings a plan changes.
pub(super) fn refusals(cluster: &mut Cluster, file: &File, plan: &Plan) -> Result<Vec<Problem>, Error> {
    let mut changed: BTreeMap<&str, &str> = plan.partitions.keys().map(|name| (name.as_str(), "partitions")).gather();
    for (name, edits) in &plan.topic_settings {
        changed.extend(edits.keys().find(|key| follows_source(key)).map(|key| (name.as_str(), key.as_str())));
    }
    if changed.is_empty() || !cluster.is_coreline()? {
        return Ok(Vec::new());
    }
    let all = match mirrors::describe(&mut cluster.client, "") {
        // A team needs no permission on the cluster to manage its topics.
        Err(why) if why.has_code(ErrorCode::ClusterAuthorizationFailed) => {
            return refusals_by_topic(cluster, file, &changed);
        }
        all => all?,
    };
    let copies = all.iter().flat_map(|mirror| mirror.topics.iter().map(move |topic| (&mirror.name, topic)));
    let refusals = copies.filter(|(_, topic)| topic.is_read_only()).filter_map(|(mirror, topic)| {
        let (name, what) = (&topic.name, changed.get(topic.name.as_str())?);
        let why = format!(
            "mirror {mirror} copies {what} of {name} from its source: change it there, and leave the topic out of this file \
             or list it as 'coreline export' does"
        );
        Some(file.problem(&Item::Topic(name.clone()), why))
    });
    Ok(refusals.collect())
}

/// Asks for no partitions, as a dry run. The controller refuses that for a copy before it looks at the number.
fn refusals_by_topic(
    cluster: &mut Cluster,
    file: &File,
    changed: &BTreeMap<&str, &str>,
) -> Result<Vec<Problem>, Error> {
    let mut problems = Vec::new();
    for (name, what) in changed {
        let why = match Admin::new(&mut cluster.client).add_partitions(name, 0, Mode::ValidateOnly) {
            Err(why) if why.has_code(ErrorCode::PolicyViolation) => {
                format!("its mirror copies {what}: {why}")
            }
            Err(why) if why.has_code(ErrorCode::TopicAuthorizationFailed) => {
                format!(
                    "to check that no mirror copies {what}, you need Alter on the topic, or Describe on the cluster"
                )
            }
            Ok(()) => continue,
            Err(why) if why.has_code(ErrorCode::InvalidPartitions) => continue,
            Err(why) => return Err(why),
        };
        problems.push(file.problem(&Item::Topic((*name).to_owned()), why));
    }
    Ok(problems)
}
