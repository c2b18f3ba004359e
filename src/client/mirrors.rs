//! Describes and changes mirrors. Any broker responds for the whole cluster.
//!
//! | file | job |
//! | --- | --- |
//! | `copy_back` | copies the records and offsets of an application back to the source |
//! | `dry_run` | what an [`Operation`] would do |
//! | `verify` | reads both clusters and compares them |

pub mod copy_back;
pub mod dry_run;
pub mod verify;

use crate::in_words::not_found;
use crate::{Admin, call_coreline, check_coreline};
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_cluster::controller::mirrors::{Extras, LinkChange};
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::mirror::{
    Action, AlterMirrorRequest, AlterMirrorResponse, DescribeMirrorRequest, MirrorRow, PartitionStatus,
    SecuritySettings, TopicRow, flag,
};
use coreline_formats::{Error, failure};
use coreline_mirror::options::Options;
use coreline_mirror::report::Details;
use std::collections::BTreeMap;
use std::time::Duration;

/// How the brokers reach the source of a mirror.
#[derive(Debug)]
pub struct Source {
    /// `host:port` of some of its brokers, separated by commas.
    pub bootstrap: String,
    pub security: SecuritySettings,
}

/// What a new mirror copies.
#[derive(Debug)]
pub struct NewLink {
    pub source: Source,
    /// A regular expression for the names of topics.
    pub pattern: String,
    /// The filters, and whether new topics are tiered.
    pub filters: LinkChange,
    pub extras: Extras,
    /// With `None`, the brokers choose.
    pub replication_factor: Option<i16>,
    /// In bytes per second; 0 for no limit.
    pub throttle: i64,
}

/// New settings of a mirror.
#[derive(Debug)]
pub struct Alteration {
    /// An empty address keeps the present one and its security settings.
    pub source: Source,
    /// In bytes per second; 0 for no limit. `None` keeps the present one.
    pub throttle: Option<i64>,
    pub change: LinkChange,
    /// Names of applications that have moved here, and are to follow the source again.
    pub forget: Application,
}

/// What to promote. Without topics and names, it is the whole mirror.
#[derive(Clone, Debug, Default)]
pub struct Promotion {
    pub topics: Vec<String>,
    /// The groups, users, client ids and transactional ids that move.
    pub named: Application,
    /// True to do without the source.
    pub is_forced: bool,
    pub ignores_warnings: bool,
    /// How long to wait until the source is quiet and the lag is 0.
    pub timeout: Duration,
}

/// What an operator can ask of a mirror.
#[derive(Debug)]
pub enum Operation {
    /// Describe what a mirror would copy.
    Plan(NewLink),
    Create(NewLink),
    Alter(Box<Alteration>),
    Pause,
    /// With `accepts_gaps`, stopped topics skip the records that the source has deleted.
    Resume {
        accepts_gaps: bool,
    },
    Promote(Box<Promotion>),
    /// Create a mirror that takes over the topics which its source has promoted, and wait for that until the `timeout`.
    Reverse {
        link: NewLink,
        timeout: Duration,
    },
    /// With `deletes_topics`, the read-only topics are deleted, too.
    Delete {
        deletes_topics: bool,
    },
}

fn flags(bits: &[(bool, i32)]) -> i32 {
    bits.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum()
}

impl Source {
    fn fill(&self, request: &mut AlterMirrorRequest) {
        request.source.clone_from(&self.bootstrap);
        request.security.clone_from(&self.security);
    }
}

impl NewLink {
    fn fill(&self, request: &mut AlterMirrorRequest, options: &mut Options) {
        self.source.fill(request);
        request.pattern.clone_from(&self.pattern);
        request.replication_factor = self.replication_factor.unwrap_or(0);
        request.throttle = self.throttle;
        request.flags = flags(&[
            (!self.extras.groups, flag::NO_GROUPS),
            (!self.extras.acls, flag::NO_ACLS),
            (!self.extras.quotas, flag::NO_QUOTAS),
            (!self.extras.schemas, flag::NO_SCHEMAS),
        ]);
        options.change.clone_from(&self.filters);
    }
}

impl Operation {
    const fn action(&self) -> Action {
        match self {
            Self::Plan(_) => Action::Plan,
            Self::Create(_) => Action::Create,
            Self::Alter(_) => Action::Alter,
            Self::Pause => Action::Pause,
            Self::Resume { .. } => Action::Resume,
            Self::Promote(_) => Action::Promote,
            Self::Reverse { .. } => Action::Reverse,
            Self::Delete { .. } => Action::Delete,
        }
    }

    /// Builds the request. `action` is that of the operation, or one that only checks it.
    fn request(&self, name: &str, action: Action) -> AlterMirrorRequest {
        let mut request = AlterMirrorRequest { name: name.to_owned(), ..AlterMirrorRequest::default() };
        let mut options = Options::default();
        match self {
            Self::Plan(link) | Self::Create(link) => link.fill(&mut request, &mut options),
            Self::Alter(alteration) => {
                alteration.source.fill(&mut request);
                request.throttle = alteration.throttle.unwrap_or(-1);
                options.change.clone_from(&alteration.change);
                options.forget.clone_from(&alteration.forget);
            }
            Self::Pause => {}
            Self::Resume { accepts_gaps } => request.flags = flags(&[(*accepts_gaps, flag::ACCEPT_GAPS)]),
            Self::Promote(promotion) => {
                request.flags =
                    flags(&[(promotion.is_forced, flag::FORCE), (promotion.ignores_warnings, flag::IGNORE_WARNINGS)]);
                request.topics.clone_from(&promotion.topics);
                request.timeout_ms = promotion.timeout.as_millis() as i32;
                options.named.clone_from(&promotion.named);
            }
            Self::Reverse { link, timeout } => {
                link.fill(&mut request, &mut options);
                request.timeout_ms = timeout.as_millis() as i32;
            }
            Self::Delete { deletes_topics } => request.flags = flags(&[(*deletes_topics, flag::DELETE_TOPICS)]),
        }
        options.request(action, request)
    }
}

