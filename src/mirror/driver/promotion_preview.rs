//! Asks the source who still uses the topics of a promotion, without changing anything. What the source cannot tell is named,
//! and fails nothing.

use super::Mirrors;
use super::commands::SUBMIT_TIMEOUT_MS;
use super::create_change_delete::invalid;
use super::group_remarks::{Note, NoteKind};
use super::offsets_state::Group;
use super::promotion::{check_decided, check_groups, read_move};
use super::source_client::{Listing, Source};
use super::source_error::check;
use super::source_survey::Wanted;
use crate::first_few;
use crate::options::LastCopy;
use crate::source_activity::{Member, Preview, Producer, Reader, Writers};
use crate::source_response_parsing::Cluster;
use crate::topic_selection::{Selection, Surveyor};
use crate::what_moves_together::{Move, Surroundings};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::find_link;
use coreline_cluster::controller::mirrors::{Link, LinkState};
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::consumer_protocol::assigned_partitions;
use coreline_formats::protocol::mirror::{AlterMirrorRequest, flag};
use coreline_security::quota::EntityPart;
use futures_util::stream::{self, StreamExt};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{self as m, GroupId, TopicName};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the end offsets are watched.
const WATCH: Duration = Duration::from_secs(1);
/// How many groups are described at the same time.
const GROUPS_AT_ONCE: usize = 32;
/// The most producers of one topic in a preview.
const PRODUCERS_MAX: usize = 20;
/// How long a preview is repeated while a coordinator of either cluster loads or moves, and the pause between the attempts.
const COORDINATORS_WITHIN: Duration = Duration::from_secs(15);
const RETRY: Duration = Duration::from_millis(500);

/// One attempt at a preview.
#[derive(Default)]
struct Attempt {
    preview: Preview,
    /// True if a transient error has kept something from being checked.
    has_transient_gap: bool,
    /// True if a transient error has ended the attempt.
    has_transient_refusal: bool,
}

impl Attempt {
    fn note_unchecked(&mut self, what: &str, why: &Error) {
        self.has_transient_gap |= why.is_transient();
        self.preview.not_checked.insert(format!("{what}; {why}"));
    }

    /// Returns the response for an error that ends the attempt.
    fn refuse(&mut self, why: Error) -> CommandError {
        self.has_transient_refusal = why.is_transient();
        invalid(why)
    }
}

impl Mirrors {
    pub(crate) async fn preview(self: &Rc<Self>, request: &AlterMirrorRequest) -> Result<Preview, CommandError> {
        let until = self.shard.runtime.now().plus(COORDINATORS_WITHIN);
        loop {
            let mut attempt = Attempt::default();
            let result = Box::pin(self.try_preview(request, &mut attempt)).await;
            let may_pass = if result.is_ok() { attempt.has_transient_gap } else { attempt.has_transient_refusal };
            if !may_pass || self.shard.runtime.now() >= until || self.shard.shutdown.is_requested() {
                return result.map(|()| attempt.preview);
            }
            self.shard.runtime.sleep(RETRY).await;
        }
    }

