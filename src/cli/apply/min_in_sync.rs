//! Keeps `min.insync.replicas` from being lowered by a file that only lacks it, or has the default of another cluster.

use super::cluster::Cluster;
use crate::setting::settings_of_a_broker;
use coreline_client::Admin;
use coreline_config::{Source, keys};
use coreline_desired_state::plan::{Edits, Plan};
use coreline_formats::Error;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;

pub(super) const KEY: &str = keys::MIN_INSYNC_REPLICAS.name;

/// Returns what a plan does to the value: nothing, reset it, or set it.
fn edit_in(edits: Option<&Edits>) -> Option<Option<&str>> {
    edits?.get(KEY).map(|edit| edit.to.as_deref())
}

/// Returns the value of a topic after these edits of its own one and of that of the cluster.
fn value_after(now: &Setting, own: Option<Option<&str>>, of_cluster: Option<Option<&str>>) -> i32 {
    let at = |source: Source| now.synonyms.iter().find(|one| one.source == source.wire())?.value.as_deref();
    let in_order = [
        own.unwrap_or_else(|| at(Source::Topic)),
        at(Source::DynamicBroker),
        of_cluster.unwrap_or_else(|| at(Source::DynamicDefaultBroker)),
        at(Source::StaticBroker),
        at(Source::Default),
    ];
    in_order.into_iter().flatten().next().and_then(number).unwrap_or(1)
}

fn number(text: &str) -> Option<i32> {
    text.trim().parse().ok()
}

/// Returns a phrase for the cluster and for each topic whose value a plan lowers.
pub(super) fn lowered(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<String>, Error> {
    let (of_cluster, mut found) = (edit_in(Some(&plan.settings)), Vec::new());
    let mut compare = |whose: &str, before: Option<i32>, after: i32| {
        let before = before.filter(|before| *before > after);
        found.extend(before.map(|before| format!("lowers {KEY} of {whose} from {before} to {after}")));
    };
    let mut names: Vec<String> =
        plan.topic_settings.iter().filter(|(_, edits)| edits.contains_key(KEY)).map(|(name, _)| name.clone()).collect();
    if let Some(to) = of_cluster {
        names = cluster
            .client
            .metadata(None)?
            .topics
            .into_keys()
            .filter(|name| !plan.deleted_topics.contains(name))
            .collect();
        let before = settings_of_a_broker(&cluster.access).and_then(|all| {
            let value = |key: &str| number(all.get(key)?.as_deref()?);
            // Where nothing is stored, Coreline gives 2 to new topics with 3 replicas.
            let is_unset = plan.settings.get(KEY).is_some_and(|edit| edit.from.is_none());
            let follows_factor = is_unset && value(keys::DEFAULT_REPLICATION_FACTOR.name) >= Some(3);
            value(KEY).max(follows_factor.then_some(2))
        });
        if let Some(to) = to.and_then(number) {
            compare("new topics", before, to);
        }
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    Admin::new(&mut cluster.client).settings_of_topics(&names, Some(&[KEY]), |name, settings| {
        for now in settings.iter().filter(|one| one.name.as_str() == KEY) {
            let after = value_after(now, edit_in(plan.topic_settings.get(name)), of_cluster);
            compare(&format!("topic {name}"), now.value.as_deref().and_then(number), after);
        }
    })?;
    Ok(found)
}
