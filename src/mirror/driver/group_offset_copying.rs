//! Copies the offsets of groups, by the [rules of ownership](crate::group_offset_ownership). Each broker does so for the
//! groups that it coordinates.

use super::Mirrors;
use super::local_groups::Local;
use super::messages::{MirrorCall, MirrorReply};
use super::mirror_on_shard::Running;
use super::offsets_state::{Group, Offsets};
use super::source_client::Listing;
use super::source_error::{SourceError, check};
use super::source_groups::SourceGroups;
use super::stuck_partitions::see_describe;
use super::topic_and_settings_sync::{FULL_ROUND_EVERY, INTERVAL};
use crate::first_few;
use crate::group_offset_ownership::{self as rules, Handover, Owner, Step};
use crate::host::MirrorHost;
use crate::options::{LastCopy, Options};
use crate::states::{self, Finding, Item, State, States, UNDECIDED};
use crate::topic_selection::Selection;
use coreline_cluster::controller::image::TopicImage;
use coreline_cluster::controller::mirrors::{Link, LinkState, MirroredTopic, TopicState};
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_coordinators::groups::copied_offsets::Changes;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, partition_state};
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use coreline_io::Clock;
use coreline_jobs::Kind;
use coreline_security::acl_binding::ResourceKind;
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long another broker may take to commit the offsets of its groups.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
/// How many groups are copied at the same time.
const GROUPS_AT_ONCE: usize = 32;

/// The beginning of the note about groups that are to move, but whose offsets cannot be copied.
pub(super) const USED_HERE: &str = "These groups are or were in use in this cluster, so their offsets are not copied";

/// The beginning of the note about partitions for which the source does not tell where a share group has begun.
pub(super) const NO_START: &str = "The source has no start offset for share group";

/// Why a pass over all brokers must be repeated.
pub(super) const COORDINATORS_CHANGED: &str = "the group coordinators of this cluster have just changed";

/// What an operator should know about a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remark {
    InUseHere,
    OwnedHere,
    OnlyHere,
    ActiveThere,
    Repeats,
    UsedHere,
    Forbidden,
    MovedButActive,
    DeletedHere,
    DeletedThere,
    NoSettings,
}

impl Remark {
    fn about(self, groups: &[String]) -> String {
        let text = match self {
            Self::InUseHere => "These groups have members in this cluster, and keep the offsets that they have here",
            Self::OwnedHere => {
                "These groups have been used in this cluster, and keep their offsets here; to copy one again, delete it here"
            }
            Self::OnlyHere => "These groups keep offsets from before the reversal, which the source does not have",
            Self::ActiveThere => "These groups still have members at the source, whose later commits are not copied",
            Self::Repeats => "These share groups continue at their start offsets, and may repeat records beyond them",
            Self::UsedHere => USED_HERE,
            Self::Forbidden => return states::undecided(states::Kind::Group, groups),
            Self::NoSettings => {
                "The mirror lacks DescribeConfigs on these share groups, or cannot copy all their settings; set share.isolation.level and the others here, and promote their dead-letter topics"
            }
            Self::MovedButActive => "These groups have moved here, but have members at the source; stop those",
            Self::DeletedThere => {
                "These groups keep offsets in promoted topics that the source no longer has; if they are to read again, reset them here"
            }
            Self::DeletedHere => {
                "These groups have moved before, and stay without offsets here; to copy one again, first use `alter --forget-group`"
            }
        };
        format!("{text}: {}", first_few(groups, ", "))
    }
}

/// The ids of the groups with each remark.
type Remarks = BTreeMap<Remark, Vec<String>>;

/// What all groups of one pass have in common.
struct Pass<'a, H: MirrorHost> {
    running: &'a Running<H>,
    source: SourceGroups,
    /// The high watermarks here.
    ends: Offsets,
    /// The topics with a partition that no fetcher has confirmed. The source may have another topic under the name.
    unconfirmed: BTreeSet<TopicId>,
    is_final: bool,
    /// Limits a final pass to an application.
    only: Option<&'a LastCopy>,
    handover: Handover,
    /// The notes that are about a single group.
    notes: RefCell<Vec<String>>,
}

