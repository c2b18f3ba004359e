//! Copies the offsets of one group: reads them in both clusters, has the source confirm a [plan](super::group_plan), and commits it.

use super::Mirrors;
use super::group_plan::{Here, Pass, Plan, Sides, There, has_stayed, with_owners};
use super::group_remarks::{Note, Remark};
use super::mirror_on_shard::Running;
use super::offsets_state::{Group, Offsets, Reads};
use super::source_client::Listing;
use super::source_error::check;
use crate::group_offset_ownership::{Owner, is_compared_since};
use coreline_cluster::controller::image::TopicImage;
use coreline_cluster::controller::mirrors::TopicState;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::mirror::PartitionStatus;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::ResourceKind;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the offsets of a group wait for a comparison, which a fetch of a throttled mirror makes due, and which takes a second.
const COMPARED_WITHIN: Duration = Duration::from_secs(3);
const COMPARISON_POLL: Duration = Duration::from_millis(250);

/// What the source tells of a group.
struct AtSource {
    offsets: There,
    /// The partitions that it lists for a share group without a start offset.
    unstarted: BTreeSet<PartitionId>,
    reads: Reads,
    coordinator: i32,
}

impl Mirrors {
    pub(super) async fn copy_group(self: &Rc<Self>, pass: &Pass<'_>, group: &Group) -> Result<Option<Remark>, Error> {
        let (running, listed) = (pass.running, pass.source.listed.get(group));
        let before = running.offsets.seen.borrow().get(group).cloned().unwrap_or_default();
        let local = self.read_local(group).await?;
        let mut here = with_owners(&self.shard.image(), pass, group, &local, &before);
        let has = |wanted: Owner| here.values().any(|(_, owner)| *owner == wanted);
        if listed.is_none() && (has(Owner::Here) || !has(Owner::Source) && before.is_empty()) {
            let is_concerned = here.keys().any(|id| pass.copies(&self.shard.image(), group, id.topic));
            return Ok((is_concerned && has(Owner::SourceIfKnown) && !has(Owner::Here) && !group.is_share)
                .then_some(Remark::OnlyHere));
        }
        let (mut found, image) = (self.read_source(pass, group, &here).await?, self.shard.image());
        let is_used_here =
            local.has_had_members || !group.is_share && local.offsets.values().any(|(_, is_copy)| !is_copy);
        let reads = if is_used_here && found.reads == Reads::Related { Reads::UsedHere } else { found.reads.clone() };
        running.offsets.reads.borrow_mut().insert(group.clone(), reads);
        let has_moved = image.mirrors.links.get(&running.name).is_some_and(|link| {
            pass.is_listed(group) && image.mirrors.moved(&link.source_cluster_id).has(ResourceKind::Group, &group.id)
        });
        // Its move has copied its offsets, so they were deleted here.
        if has_moved && here.is_empty() {
            return Ok((!found.offsets.is_empty()).then_some(Remark::DeletedHere));
        }
        let never_copied = here.iter().filter(|(id, (_, owner))| {
            *owner == Owner::SourceIfKnown && !before.contains_key(id) && (!group.is_share || local.has_had_members)
        });
        let is_owned_here = has(Owner::Here)
            || has_stayed(&image, (&pass.handover, group), never_copied.map(|(id, _)| *id), &found.offsets);
        if group.is_share {
            // What a move or a member has decided here stays.
            self.add_starts(pass, group, (has_moved || is_owned_here).then_some(&here), &mut found).await?;
        }
        let owned_here = (is_owned_here && !found.offsets.is_empty()).then_some(Remark::OwnedHere);
        if is_owned_here {
            // Without a start offset, a share group would skip the jobs that wait in a partition.
            found.offsets.retain(|id, _| group.is_share && !here.contains_key(id));
            here.clear();
        }
        if pass.only.is_some_and(|only| only.is_dry_run) || is_owned_here && found.offsets.is_empty() {
            return Ok(owned_here);
        }
        let sides = Sides { here: &here, there: &found.offsets, before: &before, has_moved };
        let plan = Plan::new(&image, pass, group, &sides);
        let gone = self.confirm(pass, found.coordinator, &plan).await?;
        let Plan { mut changes, mut seen, leaderless, is_stale, .. } = plan;
        let failure =
            leaderless.filter(|_| pass.is_final).map(|id| failure!("{} has no leader", image.partition_name(id)));
        changes.retain(|(id, _)| !gone.contains(&id.topic));
        if !changes.is_empty() && !self.change_local(group, local, changes, true).await? {
            // What was seen before stays, so that the change is made once the members have left.
            return failure.map_or(Ok(Some(Remark::InUseHere)), Err);
        }
        let remark = match listed {
            _ if owned_here.is_some() => owned_here,
            _ if is_stale => Some(Remark::DeletedThere),
            _ if seen.is_empty() => None,
            Some((_, true)) => Some(Remark::ActiveThere),
            _ => group.is_share.then_some(Remark::Repeats),
        };
        // An offset that counts as copied, but is not, would pass for one that a client has committed here.
        seen.retain(|id, _| !gone.contains(&id.topic));
        let is_left_out = |topic| gone.contains(&topic) || pass.only.is_some() && !pass.copies(&image, group, topic);
        seen.extend(before.into_iter().filter(|(id, _)| is_left_out(id.topic)));
        running.offsets.seen.borrow_mut().insert(group.clone(), seen);
        failure.map_or(Ok(remark), Err)
    }

