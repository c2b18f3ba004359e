//! Logs changes of topics, settings, ACLs, credentials and quotas: one line for each, with the client that asked for
//! it.

use super::security_change_log::{self, Words, deleted_acls};
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef};
use coreline_cluster::controller::{Command, Outcome, TopicOutcome};
use coreline_config::AlterOperation;
use coreline_security::Principal;
use std::borrow::Cow;

/// The most lines for one command. A request may create thousands of topics, and each line takes the core some
/// microseconds.
const LINES_MAX: usize = 100;

/// Settings whose names contain one of these words have secret values.
const SECRET: [&str; 6] = ["password", "secret", "credential", "jaas", "keystore.key", "certificate"];

/// The client whose request changes something.
pub(crate) type Requester = coreline_audit::Actor;

/// Returns who the client is; `None` if it has not authenticated.
fn known(requester: &Requester) -> Option<&Principal> {
    Some(&*requester.principal).filter(|principal| **principal != Principal::anonymous())
}

/// A command whose effects are logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Topics are created.
    Create,
    /// Topics are deleted.
    Delete,
    /// Topics leave the trash.
    Trash,
    /// Topics get more partitions.
    Extend,
    /// Settings change: the resource and its new settings in words, one for each change.
    Configure(Vec<Words>),
    /// ACLs, credentials or quotas change.
    Secure(&'static str, Vec<Words>),
    /// The balancer gets a task, or decides something.
    Balance,
    /// A mirror or one of its topics changes.
    Mirror,
    /// The topic of the audit log is created, or gets another retention.
    AuditLog,
}

impl Change {
    /// Returns what to log of a command; `None` if that is nothing.
    pub(super) fn of(command: &Command) -> Option<Self> {
        match command {
            Command::CreateTopics { validate_only: false, .. } => Some(Self::Create),
            Command::DeleteTopics { .. } | Command::TrashTopics { .. } => Some(Self::Delete),
            Command::UndeleteTopics { validate_only: false, .. } | Command::PurgeTopics { .. } => Some(Self::Trash),
            Command::CreatePartitions { validate_only: false, .. } => Some(Self::Extend),
            Command::AlterConfigs { changes, validate_only: false } => {
                Some(Self::Configure(changes.iter().map(in_words).collect()))
            }
            Command::Security(command) => {
                security_change_log::in_words(command).map(|(name, items)| Self::Secure(name, items))
            }
            Command::Balance { validate_only: false, .. } => Some(Self::Balance),
            Command::Mirror(..) => Some(Self::Mirror),
            Command::PrepareAuditLog(_) => Some(Self::AuditLog),
            _ => None,
        }
    }

