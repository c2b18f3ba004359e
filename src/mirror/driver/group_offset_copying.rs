//! The passes in which a broker copies the groups that it coordinates: the periodic ones, and those of promotions and reversals.

use super::Mirrors;
use super::group_plan::Pass;
use super::group_remarks::{Note, Remark, Remarks};
use super::group_settings::GroupSettings;
use super::messages::{MirrorCall, MirrorReply};
use super::mirror_on_shard::Running;
use super::offsets_state::{Group, Offsets, Reads};
use super::source_error::{COORDINATORS_CHANGED, from_wire, needs_operator, obstacle};
use super::stuck_partitions::see_describe;
use super::topic_and_settings_sync::{FULL_ROUND_EVERY, INTERVAL};
use crate::first_few;
use crate::group_offset_ownership::Handover;
use crate::options::{LastCopy, Options};
use crate::states::{Finding, Item, State, States};
use crate::topic_selection::Selection;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::mirrors::{Link, LinkState, TopicState};
use coreline_coordinators::groups::copied_offsets::Changes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, PartitionStatus};
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_formats::{Error, failure};
use coreline_jobs::{Kind, Obstacle, Rounds};
use coreline_node::coordinator::groups::offsets_topic::OFFSETS;
use coreline_security::acl_binding::ResourceKind;
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long another broker may take to commit the offsets of its groups.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
/// How many groups are copied at the same time.
const GROUPS_AT_ONCE: usize = 32;

impl Mirrors {
    /// Carries out `CopyOffsets`, `RewindOffsets` or `ListGroups` for the groups that this broker coordinates.
    pub(super) async fn commit_on_node(self: &Rc<Self>, request: &AlterMirrorRequest) -> Result<Vec<String>, Error> {
        let only = LastCopy { topics: request.topics.iter().cloned().gather(), ..Options::of(request)?.last_copy };
        let call = match Action::from_wire(request.action) {
            Some(Action::RewindOffsets) => MirrorCall::RewindOffsets(request.topics.clone()),
            Some(Action::ListGroups) => MirrorCall::ListGroups,
            _ if only == LastCopy::default() => MirrorCall::CopyOffsets(request.name.clone(), None),
            _ => MirrorCall::CopyOffsets(request.name.clone(), Some(Box::new(only))),
        };
        match self.call(self.shard.last_shard(), call).await {
            Some(MirrorReply::Copied(copied)) => copied,
            _ => Err(CommandError::stopping().message.into()),
        }
    }

    /// As [`Self::commit_on_node`], for all groups.
    pub(super) async fn commit_on_all_brokers(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
    ) -> Result<Vec<String>, Error> {
        let of_broker = async |broker: BrokerId| {
            if broker == self.shard.node_id() {
                return self.commit_on_node(request).await;
            }
            let response = self.ask(broker, request, BROKER_TIMEOUT).await?;
            response.error_message.map_or(Ok(response.messages), |why| Err(from_wire(why)))
        };
        // If a coordinator moves meanwhile, both its brokers may take a group for that of the other.
        let coordinators = || self.shard.image().topic(OFFSETS_TOPIC).cloned();
        let before = coordinators();
        let notes = try_join_all(self.shard.active_brokers().into_iter().map(of_broker)).await?;
        if coordinators() != before {
            return Err(Error::transient(COORDINATORS_CHANGED));
        }
        Ok(notes.concat())
    }

    /// As [`Self::commit_on_all_brokers`], for `CopyOffsets`.
    pub(super) async fn copy_on_all_brokers(self: &Rc<Self>, request: &AlterMirrorRequest) -> Result<Vec<Note>, Error> {
        Ok(self.commit_on_all_brokers(request).await?.into_iter().map(Note::from_wire).collect())
    }

