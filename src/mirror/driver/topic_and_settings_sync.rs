//! Copies topics, partitions, settings, ACLs and quotas, and watches promoted topics for writes at the source. This
//! [runs once in a cluster](coreline_cluster::singleton_tasks).

use super::Mirrors;
use super::commands::submit;
use super::mirror_on_shard::Running;
use super::source_client::{Listing, Source};
use super::source_error::{needs_operator, obstacle};
use super::stuck_partitions::see_describe;
use crate::first_few;
use crate::reversal::reversed_at_source;
use crate::shared_schemas::{two_registries, unusable_logs};
use crate::source_response_parsing::Cluster;
use crate::states::{Finding, Inventory, Item, State, States};
use crate::topic_selection::{Selection, Surveyor, complete, set_local_retention};
use coreline_cluster::controller::commands::{MirrorCommand, SourceTopic};
use coreline_cluster::controller::mirrors::{Link, LinkState, TopicState};
use coreline_cluster::settings::cluster_values;
use coreline_cluster::singleton_tasks::runner;
use coreline_config::{Key, keys};
use coreline_formats::cold::Gather;
use coreline_formats::log::local_schema_logs::is_local_log;
use coreline_formats::log::schema_ids::{TOPIC, is_registry_topic};
use coreline_formats::{Error, failure};
use coreline_jobs::{Job, Kind, Obstacle, Rounds};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often topics are listed and group offsets are copied.
pub(super) const INTERVAL: Duration = Duration::from_secs(3);
/// Settings, ACLs and quotas cost the source more, and are read in every fifth round.
pub(super) const FULL_ROUND_EVERY: usize = 5;
/// The number of topics in one DescribeConfigs request, and in one command.
pub(super) const TOPICS_AT_ONCE: usize = 100;

/// What one look at the source has left undone.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// What a mirror does not copy.
    pub(super) notes: Vec<String>,
    /// What has failed, and is tried again.
    pub(super) failures: Vec<Error>,
    /// The topics, ACLs and quotas of the source, as far as they were read.
    pub(super) seen: Inventory,
    /// Names those that are undecided.
    pub(super) undecided: Vec<String>,
    /// True if the source has ACLs to copy, now or once stopped topics continue.
    pub(super) has_acls: bool,
    /// Why mirrored records may be decoded with wrong schemas, or not at all.
    pub(super) schemas: Option<String>,
}

impl Leftovers {
    /// Returns the notes and the failures, for the operator.
    pub(super) fn into_messages(self) -> impl Iterator<Item = String> {
        self.notes
            .into_iter()
            .chain(self.undecided)
            .chain(self.schemas)
            .chain(self.failures.into_iter().map(Error::into_message))
    }
}

/// Describes the topics that a mirror selects and an earlier one has promoted, and the settings that are not supported, each with
/// its topics. Other names that are in use here are undecided, or need no attention.
pub(super) fn notes(
    states: &States<'_>,
    conflicts: &[String],
    unsupported: &BTreeMap<String, Vec<String>>,
) -> Vec<String> {
    let is_noted = |name: &&String| {
        is_registry_topic(name) || states.of(&Item::Topic((*name).clone()), Finding::Nothing) == State::Moved
    };
    let conflicts = &Vec::from_iter(conflicts.iter().filter(is_noted).cloned());
    let conflicts = (!conflicts.is_empty()).then(|| {
        format!("not mirrored, because this cluster has topics with these names: {}", first_few(conflicts, ", "))
    });
    let settings = unsupported.iter().map(|(setting, topics)| {
        format!("the setting {setting} is not supported, and is not copied for: {}", first_few(topics, ", "))
    });
    conflicts.into_iter().chain(settings).collect()
}