    async fn try_preview(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
        attempt: &mut Attempt,
    ) -> Result<(), CommandError> {
        self.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
        let (name, image) = (request.name.as_str(), self.shard.image());
        let (link, mut moving) = (find_link(&image, name)?, read_move(&image, request)?);
        let is_forced = request.flags & flag::FORCE != 0;
        let is_strict = request.flags & (flag::IGNORE_WARNINGS | flag::FORCE) == 0;
        let waiting = moving.as_ref().map(|moving| moving.waiting.clone()).unwrap_or_default();
        let (mut seen, mut share_groups) = (None, BTreeSet::new());
        if !is_forced && link.state == LinkState::Active {
            match Box::pin(self.look_at_groups((name, link), &waiting, attempt)).await {
                Ok((found, ids)) => (seen, share_groups) = (Some(found), ids),
                Err(why) if !waiting.is_empty() => {
                    let why = why.reworded(|why| format!("{why}. If the source is gone, use --force."));
                    return Err(attempt.refuse(why));
                }
                Err(why) => attempt.note_unchecked("who uses the topics at the source", &why),
            }
        }
        if let Some(moving) = &mut moving {
            let mut around = match &seen {
                Some((source, _, around)) => {
                    self.find_own_topics(name, source, moving).await.map_err(|why| attempt.refuse(why))?;
                    around.clone()
                }
                None => self.survey_without_source(name, moving, is_forced).await.map_err(|why| attempt.refuse(why))?,
            };
            moving.check(&image, name, &around, is_strict).map_err(invalid)?;
            moving.check_names(&image, link).map_err(invalid)?;
            moving.add_internal_topics(&image, name, &around);
            if let Some((source, cluster, _)) = &seen {
                let names: Vec<Arc<str>> = moving.named.topics.iter().map(|topic| topic.as_str().into()).collect();
                // The look at the writers names a failure.
                let ends = source.ends(cluster, &names).await.unwrap_or_default();
                around.ends = ends.into_iter().map(|(topic, ends)| (topic.to_string(), ends)).gather();
            }
            if !is_forced {
                let notes = Box::pin(self.try_last_copy(name, &waiting, &around, attempt)).await;
                if is_strict {
                    check_groups(&notes)?;
                }
            }
            let (application, advice) = moving.decide(&image, (name, link), &around);
            attempt.preview.application = Some(application);
            attempt.preview.advice.extend(advice);
        } else if link.extras.groups {
            Box::pin(self.try_last_copy(name, &share_groups, &Surroundings::default(), attempt)).await;
        }
        let Some((source, cluster, around)) = seen else { return Ok(()) };
        if moving.is_none() {
            let survey = Surveyor::default().survey(&image, name, &Selection::of(link).map_err(invalid)?, &cluster);
            let refused = Box::pin(self.uncreatable(link, &source, &survey.changed)).await;
            let refused = refused.map_err(|why| attempt.refuse(why))?;
            if !refused.is_empty() {
                return Err(invalid(format!("Not everything is mirrored: {}.", first_few(&refused, "; "))));
            }
        }
        if is_strict && moving.is_none() {
            let undecided = Box::pin(self.find_undecided(link, (&source, &cluster))).await;
            check_decided(undecided.map_err(|why| attempt.refuse(why))?.first())?;
            Move::check_whole(&image, (name, link)).map_err(invalid)?;
            self.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
            let checked = Box::pin(self.check_dead_letters((name, link), (&source, &cluster))).await;
            checked.map_err(|why| attempt.refuse(why))?;
        }
        let read_only = image.mirrors.topics_of(name).filter(|(id, _)| image.mirrors.read_only(*id).is_some());
        let all = || read_only.filter_map(|(id, _)| Some(image.topic_by_id(id)?.name.to_string())).gather();
        let mut topics: BTreeSet<String> = moving.as_ref().map_or_else(all, |moving| moving.named.topics.clone());
        attempt.preview.readers.retain(|reader| waiting.contains(&reader.group) || !reader.topics.is_disjoint(&topics));
        self.advise_on_client_ids(moving.as_ref(), &mut attempt.preview);
        topics.extend(around.read_by(&waiting));
        Box::pin(self.look_at_writers((&source, &cluster), &topics, attempt)).await;
        Ok(())
    }

    /// Returns the notes that the last copy of the offsets of some groups would have, and adds its advice to a preview.
    async fn try_last_copy(
        self: &Rc<Self>,
        name: &str,
        groups: &BTreeSet<String>,
        around: &Surroundings,
        attempt: &mut Attempt,
    ) -> Vec<Note> {
        let last =
            LastCopy { groups: groups.clone(), required: groups.clone(), is_dry_run: true, ..LastCopy::default() };
        let notes = self.copy_for_move(name, last, around).await.unwrap_or_else(|why| {
            attempt.note_unchecked("whether the groups were used here", &why);
            Vec::new()
        });
        let unstarted = notes.iter().filter(|note| note.kind == NoteKind::NoStart);
        attempt.preview.advice.extend(unstarted.map(|note| note.text.clone()));
        notes
    }