    /// Reads the offsets that a pass copies.
    async fn read_source(&self, pass: &Pass<'_>, group: &Group, here: &Here) -> Result<AtSource, Error> {
        let (source, listed) = (&pass.running.source, pass.source.listed.get(group));
        let brokers = listed.map_or(&pass.source.brokers[..], |(broker, _)| std::slice::from_ref(broker));
        let is_dry_run = pass.only.is_some_and(|only| only.is_dry_run);
        let (mut all, coordinator) = source.offsets_of(group, brokers, pass.is_final && !is_dry_run).await?;
        let key = |id: &PartitionId| Some((Arc::clone(&self.shard.image().topic_by_id(id.topic)?.name), id.index.0));
        let copies = here.iter().filter(|(_, (_, owner))| *owner != Owner::Here).filter_map(|(id, _)| key(id));
        source.add_unlisted(group, coordinator, copies.gather(), &mut all).await?;
        let (image, mut offsets, mut unstarted) = (self.shard.image(), There::new(), BTreeSet::new());
        let is_of_link = |name: &str| {
            let mirrored = image.topic(name).and_then(|topic| image.mirrors.topic(topic.id));
            mirrored.is_some_and(|it| it.link == pass.running.name && !matches!(it.state, TopicState::Stopped(_)))
        };
        let reads = match pass.states.left_out(&group.id, all.iter().map(|found| found.topic.as_str())) {
            Some(why) => Reads::Uncopied(why),
            None if all.is_empty() || all.iter().any(|found| is_of_link(&found.topic)) => Reads::Related,
            None => Reads::Unrelated,
        };
        for found in all {
            let topic = image.topic(&found.topic).filter(|topic| pass.copies(&image, group, topic.id));
            // The source may have added a partition to a topic that is promoted here.
            let is_known = |topic: &&Arc<TopicImage>| {
                topic.partition(found.index).is_some() || image.mirrors.read_only(topic.id).is_some()
            };
            let Some(topic) = topic.filter(is_known) else { continue };
            check("to tell its offsets", found.error_code)?;
            let id = PartitionId { topic: topic.id, index: PartitionIndex(found.index) };
            unstarted.extend((group.is_share && found.offset < 0).then_some(id));
            offsets.extend((found.offset >= 0).then_some((id, (found.offset, found.metadata))));
        }
        Ok(AtSource { offsets, unstarted, reads, coordinator })
    }

    /// Gives a share group a start offset in each partition of its topics. Where the source has none, it keeps those of `kept`.
    async fn add_starts(
        &self,
        pass: &Pass<'_>,
        group: &Group,
        kept: Option<&Here>,
        AtSource { offsets, unstarted, coordinator, .. }: &mut AtSource,
    ) -> Result<(), Error> {
        let mut starts: Offsets = unstarted.iter().filter_map(|id| Some((*id, kept?.get(id)?.0))).gather();
        unstarted.retain(|id| !starts.contains_key(id));
        starts.extend(self.first_starts(pass, (group, *coordinator), unstarted).await?);
        offsets.extend(starts.into_iter().map(|(id, start)| (id, (start, String::new()))));
        // The source does not list a partition that was added while the workers were stopped, and would begin at 0. Here the
        // partition is as old as its topic, and would begin at its end.
        for topic in offsets.keys().map(|id| id.topic).gather::<BTreeSet<TopicId>>() {
            for index in 0..self.shard.image().topic_by_id(topic).map_or(0, |topic| topic.partitions.len() as i32) {
                offsets.entry(PartitionId { topic, index: PartitionIndex(index) }).or_default();
            }
        }
        Ok(())
    }

