//! Makes mirrored topics writable. The broker that receives the request does this:
//!
//! ```text
//! copy topics, settings and ACLs once more                       ┐
//! wait until both clusters have had the same ends for a second   │ not with --force;
//! have every broker copy group offsets; compare the ends again   │ a failure changes nothing
//! wait for the schemas; prepare the registry, if it shares them  │
//! copy ACLs and quotas, which may have changed during the wait   ┘
//! BeginPromotion   leaders stop fetching, and seal their partitions
//! EndPromotion     once the markers are on all in-sync replicas, and the registry has kept the subjects of the topics
//! ```
//! The promotion of an [application](crate::what_moves_together) looks only at its topics and groups, and also waits until those groups
//! have no members and have had the same offsets for a second. `BeginMove` then takes the place of `BeginPromotion`.
//!
//! Until `BeginPromotion`, a client that disconnects cancels it. If the broker fails after `BeginPromotion`, the same request to any broker completes the promotion.

use super::Mirrors;
use super::commands::{SUBMIT_TIMEOUT_MS, submit};
use super::create_change_delete::{Caller, invalid};
use super::group_remarks::{Note, NoteKind};
use super::source_client::{Listing, Source};
use super::source_survey::Wanted;
use super::topic_and_settings_sync::Leftovers;
use crate::first_few;
use crate::options::{LastCopy, Options};
use crate::promotion_conditions::{losses, obstacle};
use crate::shared_schemas::stay_shared;
use crate::source_response_parsing::Cluster;
use crate::topic_selection::{CREATED_AGAIN, Surveyor};
use crate::what_moves_together::{GroupFacts, Move, Surroundings, is_concerned};
use coreline_cluster::controller::commands::{MirrorCommand, find_link};
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_cluster::controller::mirrors::{Link, LinkState, TopicState};
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, PartitionStatus, TopicRow, flag};
use coreline_formats::{Error, failure};
use coreline_io::Monotonic;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the source must not have been written to.
const QUIET: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);
/// The least time that leaders get to seal their partitions.
const SEALED_WITHIN: Duration = Duration::from_secs(20);

/// Topics by name.
type Topics = BTreeMap<Arc<str>, TopicId>;
/// The end of each partition, by topic.
type Ends = BTreeMap<Arc<str>, Vec<i64>>;

/// What must not change at the source for a while: the ends of the topics, and the groups that move.
#[derive(Default, PartialEq)]
struct Position {
    ends: Ends,
    groups: Vec<GroupFacts>,
}

impl Position {
    fn why_not(&self, before: &Self) -> Error {
        let why = if self.groups != before.groups || self.ends.is_empty() && !self.groups.is_empty() {
            "offsets are still being committed at the source; stop the consumers"
        } else {
            "the source is still being written to; stop its producers"
        };
        why.into()
    }
}

/// Returns the application that a request names; `None` for the whole mirror.
pub(super) fn read_move(image: &ClusterImage, request: &AlterMirrorRequest) -> Result<Option<Move>, CommandError> {
    let (name, named) = (request.name.as_str(), Options::of(request).map_err(invalid)?.named);
    Move::new(image, (name, find_link(image, name)?), &request.topics, named).map_err(invalid)
}

/// Refuses a promotion if the notes of its last copy of offsets name a group that was used here, or would not work here.
pub(super) fn check_groups(notes: &[Note]) -> Result<(), CommandError> {
    let first = |kind: NoteKind| notes.iter().find(|note| note.kind == kind).map(|note| &note.text);
    check_decided(first(NoteKind::UnfitSettings))?;
    match first(NoteKind::UsedHere) {
        Some(note) => Err(invalid(format!(
            "{note}. Delete them here to take the offsets of the source, or use --ignore-warnings to keep those here."
        ))),
        None => Ok(()),
    }
}

/// Refuses the promotion of a whole mirror if there is a note about something undecided. That would stay behind for good.
pub(super) fn check_decided(undecided: Option<&String>) -> Result<(), CommandError> {
    match undecided {
        Some(note) => {
            Err(invalid(format!("{note}. Nothing was changed. To promote all the same, use --ignore-warnings.")))
        }
        None => Ok(()),
    }
}