fn missing(name: &str) -> Error {
    failure!("{}; 'coreline mirror list' shows all mirrors", not_found("mirror", name))
}

/// Explains why a request about a mirror has failed.
fn explained(name: &str, why: Error) -> Error {
    if why.has_code(ErrorCode::ResourceNotFound) { missing(name) } else { why }
}

impl Admin<'_> {
    /// Returns the mirror with this name, or all if it is empty.
    pub fn describe_mirrors(&mut self, name: &str) -> Result<Vec<(MirrorRow, Details)>, Error> {
        let request = DescribeMirrorRequest { name: name.to_owned(), ..DescribeMirrorRequest::default() };
        let response = call_coreline(self.client, &request)?;
        check_coreline(response.error_code, response.error_message.as_deref())?;
        let mut details: BTreeMap<String, Details> = match &response.details_json.0[..] {
            [] => BTreeMap::new(),
            json => serde_json::from_slice(json)
                .map_err(|error| failure!("cannot read the description of mirrors: {error}"))?,
        };
        let with_details = |row: MirrorRow| {
            let more = details.remove(&row.name).unwrap_or_default();
            (row, more)
        };
        Ok(response.mirrors.into_iter().map(with_details).collect())
    }

    /// Returns a mirror that must exist.
    pub fn describe_mirror(&mut self, name: &str) -> Result<(MirrorRow, Details), Error> {
        let found = self.describe_mirrors(name).map_err(|why| explained(name, why))?;
        found.into_iter().find(|(mirror, _)| mirror.name == name).ok_or_else(|| missing(name))
    }

    /// Carries out an operation. Returns what was done or found.
    pub fn alter_mirror(&mut self, name: &str, operation: &Operation) -> Result<Vec<String>, Error> {
        let response = self.ask_mirror(name, operation, operation.action()).map_err(|why| explained(name, why))?;
        Ok(response.messages)
    }

    /// A broker that does not know the action is reported as `UNSUPPORTED_VERSION`.
    fn ask_mirror(&mut self, name: &str, operation: &Operation, action: Action) -> Result<AlterMirrorResponse, Error> {
        let request = operation.request(name, action);
        let response = call_coreline(self.client, &request)?;
        if response.lacks_action_of(&request) {
            let why = "The broker is too old for this command or one of its flags. Upgrade all nodes.";
            return Err(Error::refused(ErrorCode::UnsupportedVersion.code(), why));
        }
        check_coreline(response.error_code, response.error_message.as_deref()).map(|()| response)
    }
}

/// As [`Admin::describe_mirrors`], without the details.
pub fn describe(client: &mut Client, name: &str) -> Result<Vec<MirrorRow>, Error> {
    Ok(Admin::new(client).describe_mirrors(name)?.into_iter().map(|(row, _)| row).collect())
}

/// Returns the sum of the topics' lags in offsets, and their largest lag in milliseconds.
pub fn lag(topics: &[TopicRow]) -> (i64, i64) {
    topics.iter().map(TopicRow::lag).fold((0, 0), |all, topic| (all.0.saturating_add(topic.0), all.1.max(topic.1)))
}

/// Formats a lag in milliseconds as seconds.
pub fn seconds(lag_ms: i64) -> String {
    format!("{:.1}", lag_ms as f64 / 1000.0)
}

/// Returns the note of a topic, or else how many of its partitions are not being fetched.
pub fn remark(topic: &TopicRow) -> String {
    let counts = [PartitionStatus::Offline, PartitionStatus::Connecting].into_iter().filter_map(|state| {
        let count = topic.partitions.iter().filter(|partition| partition.state == state).count();
        (count > 0).then(|| format!("{count} {state}"))
    });
    topic.note.clone().unwrap_or_else(|| counts.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(bootstrap: &str) -> Source {
        Source { bootstrap: bootstrap.to_owned(), security: SecuritySettings::default() }
    }

    #[test]
    fn a_new_link_has_flags_for_what_it_leaves_out() {
        let link = NewLink {
            source: source("old:9092"),
            pattern: ".*".to_owned(),
            filters: LinkChange::default(),
            extras: Extras { groups: true, acls: false, quotas: true, schemas: false },
            replication_factor: None,
            throttle: 7,
        };
        let expected = AlterMirrorRequest {
            action: Action::CheckReverse as i8,
            name: "m".to_owned(),
            source: "old:9092".to_owned(),
            pattern: ".*".to_owned(),
            throttle: 7,
            flags: flag::NO_ACLS | flag::NO_SCHEMAS,
            timeout_ms: 2000,
            ..AlterMirrorRequest::default()
        };
        let operation = Operation::Reverse { link, timeout: Duration::from_secs(2) };
        assert_eq!(operation.request("m", Action::CheckReverse), expected);
    }

    #[test]
    fn an_alteration_keeps_the_throttle_unless_it_names_one() {
        let change = LinkChange { tiers: Some(true), ..LinkChange::default() };
        let alteration =
            Alteration { source: source(""), throttle: None, change: change.clone(), forget: Application::default() };
        let request = Operation::Alter(Box::new(alteration)).request("m", Action::Alter);
        assert_eq!(request.action, Action::Alter as i8 | Action::WITH_OPTIONS);
        assert_eq!(request.throttle, -1);
        assert_eq!(Options::of(&request), Ok(Options { change, ..Options::default() }));
    }
}
