//! Finds the groups that would go wrong if a name got the records of another topic. A running consumer keeps its position by the
//! name, and would skip or repeat records. A running share group leaves its unfinished jobs behind, and begins at the end of a
//! topic that it does not know.

use super::groups::share::SHARE;
use super::groups::{Description, Groups};
use super::{Admin, ClusterAccess};
use coreline_connection::retry;
use coreline_formats::Error;
use coreline_security::acl_binding::Operation;
use std::time::{Duration, Instant};

/// How long rebalances are waited for, in all.
const REBALANCE_WITHIN: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(200);

/// Returns why these names must not get another history now.
pub fn objection(access: &ClusterAccess, topics: &[&str]) -> Option<String> {
    match subscribers(access, topics) {
        Ok(found) if found.is_empty() => None,
        Ok(found) => Some(format!(
            "{}. Running consumers keep their positions in the previous topic of a name, and would skip or repeat records, so \
             stop them first",
            found.join(", and ")
        )),
        Err(why) => Some(format!("running consumers would skip or repeat records, and the groups are unknown: {why}")),
    }
}

/// A classic group does not tell its subscriptions during a rebalance.
fn hides_subscriptions(group: &Description) -> bool {
    group.kind == "Classic" && group.state != "Stable" && !group.members.is_empty()
}

/// Returns a sentence for each group with members that subscribes to one of the topics, or may.
fn subscribers(access: &ClusterAccess, topics: &[&str]) -> Result<Vec<String>, Error> {
    let allowed = Admin::new(&mut access.connect()?).allowed_on_cluster()?;
    if !allowed.includes(Operation::Describe) {
        return Err("to list all of them, you need DESCRIBE on the cluster".into());
    }
    let mut groups = Groups::connect(&access.servers, &access.options)?;
    let listed = groups.list(&[], &[])?;
    let (deadline, mut found) = (Instant::now() + REBALANCE_WITHIN, Vec::new());
    let running = listed.iter().filter(|one| one.state != "Empty");
    for one in running.filter(|one| one.is_of_consumers() || [SHARE, "Streams"].contains(&one.kind.as_str())) {
        let describe = || groups.describe_as(&one.kind, &one.group);
        let group = retry(deadline, RETRY, describe, |group| group.as_ref().is_ok_and(hides_subscriptions))
            .map_err(|why| why.about(format_args!("group {}", one.group)))?;
        let reads = |topic: &&&str| {
            group
                .members
                .iter()
                .any(|member| member.subscription.contains(**topic) || member.assignment.contains_key(**topic))
        };
        if let Some(topic) = topics.iter().find(reads) {
            found.push(format!("group {} has members that subscribe to {topic}", one.group));
        } else if hides_subscriptions(&group) {
            found.push(format!("group {} is rebalancing, and may subscribe to {}", one.group, topics.join(" or ")));
        }
    }
    Ok(found)
}
