//! Finds out which partitions are available and in sync, while leaders and replicas may change.
//!
//! The metadata, the list of reassignments and the leaders' responses are from different moments. A reassignment that
//! completes between them looks like an outage, although clients only follow the new leader:
//!
//! ```text
//! Metadata      t-0: leader 1, replicas [2, 1], ISR [1]
//!               the reassignment completes: leader 2, replicas [2]
//! reassignments none                      replica 2 seems to be out of sync
//! ListOffsets   NOT_LEADER_OR_FOLLOWER    the partition seems to be offline
//! ```
//!
//! So, like a client, the survey refreshes the metadata and asks again before it reports either.

use super::groups::{PARTITIONS_MAX, TopicPartition};
use super::leaders::{Leaders, may_find_leader};
use super::missing_replicas::{MissingReplicas, not_in_sync};
use super::reassignments::Reassignments;
use super::status::Tell;
use super::{Admin, RETRY, grouped, refused_with_reason};
use coreline_connection::{Client, OffsetSpec, Topic};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// How often a partition is asked again, with a pause of [`RETRY`], before a retriable error counts.
const RETRIES: usize = 20;

/// Topics by name.
pub(crate) type Topics = BTreeMap<String, Topic>;
/// The end offset of each partition, or the reason why it is not available.
pub(crate) type Ends = BTreeMap<TopicPartition, Result<i64, Error>>;
/// The end offset of each partition, or Kafka's error code.
type Offsets = BTreeMap<TopicPartition, Result<i64, i16>>;

/// The requests of a survey.
pub(crate) trait Brokers {
    /// Pauses, and then returns fresh metadata of these topics.
    fn refresh(&mut self, topics: &[&str]) -> Result<Topics, Error>;
    /// Returns the reassignments in progress; none if they are unknown.
    fn reassignments(&mut self) -> Reassignments;
    /// Asks one leader for the end offsets of partitions, by topic.
    fn end_offsets(&mut self, leader: i32, partitions: &BTreeMap<&str, Vec<i32>>) -> Result<Offsets, Error>;
}

/// The brokers of a real cluster.
pub(crate) struct Connections<'a> {
    pub leaders: &'a mut Leaders,
    /// `None` if the user may not list reassignments.
    pub admin: Option<&'a mut Client>,
}

impl Brokers for Connections<'_> {
    fn refresh(&mut self, topics: &[&str]) -> Result<Topics, Error> {
        std::thread::sleep(RETRY);
        Ok(self.leaders.refresh(Some(topics))?.topics.clone())
    }

    fn reassignments(&mut self) -> Reassignments {
        self.admin.as_mut().and_then(|client| Admin::new(client).visible_reassignments().ok()).unwrap_or_default()
    }

    fn end_offsets(&mut self, leader: i32, partitions: &BTreeMap<&str, Vec<i32>>) -> Result<Offsets, Error> {
        let client = self.leaders.client(leader);
        Ok(client.and_then(|client| client.list_offsets_of(partitions, OffsetSpec::Latest))?)
    }
}

/// The result of a survey.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Survey {
    /// The newest metadata that were seen.
    pub topics: Topics,
    pub ends: Ends,
    /// Of available partitions only. As in Kafka, replicas that a reassignment is adding do not count.
    pub missing: MissingReplicas,
    /// The number of partitions whose new replicas are still catching up.
    pub reassigning: usize,
}