impl Mirrors {
    pub(super) async fn keep_following(self: Rc<Self>, running: Rc<Running>) {
        let mut surveyor = Surveyor::default();
        let job = self.shard.jobs.track(Kind::Mirror, format!("the topics, ACLs and quotas of {}", running.name));
        let mut rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        for round in 0..usize::MAX {
            rounds.pause().await;
            let image = self.shard.image();
            let is_runner = runner(&image) == Some(self.shard.node_id());
            let link = image
                .mirrors
                .links
                .get(&running.name)
                .filter(|link| is_runner && link.state != LinkState::Paused)
                .cloned();
            drop(image);
            if let Some(link) = link {
                self.end_rewinds(&running.name).await.unwrap_or_else(|why| running.note_problem(why.into_message()));
                // A promoted link only watches, and its source may be gone for good.
                let is_active = link.state == LinkState::Active;
                if is_active {
                    job.working()
                } else {
                    job.idle()
                }
                let followed =
                    self.follow_round((&running, &job), &link, &mut surveyor, round % FULL_ROUND_EVERY == 0).await;
                if let Err(why) = followed {
                    if is_active {
                        rounds.report(&job, Some(Obstacle::passing(&why, see_describe(&running.name))));
                    }
                    running.note_problem(why.into_message());
                }
            } else {
                job.idle();
                running.notes.take();
                running.seen.take();
                running.written_at_source.take();
            }
            self.warn_of_writes();
        }
    }

    async fn follow_round(
        self: &Rc<Self>,
        (running, job): (&Running, &Job),
        link: &Link,
        surveyor: &mut Surveyor,
        is_full: bool,
    ) -> Result<(), Error> {
        let cluster = running.source.metadata(Listing::All).await?;
        if link.state == LinkState::Active {
            let left = self.follow((&running.name, link), (&running.source, &cluster), surveyor, is_full, None).await?;
            match left.failures.iter().find(|failure| needs_operator(failure)).or(left.failures.first()) {
                Some(failure) => job.report(Some(obstacle(failure, &running.name))),
                // Other rounds leave out what may have failed.
                None if is_full => match left.undecided.first().or(left.schemas.as_ref()) {
                    Some(why) => job.blocked(why, see_describe(&running.name)),
                    None => job.idle(),
                },
                None => {}
            }
            left.failures.into_iter().for_each(|failure| running.note_problem(failure.into_message()));
            if is_full {
                running.notes.replace(left.notes.into_iter().chain(left.undecided).chain(left.schemas).collect());
                running.seen.replace(left.seen);
            }
            self.note_caught_up(&running.name, surveyor).await?;
        } else {
            running.notes.take();
            running.seen.take();
        }
        self.watch_promoted(running, &cluster).await
    }