    const fn name(&self) -> &'static str {
        match self {
            Self::Create => "topic created",
            Self::Delete => "topic deleted",
            Self::Trash => "trash",
            Self::Extend => "partitions added",
            Self::Configure(_) => "settings changed",
            Self::Secure(name, _) => name,
            Self::Balance => "balancer",
            Self::Mirror => "mirror",
            Self::AuditLog => "audit log",
        }
    }

    /// Logs what was changed. Items that were refused are left out.
    pub(super) fn log(&self, outcome: &Outcome, requester: Option<&Requester>) {
        let client = requester.map(|requester| tracing::field::display(requester.address));
        let client_id = requester.and_then(|requester| requester.client_id.as_deref());
        let principal = requester.and_then(known).map(tracing::field::display);
        if let Outcome::Decisions(Ok(decisions)) = outcome {
            let (shown, more) = decisions.split_at(match self {
                Self::Trash | Self::Mirror => decisions.len().min(LINES_MAX),
                _ => decisions.len(),
            });
            shown.iter().for_each(|text| tracing::info!(client, client_id, principal, "{}: {text}", self.name()));
            if !more.is_empty() {
                tracing::info!(client, client_id, "{}: {} more in the same request", self.name(), more.len());
            }
            return;
        }
        let (lines, more) = self.lines(outcome);
        for Line { topic, partitions, resource, settings } in lines {
            let resource = resource.as_deref();
            let settings = settings.as_deref();
            tracing::info!(topic, partitions, resource, settings, client, client_id, principal, "{}", self.name());
        }
        if more > 0 {
            tracing::info!(client, client_id, "{}: {more} more in the same request", self.name());
        }
    }

    /// Logs that a client no longer waits for the change.
    pub(super) fn log_unfinished(&self, requester: Option<&Requester>) {
        let client = requester.map(|requester| tracing::field::display(requester.address));
        let client_id = requester.and_then(|requester| requester.client_id.as_deref());
        tracing::info!(client, client_id, "{}: the request timed out; the change may still be applied", self.name());
    }

    /// Returns the first lines for the items that were changed, and the number of further ones.
    fn lines<'a>(&'a self, outcome: &'a Outcome) -> (Vec<Line<'a>>, usize) {
        let mut lines: Vec<Line<'a>> = match (self, outcome) {
            (
                Self::Configure(changes) | Self::Secure(_, changes),
                Outcome::Configs(results) | Outcome::Items(results),
            ) => {
                let done = changes.iter().zip(results).filter(|(_, result)| result.is_ok());
                done.map(|((resource, settings), _)| Line::of_settings(resource, settings)).collect()
            }
            (_, Outcome::DeletedAcls(_)) => {
                deleted_acls(outcome).into_iter().map(|(acl, rule)| Line::of_settings(acl, rule)).collect()
            }
            (_, Outcome::Topics(topics)) => topics.iter().filter_map(Line::of_topic).collect(),
            _ => Vec::new(),
        };
        let more = lines.len().saturating_sub(LINES_MAX);
        lines.truncate(LINES_MAX);
        (lines, more)
    }
}

/// The fields of a line; `None` for those that it does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Line<'a> {
    topic: Option<&'a str>,
    partitions: Option<i32>,
    resource: Option<Cow<'a, str>>,
    settings: Option<Cow<'a, str>>,
}

impl<'a> Line<'a> {
    /// Returns the line for a topic; `None` if its change was refused.
    fn of_topic(outcome: &'a TopicOutcome) -> Option<Self> {
        let (partitions, _) = outcome.result.as_ref().ok()?;
        let partitions = Some(*partitions).filter(|count| *count >= 0);
        Some(Self { topic: outcome.name.as_deref(), partitions, ..Self::default() })
    }

    fn of_settings(resource: impl Into<Cow<'a, str>>, settings: impl Into<Cow<'a, str>>) -> Self {
        Self { resource: Some(resource.into()), settings: Some(settings.into()), ..Self::default() }
    }
}