    /// Has a broker of the source confirm a plan. Returns the topics whose offsets must not change: one that is deleted at the
    /// source takes its offsets with it, but here it stops and keeps them.
    async fn confirm(self: &Rc<Self>, pass: &Pass<'_>, broker: i32, plan: &Plan) -> Result<Vec<TopicId>, Error> {
        for (id, end) in &plan.passed_ends {
            self.check_is_beyond_source(pass.running, *id, *end).await?;
        }
        let (mut gone, mut without_id) = self.gone_at_source(pass.running, broker, &plan.lowered, &pass.ends).await?;
        self.check_are_compared(pass.running, &without_id).await?;
        let doubtful = &plan.doubtful - &plan.lowered;
        match self.gone_at_source(pass.running, broker, &doubtful, &pass.ends).await {
            Ok((more, more_without_id)) => {
                gone.extend(more);
                without_id.extend(more_without_id);
            }
            // The fetchers report a partition that is offline at the source. It must not hold up the group's other topics.
            Err(_) if !pass.is_final => gone.extend(doubtful),
            Err(why) => return Err(why),
        }
        without_id.retain(|topic| pass.unconfirmed.contains(topic));
        let changed = plan.changes.iter().map(|(id, _)| *id);
        let late = self.await_comparison(pass, changed.filter(|id| without_id.contains(&id.topic)).gather()).await;
        if let Some(id) = late.first().filter(|_| pass.is_final) {
            return Err(failure!(
                "{} has not been compared with the source yet",
                self.shard.image().partition_name(*id)
            ));
        }
        gone.extend(late.iter().map(|id| id.topic));
        Ok(gone)
    }

    /// Gives the fetchers some time to show that partitions without a topic id are still those of the source. Returns the others.
    /// A topic that was created again can outgrow its copy, whose records its offsets would then skip.
    async fn await_comparison(
        self: &Rc<Self>,
        pass: &Pass<'_>,
        mut ids: BTreeSet<PartitionId>,
    ) -> BTreeSet<PartitionId> {
        let runtime = &self.shard.runtime;
        let until = runtime.now().plus(COMPARED_WITHIN);
        while !ids.is_empty() && runtime.now() < until {
            runtime.sleep(COMPARISON_POLL).await;
            for (topic, row) in self.progress_of_cluster(&pass.running.name).await.partitions {
                let id = PartitionId { topic: TopicId(topic), index: PartitionIndex(row.index) };
                if is_compared_since(&row, pass.ends.get(&id).copied().unwrap_or(i64::MAX)) {
                    ids.remove(&id);
                }
            }
        }
        ids
    }