    /// Makes this cluster follow one listing of the source. Only with `is_full` are the settings of known topics, the ACLs and the
    /// quotas read. With `only`, other topics are neither created nor updated.
    pub(super) async fn follow(
        &self,
        (name, link): (&str, &Link),
        (source, cluster): (&Source, &Cluster),
        surveyor: &mut Surveyor,
        is_full: bool,
        only: Option<&BTreeSet<String>>,
    ) -> Result<Leftovers, Error> {
        let selection = Selection::of(link)?;
        let mut survey = surveyor.survey(&self.shard.image(), name, &selection, cluster);
        let mut left = Leftovers::default();
        for (id, why) in survey.stopped {
            submit(&self.shard, name, MirrorCommand::Stop(id, why)).await.map_err(|error| error.message)?;
        }
        let adds_log = survey.changed.iter().any(|topic| is_local_log(&topic.name));
        if (is_full || adds_log) && survey.conflicts.iter().any(|topic| topic == TOPIC) {
            let is_copy = self.has_copy_of_schemas(source, cluster).await.map_err(|why| left.failures.push(why));
            survey.conflicts.retain(|topic| topic != TOPIC);
            // The local logs of another registry would change the subjects of this one.
            survey.changed.retain(|topic| is_copy == Ok(true) || !is_local_log(&topic.name));
            left.schemas = (is_copy == Ok(false)).then(|| two_registries(name));
        }
        if is_full && left.schemas.is_none() && link.extras.schemas {
            left.schemas = match unusable_logs(&self.shard.image(), &selection, cluster) {
                None => self.conflict_of_schemas(source, cluster).await,
                found => found,
            };
        }
        // Before the topics, so that a new topic is not readable for those whom the source denies it.
        let mut topics = survey.changed;
        if (is_full || !topics.is_empty())
            && let Err(why) = self.follow_rights((name, link), (source, cluster), &mut left).await
        {
            left.failures.push(why);
            topics.retain(|topic| !link.extras.acls || self.shard.image().topic(&topic.name).is_some());
        }
        topics.extend(survey.unchanged.into_iter().filter(|_| is_full));
        topics.retain(|topic| only.is_none_or(|only| only.contains(&topic.name) || is_registry_topic(&topic.name)));
        let image = self.shard.image();
        let adds_topics = topics.iter().any(|topic| image.topic(&topic.name).is_none());
        let unsupported = self.follow_settings((name, link), source, &topics, &mut left).await?;
        // A controller of 0.5.0 revokes an ACL that has moved with a whole mirror only once it covers a mirrored topic.
        if adds_topics && image.mirrors.links.values().any(|other| other.state == LinkState::Promoted) {
            left.failures
                .extend(self.follow_rights((name, link), (source, cluster), &mut Leftovers::default()).await.err());
        }
        if is_full {
            left.seen.append(&mut self.seen_topics(link, (source, cluster)).await?);
            let image = self.shard.image();
            let states = States::new(&image, link)?;
            left.undecided = states.undecided(&left.seen);
            left.notes.extend(source.note_on_settings());
            left.notes.extend(notes(&states, &survey.conflicts, &unsupported));
        }
        Ok(left)
    }

    /// Creates or updates topics with the settings of the source. Returns the settings that are not supported, each with its topics.
    async fn follow_settings(
        &self,
        (name, link): (&str, &Link),
        source: &Source,
        topics: &[SourceTopic],
        left: &mut Leftovers,
    ) -> Result<BTreeMap<String, Vec<String>>, Error> {
        let has_default = |key: Key<i64>| self.shard.config.effective(cluster_values(&self.shard.image()), key) >= 0;
        let local_retention = [keys::LOG_LOCAL_RETENTION_MS, keys::LOG_LOCAL_RETENTION_BYTES];
        let frees_disks = link.tiers && !local_retention.into_iter().any(has_default);
        let mut unsupported = BTreeMap::new();
        for some in topics.chunks(TOPICS_AT_ONCE) {
            let mut settings =
                source.settings(&some.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>()).await?;
            let mut due = Vec::new();
            for mut topic in some.iter().cloned() {
                match settings.remove(&topic.name) {
                    Some(Ok(mut settings)) => {
                        for setting in std::mem::take(&mut settings.unsupported) {
                            unsupported.entry(setting).or_insert_with(Vec::new).push(topic.name.clone());
                        }
                        let image = self.shard.image();
                        set_local_retention(
                            &mut settings.followed,
                            image.topic(&topic.name).map(|local| &local.configs),
                            frees_disks,
                        );
                        if complete(&image, &mut topic, settings) {
                            due.push(topic);
                        }
                    }
                    Some(Err(why)) => left.failures.push(why),
                    None => left.failures.push(failure!("the source did not describe topic {}", topic.name)),
                }
            }
            left.failures.extend(self.create_or_update(name, due).await.err());
        }
        Ok(unsupported)
    }

    /// One command may do only a part. The rest is submitted again, until a command does nothing and says why.
    async fn create_or_update(&self, name: &str, mut topics: Vec<SourceTopic>) -> Result<(), Error> {
        while !topics.is_empty() {
            let command = MirrorCommand::FollowTopics { topics: topics.clone(), now_ms: self.shard.runtime.wall_ms() };
            if submit(&self.shard, name, command).await.map_err(|error| error.message)?.is_empty() {
                break;
            }
            let image = self.shard.image();
            topics.retain(|topic| {
                image.topic(&topic.name).is_none_or(|local| (local.partitions.len() as i64) < topic.partitions.into())
            });
        }
        Ok(())
    }