    /// Adds all groups of the source to a preview. Returns the ids of its share groups, too.
    async fn look_at_groups(
        &self,
        (name, link): (&str, &Link),
        named: &BTreeSet<String>,
        attempt: &mut Attempt,
    ) -> Result<((Source, Cluster, Surroundings), BTreeSet<String>), Error> {
        let source = Source::new(&self.shard, name, link)?;
        let cluster = source.metadata(Listing::All).await?;
        let (mut around, groups) = source.survey(&cluster, Wanted { named, others: true }).await?;
        if let Some(why) = &groups.failure {
            attempt.note_unchecked("some groups", why);
        }
        let described = stream::iter(&groups.listed).map(async |(group, (broker, is_active))| {
            let mut reader = Reader { group: group.id.to_string(), is_active: *is_active, ..Reader::default() };
            let failure = if *is_active { source.add_members(group, *broker, &mut reader).await.err() } else { None };
            (reader, failure)
        });
        let described: Vec<_> = described.buffered(GROUPS_AT_ONCE).collect().await;
        let mut failures: BTreeMap<String, (Error, Vec<String>)> = BTreeMap::new();
        for (mut reader, failure) in described {
            let facts = around.groups.entry(reader.group.clone()).or_default();
            for topic in &reader.topics {
                facts.offsets.entry(topic.clone()).or_default();
            }
            reader.topics = facts.offsets.keys().cloned().gather();
            if let Some(why) = facts.failure.clone().or(failure) {
                let (_, ids) = failures.entry(why.to_string()).or_insert((why, Vec::new()));
                ids.push(reader.group.clone());
            }
            attempt.preview.readers.push(reader);
        }
        for (why, ids) in failures.values() {
            attempt.note_unchecked(&format!("the groups {}", first_few(ids, ", ")), why);
        }
        let share_groups = groups.listed.keys().filter(|group| group.is_share).map(|group| group.id.to_string());
        Ok(((source, cluster, around), share_groups.gather()))
    }

    /// Client ids are known only while the members run, so the promotion itself cannot find them.
    fn advise_on_client_ids(&self, moving: Option<&Move>, preview: &mut Preview) {
        let Some(Move { named, .. }) = moving else { return };
        let image = self.shard.image();
        let own = preview.readers.iter().filter(|reader| named.groups.contains(&reader.group));
        let ids: BTreeSet<&String> = own.flat_map(|reader| &reader.members).map(|member| &member.client_id).gather();
        let limited = image.security.quotas.iter().filter_map(|(entity, _)| match &entity.client_id {
            Some(EntityPart::Named(id)) if ids.contains(id) && !named.client_ids.contains(id) => Some(id.clone()),
            _ => None,
        });
        let limited = Vec::from_iter(limited.gather::<BTreeSet<_>>());
        if !limited.is_empty() {
            let ids = first_few(&limited, ", ");
            preview
                .advice
                .push(format!("These client ids of its members have quotas; move them with --client-id: {ids}"));
        }
    }

    async fn look_at_writers(
        &self,
        (source, cluster): (&Source, &Cluster),
        topics: &BTreeSet<String>,
        attempt: &mut Attempt,
    ) {
        let names: Vec<Arc<str>> = topics.iter().map(|topic| topic.as_str().into()).collect();
        if names.is_empty() {
            return;
        }
        let growth = async {
            let before = source.ends(cluster, &names).await?;
            self.shard.runtime.sleep(WATCH).await;
            Ok::<_, Error>((before, source.ends(cluster, &names).await?))
        };
        let (before, after) = growth.await.unwrap_or_else(|why| {
            attempt.note_unchecked("whether the topics grow", &why);
            Default::default()
        });
        let mut producers = BTreeMap::new();
        for broker in cluster.brokers.keys() {
            if let Err(why) = source.add_producers(cluster, *broker, topics, &mut producers).await {
                attempt.note_unchecked("the producers", &why);
            }
        }
        for name in &names {
            let ends = after.get(name).into_iter().flatten().zip(before.get(name).into_iter().flatten());
            let new_offsets = ends.fold(0i64, |sum, (now, then)| sum.saturating_add(now.saturating_sub(*then).max(0)));
            let mut producers = Vec::from_iter(producers.remove(&**name).unwrap_or_default().into_values());
            producers.order_by_key(|producer| Reverse((producer.has_open_transaction, producer.last_timestamp_ms)));
            producers.truncate(PRODUCERS_MAX);
            if new_offsets > 0 || !producers.is_empty() {
                attempt.preview.writers.push(Writers { topic: name.to_string(), new_offsets, producers });
            }
        }
        for broker in cluster.brokers.keys() {
            if let Err(why) = source.add_transactional_ids(*broker, &mut attempt.preview.writers).await {
                attempt.note_unchecked("the transactional ids", &why);
            }
        }
    }
}

