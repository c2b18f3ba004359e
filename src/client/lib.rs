//! Works with a cluster, for the command line and for the HTTP side of a broker. It uses the client of `coreline_connection`,
//! whose calls block their thread.
//!
//! | module | job |
//! | --- | --- |
//! | `admin` | [`Admin`], which builds the administrative requests |
//! | `nodes` | list and unregister the nodes of a cluster |
//! | `inspection`, `broker_tasks` | ask one node about itself; give it a task |
//! | `features`, `release_versions` | describe and change feature levels; the levels of Kafka's releases |
//! | `log_dirs`, `broker_disks` | describe log directories and move replicas between them; the disks of one broker |
//! | `coordinators` | find and call the coordinators of groups or transactions |
//! | `groups` | list, describe and change groups and their offsets |
//! | `offset_reset`, `offsets_csv` | plan new offsets for a group; the files with such offsets |
//! | `group_member` | be a member of a classic group |
//! | `transactions` | list, describe and abort transactions |
//! | `topic_partitions` | describe partitions with their replicas |
//! | `topic_changes` | create and delete topics, add partitions, delete records |
//! | `topic_volumes` | the bytes and records that topics hold |
//! | `topic_use`, `group_lag` | who uses topics; how late groups are |
//! | `unread_record_warnings` | warn that retention overtakes a group |
//! | `trash`, `last_backup` | the deleted topics; the backups |
//! | `groups_blocking_undelete` | the groups that a topic would mislead if it came back |
//! | `settings` | describe and change settings of topics and brokers |
//! | `users`, `acls`, `quotas`, `tokens` | SCRAM credentials, ACLs, client quotas and delegation tokens |
//! | `roles` | list and change the members of roles |
//! | `audit` | search the audit log |
//! | `elections` | elect the leaders of partitions |
//! | `reassignments` | list the partitions that get other replicas; plan, start and throttle such changes |
//! | `balance` | give the balancer tasks, and ask what it is doing |
//! | `quorum` | describe the metadata quorum and change its voters |
//! | `leaders` | find and call the leaders of partitions; the connections to all brokers |
//! | `partition_lookups` | ask the leaders for offsets and sizes |
//! | `removed_brokers` | explain why partitions have no leader |
//! | `missing_replicas` | find partitions whose replicas are not all in sync |
//! | `record_reader` | read partitions without a group |
//! | `fetched_records` | decode the records that a broker has sent |
//! | `record_json` | write records as lines of JSON |
//! | `group_reader` | read partitions as a member of a group |
//! | `slow_requests` | say what slow requests waited for |
//! | `in_words` | durations and sizes as people read them |
//! | `status` | gather the state of the cluster |
//! | `findings` | decide from that state what is wrong |
//! | `policy_violations` | find the topics that violate a policy |
//! | `production_checklist` | check the production checklist |
//! | `each_node` | ask several nodes at once |
//! | `traffic` | the load by client, user, topic, core and disk |
//! | `core_advice` | recommend how many cores a topic should use |
//! | `partition_survey` | find out which partitions are available and in sync |
//! | `advice` | the next step for an operator |
//! | `record_sender`, `record_batch`, `broker_threads` | send records to a topic |

// The crate is internal, and most of its public fields repeat those of Kafka's responses.
#![allow(missing_docs)]

pub mod acls;
mod admin;
pub mod advice;
pub mod audit;
pub mod balance;
pub mod broker_disks;
mod broker_tasks;
mod broker_threads;
mod coordinators;
pub mod core_advice;
mod differing_defaults;
pub mod each_node;
pub mod elections;
pub mod features;
pub mod fetched_records;
pub mod findings;
pub mod group_lag;
pub mod group_member;
pub mod group_reader;
pub mod groups;
pub mod groups_blocking_undelete;
pub mod in_words;
mod inspection;
pub mod last_backup;
pub mod leaders;
pub mod log_dirs;
pub mod mirrors;
mod missing_replicas;
pub mod nodes;
pub mod offset_reset;
pub mod offsets_csv;
#[cfg(test)]
mod old_kafka;
pub mod partition_lookups;
mod partition_survey;
pub mod policy_violations;
pub mod production_checklist;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
mod record_batch;
pub mod record_json;
pub mod record_reader;
pub mod record_sender;
pub mod release_versions;
pub mod removed_brokers;
mod roles;
pub mod settings;
pub mod slow_requests;
pub mod status;
pub mod tokens;
pub mod topic_changes;
pub mod topic_partitions;
pub mod topic_use;
pub mod topic_volumes;
pub mod traffic;
pub mod transactions;
pub mod trash;
pub mod unread_record_warnings;
pub mod users;

pub use admin::Admin;
pub use coordinators::Silent;

pub use coreline_connection::topic_name;

