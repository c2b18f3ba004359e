//! The events of the audit log for changes of the metadata. Every command that a client's request submits gets one, also a
//! command that this file does not know.

use super::change_log::Change;
use super::security_change_log::deleted_acls;
use coreline_audit::{Action, Actor, Changes, Recorder, Status, Verb};
use coreline_cluster::controller::commands::{ResourceRef, SecurityCommand, TopicRef, TrashEntry, find_topic};
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_config::TOPIC_KEYS;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;

const ACL_DELETED: Action = Action::new(Verb::Delete, "ACL", "ACL deleted");

/// What a command asks for: the action, the name of its resource, and the details.
type Item = (Action, String, String);

/// A change that was submitted. If this is dropped before its end, the client has stopped waiting, and the event says that the
/// outcome is unknown.
pub(super) struct Submitted {
    recorder: Recorder,
    actor: Option<Actor>,
    /// In the order of the outcome.
    items: Vec<Item>,
}

impl Submitted {
    /// Returns `None` for a command that changes nothing, or is the routine of a node. `change` is what the node's log says.
    pub(super) fn of(
        recorder: &Recorder,
        actor: Option<&Actor>,
        command: &Command,
        change: Option<&Change>,
        image: &ClusterImage,
    ) -> Option<Self> {
        let items = (actor.is_some() || change.is_some()).then(|| items(command, change, image))?;
        (!items.is_empty()).then(|| Self { recorder: recorder.clone(), actor: actor.cloned(), items })
    }

    /// Does the same for a call of the quorum.
    pub(super) fn of_call(
        recorder: &Recorder,
        actor: Option<Actor>,
        call: &QuorumCall,
        image: &ClusterImage,
    ) -> Option<Self> {
        let QuorumCall::ChangeVoters { add, remove } = call else { return None };
        let item = |verb, title, node: String| (Action::new(verb, "controller", title), node, String::new());
        let added = add.iter().map(|voter| item(Verb::Create, "voter added", voter.node.to_string()));
        let node = |id: &u64| image.voters.get(id).map(|voter| voter.node.to_string()).unwrap_or_default();
        let removed = remove.iter().map(|id| item(Verb::Delete, "voter removed", node(id)));
        Some(Self { recorder: recorder.clone(), actor, items: added.chain(removed).collect() })
    }

    /// Records the outcome.
    pub(super) fn end(mut self, outcome: Result<&Outcome, &CommandError>) {
        let items = std::mem::take(&mut self.items);
        let mut changes = Changes::default();
        let mut add = |(action, name, details): &Item, code: ErrorCode| {
            // The cluster tries its own changes again, and reports them as stuck.
            if self.actor.is_some() || !code.is_error() {
                changes.add_result(*action, name, code, details);
            }
        };
        match outcome {
            Ok(Outcome::Topics(topics)) => items.iter().zip(topics).for_each(|(item, t)| add(item, code_of(&t.result))),
            Ok(Outcome::Configs(all) | Outcome::Partitions(all) | Outcome::Items(all)) => {
                items.iter().zip(all).for_each(|(item, result)| add(item, code_of(result)));
            }
            Ok(found @ Outcome::DeletedAcls(_)) => {
                deleted_acls(found).into_iter().for_each(|(acl, rule)| add(&(ACL_DELETED, acl, rule), ErrorCode::None));
            }
            Ok(Outcome::Decisions(Ok(decisions))) if decisions.is_empty() && self.actor.is_none() => {}
            Ok(Outcome::Decisions(Ok(decisions))) if !decisions.is_empty() && items.len() == 1 => {
                decisions.iter().for_each(|text| add(&(items[0].0, items[0].1.clone(), text.clone()), ErrorCode::None));
            }
            Err(error)
            | Ok(
                Outcome::Decisions(Err(error))
                | Outcome::Moved(Err(error))
                | Outcome::Broker(Err(error))
                | Outcome::Features(Err(error)),
            ) => items.iter().for_each(|item| add(item, error.code)),
            Ok(_) => items.iter().for_each(|item| add(item, ErrorCode::None)),
        }
        self.recorder.changed(self.actor.as_ref(), changes);
    }
}

impl Drop for Submitted {
    fn drop(&mut self) {
        if self.actor.is_some() && !self.items.is_empty() {
            let mut changes = Changes::default();
            self.items.iter().for_each(|(action, name, details)| changes.add(*action, name, Status::Unknown, details));
            self.recorder.changed(self.actor.as_ref(), changes);
        }
    }
}

fn code_of<T>(result: &Result<T, CommandError>) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::None, |error| error.code)
}