impl<H: MirrorHost> Pass<'_, H> {
    /// Returns true if this is the last pass for a group, as that of a whole mirror is for all.
    fn moves(&self, group: &Group) -> bool {
        self.is_final && self.only.is_none_or(|only| only.groups.contains(&*group.id))
    }

    /// Returns true if the group moves with an application.
    fn is_listed(&self, group: &Group) -> bool {
        self.only.is_some() && self.moves(group)
    }

    /// Returns true for a topic of this cluster that a group has read in the source's mirror of it, before it moves back.
    fn is_own_input(&self, group: &Group, id: TopicId) -> bool {
        self.moves(group) && self.handover.moved.contains(&*group.id) && self.handover.mirrored.contains(&id.0)
    }

    /// Returns a topic in which the offsets of a group follow the source. A stopped topic may be another one there. A group that
    /// moves may have gone on reading at the source after a topic was promoted.
    fn following<'a>(&self, image: &'a ClusterImage, group: &Group, id: TopicId) -> Option<&'a Arc<MirroredTopic>> {
        image.mirrors.topic(id).filter(|topic| topic.link == self.running.name).filter(|topic| match topic.state {
            TopicState::Mirroring => true,
            TopicState::Promoting | TopicState::Promoted => self.moves(group) && !topic.is_reversed,
            TopicState::Rewinding | TopicState::Stopped(_) => false,
        })
    }

    /// Returns true if this pass copies the offsets of a group in a topic.
    fn copies(&self, image: &ClusterImage, group: &Group, id: TopicId) -> bool {
        let is_named = |only: &LastCopy| image.topic_by_id(id).is_some_and(|topic| only.topics.contains(&*topic.name));
        self.is_own_input(group, id)
            || self.following(image, group, id).is_some() && (self.moves(group) || self.only.is_none_or(is_named))
    }

    /// Returns the offset up to which a partition is mirrored, and whether that is final.
    fn end(&self, image: &ClusterImage, id: PartitionId) -> Option<(i64, bool)> {
        if self.handover.mirrored.contains(&id.topic.0) {
            return Some((i64::MAX, true));
        }
        match image.mirrors.topic(id.topic).filter(|topic| topic.state != TopicState::Mirroring) {
            Some(topic) => {
                Some((usize::try_from(id.index.0).ok().and_then(|at| topic.ends.get(at)).map_or(0, |end| *end), true))
            }
            None => Some((*self.ends.get(&id)?, false)),
        }
    }
}

/// Returns the offsets that a group has here in the topics of a link, with their owners. `copied` are the partitions whose offsets
/// this broker has copied before.
fn with_owners<H: MirrorHost>(
    image: &ClusterImage,
    pass: &Pass<'_, H>,
    group: &Group,
    local: &Local,
    copied: &Offsets,
) -> BTreeMap<PartitionId, (i64, Owner)> {
    let owned = local.offsets.iter().filter_map(|(id, (offset, is_copy))| {
        if pass.is_own_input(group, id.topic) {
            return Some((*id, (*offset, Owner::Unknown)));
        }
        let topic = pass.following(image, group, id.topic)?;
        let owner = match group.is_share {
            true => Owner::of_start(topic, local.has_had_members),
            // The copy has marked it, also in a reversed topic, so a client has committed it since.
            false if topic.marks_copies && !is_copy && copied.contains_key(id) => Owner::Here,
            false => Owner::of_committed(topic, id.index.0, *offset, *is_copy),
        };
        Some((*id, (*offset, owner)))
    });
    owned.collect()
}

/// Returns true if a group has stayed here while a reversed topic was away, so that the source has only a stale copy of it. An
/// offset there beyond the common end proves that the group has run there, even if it was never moved.
fn has_stayed(
    image: &ClusterImage,
    (handover, group): (&Handover, &Group),
    mut never_copied: impl Iterator<Item = PartitionId>,
    there: &BTreeMap<PartitionId, (i64, String)>,
) -> bool {
    let rewind = |id: &PartitionId| image.mirrors.topic(id.topic)?.rewind(id.index.0);
    let is_left = |id: PartitionId| {
        rewind(&id).is_some()
            && image.topic_by_id(id.topic).is_some_and(|topic| handover.has_left_behind(&group.id, &topic.name))
    };
    never_copied.any(is_left)
        && !there.iter().any(|(id, (offset, _))| rewind(id).is_some_and(|rewind| *offset > rewind.common_end))
}