/// Returns the resource of a change, and its new settings.
fn in_words(change: &ConfigChange) -> Words {
    let resource = match &change.resource {
        ResourceRef::Topic(name) => format!("topic {name}"),
        ResourceRef::Broker(Some(id)) => format!("broker {id}"),
        ResourceRef::Broker(None) => "all brokers".to_owned(),
        ResourceRef::Group(id) => format!("group {id}"),
        ResourceRef::ClientMetrics(name) => format!("client metrics {name}"),
    };
    let setting = |(key, operation, value): &(String, AlterOperation, Option<String>)| {
        let is_secret = SECRET.iter().any(|word| key.contains(word));
        let value = if is_secret { "(hidden)" } else { value.as_deref().unwrap_or_default() };
        match operation {
            AlterOperation::Set => format!("{key}={value}"),
            AlterOperation::Delete => format!("{key} removed"),
            AlterOperation::Append => format!("{value} added to {key}"),
            AlterOperation::Subtract => format!("{value} removed from {key}"),
        }
    };
    let mut settings: Vec<String> = change.operations.iter().map(setting).collect();
    if change.replace {
        settings.push(if settings.is_empty() { "all removed" } else { "all others removed" }.to_owned());
    }
    (resource, settings.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{CommandError, NewTopic};
    use coreline_formats::error_code::ErrorCode;
    use coreline_formats::ids::{BrokerId, TopicId};

    fn outcome(name: &str, result: Result<(i32, i16), CommandError>) -> TopicOutcome {
        TopicOutcome { name: Some(name.to_owned()), id: TopicId::default(), result }
    }

    #[test]
    fn only_what_was_changed_gets_a_line() {
        let refused = || CommandError::new(ErrorCode::TopicAlreadyExists, "exists");
        let create = |validate_only| Command::CreateTopics { topics: vec![NewTopic::default()], validate_only };
        assert_eq!(Change::of(&create(true)), None);
        assert_eq!(Change::of(&Command::AllocateProducerIds), None);
        let outcome =
            Outcome::Topics(vec![outcome("a", Ok((3, 1))), outcome("b", Err(refused())), outcome("c", Ok((-1, -1)))]);
        let change = Change::of(&create(false)).expect("a change");
        let (lines, more) = change.lines(&outcome);
        let line = |topic, partitions| Line { topic: Some(topic), partitions, ..Line::default() };
        assert_eq!((lines, more), (vec![line("a", Some(3)), line("c", None)], 0));
    }

    #[test]
    fn a_request_gets_a_limited_number_of_lines() {
        let outcome = Outcome::Topics((0..250).map(|n| outcome(&n.to_string(), Ok((1, 1)))).collect());
        let (lines, more) = Change::Delete.lines(&outcome);
        assert_eq!((lines.len(), more), (100, 150));
    }

    #[test]
    fn settings_are_named_but_secrets_are_not() {
        use AlterOperation::{Append, Delete, Set, Subtract};
        let alter = |key: &str, operation, value: &str| (key.to_owned(), operation, Some(value.to_owned()));
        let change = |resource, operations: &[(String, AlterOperation, Option<String>)], replace| ConfigChange {
            resource,
            operations: operations.to_vec(),
            replace,
        };
        let retention = [alter("retention.ms", Set, "1000"), ("flush.ms".to_owned(), Delete, None)];
        let policies = [alter("cleanup.policy", Append, "compact"), alter("cleanup.policy", Subtract, "delete")];
        let table = [
            (
                change(ResourceRef::Topic("t".to_owned()), &retention, false),
                ("topic t", "retention.ms=1000, flush.ms removed"),
            ),
            (change(ResourceRef::Group("g".to_owned()), &[], true), ("group g", "all removed")),
            (
                change(ResourceRef::Topic("t".to_owned()), &policies, false),
                ("topic t", "compact added to cleanup.policy, delete removed from cleanup.policy"),
            ),
            (
                change(ResourceRef::Broker(Some(BrokerId(1))), &[alter("ssl.key.password", Set, "x")], true),
                ("broker 1", "ssl.key.password=(hidden), all others removed"),
            ),
            (change(ResourceRef::Broker(None), &retention[1..], false), ("all brokers", "flush.ms removed")),
        ];
        let (changes, expected): (Vec<ConfigChange>, Vec<(&str, &str)>) = table.into_iter().unzip();
        let change = Change::of(&Command::AlterConfigs { changes, validate_only: false }).expect("a change");
        let texts = |results: Vec<Result<(), CommandError>>| -> Vec<(String, String)> {
            let outcome = Outcome::Configs(results);
            let lines = change.lines(&outcome).0.into_iter();
            lines.map(|line| (line.resource.unwrap().into_owned(), line.settings.unwrap().into_owned())).collect()
        };
        let expected = expected.iter().map(|(resource, settings)| ((*resource).to_owned(), (*settings).to_owned()));
        let expected: Vec<(String, String)> = expected.collect();
        assert_eq!(texts(vec![Ok(()); 5]), expected);
        let refused = Err(CommandError::new(ErrorCode::InvalidConfig, "wrong"));
        let others = vec![Ok(()); 4];
        assert_eq!(texts([vec![refused], others].concat()), expected[1..], "a refused change is not logged");
    }
}