impl Survey {
    /// Asks the leaders of all partitions of `topics`. `reassignments` are given if they are from the same moment as these.
    pub(crate) fn take(
        brokers: &mut impl Brokers,
        topics: Topics,
        reassignments: Option<Reassignments>,
        tell: Tell<'_>,
    ) -> Result<Self, Error> {
        let mut survey = Self { missing: not_in_sync(&topics), topics, ..Self::default() };
        let is_consistent = reassignments.is_some();
        if !survey.missing.is_empty() {
            survey.leave_out_added(&reassignments.unwrap_or_else(|| brokers.reassignments()));
        }
        let all =
            survey.topics.iter().flat_map(|(name, topic)| (0..).zip(&topic.leaders).map(|(n, _)| (name.clone(), n)));
        let all: Vec<TopicPartition> = all.collect();
        let mut retriable = survey.ask_leaders(brokers, all, tell)?;
        for round in 0..RETRIES {
            let unconfirmed = survey.missing.keys().filter(|_| round == 0 && !is_consistent);
            let names: BTreeSet<&str> = retriable.iter().chain(unconfirmed).map(|(name, _)| name.as_str()).gather();
            if names.is_empty() {
                break;
            }
            // Without newer metadata, the first findings stand.
            let Ok(fresh) = brokers.refresh(&Vec::from_iter(names)) else { break };
            survey.update(fresh);
            retriable = survey.ask_leaders(brokers, retriable, tell)?;
        }
        let Self { ends, missing, .. } = &mut survey;
        missing.retain(|partition, _| ends.get(partition).is_some_and(Result::is_ok));
        Ok(survey)
    }

    fn leave_out_added(&mut self, reassignments: &Reassignments) {
        for (partition, reassignment) in reassignments {
            let Some(late) = self.missing.get_mut(partition) else { continue };
            self.reassigning += usize::from(late.iter().any(|id| reassignment.adding.contains(id)));
            late.retain(|id| !reassignment.adding.contains(id));
        }
        self.missing.retain(|_, late| !late.is_empty());
    }

    /// Takes newer metadata of some topics. A replica stays missing only if it is out of sync in these, too.
    fn update(&mut self, fresh: Topics) {
        let (known, failed): (Topics, Topics) = fresh.into_iter().partition(|(_, topic)| topic.error_code == 0);
        let still_missing = not_in_sync(&known);
        self.missing.retain(|partition, late| {
            if known.contains_key(&partition.0) {
                late.retain(|id| still_missing.get(partition).is_some_and(|still| still.contains(id)));
            }
            !late.is_empty()
        });
        self.topics.extend(known);
        let is_deleted = |name: &String| {
            failed.get(name).is_some_and(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code())
        };
        self.topics.retain(|name, _| !is_deleted(name));
        self.ends.retain(|(name, _), _| !is_deleted(name));
    }