impl Source {
    /// Adds the members of a group, and the topics that are assigned to them. Each type of group has an API of its own.
    async fn add_members(&self, group: &Group, broker: i32, reader: &mut Reader) -> Result<(), Error> {
        let ids = || vec![GroupId(text(&group.id))];
        let mut add = |client_id: &str, host: &str, topics: &mut dyn Iterator<Item = String>| {
            reader
                .members
                .insert(Member { client_id: client_id.to_owned(), host: host.trim_start_matches('/').to_owned() });
            reader.topics.extend(topics);
        };
        if group.is_share {
            for found in self.call(broker, &m::ShareGroupDescribeRequest::default().with_group_ids(ids())).await?.groups
            {
                check("ShareGroupDescribe", found.error_code)?;
                for member in &found.members {
                    add(
                        &member.client_id,
                        &member.client_host,
                        &mut member.subscribed_topic_names.iter().map(|t| t.to_string()),
                    );
                }
            }
            return Ok(());
        }
        let classic = self.call(broker, &m::DescribeGroupsRequest::default().with_groups(ids())).await?.groups;
        if let Some(found) = classic.first().filter(|found| !found.members.is_empty()) {
            for member in &found.members {
                let assigned =
                    assigned_partitions(&member.member_assignment).filter(|_| &*found.protocol_type == "consumer");
                add(
                    &member.client_id,
                    &member.client_host,
                    &mut assigned.iter().flatten().map(|(topic, _)| topic.to_string()),
                );
            }
            return Ok(());
        }
        for found in self.call(broker, &m::ConsumerGroupDescribeRequest::default().with_group_ids(ids())).await?.groups
        {
            if found.error_code == ErrorCode::GroupIdNotFound.code() {
                let request = m::StreamsGroupDescribeRequest::default().with_group_ids(ids());
                for found in self.call(broker, &request).await?.groups {
                    check("to describe their members", found.error_code)?;
                    let parts = found.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
                    let inputs = parts.flat_map(|part| &part.source_topics).map(|topic| topic.to_string());
                    found
                        .members
                        .iter()
                        .for_each(|member| add(&member.client_id, &member.client_host, &mut inputs.clone()));
                }
                continue;
            }
            check("to describe their members", found.error_code)?;
            for member in &found.members {
                let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
                add(
                    &member.client_id,
                    &member.client_host,
                    &mut assigned.chain(&member.subscribed_topic_names).map(|t| t.to_string()),
                );
            }
        }
        Ok(())
    }

    /// Adds the producers of the partitions that one broker leads, by topic and producer id.
    async fn add_producers(
        &self,
        cluster: &Cluster,
        broker: i32,
        topics: &BTreeSet<String>,
        producers: &mut BTreeMap<String, BTreeMap<i64, Producer>>,
    ) -> Result<(), Error> {
        let led = topics.iter().filter_map(|name| {
            let leaders = (0..).zip(&cluster.topics.get(name)?.leaders);
            let indexes: Vec<i32> =
                leaders.filter(|(_, leader)| leader.broker == broker).map(|(index, _)| index).collect();
            let topic = TopicRequest::default().with_name(TopicName(text(name)));
            (!indexes.is_empty()).then(|| topic.with_partition_indexes(indexes))
        });
        let request = m::DescribeProducersRequest::default().with_topics(led.collect());
        if request.topics.is_empty() {
            return Ok(());
        }
        let mut result = Ok(());
        for topic in self.call(broker, &request).await?.topics {
            let of_topic = producers.entry(topic.name.to_string()).or_default();
            for partition in &topic.partitions {
                result = result.and(check("DescribeProducers", partition.error_code));
                for found in &partition.active_producers {
                    let producer_id = found.producer_id.0;
                    let known = of_topic.entry(producer_id).or_insert(Producer { producer_id, ..Producer::default() });
                    known.last_timestamp_ms = known.last_timestamp_ms.max(found.last_timestamp);
                    known.has_open_transaction |= found.current_txn_start_offset >= 0;
                }
            }
        }
        result
    }

    /// Gives the producers the transactional ids that one broker coordinates.
    async fn add_transactional_ids(&self, broker: i32, writers: &mut [Writers]) -> Result<(), Error> {
        let ids: BTreeSet<i64> = writers.iter().flat_map(|topic| &topic.producers).map(|p| p.producer_id).gather();
        if ids.is_empty() {
            return Ok(());
        }
        let request =
            m::ListTransactionsRequest::default().with_producer_id_filters(ids.into_iter().map(Into::into).collect());
        let listed = self.call(broker, &request).await?;
        let names: BTreeMap<i64, &str> = listed
            .transaction_states
            .iter()
            .map(|found| (found.producer_id.0, found.transactional_id.as_str()))
            .gather();
        for producer in writers.iter_mut().flat_map(|topic| &mut topic.producers) {
            if let Some(name) = names.get(&producer.producer_id) {
                producer.transactional_id = Some((*name).to_owned());
            }
        }
        check("ListTransactions", listed.error_code)
    }
}