    /// Ends the first copy of the topics whose partitions have all caught up.
    async fn note_caught_up(self: &Rc<Self>, name: &str, surveyor: &mut Surveyor) -> Result<(), Error> {
        let image = self.shard.image();
        if image.mirrors.topics_of(name).all(|(_, topic)| topic.has_caught_up || topic.state != TopicState::Mirroring) {
            return Ok(());
        }
        let row = self.describe(name).await.map_err(|error| error.message)?;
        let ids = surveyor.caught_up(&image, &row.topics);
        if !ids.is_empty() {
            submit(&self.shard, name, MirrorCommand::CaughtUp(ids)).await.map_err(|error| error.message)?;
        }
        Ok(())
    }

    /// Names in `coreline status` the promoted topics that their sources have written to. It is a warning, because such records
    /// stay there, and an operator could not end a failure. The source's registry may rightly go on.
    pub(super) fn warn_of_writes(&self) {
        let (image, all) = (self.shard.image(), self.running.borrow());
        let warnings = all.values().filter_map(|running| {
            let written = running.written_at_source.borrow();
            let names = written.keys().filter_map(|id| Some(image.topic_by_id(*id)?.name.to_string()));
            let names: Vec<String> = names.filter(|name| !is_registry_topic(name)).collect();
            (!names.is_empty()).then(|| {
                let (name, topics) = (&running.name, first_few(&names, ", "));
                format!("the source of mirror {name} has records that were not mirrored before the promotion of {topics}; stop its producers")
            })
        });
        self.shard.jobs.set_warnings("mirror", warnings.collect());
    }

    async fn watch_promoted(&self, running: &Running, cluster: &Cluster) -> Result<(), Error> {
        let image = self.shard.image();
        let promoted = image.mirrors.topics_of(&running.name);
        let promoted = promoted.filter(|(_, topic)| topic.state == TopicState::Promoted && !topic.is_reversed);
        let promoted: Vec<_> = promoted.filter_map(|(id, mirrored)| Some((image.topic_by_id(id)?, mirrored))).collect();
        let names: BTreeSet<Arc<str>> = promoted.iter().map(|(topic, _)| Arc::clone(&topic.name)).gather();
        let ends = running.source.ends(cluster, &Vec::from_iter(names)).await?;
        // After the ends, which grow as soon as the source has reversed a topic. If it does not tell, they count as writes.
        let origins = match ends.keys().next() {
            Some(topic) => running.source.origins(&image.cluster_id, &[topic]).await,
            None => Ok(None),
        };
        let reversed = reversed_at_source(&image, &running.name, &origins.ok().flatten().unwrap_or_default().origins);
        if !reversed.is_empty() {
            running.written_at_source.borrow_mut().retain(|id, _| reversed.iter().all(|(other, _)| other != id));
            let noted = submit(&self.shard, &running.name, MirrorCommand::ReversedAtSource(reversed)).await;
            return noted.map(drop).map_err(|error| error.message.into());
        }
        let written = promoted.iter().filter_map(|(topic, mirrored)| {
            let mirrored_ends = mirrored.ends.iter().chain(std::iter::repeat(&0));
            let beyond = ends.get(&topic.name)?.iter().zip(mirrored_ends).map(|(now, then)| now.saturating_sub(*then));
            let sums = beyond
                .filter(|more| *more > 0)
                .fold((0, 0i64), |(count, sum), more| (count + 1, sum.saturating_add(more)));
            (sums.0 > 0).then_some((topic.id, sums))
        });
        let before = running.written_at_source.replace(written.gather());
        for id in running.written_at_source.borrow().keys().filter(|id| !before.contains_key(id)) {
            let topic = image.topic_by_id(*id).map(|topic| &*topic.name);
            tracing::warn!(
                mirror = running.name,
                topic,
                "the source has records that were not mirrored before the promotion"
            );
        }
        Ok(())
    }
}