/// One promotion in progress.
struct Promotion<'a> {
    mirrors: &'a Rc<Mirrors>,
    request: &'a AlterMirrorRequest,
    caller: Caller<'a>,
    until: Monotonic,
    /// The highest leader epoch of each topic at the source.
    epochs: BTreeMap<TopicId, LeaderEpoch>,
    messages: Vec<String>,
    /// `None` for the whole mirror.
    moving: Option<Move>,
    /// The topics and groups of the source, once they are known.
    around: Option<Surroundings>,
}

impl Mirrors {
    pub(super) async fn promote(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        let until =
            self.shard.runtime.now().plus(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
        let moving = read_move(&self.shard.image(), request)?;
        let (epochs, messages) = (BTreeMap::new(), Vec::new());
        let mut promotion = Promotion { mirrors: self, request, caller, until, epochs, messages, moving, around: None };
        promotion.check_rewinds()?;
        let ends = if request.flags & flag::FORCE != 0 {
            Box::pin(promotion.give_up_source()).await?
        } else {
            Box::pin(promotion.catch_up()).await?
        };
        let application = promotion.application().await?;
        caller.check_waits()?;
        promotion.finish(ends, application).await?;
        Ok(promotion.messages)
    }

    /// Tells a move which topics of this cluster its groups may have read at the source.
    pub(super) async fn find_own_topics(&self, name: &str, source: &Source, moving: &mut Move) -> Result<(), Error> {
        if !moving.waiting.is_empty() {
            let (handover, image) = (self.handover(name, source).await?, self.shard.image());
            let own = handover.mirrored.iter().filter_map(|id| Some(image.topic_by_id(TopicId(*id))?.name.to_string()));
            moving.own_topics = own.filter(|_| moving.waiting.iter().any(|id| handover.moved.contains(id))).gather();
        }
        Ok(())
    }

    /// Refuses the promotion of a whole mirror if a share group that reads its topics could not write its dead letters here.
    /// The caller must first catch up with the metadata, because other brokers have just copied the settings of their groups.
    pub(super) async fn check_dead_letters(
        &self,
        (name, link): (&str, &Link),
        (source, cluster): (&Source, &Cluster),
    ) -> Result<(), Error> {
        let image = self.shard.image();
        let stuck = Move::with_letters_elsewhere(&image, (name, link));
        if stuck.is_empty() {
            return Ok(());
        }
        let named = stuck.keys().cloned().gather();
        let (around, _) = source.survey(cluster, Wanted { named: &named, others: false }).await?;
        let is_of_link = |topic: &String| {
            image.topic(topic).and_then(|topic| image.mirrors.topic(topic.id)).is_some_and(|topic| topic.link == name)
        };
        let reads_here =
            |group: &String| around.groups.get(group).is_some_and(|facts| facts.offsets.keys().any(is_of_link));
        match stuck.iter().find(|(group, _)| reads_here(group)) {
            Some((group, (topic, other))) => Err(failure!(
                "The dead letters of group {group} need topic {topic}, which must first be promoted in mirror {other}. Correct \
                 that, or use --ignore-warnings to promote without it."
            )),
            None => Ok(()),
        }
    }

    /// Copies the last offsets of a move, in each mirror that has topics of its groups. Returns notes about groups.
    pub(super) async fn copy_for_move(
        self: &Rc<Self>,
        name: &str,
        mut last: LastCopy,
        around: &Surroundings,
    ) -> Result<Vec<Note>, Error> {
        let (others, mut notes) = (Move::other_links(&self.shard.image(), name, &last.groups, around), Vec::new());
        // An empty request would stand for the whole mirror.
        if last.topics.is_empty() && last.groups.is_empty() {
            return Ok(notes);
        }
        for name in std::iter::once(name.to_owned()).chain(others) {
            let topics = std::mem::take(&mut last.topics).into_iter().collect();
            let options = Options { last_copy: last.clone(), ..Options::default() };
            let request =
                options.request(Action::CopyOffsets, AlterMirrorRequest { name, topics, ..Default::default() });
            notes.extend(self.copy_on_all_brokers(&request).await?);
        }
        Ok(notes)
    }

    /// Returns the surroundings of an application by the copies here. Topics alone must be promoted even if no coordinator responds.
    pub(super) async fn survey_without_source(
        self: &Rc<Self>,
        name: &str,
        moving: &Move,
        is_gone: bool,
    ) -> Result<Surroundings, Error> {
        match Box::pin(self.survey_copies(name, is_gone)).await {
            Err(why) if !moving.waiting.is_empty() => {
                Err(why.reworded(|why| format!("Cannot read the groups: {why}. Try again.")))
            }
            around => Ok(around.unwrap_or_else(|_| {
                let topics = self.shard.image().visible_topics().map(|topic| topic.name.to_string()).gather();
                Surroundings { topics, ..Surroundings::default() }
            })),
        }
    }
}

impl Promotion<'_> {
    /// Returns the requested topics whose state is `wanted`.
    fn topics(&self, wanted: impl Fn(&TopicState) -> bool) -> Result<Topics, CommandError> {
        let (image, AlterMirrorRequest { name, topics, .. }) = (self.mirrors.shard.image(), self.request);
        let all = image
            .mirrors
            .topics_of(name)
            .filter_map(|(id, t)| Some((Arc::clone(&image.topic_by_id(id)?.name), (id, t))));
        let all: BTreeMap<_, _> = all.gather();
        if let Some(unknown) = topics.iter().find(|topic| !all.contains_key(topic.as_str())) {
            return Err(CommandError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("Mirror '{name}' has no topic '{unknown}'."),
            ));
        }
        let is_requested = |topic: &str| self.moving.as_ref().is_none_or(|moving| moving.named.topics.contains(topic));
        let selected = all.into_iter().filter(|(topic, (_, mirrored))| is_requested(topic) && wanted(&mirrored.state));
        Ok(selected.map(|(topic, (id, _))| (topic, id)).gather())
    }

    /// Returns the requested topics whose promotion has not begun.
    fn pending(&self) -> Result<Topics, CommandError> {
        self.topics(|state| matches!(state, TopicState::Mirroring | TopicState::Stopped(_)))
    }

    fn check_rewinds(&self) -> Result<(), CommandError> {
        match self.topics(|state| *state == TopicState::Rewinding)?.keys().next() {
            Some(topic) => {
                Err(invalid(format!("Topic {topic} is still being rewound. See `coreline mirror describe`.")))
            }
            None => Ok(()),
        }
    }

    fn is_strict(&self) -> bool {
        self.request.flags & (flag::IGNORE_WARNINGS | flag::FORCE) == 0
    }

    /// Returns the move, if it names groups. The offsets of those that have moved before are copied again.
    fn with_groups(&self) -> Option<&Move> {
        self.moving.as_ref().filter(|moving| !moving.named.groups.is_empty())
    }

    /// Returns true if the command will record a move, after which the source no longer changes its ACLs and quotas.
    fn records_move(&self) -> bool {
        let image = self.mirrors.shard.image();
        let mut moving = self.moving.iter().zip(image.mirrors.links.get(&self.request.name));
        moving.any(|(moving, link)| !moving.is_recorded(&image, link))
    }

    fn move_of_whole(&self) -> Option<Move> {
        self.moving.is_none().then(|| Move::of_whole(&self.mirrors.shard.image(), &self.request.name)).flatten()
    }

    /// Copies ACLs and quotas for the last time. A move holds for all mirrors of its source, so each of them does.
    async fn copy_last_rights(&self, (source, cluster): (&Source, &Cluster)) -> Result<(), Error> {
        let (shard, own) = (&*self.mirrors.shard, &self.request.name);
        let (image, records_move) = (shard.image(), self.records_move() || self.move_of_whole().is_some());
        let id = &find_link(&image, own).map_err(|error| error.message)?.source_cluster_id;
        let mut paused = Vec::new();
        for (name, link) in image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == *id) {
            let is_due = records_move || self.moving.is_none() && name == own;
            if !is_due || link.state == LinkState::Promoted || !link.extras.acls && !link.extras.quotas {
                continue;
            }
            let mut left = Leftovers::default();
            if name == own {
                self.mirrors.follow_rights((name, link), (source, cluster), &mut left).await?;
            } else if link.state == LinkState::Active {
                let other = Source::new(shard, name, link)?;
                self.mirrors
                    .follow_rights((name, link), (&other, &other.metadata(Listing::All).await?), &mut left)
                    .await?;
            }
            left.failures.pop().map_or(Ok(()), Err)?;
            // The controller ignores the copies of a paused mirror.
            if shard.image().mirrors.links.get(name).is_some_and(|link| link.state == LinkState::Paused) {
                paused.push(name);
            }
        }
        match paused.into_iter().find(|name| *name == own || self.needs_copies_of(name)) {
            Some(name) => Err(failure!("mirror '{name}' is paused")),
            None => Ok(()),
        }
    }

    /// Returns true if another mirror holds an ACL or a quota that concerns the application.
    fn needs_copies_of(&self, other: &str) -> bool {
        let (image, name, unknown) = (self.mirrors.shard.image(), self.request.name.as_str(), Surroundings::default());
        let whole = self.move_of_whole();
        self.moving.as_ref().or(whole.as_ref()).zip(image.mirrors.links.get(name)).is_none_or(|(moving, link)| {
            let (application, _) = moving.decide(&image, (name, link), self.around.as_ref().unwrap_or(&unknown));
            is_concerned(&application, image.mirrors.copies_of(other))
        })
    }

    /// Checks the groups that move, and adds their internal topics.
    fn take_in(&mut self, around: &Surroundings) -> Result<(), CommandError> {
        let (image, is_strict) = (self.mirrors.shard.image(), self.is_strict());
        if let Some(moving) = &mut self.moving {
            moving.check(&image, &self.request.name, around, is_strict).map_err(invalid)?;
            moving.add_internal_topics(&image, &self.request.name, around);
        }
        self.check_rewinds()
    }

    /// Returns the application to record; `None` if there is nothing new, or if the feature level has no such record.
    async fn application(&mut self) -> Result<Option<Application>, CommandError> {
        let (name, image) = (self.request.name.as_str(), self.mirrors.shard.image());
        let link = find_link(&image, name)?;
        if let Some(whole) = self.move_of_whole() {
            let around = self.mirrors.survey_without_source(name, &whole, false).await.map_err(invalid)?;
            let (application, _) = whole.decide(&image, (name, link), &around);
            self.messages.push(format!(
                "Other mirrors still copy ACLs or quotas of this source. To keep them from those of groups and consumers, too, \
                 repeat the command with --group or --user. Moved: {}",
                application.in_words()
            ));
            return Ok(Some(application));
        }
        let Some(moving) = self.moving.as_ref().filter(|moving| !moving.is_recorded(&image, link)) else {
            return Ok(None);
        };
        moving.check_names(&image, link).map_err(invalid)?;
        let around = match self.around.take() {
            Some(around) => around,
            None => self
                .mirrors
                .survey_without_source(name, moving, self.request.flags & flag::FORCE != 0)
                .await
                .map_err(invalid)?,
        };
        let (application, advice) = moving.decide(&image, (name, link), &around);
        self.messages.extend(advice);
        self.messages.push(format!("Moved: {}", application.in_words()));
        Ok(Some(application))
    }

    async fn rows(&self, topics: &Topics) -> Result<Vec<TopicRow>, CommandError> {
        let mut rows = self.mirrors.describe(&self.request.name).await?.topics;
        rows.retain(|row| topics.contains_key(row.name.as_str()));
        Ok(rows)
    }

    /// Waits a moment, or fails with the reason for the wait if the time is up.
    async fn wait(&self, why: &str, outcome: &str) -> Result<(), CommandError> {
        let shard = &self.mirrors.shard;
        if shard.runtime.now() >= self.until || shard.shutdown.is_requested() {
            return Err(CommandError::new(
                ErrorCode::RequestTimedOut,
                format!("The promotion timed out: {why}. {outcome}"),
            ));
        }
        shard.runtime.sleep(POLL).await;
        Ok(())
    }

    /// Returns the topics whose subjects the registry must keep; `None` if the source will change no more schemas here.
    fn with_shared_schemas(&self, topics: &Topics) -> Result<Option<Vec<String>>, CommandError> {
        let (image, name) = (self.mirrors.shard.image(), self.request.name.as_str());
        let is_shared =
            !topics.is_empty() && stay_shared(&image, (name, find_link(&image, name)?), self.moving.is_some());
        Ok(is_shared.then(|| topics.keys().map(ToString::to_string).collect()))
    }

    /// Returns the ends here, once all partitions have a leader that knows its high watermark.
    async fn give_up_source(&mut self) -> Result<Ends, CommandError> {
        if let Some(moving) = self.with_groups().filter(|moving| !moving.waiting.is_empty()) {
            let around = self.mirrors.survey_without_source(&self.request.name, moving, true).await.map_err(invalid)?;
            self.take_in(&around)?;
            self.around = Some(around);
            self.messages.push("The groups keep the offsets that were last copied, and may repeat records.".to_owned());
        }
        if self.records_move() {
            self.messages.push("The users keep the ACLs and quotas that were last copied; check them.".to_owned());
        }
        if self.with_shared_schemas(&self.pending()?)?.is_some() {
            self.messages.extend(self.mirrors.prepare_registry().await.err().map(Error::into_message));
        }
        loop {
            self.caller.check_waits()?;
            let rows = self.rows(&self.pending()?).await?;
            let Some(offline) = rows.iter().find(|row| row.partitions.iter().any(|partition| partition.end < 0)) else {
                self.messages.extend(rows.iter().flat_map(losses));
                return Ok(rows
                    .iter()
                    .map(|row| {
                        (Arc::<str>::from(row.name.as_str()), row.partitions.iter().map(|p| p.end).collect::<Vec<_>>())
                    })
                    .gather());
            };
            self.wait(
                &format!(
                    "a partition of {} has no leader, or its in-sync replicas have not caught up with a new one",
                    offline.name
                ),
                "Nothing was changed.",
            )
            .await?;
        }
    }

    /// Returns the ends of the source, once this cluster has all its records and group offsets.
    async fn catch_up(&mut self) -> Result<Ends, CommandError> {
        let (mirrors, name) = (self.mirrors, self.request.name.as_str());
        let link = find_link(&mirrors.shard.image(), name)?.clone();
        let has_begun = self.moving.is_some() || !self.topics(|state| *state == TopicState::Promoting)?.is_empty();
        let is_resumed = has_begun && self.pending()?.is_empty() && !self.records_move();
        if (is_resumed || link.state == LinkState::Promoted) && self.with_groups().is_none() {
            return Ok(Ends::new());
        }
        if link.state == LinkState::Paused {
            return Err(invalid(format!(
                "Mirror '{name}' is paused. Resume it, or use --force, which can lose records."
            )));
        }
        let unreachable = |why: Error| invalid(format!("{why}. If the source is gone, use --force."));
        let source = Source::new(&mirrors.shard, name, &link).map_err(invalid)?;
        let cluster = source.metadata(Listing::All).await.map_err(unreachable)?;
        if let Some(moving) = &mut self.moving {
            mirrors.find_own_topics(name, &source, moving).await.map_err(unreachable)?;
        }
        let (mut only, mut around) =
            (self.moving.as_ref().map(|moving| moving.named.topics.clone()), Surroundings::default());
        if let Some((moving, only)) = self.with_groups().zip(only.as_mut()) {
            around =
                source.survey(&cluster, Wanted { named: &moving.waiting, others: false }).await.map_err(unreachable)?.0;
            only.extend(moving.needs(&around));
        }
        let left = mirrors
            .follow((name, &link), (&source, &cluster), &mut Surveyor::default(), true, only.as_ref())
            .await
            .map_err(unreachable)?;
        if self.moving.is_none() && !left.failures.is_empty() {
            let failures: Vec<String> = left.failures.into_iter().map(Error::into_message).collect();
            return Err(invalid(format!("Not everything is mirrored: {}.", first_few(&failures, "; "))));
        }
        if let Some(why) = left.schemas.as_ref().filter(|_| self.is_strict()) {
            return Err(invalid(format!(
                "Nothing was changed, because {why}. To promote all the same, use --ignore-warnings."
            )));
        }
        let must_be_decided = self.is_strict() && self.moving.is_none();
        if must_be_decided {
            check_decided(left.undecided.first())?;
            Move::check_whole(&mirrors.shard.image(), (name, &link)).map_err(invalid)?;
        }
        self.messages.extend(left.into_messages());
        self.take_in(&around)?;
        let mut is_prepared = false;
        let mut quiet = (Position::default(), mirrors.shard.runtime.now());
        loop {
            self.caller.check_waits()?;
            let topics = self.pending()?;
            self.check_states(&topics)?;
            let notes = match Box::pin(self.try_to_catch_up((&source, &cluster), &topics, &mut quiet)).await {
                Ok(notes) => notes,
                Err(why) => {
                    self.wait(why.message(), "Nothing was changed.").await?;
                    continue;
                }
            };
            if self.is_strict() {
                check_groups(&notes)?;
            }
            if must_be_decided {
                check_decided(notes.iter().find(|note| note.is_undecided()).map(|note| &note.text))?;
                mirrors.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
                Box::pin(mirrors.check_dead_letters((name, &link), (&source, &cluster))).await.map_err(invalid)?;
            }
            // A topic that the groups use may have stopped meanwhile, or be new to them, as in the settings that were just copied.
            if let Some(around) = self.with_groups().and(self.around.clone()) {
                mirrors.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
                self.take_in(&around)?;
                if self.pending()? != topics {
                    continue;
                }
            }
            if !is_prepared && self.with_shared_schemas(&topics)?.is_some() {
                if self.is_strict()
                    && let Err(why) = Box::pin(mirrors.check_schemas_arrived(&source, &link.source_cluster_id)).await
                {
                    self.wait(why.message(), "Nothing was changed.").await?;
                    continue;
                }
                Box::pin(mirrors.prepare_registry())
                    .await
                    .map_err(|why| invalid(format!("Nothing was promoted: {why}.")))?;
                // That can take seconds, in which the source may have been written to.
                is_prepared = true;
                continue;
            }
            Box::pin(self.copy_last_rights((&source, &cluster))).await.map_err(|why| {
                invalid(format!(
                    "Cannot copy the last ACLs and quotas: {why}. Correct that. --force would keep the older copies, but can lose \
                     records, because it does not wait for the source."
                ))
            })?;
            self.messages.extend(notes.into_iter().map(|note| note.text));
            return Ok(quiet.0.ends);
        }
    }

    fn check_states(&self, topics: &Topics) -> Result<(), CommandError> {
        let image = self.mirrors.shard.image();
        for (name, mirrored) in topics.iter().filter_map(|(name, id)| Some((name, image.mirrors.topic(*id)?))) {
            if let TopicState::Stopped(why) = &mirrored.state {
                return Err(invalid(format!(
                    "Topic {name} has stopped: {why}. Delete it here, or promote it with --force."
                )));
            }
            if let Some(why) = mirrored.warning.as_ref().filter(|_| self.request.flags & flag::IGNORE_WARNINGS == 0) {
                return Err(invalid(format!("Topic {name} has a warning: {why}, or use --ignore-warnings.")));
            }
        }
        Ok(())
    }

    async fn source_ends(&mut self, source: &Source, topics: &Topics) -> Result<Ends, Error> {
        let names: Vec<Arc<str>> = topics.keys().cloned().collect();
        let (cluster, image) = (source.metadata(Listing::Named(&names)).await?, self.mirrors.shard.image());
        for (name, id, topic) in topics.iter().filter_map(|(name, id)| Some((name, id, cluster.topics.get(&**name)?))) {
            if image.mirrors.topic(*id).is_some_and(|mirrored| topic.replaces(mirrored.source_id)) {
                return Err(failure!("{name}: {CREATED_AGAIN}"));
            }
            self.epochs.insert(*id, LeaderEpoch(topic.leaders.iter().map(|leader| leader.epoch).max().unwrap_or(0)));
        }
        source.ends(&cluster, &names).await
    }

    async fn position(&mut self, (source, cluster): (&Source, &Cluster), topics: &Topics) -> Result<Position, Error> {
        let mut groups = Vec::new();
        if let Some(moving) = self.with_groups() {
            let (mut around, _) = source.survey(cluster, Wanted { named: &moving.named.groups, others: false }).await?;
            moving.obstacle(&around).map_or(Ok(()), Err)?;
            groups.extend(moving.named.groups.iter().filter_map(|id| around.groups.remove(id)));
        }
        Ok(Position { ends: self.source_ends(source, topics).await?, groups })
    }

    /// `quiet` holds the position of the source, and since when it has been the same. Returns notes about groups.
    async fn try_to_catch_up(
        &mut self,
        (source, cluster): (&Source, &Cluster),
        topics: &Topics,
        quiet: &mut (Position, Monotonic),
    ) -> Result<Vec<Note>, Error> {
        let runtime = &self.mirrors.shard.runtime;
        let position = self.position((source, cluster), topics).await?;
        let why = position.why_not(&quiet.0);
        if position != quiet.0 {
            (*quiet, self.around) = ((position, runtime.now()), None);
        }
        if runtime.now().since(quiet.1) < QUIET {
            return Err(why);
        }
        let rows = self.rows(topics).await.map_err(|error| error.message)?;
        if let Some(why) =
            rows.iter().find_map(|row| obstacle(row, quiet.0.ends.get(row.name.as_str()).map_or(&[], Vec::as_slice)))
        {
            return Err(why.into());
        }
        let notes = self.copy_last_offsets((source, cluster), topics, &quiet.0.ends).await;
        let notes = notes.map_err(|why| why.about("group offsets"))?;
        let position = self.position((source, cluster), topics).await?;
        if position != quiet.0 {
            return Err(position.why_not(&quiet.0));
        }
        Ok(notes)
    }

    async fn copy_last_offsets(
        &mut self,
        (source, cluster): (&Source, &Cluster),
        topics: &Topics,
        ends: &Ends,
    ) -> Result<Vec<Note>, Error> {
        let (name, image) = (self.request.name.clone(), self.mirrors.shard.image());
        let Some(moving) = &self.moving else {
            let request = AlterMirrorRequest { action: Action::CopyOffsets as i8, name, ..Default::default() };
            return self.mirrors.copy_on_all_brokers(&request).await;
        };
        let link = find_link(&image, &name).map_err(|error| error.message)?;
        if !link.extras.groups {
            return Ok(Vec::new());
        }
        // Before the offsets are copied, so that a group which is idle now has committed its last ones.
        if self.around.is_none() {
            let wanted = Wanted { named: &moving.named.groups, others: !moving.named.topics.is_empty() };
            let ends = ends.iter().map(|(topic, ends)| (topic.to_string(), ends.clone())).gather();
            self.around = Some(Surroundings { ends, ..source.survey(cluster, wanted).await?.0 });
        }
        let around = self.around.as_ref().expect("it was just read");
        let mut groups: BTreeSet<String> = moving.named.groups.clone();
        if self.records_move() {
            groups.extend(moving.other_readers(&image, (&name, link), around).0);
        }
        let topics = topics.keys().map(|topic| topic.to_string()).gather();
        let last = LastCopy { topics, groups, required: moving.waiting.clone(), is_dry_run: false };
        self.mirrors.copy_for_move(&name, last, around).await
    }

    async fn finish(&mut self, ends: Ends, application: Option<Application>) -> Result<(), CommandError> {
        let (shard, name) = (&*self.mirrors.shard, self.request.name.as_str());
        let pending = self.pending()?;
        let ends = ends.into_iter().filter_map(|(topic, ends)| Some((*pending.get(&topic)?, ends)));
        let command = match application {
            Some(application) => MirrorCommand::BeginMove(ends.collect(), Box::new(application)),
            None => MirrorCommand::BeginPromotion(ends.collect()),
        };
        submit(shard, name, command).await?;
        self.until = self.until.max(shard.runtime.now().plus(SEALED_WITHIN));
        let topics = self.topics(|state| *state == TopicState::Promoting)?;
        loop {
            let rows = self.rows(&topics).await?;
            let Some(row) = rows.iter().find(|row| {
                row.partitions.iter().any(|p| !matches!(p.state, PartitionStatus::Sealed | PartitionStatus::Promoted))
            }) else {
                break;
            };
            let why = format!("not all leaders and in-sync replicas of {} are ready", row.name);
            self.wait(&why, "The topics no longer follow the source. Run the command again to make them writable.")
                .await?;
        }
        if let Some(names) = self.with_shared_schemas(&topics)?
            && let Err(why) = Box::pin(self.mirrors.keep_subjects(names)).await
        {
            if self.request.flags & flag::FORCE == 0 {
                return Err(invalid(format!(
                    "The topics no longer follow the source, but are still read-only: {why}. Run the command again."
                )));
            }
            self.messages.push(why.into_message());
        }
        let epochs = topics.values().map(|id| (*id, self.epochs.get(id).copied().unwrap_or_default())).collect();
        let (ends_link, now_ms) = (self.moving.is_none(), shard.runtime.wall_ms());
        submit(shard, name, MirrorCommand::EndPromotion { topics: epochs, ends_link, now_ms }).await?;
        self.messages.push(format!("Promoted topics: {}", topics.len()));
        Ok(())
    }
}