    /// Returns where a share group begins in the partitions that the source lists without a start offset. Kafka stores none
    /// until the first acknowledgement, and applies `share.auto.offset.reset` again once all members have left. While there are
    /// members, only the leader knows where they began.
    async fn first_starts(
        &self,
        pass: &Pass<'_>,
        (group, coordinator): (&Group, i32),
        ids: &BTreeSet<PartitionId>,
    ) -> Result<Offsets, Error> {
        if ids.is_empty() {
            return Ok(Offsets::new());
        }
        let (source, image) = (&pass.running.source, self.shard.image());
        let is_empty = pass.source.listed.get(group).is_some_and(|(_, has_members)| !has_members);
        let reset = source.offset_reset(group, coordinator).await?;
        let begins_at_end = is_empty && reset.as_deref() == Some("latest");
        if pass.moves(group) && reset.as_deref() != Some("earliest") {
            let (effect, target) = if begins_at_end {
                (
                    "so it gets none of their records, as at the source. To get those since some time",
                    "--to-datetime TIME",
                )
            } else {
                ("so it gets all their records here. To skip them", "--to-latest")
            };
            let keys = ids.iter().filter_map(|id| Some((Arc::clone(&image.topic_by_id(id.topic)?.name), id.index.0)));
            let counts = source.record_counts(keys.gather()).await?;
            pass.notes.borrow_mut().extend(counts.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
                let (id, topic) = (&group.id, &of_topic[0].0.0);
                let named = of_topic.iter().map(|((_, index), count)| format!("{topic}-{index} ({count} records)"));
                let indexes = Vec::from_iter(of_topic.iter().map(|((_, index), _)| index.to_string())).join(",");
                let advice = format!(
                    "{effect}, run after the promotion: coreline group reset {id} --topic {topic}:{indexes} {target} --execute"
                );
                Note::no_start(id, &Vec::from_iter(named), &advice)
            }));
        }
        // The end of a topic of this cluster is not known. Offset 0 leaves the group where it is.
        let end = |id| pass.end(&image, id).map(|(end, _)| end).filter(|end| begins_at_end && *end < i64::MAX);
        Ok(ids.iter().map(|id| (*id, end(*id).unwrap_or(0))).gather())
    }

    /// The last offset of a group that moves is beyond the `end` here. It would repeat records unless the source ends there, too.
    async fn check_is_beyond_source(&self, running: &Running, id: PartitionId, end: i64) -> Result<(), Error> {
        let image = self.shard.image();
        let names = Vec::from_iter(image.topic_by_id(id.topic).map(|topic| Arc::clone(&topic.name)));
        let ends = running.source.ends(&running.source.metadata(Listing::Named(&names)).await?, &names).await?;
        let there = ends.values().next().and_then(|ends| ends.get(usize::try_from(id.index.0).ok()?));
        if there == Some(&end) {
            return Ok(());
        }
        Err(failure!(
            "it has read beyond offset {end} of {}, which the mirror has reached so far",
            image.partition_name(id)
        ))
    }

    /// Returns those of some topics that a broker of the source no longer has, or no longer shows to the mirror, and those
    /// of the others that have no id there. Only the comparison of a fetcher tells whether these are still the same.
    async fn gone_at_source(
        self: &Rc<Self>,
        running: &Running,
        broker: i32,
        ids: &BTreeSet<TopicId>,
        ends: &Offsets,
    ) -> Result<(Vec<TopicId>, Vec<TopicId>), Error> {
        if ids.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let image = self.shard.image();
        let names: Vec<Arc<str>> =
            ids.iter().filter_map(|id| Some(Arc::clone(&image.topic_by_id(*id)?.name))).collect();
        let cluster = running.source.metadata_from(broker, &names).await?;
        // Without its id, a topic that was created again is told by its shorter logs, until the fetchers have stopped it.
        let lacks_id = |name: &&Arc<str>| cluster.topics.get(&***name).is_some_and(|topic| topic.id.is_nil());
        let source_ends =
            running.source.ends(&cluster, &Vec::from_iter(names.iter().filter(lacks_id).cloned())).await?;
        let is_shorter = |id: TopicId, there: &[i64]| {
            let there = |index: PartitionIndex| there.get(index.0 as usize).copied().unwrap_or(0);
            ends.iter().any(|(partition, end)| partition.topic == id && there(partition.index) < *end)
        };
        let exists = |id: TopicId| {
            if source_ends.get(&image.topic_by_id(id)?.name).is_some_and(|there| is_shorter(id, there)) {
                return Some(false);
            }
            let there = cluster.topics.get(&*image.topic_by_id(id)?.name)?;
            Some(there.error_code == 0 && !there.replaces(image.mirrors.topic(id)?.source_id))
        };
        let (mut others, gone): (Vec<TopicId>, _) = ids.iter().partition(|id| exists(**id) == Some(true));
        others.retain(|id| image.topic_by_id(*id).is_some_and(|topic| source_ends.contains_key(&topic.name)));
        Ok((gone, others))
    }

    /// Fails unless fetchers have compared all partitions of these topics with the source.
    async fn check_are_compared(self: &Rc<Self>, running: &Running, ids: &[TopicId]) -> Result<(), Error> {
        if ids.is_empty() {
            return Ok(());
        }
        let image = self.shard.image();
        for (id, row) in self.progress_of_cluster(&running.name).await.partitions {
            if let Some(topic) = image.topic_by_id(TopicId(id)).filter(|topic| ids.contains(&topic.id))
                && row.state != PartitionStatus::Fetching
            {
                return Err(failure!(
                    "{}-{} is {}, so its offset cannot move back yet",
                    topic.name,
                    row.index,
                    row.state
                ));
            }
        }
        Ok(())
    }
}