    fn check_coordinators(&self) -> Result<(), Error> {
        let image = self.shard.image();
        let mut partitions = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| image.leader_of(partition).is_none()) {
            return Err("some groups have no coordinator in this cluster".into());
        }
        Ok(())
    }

    /// Moves the offsets in truncated partitions back to the common end, so that no group skips the records that get those
    /// offsets next. The others in these partitions are committed again without their leader epochs, which the log may have lost,
    /// and share groups forget what they have acknowledged beyond their start.
    pub(super) async fn rewind_offsets(&self, topics: &[String]) -> Result<Vec<String>, Error> {
        let image = self.shard.image();
        let rewinding = |name: &String| {
            let id = image.topic(name)?.id;
            Some((id, image.mirrors.topic(id).filter(|topic| topic.state == TopicState::Rewinding)?))
                .filter(|(_, topic)| topic.rewinds.iter().all(|rewind| rewind.is_done))
        };
        let topics: Result<BTreeMap<_, _>, ()> = topics.iter().map(|name| rewinding(name).ok_or(())).try_gather();
        let topics = topics.map_err(|()| failure!("broker {} has other metadata", self.shard.node_id()))?;
        self.check_coordinators()?;
        let mut in_use = Vec::new();
        for group in self.local_groups().await? {
            let local = self.read_local(&group).await?;
            let rewound = local.offsets.iter().filter_map(|(id, (offset, _))| {
                let rewind = topics.get(&id.topic)?.rewind(id.index.0).filter(|rewind| !rewind.copies.is_empty())?;
                Some((*id, Some((rewind.common_end.min(*offset), None))))
            });
            let rewound: Changes = rewound.collect();
            if !rewound.is_empty() && !self.change_local(&group, local, rewound, false).await? {
                in_use.push(group.id.to_string());
            }
        }
        if !in_use.is_empty() {
            return Err(failure!("stop the consumers of these groups in this cluster: {}", first_few(&in_use, ", ")));
        }
        Ok(Vec::new())
    }

    pub(super) async fn keep_copying_offsets(self: Rc<Self>, running: Rc<Running>) {
        let job = self.shard.jobs.track(Kind::Mirror, format!("the group offsets of {}", running.name));
        let mut rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        loop {
            rounds.pause().await;
            job.working();
            running.offsets.passes.set(running.offsets.passes.get().wrapping_add(1));
            match self.copy_offsets(&running, false, None).await {
                Ok(notes) => {
                    let note = notes.iter().find(|note| note.is_undecided());
                    rounds.report(&job, note.map(|note| Obstacle::lasting(&note.text, see_describe(&running.name))));
                }
                Err(why) => {
                    rounds.report(&job, Some(obstacle(&why, &running.name)));
                    running.note_problem(format!("group offsets: {why}"));
                }
            }
        }
    }

    /// Makes the pass of a promotion.
    pub(super) async fn copy_last_offsets(
        self: &Rc<Self>,
        name: &str,
        only: Option<&LastCopy>,
    ) -> Result<Vec<String>, Error> {
        let running =
            self.find(name).ok_or_else(|| failure!("broker {} does not run the mirror yet", self.shard.node_id()))?;
        // This broker must know which topics the other one has just created, and which groups have moved.
        self.shard.catch_up(super::commands::SUBMIT_TIMEOUT_MS).await.map_err(|error| error.message)?;
        Ok(self.copy_offsets(&running, true, only).await?.into_iter().map(|note| note.text).collect())
    }

    /// Makes one pass. With `is_final`, offsets in open transactions are an error. Returns notes for the operator.
    async fn copy_offsets(
        self: &Rc<Self>,
        running: &Running,
        is_final: bool,
        only: Option<&LastCopy>,
    ) -> Result<Vec<Note>, Error> {
        let link = self.shard.image().mirrors.links.get(&running.name).cloned();
        if is_final && link.as_ref().is_some_and(|link| link.extras.groups && link.state == LinkState::Paused) {
            return Err("the mirror was paused during the promotion".into());
        }
        // A group can still move after the promotion of its mirror.
        let Some(link) = link.filter(|link| link.extras.groups && (link.state == LinkState::Active || only.is_some()))
        else {
            running.offsets.notes.take();
            running.offsets.groups.take();
            return Ok(Vec::new());
        };
        running.offsets.forget_reversed(&self.shard.image());
        let mut source = running.source.groups(is_final).await?;
        let mut failure = source.failure.take();
        if !source.listed.is_empty() {
            OFFSETS.ensure(&self.shard).await.map_err(|_| "the offsets topic cannot be created yet")?;
        }
        if is_final {
            self.check_coordinators()?;
        }
        let mut groups: BTreeSet<Group> =
            source.listed.keys().filter(|group| self.groups.find(&group.id).is_ok()).cloned().gather();
        // The source may have deleted those that it does not list.
        if failure.is_none() {
            match self.local_groups().await {
                Ok(local) => {
                    groups.extend(local);
                    running.offsets.seen.borrow_mut().retain(|group, _| groups.contains(group));
                    running.offsets.reads.borrow_mut().retain(|group, _| source.listed.contains_key(group));
                }
                Err(why) => failure = Some(why),
            }
        }
        let mut remarks = Remarks::new();
        let listed: Vec<Group> = groups.iter().filter(|group| source.listed.contains_key(group)).cloned().collect();
        let (image, selection) = (self.shard.image(), Selection::of(&link)?);
        let states = States::new(&image, &link)?;
        let has_moved = |group: &Group| states.of(&Item::Group(group.id.to_string()), Finding::Nothing) == State::Moved;
        let is_named = |group: &Group| only.is_some_and(|only| only.groups.contains(&*group.id));
        // A start offset without a mark follows the source, too, but after the promotion it may be the operator's.
        groups.retain(|group| selection.has_group(&group.id) && !(group.is_share && link.state == LinkState::Promoted));
        for group in groups.extract_if(.., |group| has_moved(group) && !is_named(group)) {
            if only.is_none()
                && !source.lacks_states
                && source.listed.get(&group).is_some_and(|(_, has_members)| *has_members)
            {
                remarks.entry(Remark::MovedButActive).or_default().push(group.id.to_string());
            }
        }
        if let Some(only) = only.filter(|only| only.topics.is_empty()) {
            groups.retain(|group| only.groups.contains(&*group.id));
            // A broker of the source that has only other groups does not matter.
            failure =
                failure.filter(|_| only.groups.iter().any(|id| source.listed.keys().all(|group| *group.id != **id)));
        }
        let (handover, notes) = (Handover::default(), RefCell::default());
        let mut pass = Pass {
            running,
            source,
            states: &states,
            ends: Offsets::new(),
            unconfirmed: BTreeSet::new(),
            is_final,
            only,
            handover,
            notes,
        };
        if !groups.is_empty() {
            pass.handover = self.handover(&running.name, &running.source).await?;
            let rows = self.progress_of_cluster(&running.name).await.partitions;
            let lacks_id = |id| image.mirrors.topic(TopicId(id)).is_some_and(|topic| topic.source_id.is_nil());
            let unconfirmed = rows
                .iter()
                .filter(|(id, row)| row.state != PartitionStatus::Fetching || row.lag_ms > 0 && lacks_id(*id));
            pass.unconfirmed.extend(unconfirmed.map(|(topic, _)| TopicId(*topic)));
            let rows = rows.into_iter().filter(|(_, row)| row.end >= 0);
            let id = |topic, index| PartitionId { topic: TopicId(topic), index: PartitionIndex(index) };
            pass.ends.extend(rows.map(|(topic, row)| (id(topic, row.index), row.end)));
        }
        let failure = self.copy_groups((&pass, &link), &groups, &mut remarks).await.err().or(failure);
        if only.is_none() {
            // Only a link that selects a group reads it. The same broker coordinates the group for all links.
            let finding = |group: &Group| {
                if selection.has_group(&group.id) {
                    return running.offsets.finding(group);
                }
                let mut found =
                    states.selecting(&group.id).filter_map(|name| Some(self.find(name)?.offsets.finding(group)));
                found.find(|finding| *finding != Finding::Unrelated).unwrap_or(Finding::Unrelated)
            };
            let of = |group: &Group| (Item::Group(group.id.to_string()), finding(group));
            let mut found: BTreeMap<Item, Finding> = listed.iter().map(of).gather();
            for (remark, finding) in [
                (Remark::OwnedHere, Finding::Ours),
                (Remark::InUseHere, Finding::Ours),
                (Remark::UsedHere, Finding::Ours),
                (Remark::Forbidden, Finding::Forbidden),
            ] {
                found.extend(remarks.get(&remark).into_iter().flatten().map(|id| (Item::Group(id.clone()), finding)));
            }
            running.offsets.groups.replace(found);
            let lasting = [
                Remark::OwnedHere,
                Remark::UsedHere,
                Remark::MovedButActive,
                Remark::Forbidden,
                Remark::NoSettings,
                Remark::Unfit,
                Remark::Uncopied,
            ];
            running
                .offsets
                .notes
                .replace(lasting.iter().filter_map(|remark| Some(remark.about(remarks.get(remark)?))).collect());
        }
        let notes = remarks.iter().map(|(remark, groups)| remark.note(groups)).chain(pass.notes.take());
        failure.map_or_else(|| Ok(notes.collect()), Err)
    }

    /// Copies the offsets of some groups, and then the settings of those that follow the source. One that fails holds up no other.
    async fn copy_groups(
        self: &Rc<Self>,
        (pass, link): (&Pass<'_>, &Link),
        groups: &BTreeSet<Group>,
        remarks: &mut Remarks,
    ) -> Result<(), Error> {
        let (state, only) = (&pass.running.offsets, pass.only);
        let resting = if pass.is_final { BTreeSet::new() } else { state.resting() };
        let seen = |group: &Group| state.seen.borrow().get(group).cloned().unwrap_or_default();
        let copies = stream::iter(groups).map(async |group| {
            let is_empty = pass.source.listed.get(group).is_some_and(|(_, has_members)| !has_members);
            if is_empty && resting.contains(group) {
                return (Ok(None), true);
            }
            let before = seen(group);
            let result = state.in_turn(group, self.copy_group(pass, group)).await;
            let is_copied = before.iter().all(|(id, offset)| pass.ends.get(id).is_some_and(|end| offset <= end));
            let is_idle = is_empty && is_copied && matches!(result, Ok(None)) && seen(group) == before;
            (result, is_idle)
        });
        let results: Vec<_> = copies.buffered(GROUPS_AT_ONCE).collect().await;
        let (mut failure, mut idle, mut following) = (None, BTreeSet::new(), BTreeSet::new());
        for (group, (result, is_idle)) in groups.iter().zip(results) {
            idle.extend(is_idle.then(|| group.clone()));
            if matches!(result, Ok(None | Some(Remark::ActiveThere | Remark::Repeats))) {
                let reads = state.reads.borrow().get(group).cloned();
                if !seen(group).is_empty() || reads == Some(Reads::Related) || pass.is_listed(group) {
                    following.insert(group);
                }
                if let Some(Reads::Uncopied(why)) = reads.filter(|_| only.is_none()) {
                    remarks.entry(Remark::Uncopied).or_default().push(why);
                }
            }
            let remark = match result {
                Ok(Some(Remark::InUseHere | Remark::OwnedHere))
                    // After the promotion of the whole mirror, it is meant to run here.
                    if link.state != LinkState::Promoted && pass.requires(group) =>
                {
                    Some(Remark::UsedHere)
                }
                Ok(remark) => remark,
                Err(error) if needs_operator(&error) && !pass.is_listed(group) => Some(Remark::Forbidden),
                Err(error) => {
                    failure = Some(error.about(format_args!("group {}", group.id)));
                    None
                }
            };
            remark.into_iter().for_each(|remark| remarks.entry(remark).or_default().push(group.id.to_string()));
        }
        state.idle.replace(idle);
        self.follow_group_settings((pass, link), following, remarks).await?;
        failure.map_or(Ok(()), Err)
    }

    /// Copies the settings that are due, of the groups that are `following`.
    async fn follow_group_settings(
        &self,
        (pass, link): (&Pass<'_>, &Link),
        mut following: BTreeSet<&Group>,
        remarks: &mut Remarks,
    ) -> Result<(), Error> {
        let (state, image) = (&pass.running.offsets, self.shard.image());
        let (moved, is_full) =
            (image.mirrors.moved(&link.source_cluster_id), state.passes.get() % FULL_ROUND_EVERY == 1);
        following.retain(|group| {
            let is_due = link.state != LinkState::Promoted && (!pass.is_final || pass.moves(group));
            is_due && pass.source.listed.contains_key(*group) && !moved.has(ResourceKind::Group, &group.id)
        });
        if pass.only.is_none() {
            state.without_settings.borrow_mut().retain(|group| following.contains(group));
            state.flaws.borrow_mut().retain(|group, _| following.contains(group));
        }
        let is_due = |group: &&Group| {
            pass.is_final || group.is_share || is_full && !state.without_settings.borrow().contains(*group)
        };
        let due = Vec::from_iter(following.iter().copied().filter(is_due));
        let mut all = self.read_group_settings((link, &pass.running.source), &due).await?;
        // Without copied offsets, only its id ties it to the group here, whose settings an operator may have prepared.
        let has_copies = |group: &Group| state.seen.borrow().get(group).is_some_and(|seen| !seen.is_empty());
        for it in all.iter_mut().filter(|it| !has_copies(it.group)) {
            if let Some((wanted, here)) = it.supported.as_mut().zip(image.group_configs.get(&it.group.id)) {
                here.iter().for_each(|(key, value)| _ = wanted.entry(key.clone()).or_insert_with(|| value.clone()));
            }
        }
        self.copy_group_settings(&all).await?;
        let mut flaws = state.flaws.borrow_mut();
        for GroupSettings { group, supported, flaw } in all {
            state.without_settings.borrow_mut().extend(supported.is_none().then(|| group.clone()));
            flaws.remove(group);
            flaws.extend(flaw.map(|flaw| (group.clone(), flaw)));
        }
        for (group, flaw) in flaws.iter().filter(|(group, _)| following.contains(group)) {
            let remark = if group.is_share { Remark::Unfit } else { Remark::NoSettings };
            remarks.entry(remark).or_default().push(format!("{} ({flaw})", group.id));
        }
        Ok(())
    }
}