impl<H: MirrorHost> Mirrors<H> {
    /// Carries out `CopyOffsets`, `RewindOffsets` or `ListGroups` for the groups that this broker coordinates.
    pub(super) async fn commit_on_node(self: &Rc<Self>, request: &AlterMirrorRequest) -> Result<Vec<String>, String> {
        let only = LastCopy { topics: request.topics.iter().cloned().collect(), ..Options::of(request)?.last_copy };
        let call = match Action::from_wire(request.action) {
            Some(Action::RewindOffsets) => MirrorCall::RewindOffsets(request.topics.clone()),
            Some(Action::ListGroups) => MirrorCall::ListGroups,
            _ if only == LastCopy::default() => MirrorCall::CopyOffsets(request.name.clone()),
            _ => MirrorCall::CopyOffsetsOf(request.name.clone(), Box::new(only)),
        };
        match self.call(self.host.last_shard(), call).await {
            Some(MirrorReply::Copied(copied)) => copied,
            _ => Err(CommandError::stopping().message),
        }
    }

    /// As [`Self::commit_on_node`], for all groups.
    pub(super) async fn commit_on_all_brokers(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
    ) -> Result<Vec<String>, String> {
        let of_broker = async |broker: BrokerId| {
            if broker == self.host.node_id() {
                return self.commit_on_node(request).await;
            }
            let response = self.ask(broker, request, BROKER_TIMEOUT).await?;
            response.error_message.map_or(Ok(response.messages), Err)
        };
        // If a coordinator moves meanwhile, both its brokers may take a group for that of the other.
        let coordinators = || self.host.image().topic(OFFSETS_TOPIC).cloned();
        let before = coordinators();
        let notes = try_join_all(self.host.active_brokers().into_iter().map(of_broker)).await?;
        if coordinators() != before {
            return Err(COORDINATORS_CHANGED.to_owned());
        }
        Ok(notes.concat())
    }