    /// Looks up the end offsets of partitions. Returns those whose leader has responded with a retriable error.
    fn ask_leaders(
        &mut self,
        brokers: &mut impl Brokers,
        partitions: Vec<TopicPartition>,
        tell: Tell<'_>,
    ) -> Result<Vec<TopicPartition>, Error> {
        let (mut retriable, mut by_leader) = (Vec::new(), BTreeMap::<i32, Vec<TopicPartition>>::new());
        for at in partitions {
            if let Some(leader) =
                self.topics.get(&at.0).and_then(|topic| topic.leaders.get(usize::try_from(at.1).ok()?))
            {
                by_leader.entry(*leader).or_default().push(at);
            }
        }
        for (leader, partitions) in by_leader {
            let mut problem = (leader < 0).then(|| refused_with_reason(ErrorCode::LeaderNotAvailable.code(), None));
            for asked in partitions.chunks(PARTITIONS_MAX) {
                tell(format_args!("partitions checked: {}", self.ends.len()))?;
                let by_topic = grouped(asked.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
                let answer = problem.map_or_else(|| brokers.end_offsets(leader, &by_topic), Err);
                // A broker that does not answer would not do so for the others, either.
                problem = answer.as_ref().err().cloned();
                for at in asked {
                    let end = match answer.as_ref().map(|found| found.get(at)) {
                        Ok(Some(Ok(end))) => Ok(*end),
                        Ok(Some(Err(code))) => {
                            retriable.extend(may_find_leader(*code).then(|| at.clone()));
                            Err(refused_with_reason(*code, None))
                        }
                        Ok(None) => Err("the partition is missing from the ListOffsets response".into()),
                        Err(why) => Err(why.clone()),
                    };
                    self.ends.insert(at.clone(), end);
                }
            }
        }
        Ok(retriable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reassignments::Reassignment;

    /// A cluster with the partition t-0, which has 7 records.
    struct Fake {
        now: Topics,
        adding: Vec<i32>,
        /// The error code of the leader.
        error: Option<ErrorCode>,
        refreshes: usize,
    }

    fn at() -> TopicPartition {
        ("t".to_owned(), 0)
    }

    fn topics(leader: i32, replicas: &[i32], isr: &[i32]) -> Topics {
        let (leaders, replicas, in_sync) = (vec![leader], vec![replicas.to_vec()], vec![isr.to_vec()]);
        Topics::from([("t".to_owned(), Topic { leaders, replicas, in_sync, ..Topic::default() })])
    }

    impl Fake {
        fn with(now: Topics) -> Self {
            Self { now, adding: Vec::new(), error: None, refreshes: 0 }
        }

        fn survey(&mut self, seen: Topics) -> Survey {
            Survey::take(self, seen, None, &mut |_| Ok(())).expect("nothing interrupts it")
        }
    }

    impl Brokers for Fake {
        fn refresh(&mut self, _topics: &[&str]) -> Result<Topics, Error> {
            self.refreshes += 1;
            Ok(self.now.clone())
        }

        fn reassignments(&mut self) -> Reassignments {
            Reassignments::from([(at(), Reassignment { adding: self.adding.clone(), ..Reassignment::default() })])
        }

        fn end_offsets(&mut self, leader: i32, _: &BTreeMap<&str, Vec<i32>>) -> Result<Offsets, Error> {
            let error =
                if self.now["t"].leaders == [leader] { self.error } else { Some(ErrorCode::NotLeaderOrFollower) };
            Ok(Offsets::from([(at(), error.map_or(Ok(7), |error| Err(error.code())))]))
        }
    }

    #[test]
    fn a_reassignment_that_completes_during_the_survey_is_no_problem() {
        for after in [topics(2, &[2], &[2]), topics(1, &[2, 1], &[1, 2])] {
            let survey = Fake::with(after.clone()).survey(topics(1, &[2, 1], &[1]));
            assert_eq!(survey, Survey { topics: after, ends: Ends::from([(at(), Ok(7))]), ..Survey::default() });
        }
    }

    #[test]
    fn replicas_are_missing_unless_they_are_being_added() {
        let state = topics(1, &[1, 2, 4], &[1]);
        for (adding, missing, reassigning) in
            [(vec![], Some(vec![2, 4]), 0), (vec![4], Some(vec![2]), 1), (vec![2, 4], None, 1)]
        {
            let mut cluster = Fake { adding, ..Fake::with(state.clone()) };
            let survey = cluster.survey(state.clone());
            assert_eq!((survey.missing.get(&at()), survey.reassigning), (missing.as_ref(), reassigning));
            assert_eq!(cluster.refreshes, usize::from(missing.is_some()), "one confirmation is enough");
        }
    }

    #[test]
    fn an_error_that_lasts_is_reported() {
        for (leader, error, expected, refreshes) in [
            (1, Some(ErrorCode::OffsetNotAvailable), "OFFSET_NOT_AVAILABLE", RETRIES),
            (1, Some(ErrorCode::KafkaStorageError), "KAFKA_STORAGE_ERROR", 0),
            (-1, None, "LEADER_NOT_AVAILABLE", 0),
        ] {
            let state = topics(leader, &[1], &[1]);
            let mut cluster = Fake { error, ..Fake::with(state.clone()) };
            let survey = cluster.survey(state);
            assert!(survey.ends[&at()].as_ref().is_err_and(|why| why.message().starts_with(expected)), "{survey:?}");
            assert_eq!(cluster.refreshes, refreshes, "{expected}");
        }
    }

    #[test]
    fn a_topic_that_is_deleted_during_the_survey_is_left_out() {
        let deleted = Topic { error_code: ErrorCode::UnknownTopicOrPartition.code(), ..Topic::default() };
        let survey = Fake::with(Topics::from([("t".to_owned(), deleted)])).survey(topics(1, &[1], &[1]));
        assert_eq!(survey, Survey::default());
    }
}
