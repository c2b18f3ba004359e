//! Finds what a source has, for the [states](crate::states) that `plan` and `describe` print.

use super::Mirrors;
use super::group_remarks::{Remark, Remarks};
use super::offsets_state::Group;
use super::source_client::Source;
use super::source_survey::Wanted;
use super::topic_and_settings_sync::Leftovers;
use crate::source_response_parsing::Cluster;
use crate::states::{Finding, Inventory, Item, Row, State, States, merged};
use crate::topic_selection::Selection;
use crate::what_moves_together::Surroundings;
use coreline_cluster::controller::mirrors::Link;
use coreline_cluster::singleton_tasks::runner;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::mirror::DescribeMirrorRequest;
use coreline_node::cores::messages::ShardCall;
use futures_util::future::join_all;
use std::collections::BTreeSet;

/// Asks the last shard for its broker's part of the table of a mirror.
#[derive(Debug)]
pub(crate) struct StatesCall(String);

impl ShardCall for StatesCall {
    type Reply = Vec<Row>;

    fn is_long(&self) -> bool {
        true
    }
}

impl Mirrors {
    /// Returns the topics of a listing. If a name is in use here, the source is asked whether it has only a copy of that topic.
    pub(super) async fn seen_topics(
        &self,
        link: &Link,
        (source, cluster): (&Source, &Cluster),
    ) -> Result<Inventory, Error> {
        let (image, names) = (self.shard.image(), cluster.topics.keys().filter(|name| !name.starts_with("__")));
        let mut seen: Inventory = names.clone().map(|name| (Item::Topic(name.clone()), Finding::Nothing)).gather();
        let states = States::new(&image, link)?;
        let is_in_use = |name: &&String| states.of(&Item::Topic((*name).clone()), Finding::Nothing) == State::Undecided;
        let in_use: Vec<&str> = names.filter(is_in_use).map(String::as_str).collect();
        if !in_use.is_empty()
            && let Ok(Some(found)) = source.origins(&image.cluster_id, &in_use[..1]).await
        {
            let copies: BTreeSet<_> =
                found.origins.iter().filter(|origin| !origin.is_reversible).map(|origin| origin.source_id).gather();
            let ours =
                in_use.into_iter().filter(|name| image.topic(name).is_some_and(|local| copies.contains(&local.id.0)));
            seen.extend(ours.map(|name| (Item::Topic(name.to_owned()), Finding::Ours)));
        }
        Ok(seen)
    }

    /// Describes what is undecided at this moment, without changing anything. What cannot be read is left to other checks.
    pub(super) async fn find_undecided(
        &self,
        link: &Link,
        (source, cluster): (&Source, &Cluster),
    ) -> Result<Vec<String>, Error> {
        let mut left = Leftovers { seen: self.seen_topics(link, (source, cluster)).await?, ..Leftovers::default() };
        let _ = self.read_rights(("", link), source, cluster, &mut left).await;
        let mut unfit = Vec::new();
        if link.extras.groups
            && let Ok((around, groups)) = source.survey(cluster, Wanted { named: &BTreeSet::new(), others: true }).await
        {
            unfit = self.find_unfit((link, source), &around, groups.listed.keys()).await.unwrap_or_default();
            let is_forbidden = |why: &Error| why.has_code(ErrorCode::GroupAuthorizationFailed);
            let forbidden =
                around.groups.into_iter().filter(|(_, facts)| facts.failure.as_ref().is_some_and(is_forbidden));
            left.seen.extend(forbidden.map(|(id, _)| (Item::Group(id), Finding::Forbidden)));
        }
        let image = self.shard.image();
        Ok(States::new(&image, link)?.undecided(&left.seen).into_iter().chain(unfit).collect())
    }

    /// Names the groups of a link that would lack offsets here, or not work with their settings.
    async fn find_unfit(
        &self,
        (link, source): (&Link, &Source),
        around: &Surroundings,
        listed: impl Iterator<Item = &Group>,
    ) -> Result<Vec<String>, Error> {
        let (image, selection) = (self.shard.image(), Selection::of(link)?);
        let (states, mut remarks, mut groups) = (States::new(&image, link)?, Remarks::new(), Vec::new());
        let follows = |group: &&Group| {
            selection.has_group(&group.id)
                && states.of(&Item::Group(group.id.to_string()), Finding::Nothing) == State::Following
        };
        for group in listed.filter(follows) {
            let Some(facts) = around.groups.get(&*group.id) else { continue };
            if let Some(why) = states.left_out(&group.id, facts.offsets.keys().map(String::as_str)) {
                remarks.entry(Remark::Uncopied).or_default().push(why);
            }
            let reads_nothing = facts.offsets.is_empty() && facts.failure.is_none();
            if reads_nothing || facts.offsets.keys().any(|topic| selection.has_topic(topic)) {
                groups.push(group);
            }
        }
        for it in self.read_group_settings((link, source), &groups).await? {
            if let Some(flaw) = it.flaw {
                let remark = if it.group.is_share { Remark::Unfit } else { Remark::NoSettings };
                remarks.entry(remark).or_default().push(format!("{} ({flaw})", it.group.id));
            }
        }
        Ok(remarks.iter().map(|(remark, groups)| remark.about(groups)).collect())
    }

    /// Responds with the groups that this broker coordinates. One broker of the cluster adds all other items.
    pub(crate) fn serve_states(&self, StatesCall(name): &StatesCall) -> Vec<Row> {
        let image = self.shard.image();
        let states = image.mirrors.links.get(name).and_then(|link| States::new(&image, link).ok());
        let Some((running, states)) = self.find(name).zip(states) else { return Vec::new() };
        let (seen, groups) = (running.seen.borrow(), running.offsets.groups.borrow());
        let mut recorded =
            if runner(&image) == Some(self.shard.node_id()) { states.recorded(name) } else { Inventory::new() };
        recorded.retain(|item, _| !seen.contains_key(item));
        let groups = groups.iter().filter(|(item, finding)| states.of(item, **finding) != State::Moved);
        states.table(seen.iter().chain(&recorded).chain(groups))
    }

    pub(crate) async fn states_of_node(&self, name: &str) -> Vec<Row> {
        let (call, last) = (StatesCall(name.to_owned()), self.shard.last_shard());
        if last == self.shard.id {
            self.serve_states(&call)
        } else {
            self.shard.call_feature(last, call).await.unwrap_or_default()
        }
    }

    /// A broker that does not respond is named among the problems of the mirror.
    pub(super) async fn states_of_cluster(&self, name: &str, source_cluster_id: &str) -> Vec<Row> {
        let request =
            DescribeMirrorRequest { name: name.to_owned(), is_local: true, origins_in: source_cluster_id.to_owned() };
        let of_broker = async |broker: BrokerId| {
            if broker == self.shard.node_id() {
                return Some(self.states_of_node(name).await);
            }
            serde_json::from_slice(&self.ask(broker, &request, super::progress::TIMEOUT).await.ok()?.details_json.0)
                .ok()
        };
        merged(join_all(self.shard.active_brokers().into_iter().map(of_broker)).await.into_iter().flatten().flatten())
    }
}