    fn check_coordinators(&self) -> Result<(), String> {
        let image = self.host.image();
        let mut partitions = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|partition| image.leader_of(partition).is_none()) {
            return Err("some groups have no coordinator in this cluster".to_owned());
        }
        Ok(())
    }

    /// Moves the offsets in truncated partitions back to the common end, so that no group skips the records that get those
    /// offsets next. The others in these partitions are committed again without their leader epochs, which the log may have lost,
    /// and share groups forget what they have acknowledged beyond their start.
    pub(super) async fn rewind_offsets(&self, topics: &[String]) -> Result<Vec<String>, String> {
        let image = self.host.image();
        let rewinding = |name: &String| {
            let id = image.topic(name)?.id;
            Some((id, image.mirrors.topic(id).filter(|topic| topic.state == TopicState::Rewinding)?))
                .filter(|(_, topic)| topic.rewinds.iter().all(|rewind| rewind.is_done))
        };
        let topics: Option<BTreeMap<_, _>> = topics.iter().map(rewinding).collect();
        let topics = topics.ok_or_else(|| format!("broker {} has other metadata", self.host.node_id()))?;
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
            return Err(format!("stop the consumers of these groups in this cluster: {}", first_few(&in_use, ", ")));
        }
        Ok(Vec::new())
    }

    pub(super) async fn keep_copying_offsets(self: Rc<Self>, running: Rc<Running<H>>) {
        let job = self.host.jobs().track(Kind::Mirror, format!("the group offsets of {}", running.name));
        loop {
            self.host.runtime().sleep(INTERVAL).await;
            job.working();
            running.offsets.passes.set(running.offsets.passes.get().wrapping_add(1));
            match self.copy_offsets(&running, false, None).await {
                Ok(notes) => match notes.iter().find(|note| note.starts_with(UNDECIDED)) {
                    Some(why) => job.blocked(why, see_describe(&running.name)),
                    None => job.idle(),
                },
                Err(why) => {
                    why.report(&job, &running.name);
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
    ) -> Result<Vec<String>, String> {
        let running =
            self.find(name).ok_or_else(|| format!("broker {} does not run the mirror yet", self.host.node_id()))?;
        // This broker must know which topics the other one has just created, and which groups have moved.
        self.host.catch_up(super::commands::SUBMIT_TIMEOUT_MS).await.map_err(|error| error.message)?;
        Ok(self.copy_offsets(&running, true, only).await?)
    }

    /// Makes one pass. With `is_final`, offsets in open transactions are an error. Returns notes for the operator.
    async fn copy_offsets(
        self: &Rc<Self>,
        running: &Running<H>,
        is_final: bool,
        only: Option<&LastCopy>,
    ) -> Result<Vec<String>, SourceError> {
        let link = self.host.image().mirrors.links.get(&running.name).cloned();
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
        running.offsets.forget_reversed(&self.host.image());
        let mut source = running.source.groups(is_final).await?;
        let mut failure = source.failure.take();
        if !source.listed.is_empty() {
            self.host.create_offsets_topic().await.map_err(|_| "the offsets topic cannot be created yet")?;
        }
        if is_final {
            self.check_coordinators()?;
        }
        let mut groups: BTreeSet<Group> =
            source.listed.keys().filter(|group| self.host.coordinates(&group.id)).cloned().collect();
        // The source may have deleted those that it does not list.
        if failure.is_none() {
            match self.local_groups().await {
                Ok(local) => {
                    groups.extend(local);
                    running.offsets.seen.borrow_mut().retain(|group, _| groups.contains(group));
                }
                Err(why) => failure = Some(why.into()),
            }
        }
        let mut remarks = Remarks::new();
        let listed: Vec<Group> = groups.iter().filter(|group| source.listed.contains_key(group)).cloned().collect();
        let (image, selection) = (self.host.image(), Selection::of(&link)?);
        let states = States::new(&image, &link)?;
        let has_moved = |group: &Group| states.of(&Item::Group(group.id.to_string()), Finding::Nothing) == State::Moved;
        let is_named = |group: &Group| only.is_some_and(|only| only.groups.contains(&*group.id));
        groups.retain(|group| selection.has_group(&group.id));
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
            let unconfirmed = rows.iter().filter(|(_, row)| row.state != partition_state::FETCHING);
            pass.unconfirmed.extend(unconfirmed.map(|(topic, _)| TopicId(*topic)));
            let rows = rows.into_iter().filter(|(_, row)| row.end >= 0);
            let id = |topic, index| PartitionId { topic: TopicId(topic), index: PartitionIndex(index) };
            pass.ends.extend(rows.map(|(topic, row)| (id(topic, row.index), row.end)));
        }
        let failure = self.copy_groups((&pass, &link), &groups, &mut remarks).await.err().or(failure);
        if only.is_none() {
            let mut found =
                BTreeMap::from_iter(listed.iter().map(|group| (Item::Group(group.id.to_string()), Finding::Nothing)));
            for (remark, finding) in [
                (Remark::OwnedHere, Finding::Ours),
                (Remark::InUseHere, Finding::Ours),
                (Remark::Forbidden, Finding::Forbidden),
            ] {
                found.extend(remarks.get(&remark).into_iter().flatten().map(|id| (Item::Group(id.clone()), finding)));
            }
            running.offsets.groups.replace(found);
            let lasting = [Remark::OwnedHere, Remark::MovedButActive, Remark::Forbidden, Remark::NoSettings];
            running
                .offsets
                .notes
                .replace(lasting.iter().filter_map(|remark| Some(remark.about(remarks.get(remark)?))).collect());
        }
        let notes = remarks.iter().map(|(remark, groups)| remark.about(groups)).chain(pass.notes.take());
        failure.map_or_else(|| Ok(notes.collect()), Err)
    }

    /// Copies the offsets of some groups, and then the settings of those that follow the source. One that fails holds up no other.
    async fn copy_groups(
        self: &Rc<Self>,
        (pass, link): (&Pass<'_, H>, &Link),
        groups: &BTreeSet<Group>,
        remarks: &mut Remarks,
    ) -> Result<(), SourceError> {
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
        let (mut failure, mut idle, mut following) = (None, BTreeSet::new(), Vec::new());
        for (group, (result, is_idle)) in groups.iter().zip(results) {
            idle.extend(is_idle.then(|| group.clone()));
            if matches!(result, Ok(None | Some(Remark::ActiveThere | Remark::Repeats))) && !seen(group).is_empty() {
                following.push(group);
            }
            let remark = match result {
                Ok(Some(Remark::InUseHere | Remark::OwnedHere))
                    if only.is_some_and(|only| only.required.contains(&*group.id)) =>
                {
                    Some(Remark::UsedHere)
                }
                Ok(remark) => remark,
                Err(error) if error.is_forbidden && !pass.is_listed(group) => Some(Remark::Forbidden),
                Err(error) => {
                    failure = Some(SourceError { why: format!("group {}: {error}", group.id), ..error });
                    None
                }
            };
            remark.into_iter().for_each(|remark| remarks.entry(remark).or_default().push(group.id.to_string()));
        }
        state.idle.replace(idle);
        let (image, is_full) = (self.host.image(), state.passes.get() % FULL_ROUND_EVERY == 1);
        let moved = image.mirrors.moved(&link.source_cluster_id);
        state.without_settings.borrow_mut().retain(|group| groups.contains(group));
        following.retain(|group| {
            let is_periodic = group.is_share || is_full && !state.without_settings.borrow().contains(*group);
            let is_due = if pass.is_final { pass.moves(group) } else { is_periodic };
            is_due && pass.source.listed.contains_key(*group) && !moved.has(ResourceKind::Group, &group.id)
        });
        for group in self.copy_group_settings(&pass.running.source, &following).await? {
            if group.is_share {
                remarks.entry(Remark::NoSettings).or_default().push(group.id.to_string());
            } else {
                state.without_settings.borrow_mut().insert(group.clone());
            }
        }
        failure.map_or(Ok(()), Err)
    }

    async fn copy_group(self: &Rc<Self>, pass: &Pass<'_, H>, group: &Group) -> Result<Option<Remark>, SourceError> {
        let (running, listed) = (pass.running, pass.source.listed.get(group));
        let before = running.offsets.seen.borrow().get(group).cloned().unwrap_or_default();
        let local = self.read_local(group).await?;
        let here = with_owners(&self.host.image(), pass, group, &local, &before);
        let has = |wanted: Owner| here.values().any(|(_, owner)| *owner == wanted);
        if listed.is_none() && (has(Owner::Here) || !has(Owner::Source) && before.is_empty()) {
            let is_concerned = here.keys().any(|id| pass.copies(&self.host.image(), group, id.topic));
            return Ok((is_concerned && has(Owner::SourceIfKnown) && !has(Owner::Here) && !group.is_share)
                .then_some(Remark::OnlyHere));
        }
        let is_dry_run = pass.only.is_some_and(|only| only.is_dry_run);
        let brokers = listed.map_or(&pass.source.brokers[..], |(broker, _)| std::slice::from_ref(broker));
        let (mut found, coordinator) = running.source.offsets_of(group, brokers, pass.is_final && !is_dry_run).await?;
        let key = |id: &PartitionId| Some((Arc::clone(&self.host.image().topic_by_id(id.topic)?.name), id.index.0));
        let copies = here.iter().filter(|(_, (_, owner))| *owner != Owner::Here).filter_map(|(id, _)| key(id));
        running.source.add_unlisted(group, coordinator, copies.collect(), &mut found).await?;
        let (image, mut there, mut unstarted) = (self.host.image(), BTreeMap::new(), BTreeSet::new());
        for found in found {
            let topic = image.topic(&found.topic).filter(|topic| pass.copies(&image, group, topic.id));
            // The source may have added a partition to a topic that is promoted here.
            let is_known = |topic: &&Arc<TopicImage>| {
                topic.partition(found.index).is_some() || image.mirrors.read_only(topic.id).is_some()
            };
            let Some(topic) = topic.filter(is_known) else { continue };
            check("to tell its offsets", found.error_code)?;
            let id = PartitionId { topic: topic.id, index: PartitionIndex(found.index) };
            unstarted.extend((group.is_share && found.offset < 0).then_some(id));
            there.extend((found.offset >= 0).then_some((id, (found.offset, found.metadata))));
        }
        let has_moved = image.mirrors.links.get(&running.name).is_some_and(|link| {
            pass.is_listed(group) && image.mirrors.moved(&link.source_cluster_id).has(ResourceKind::Group, &group.id)
        });
        // Its move has copied its offsets, so they were deleted here.
        if has_moved && here.is_empty() {
            return Ok((!there.is_empty()).then_some(Remark::DeletedHere));
        }
        let never_copied = here.iter().filter(|(id, (_, owner))| {
            *owner == Owner::SourceIfKnown && !before.contains_key(id) && (!group.is_share || local.has_had_members)
        });
        let is_owned_here =
            has(Owner::Here) || has_stayed(&image, (&pass.handover, group), never_copied.map(|(id, _)| *id), &there);
        if group.is_share {
            // What a move or a member has decided here stays.
            let is_decided = has_moved || is_owned_here;
            let kept = unstarted.extract_if(.., |id| is_decided && here.contains_key(id)).map(|id| (id, here[&id].0));
            let mut starts = Offsets::from_iter(kept);
            starts.extend(self.first_starts(pass, (group, coordinator), &unstarted).await?);
            there.extend(starts.into_iter().map(|(id, start)| (id, (start, String::new()))));
            // The source does not list a partition that was added while the workers were stopped, and would begin at 0. Here the
            // partition is as old as its topic, and would begin at its end.
            for topic in BTreeSet::from_iter(there.keys().map(|id| id.topic)) {
                for index in 0..image.topic_by_id(topic).map_or(0, |topic| topic.partitions.len() as i32) {
                    there.entry(PartitionId { topic, index: PartitionIndex(index) }).or_default();
                }
            }
        }
        let owned_here = (is_owned_here && !there.is_empty()).then_some(Remark::OwnedHere);
        if is_dry_run {
            return Ok(owned_here);
        }
        if is_owned_here {
            // Without a start offset, a share group would skip the jobs that wait in a partition.
            there.retain(|id, _| group.is_share && !here.contains_key(id));
            if there.is_empty() {
                return Ok(owned_here);
            }
        }
        let marks = !group.is_share && image.features.has_recorded_decisions();
        let (mut seen, mut changes, mut lowered, mut failure) = (Offsets::new(), Changes::new(), BTreeSet::new(), None);
        let (mut renewed, mut doubtful, mut is_stale) = (BTreeSet::new(), BTreeSet::new(), false);
        let ids: BTreeSet<PartitionId> = there.keys().chain(here.keys().filter(|_| !is_owned_here)).copied().collect();
        for id in ids.into_iter().filter(|id| pass.copies(&image, group, id.topic)) {
            let (source, before) = (there.get(&id).map(|(offset, _)| *offset), before.get(&id).copied());
            let Some((end, is_last)) = pass.end(&image, id) else {
                seen.extend(before.map(|before| (id, before)));
                failure = pass.is_final.then(|| format!("{} has no leader", image.partition_name(id)).into());
                continue;
            };
            if pass.is_listed(group) && !is_last && source > Some(end) {
                self.check_is_beyond_source(running, id, end).await?;
            }
            // The source may tidy up after what has moved, which deletes nothing here.
            if source.is_none() && (is_last || has_moved) {
                is_stale |= !has_moved && matches!(here.get(&id), Some((_, Owner::Source)));
                continue;
            }
            let is_own = pass.is_own_input(group, id.topic);
            seen.extend(source.filter(|_| !is_own).map(|source| (id, source)));
            let here = here.get(&id).copied();
            let step = match ((rules::Offsets { source, before, here, end }).step(marks), here) {
                (Some(step), _) => step,
                (None, Some((offset, Owner::Source))) if local.aging.contains(&id) => {
                    renewed.insert(id);
                    Step::Commit(offset)
                }
                (None, _) => continue,
            };
            let offset = if let Step::Commit(offset) = step { Some(offset) } else { None };
            // No fetcher notices that a promoted topic was created again at the source.
            lowered.extend((!is_own && (is_last || offset < here.map(|(here, _)| here))).then_some(id.topic));
            let is_doubtful = !is_own && !renewed.contains(&id) && pass.unconfirmed.contains(&id.topic);
            doubtful.extend(is_doubtful.then_some(id.topic));
            changes.push((id, offset.map(|offset| (offset, there.get(&id).map(|(_, metadata)| metadata.clone())))));
        }
        // A topic that is deleted at the source takes its offsets with it. Here, it stops and keeps them.
        let (mut gone, without_id) = self.gone_at_source(running, coordinator, &lowered, &pass.ends).await?;
        self.check_are_compared(running, &without_id).await?;
        let doubtful = &doubtful - &lowered;
        match self.gone_at_source(running, coordinator, &doubtful, &pass.ends).await {
            // Those without an id do not wait for their comparison: in a slow mirror, one is nearly always pending.
            Ok((more, _)) => gone.extend(more),
            // The fetchers report a partition that is offline at the source. It must not hold up the group's other topics.
            Err(_) if !pass.is_final => gone.extend(doubtful),
            Err(why) => return Err(why.into()),
        }
        changes.retain(|(id, _)| !gone.contains(&id.topic));
        let only_renews = changes.iter().all(|(id, _)| renewed.contains(id));
        if !changes.is_empty() && !self.change_local(group, local, changes, marks).await? && !only_renews {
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

    /// Returns where a share group begins in the partitions that the source lists without a start offset. Kafka stores none
    /// until the first acknowledgement, and applies `share.auto.offset.reset` again once all members have left. While there are
    /// members, only the leader knows where they began.
    async fn first_starts(
        &self,
        pass: &Pass<'_, H>,
        (group, coordinator): (&Group, i32),
        ids: &BTreeSet<PartitionId>,
    ) -> Result<Offsets, String> {
        if ids.is_empty() {
            return Ok(Offsets::new());
        }
        let (source, image) = (&pass.running.source, self.host.image());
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
            let counts = source.record_counts(keys.collect()).await?;
            pass.notes.borrow_mut().extend(counts.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
                let (id, topic) = (&group.id, &of_topic[0].0.0);
                let named = of_topic.iter().map(|((_, index), count)| format!("{topic}-{index} ({count} records)"));
                let indexes = Vec::from_iter(of_topic.iter().map(|((_, index), _)| index.to_string())).join(",");
                format!(
                    "{NO_START} {id} in {}, {effect}, run after the promotion: coreline group reset {id} --topic \
                     {topic}:{indexes} {target} --execute",
                    first_few(&Vec::from_iter(named), ", ")
                )
            }));
        }
        // The end of a topic of this cluster is not known. Offset 0 leaves the group where it is.
        let end = |id| pass.end(&image, id).map(|(end, _)| end).filter(|end| begins_at_end && *end < i64::MAX);
        Ok(ids.iter().map(|id| (*id, end(*id).unwrap_or(0))).collect())
    }

    /// The last offset of a group that moves is beyond the `end` here. It would repeat records unless the source ends there, too.
    async fn check_is_beyond_source(&self, running: &Running<H>, id: PartitionId, end: i64) -> Result<(), String> {
        let image = self.host.image();
        let names = Vec::from_iter(image.topic_by_id(id.topic).map(|topic| Arc::clone(&topic.name)));
        let ends = running.source.ends(&running.source.metadata(Listing::Named(&names)).await?, &names).await?;
        let there = ends.values().next().and_then(|ends| ends.get(usize::try_from(id.index.0).ok()?));
        if there == Some(&end) {
            return Ok(());
        }
        Err(format!(
            "it has read beyond offset {end} of {}, which the mirror has reached so far",
            image.partition_name(id)
        ))
    }

    /// Returns those of some topics that a broker of the source no longer has, or no longer shows to the mirror, and those
    /// of the others that have no id there. Only the comparison of a fetcher tells whether these are still the same.
    async fn gone_at_source(
        self: &Rc<Self>,
        running: &Running<H>,
        broker: i32,
        ids: &BTreeSet<TopicId>,
        ends: &Offsets,
    ) -> Result<(Vec<TopicId>, Vec<TopicId>), String> {
        if ids.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let image = self.host.image();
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
    async fn check_are_compared(self: &Rc<Self>, running: &Running<H>, ids: &[TopicId]) -> Result<(), String> {
        if ids.is_empty() {
            return Ok(());
        }
        let image = self.host.image();
        for (id, row) in self.progress_of_cluster(&running.name).await.partitions {
            if let Some(topic) = image.topic_by_id(TopicId(id)).filter(|topic| ids.contains(&topic.id))
                && row.state != partition_state::FETCHING
            {
                return Err(format!(
                    "{}-{} is {}, so its offset cannot move back yet",
                    topic.name, row.index, row.state
                ));
            }
        }
        Ok(())
    }
}