fn items(command: &Command, change: Option<&Change>, image: &ClusterImage) -> Vec<Item> {
    let of_topic =
        |verb, title, name: &str, details: String| (Action::new(verb, "topic", title), name.to_owned(), details);
    let one =
        |verb, resource, title, name: &str| vec![(Action::new(verb, resource, title), name.to_owned(), String::new())];
    let in_trash = |entry: &TrashEntry| {
        let trashed = image.topic_by_id(entry.id).and_then(|topic| topic.trashed.as_ref());
        trashed.map_or_else(|| entry.id.to_string(), |trashed| trashed.name.to_string())
    };
    match (command, change) {
        (
            Command::CreateTopics { validate_only: true, .. }
            | Command::UndeleteTopics { validate_only: true, .. }
            | Command::CreatePartitions { validate_only: true, .. }
            | Command::AlterConfigs { validate_only: true, .. }
            | Command::UpdateFeatures { validate_only: true, .. }
            | Command::Balance { validate_only: true, .. }
            | Command::AllocateProducerIds
            // Any shard may submit these, so the handler of MovePartition records them.
            | Command::MovePartition { .. }
            | Command::MoveReplica { .. },
            _,
        ) => Vec::new(),
        (Command::CreateTopics { topics, .. }, _) => Vec::from_iter(topics.iter().map(|topic| {
            // Only valid keys: the outcome may stay unknown, and no setting of a topic is a secret.
            let known = topic.configs.iter().filter(|(key, _)| TOPIC_KEYS.iter().any(|known| known.key.name == *key));
            let settings: Vec<String> = known.map(|(key, value)| format!("{key}={value}")).collect();
            of_topic(Verb::Create, "topic created", &topic.name, settings.join(", "))
        })),
        (Command::DeleteTopics { topics } | Command::TrashTopics { topics, .. }, _) => {
            let name = |topic: &TopicRef| match topic {
                TopicRef::Name(name) => name.clone(),
                TopicRef::Id(id) => find_topic(image, topic).map_or_else(|_| id.to_string(), |t| t.name.to_string()),
            };
            topics.iter().map(|topic| of_topic(Verb::Delete, "topic deleted", &name(topic), String::new())).collect()
        }
        (Command::UndeleteTopics { topics, changes, .. }, _) => Vec::from_iter(topics.iter().map(|(entry, name)| {
            let replaces = changes.replaces && image.topic(name).is_some();
            let more = if replaces { ", and replaces a topic, which goes to the trash" } else { "" };
            of_topic(Verb::Create, "topic undeleted", name, format!("it was {}{more}", in_trash(entry)))
        })),
        (Command::PurgeTopics { topics, .. }, _) => {
            topics.iter().map(|entry| of_topic(Verb::Delete, "topic purged", &in_trash(entry), String::new())).collect()
        }
        (Command::CreatePartitions { topics, .. }, _) => Vec::from_iter(topics.iter().map(|more| {
            of_topic(Verb::Update, "partitions added", &more.name, format!("{} in all", more.count))
        })),
        (Command::AlterReassignments { reassignments, .. }, _) => Vec::from_iter(reassignments.iter().map(|asked| {
            let to = asked.replicas.as_ref().map_or_else(|| "cancelled".to_owned(), |ids| format!("to {ids:?}"));
            of_topic(Verb::Update, "partitions reassigned", &asked.topic, format!("partition {} {to}", asked.partition))
        })),
        (Command::ElectLeaders { election, partitions }, _) => Vec::from_iter(partitions.iter().map(|id| {
            let name = image.topic_by_id(id.topic).map_or("", |topic| &*topic.name);
            of_topic(Verb::Update, "leaders elected", name, format!("partition {} ({election:?})", id.index.0))
        })),
        (Command::AlterConfigs { changes, .. }, Some(Change::Configure(words))) => {
            Vec::from_iter(changes.iter().zip(words).map(|(change, (_, settings))| {
                let (resource, name) = match &change.resource {
                    ResourceRef::Topic(name) => ("topic", name.clone()),
                    ResourceRef::Broker(id) => ("broker", id.map(|id| id.to_string()).unwrap_or_default()),
                    ResourceRef::Group(id) => ("group", id.clone()),
                    ResourceRef::ClientMetrics(name) => ("client metrics", name.clone()),
                };
                (Action::new(Verb::Update, resource, "settings changed"), name, settings.clone())
            }))
        }
        (Command::UpdateFeatures { updates, .. }, _) => Vec::from_iter(updates.iter().map(|update| {
            let action = Action::new(Verb::Update, "feature", "feature level changed");
            (action, update.name.clone(), format!("to {}", update.level))
        })),
        (Command::UnregisterBroker { id }, _) => one(Verb::Delete, "broker", "broker unregistered", &id.to_string()),
        (Command::Balance { .. }, _) => one(Verb::Update, "cluster", "balancer", ""),
        (Command::Mirror(name, _), _) => one(Verb::Update, "mirror", "mirror changed", name),
        (Command::PrepareAuditLog(_), _) => one(Verb::Update, "topic", "audit log set up", AUDIT_TOPIC),
        (Command::Security(SecurityCommand::DeleteAcls(_)), _) => vec![(ACL_DELETED, String::new(), String::new())],
        // The id of a token is its user name. Its password is derived from a key, and is not here.
        (Command::Security(SecurityCommand::StoreToken(token)), _) => {
            let action = Action::new(Verb::Create, "delegation token", "token created");
            vec![(action, token.id.clone(), format!("for {}", token.owner))]
        }
        (Command::Security(SecurityCommand::SetTokenEnd { id, .. }), _) => {
            one(Verb::Update, "delegation token", "token expiry changed", id)
        }
        (Command::Security(SecurityCommand::RemoveTokens(ids)), _) => {
            ids.iter().flat_map(|id| one(Verb::Delete, "delegation token", "token removed", id)).collect()
        }
        (Command::Security(SecurityCommand::RemoveEndedTokens { .. }), _) => Vec::new(),
        (_, Some(Change::Secure(title, words))) => {
            let verb = if title.ends_with("created") { Verb::Create } else { Verb::Update };
            let action = Action::new(verb, title.split(' ').next().unwrap_or_default(), title);
            // The log has no field for the kind of a resource, so its words name that, too.
            let bare = |name: &str| name.strip_prefix("role ").unwrap_or(name).to_owned();
            words.iter().map(|(name, details)| (action, bare(name), details.clone())).collect()
        }
        _ => one(Verb::Update, "cluster", "metadata changed", ""),
    }
}