use coreline_connection::{Client, ClientError, ClientResult, ConnectOptions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

/// The pause before a request is repeated.
const RETRY: Duration = Duration::from_millis(100);

/// How to reach a cluster: what the functions of this module need to connect.
#[derive(Clone, Debug)]
pub struct ClusterAccess {
    /// The brokers to ask first, as `host:port,…`.
    pub servers: String,
    /// The settings of all connections.
    pub options: ConnectOptions,
}

impl ClusterAccess {
    /// Connects to the first broker that answers.
    pub fn connect(&self) -> ClientResult<Client> {
        Client::connect(&self.servers, &self.options)
    }
}

/// Failures that last shorter than this are not reported: a coordinator that is being chosen, for example.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// Reports once that requests fail for a reason that passes, and once that it has passed.
#[derive(Debug, Default)]
pub struct Outage {
    since: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    /// Notes a failed attempt.
    pub fn note(&mut self, why: &str) {
        let since = *self.since.get_or_insert_with(Instant::now);
        if !self.is_reported && since.elapsed() >= OUTAGE_MIN {
            tracing::warn!("{why}; retrying");
            self.is_reported = true;
        }
    }

    /// Notes a successful attempt.
    pub fn end(&mut self) {
        self.since = None;
        if std::mem::take(&mut self.is_reported) {
            tracing::info!("requests are succeeding again");
        }
    }

    /// Returns the time since the first failed attempt; zero if the last attempt was successful.
    pub fn duration(&self) -> Duration {
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Returns Kafka's name of an error code, such as `NOT_COORDINATOR`.
pub fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error code {code}"), |c| c.name().to_owned())
}

/// Returns the broker's error message, escaped because it may quote a client; Kafka's name of the error code if there is no
/// message.
pub fn error_message(code: i16, message: Option<&StrBytes>) -> String {
    match message {
        Some(message) if !message.is_empty() => in_words::printable(message),
        _ => error_name(code),
    }
}

/// Returns the error of a response or of a part of it, see [`error_message`].
pub fn check_code(code: i16, message: Option<&StrBytes>) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(Error::refused(code, error_message(code, message))) }
}

/// Returns the error of a response to a request that only Coreline knows. Its message is written for the user.
fn check_coreline(code: i16, message: Option<&str>) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(Error::refused(code, message.map_or_else(|| error_name(code), str::to_owned))) }
}

/// Sends a request that only Coreline knows.
pub fn call_coreline<Q: Request>(client: &mut Client, request: &Q) -> Result<Q::Response, Error> {
    client.call_version(request, 0).map_err(failed_or_not_coreline)
}

/// Explains the failure of such a request. Kafka closes the connection at an unknown API, which looks the same as a failure.
/// The error is not transient, because the request may not be safe to repeat.
pub fn failed_or_not_coreline(e: ClientError) -> Error {
    failure!(
        "{e} (either the broker has failed, and may have carried out a part of the request, or it is not Coreline)"
    )
}

/// Returns false for Kafka, which closes the connection at an unknown API.
pub fn is_coreline(mut client: Client) -> Result<bool, Error> {
    match Admin::new(&mut client).describe_node() {
        Err(error) if !error.is_disconnect() => Err(error.into()),
        response => Ok(response.is_ok()),
    }
}

/// Groups values by their keys, such as partitions by their topics. The values of a key keep their order.
pub fn grouped<K: Ord, V>(values: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups = BTreeMap::<K, Vec<V>>::new();
    values.into_iter().for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups
}

/// Returns the items that occur more than once, each once.
pub fn repeated(items: impl Iterator<Item = String>) -> Vec<String> {
    let (mut seen, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for item in items {
        if !seen.insert(item.clone()) {
            twice.insert(item);
        }
    }
    twice.into_iter().collect()
}

pub fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Returns the current time in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64)
}

/// Formats an error code with its reason: the broker's message, or a description of the code if there is no message.
pub fn error_reason(code: i16, message: Option<&str>) -> String {
    let described = || ErrorCode::from_code(code).map_or("", ErrorCode::text);
    let name = error_name(code);
    match message.filter(|message| !message.is_empty()).unwrap_or_else(described) {
        "" => name,
        reason => format!("{name}: {}", in_words::printable(reason)),
    }
}

/// Returns a refusal whose message is that of [`error_reason`].
pub fn refused_with_reason(code: i16, message: Option<&str>) -> Error {
    Error::refused(code, error_reason(code, message))
}

/// Returns the error of a response or of a part of it, see [`error_reason`].
pub fn check_with_reason(code: i16, message: Option<&str>) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(refused_with_reason(code, message)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_reason_of_the_broker() {
        let code = ErrorCode::InvalidRecord.code();
        assert_eq!(error_reason(code, Some("record 2 has no key")), "INVALID_RECORD: record 2 has no key");
        for without in [None, Some("")] {
            assert_eq!(error_reason(code, without), "INVALID_RECORD: A record failed the broker's validation");
        }
        assert_eq!(error_reason(999, None), "error code 999");
        assert_eq!(error_reason(999, Some("why")), "error code 999: why");
    }
}
