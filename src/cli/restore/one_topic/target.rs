//! The new topic in the running cluster. All calls block.

use super::group_offsets::Position;
use super::{Settings, rights};
use coreline_client::groups::Groups;
use coreline_client::in_words::{not_hosted, printable};
use coreline_client::leaders::Leaders;
use coreline_client::settings::{Extra, Kind};
use coreline_client::topic_changes::{Mode, check};
use coreline_client::{Admin, ClusterAccess, Outage, call_coreline, check_code, refused_with_reason};
use coreline_cluster::controller::object_store::production_of;
use coreline_config::backup::RESTORING_FROM;
use coreline_connection::{Client, Commit, retry};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode as Code;
use coreline_formats::protocol::backup::{RestoreRecordsRequest, RestoreRecordsResponse};
use coreline_formats::protocol::retriable_errors::Cause;
use coreline_formats::{Error, ErrorKind, failure};
use std::time::{Duration, Instant};
use uuid::Uuid;

/// How long a partition may be without a leader, or without enough replicas.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_millis(100);
/// The offsets of one commit must fit a batch, each with up to 4 KiB of metadata.
const COMMITS_MAX: usize = 200;

pub(super) struct Target {
    access: ClusterAccess,
    name: String,
    /// Nil until the topic exists. A topic that takes its name later must not get its records.
    id: Uuid,
    /// Those that are down count, too.
    pub(super) brokers: usize,
    pub(super) is_rehearsal: bool,
}

/// Returns true if another attempt may find the new leader, the new topic, or the new end of the log.
fn may_pass(code: i16) -> bool {
    Cause::of(code).may_pass() || matches!(Code::from(code), Code::UnknownTopicId | Code::OffsetOutOfRange)
}

fn checked(response: RestoreRecordsResponse) -> Result<RestoreRecordsResponse, Error> {
    if response.error_code == 0 {
        return Ok(response);
    }
    let refusal = refused_with_reason(response.error_code, response.error_message.as_deref());
    Err(if may_pass(response.error_code) { Error::transient(refusal.into_message()) } else { refusal })
}

/// Repeats a call during an outage of the cluster.
fn patiently<T>(mut call: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    let mut outage = Outage::default();
    let attempt = || {
        let result = call();
        if let Err(why) = &result
            && why.is_transient()
        {
            outage.note(why.message());
        }
        result
    };
    retry(Instant::now() + OUTAGE_MAX, RETRY, attempt, |result| result.as_ref().is_err_and(Error::is_transient))
}

impl Target {
    /// Checks that the cluster can restore topics, and that the user may.
    pub(super) fn connect(access: ClusterAccess, name: &str) -> Result<Self, Error> {
        let mut client = access.connect()?;
        rights::check(&mut client, name)?;
        checked(call_coreline(&mut client, &RestoreRecordsRequest::default())?)?;
        let cluster = client.metadata(Some(&[name]))?;
        let id = cluster.topics.get(name).filter(|topic| topic.error_code == 0).map_or(Uuid::nil(), |topic| topic.id);
        let brokers = Admin::new(&mut client)
            .registered_brokers()?
            .ok_or("the broker does not list the brokers that are down")?
            .len();
        let is_rehearsal = cluster.id.as_deref().and_then(production_of).is_some();
        Ok(Self { access, name: name.to_owned(), id, brokers, is_rehearsal })
    }

    pub(super) fn client(&self) -> Result<Client, Error> {
        Ok(self.access.connect()?)
    }

    /// Returns the effective settings of the topic.
    pub(super) fn settings(&self) -> Result<Settings, Error> {
        let mut client = self.client()?;
        let results = Admin::new(&mut client).describe_configs(Kind::Topic, &[&self.name], None, Extra::Nothing)?;
        let found = results.first().ok_or_else(|| not_hosted("topic", &self.name))?;
        check(&self.name, found.error_code, found.error_message.as_ref())?;
        Ok(found
            .configs
            .iter()
            .filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())))
            .gather())
    }

    /// Returns what an earlier run has begun to restore into the topic; `None` if it does not exist.
    pub(super) fn begun_from(&self) -> Result<Option<String>, Error> {
        if self.id.is_nil() {
            return Ok(None);
        }
        let exists = || {
            failure!(
                "topic {} already exists, and is complete. A client may have created it again. Choose another name with --as, or \
                 turn auto.create.topics.enable off and delete it",
                printable(&self.name)
            )
        };
        self.settings()?.remove(RESTORING_FROM).filter(|mark| !mark.is_empty()).map(Some).ok_or_else(exists)
    }

    /// Creates the topic with these numbers of partitions and replicas. Returns its effective settings.
    pub(super) fn create(
        &mut self,
        (partitions, replicas): (usize, usize),
        settings: &Settings,
        mode: Mode,
    ) -> Result<Settings, Error> {
        let shape = (i32::try_from(partitions).unwrap_or(i32::MAX), i16::try_from(replicas).unwrap_or(i16::MAX));
        let settings = settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let created = Admin::new(&mut self.client()?).create_equal_topics(
            std::slice::from_ref(&self.name),
            shape,
            settings,
            mode,
        )?;
        let created = created.first().ok_or("the broker has not created the topic")?;
        check(&self.name, created.error_code, created.error_message.as_ref())?;
        if mode == Mode::Apply {
            self.id = created.topic_id;
        }
        let all = created.configs.iter().flatten();
        Ok(all.filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string()))).gather())
    }

    /// Opens connections for one thread.
    pub(super) fn sender(&self) -> Result<Sender, Error> {
        let leaders = Leaders::connect(&self.access.servers, &self.access.options)?;
        Ok(Sender { leaders, name: self.name.clone(), id: self.id, is_current: false })
    }

    /// Sets the positions of groups. Returns those that their coordinators refuse, each with the reason.
    pub(super) fn set_positions<'a>(&self, all: &'a [Position]) -> Result<Vec<(&'a Position, String)>, Error> {
        let (mut groups, mut refused) = (Groups::connect(&self.access.servers, &self.access.options)?, Vec::new());
        for position in all {
            let refusal = patiently(|| match self.set_position(&mut groups, position) {
                Err(why) if why.has_code(Code::UnknownTopicOrPartition) && why.kind() == ErrorKind::Refused => {
                    Err(Error::transient(why.into_message()))
                }
                Err(why) if why.kind() == ErrorKind::Refused => Ok(Some(why.into_message())),
                other => other.map(|()| None),
            })?;
            refused.extend(refusal.map(|why| (position, why)));
        }
        Ok(refused)
    }

    fn set_position(&self, groups: &mut Groups, Position { group, is_share, places }: &Position) -> Result<(), Error> {
        // A coordinator that does not know the topic yet would refuse a group that has members.
        let known = groups.call_coordinator(group, |client| client.metadata(Some(&[&self.name])), |_| 0)?;
        if known.topics.get(&self.name).is_none_or(|topic| topic.id != self.id) {
            return Err(Error::transient(format!("the coordinator of {} does not know the topic", printable(group))));
        }
        if *is_share {
            let offsets = places.iter().map(|(index, place)| ((self.name.clone(), *index), place.offset));
            return groups.alter_share_offsets(group, &offsets.gather());
        }
        for some in Vec::from_iter(places).chunks(COMMITS_MAX) {
            // Without the leader epoch, which is that of another log.
            let commits = some.iter().map(|(index, place)| {
                (self.name.as_str(), **index, Commit { metadata: &place.metadata, ..Commit::at(place.offset) })
            });
            let (code, _) = groups.send_commits(group, commits)?;
            check_code(code, None)?;
        }
        Ok(())
    }

    /// Changes the mark of the topic. Without one, clients can use it.
    pub(super) fn mark(&self, mark: Option<&str>) -> Result<(), Error> {
        // Settings are changed by name, and the topic may have been replaced.
        self.sender()?.end_of(0)?;
        self.alter(&[(RESTORING_FROM, mark)], Mode::Apply)
    }

    /// Changes settings of the topic that an earlier run has created.
    pub(super) fn change(&self, changes: &Settings, mode: Mode) -> Result<(), Error> {
        let changes = Vec::from_iter(changes.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))));
        if changes.is_empty() { Ok(()) } else { self.alter(&changes, mode) }
    }

    fn alter(&self, changes: &[(&str, Option<&str>)], mode: Mode) -> Result<(), Error> {
        patiently(|| {
            let refused = Admin::new(&mut self.client()?).change_settings(
                Kind::Topic,
                &self.name,
                changes.iter().copied(),
                mode,
            )?;
            refused.map_or(Ok(()), |refused| check(&self.name, refused.error_code, refused.error_message.as_ref()))
        })
    }
}

/// Sends requests to the leaders of the topic.
pub(super) struct Sender {
    leaders: Leaders,
    name: String,
    id: Uuid,
    /// False if the leaders may have changed.
    is_current: bool,
}

impl Sender {
    pub(super) fn send(&mut self, request: RestoreRecordsRequest) -> Result<RestoreRecordsResponse, Error> {
        let request = RestoreRecordsRequest { topic: self.id, ..request };
        patiently(|| {
            if !std::mem::take(&mut self.is_current) {
                self.leaders.refresh(Some(&[&self.name]))?;
            }
            let leader = self.leaders.of(&self.name, request.partition)?;
            let response = checked(self.leaders.call(leader, |client| client.call_version(&request, 0))?)?;
            self.is_current = true;
            Ok(response)
        })
    }

    /// Returns the committed end of a partition.
    pub(super) fn end_of(&mut self, partition: i32) -> Result<i64, Error> {
        Ok(self.send(append(partition, -1, bytes::Bytes::new()))?.log_end)
    }
}

pub(super) const fn append(partition: i32, after: i64, records: bytes::Bytes) -> RestoreRecordsRequest {
    RestoreRecordsRequest { topic: Uuid::nil(), partition, after, records, log_start: -1, log_end: -1 }
}
