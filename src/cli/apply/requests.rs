//! Turns a plan into requests, many changes in each. The same steps first validate the plan, and then carry it out.
//!
//! Their order keeps an interrupted run harmless. A topic gets its own retention before that of the cluster is shortened, and
//! loses it after that is lengthened. Rights are added before any is removed, denials before permissions, and a topic is
//! deleted before its ACLs.

use super::cluster::entity_of;
use crate::dry_run::DryRun;
use crate::topic::change_replication_factor;
use coreline_client::acls::binding_of;
use coreline_client::quotas::{CLIENT_ID, IP, QuotaChange, USER};
use coreline_client::settings::{Alteration, Kind};
use coreline_client::topic_changes::{Mode, NewPartitions, NewTopic};
use coreline_client::{Admin, error_reason, grouped};
use coreline_config::changes_that_delete_records::decides;
use coreline_connection::Client;
use coreline_desired_state::plan::{Edits, Plan};
use coreline_desired_state::state::{File, Item, Problem, Topic};
use coreline_desired_state::summary::acl_in_words;
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::roles::USERS_MAX;
use coreline_formats::{Error, failure};
use coreline_security::Acl;
use coreline_security::acl_binding::{Permission, ResourceKind};
use coreline_security::quota::{EntityPart, QuotaEntity};
use std::time::{Duration, Instant};

/// The metadata records that one request may cause. Kafka's controller refuses more than 10,000.
const RECORDS_MAX: usize = 2000;
/// The partitions that a topic is taken to have if the broker chooses their number.
const DEFAULT_PARTITIONS: usize = 16;
/// How long a broker may take to list new partitions.
const LISTED_WITHIN: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

struct Sender<'a> {
    client: &'a mut Client,
    file: &'a File,
    mode: Mode,
    problems: Vec<Problem>,
}

type Step = fn(&mut Sender<'_>, &Plan) -> Result<(), Error>;

const STEPS: [Step; 12] = [
    |sender, plan| sender.topic_settings(plan, false),
    |sender, plan| sender.cluster_settings(&plan.settings),
    |sender, plan| sender.topic_settings(plan, true),
    |sender, plan| sender.members(&plan.added_members, true),
    |sender, plan| sender.add_acls(&plan.added_acls),
    |sender, plan| sender.create_topics(plan),
    |sender, plan| sender.add_partitions(plan),
    |sender, plan| sender.replication_factors(plan),
    |sender, plan| sender.quotas(plan),
    |sender, plan| sender.delete_topics(&plan.deleted_topics),
    |sender, plan| sender.remove_acls(&plan.removed_acls),
    |sender, plan| sender.members(&plan.removed_members, false),
];

/// Returns what the brokers have refused. A validation goes through all steps; a change ends with the first one that fails.
pub(super) fn send(client: &mut Client, file: &File, plan: &Plan, mode: Mode) -> Result<Vec<Problem>, Error> {
    let mut sender = Sender { client, file, mode, problems: Vec::new() };
    for step in STEPS {
        if sender.validates() || sender.problems.is_empty() {
            step(&mut sender, plan)?;
        }
    }
    Ok(sender.problems)
}

/// Divides items so that each batch causes at most [`RECORDS_MAX`] records, unless one item does.
fn batches<T>(items: impl IntoIterator<Item = T>, records: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut batches, mut sum) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let own = records(&item);
        sum += own;
        match batches.last_mut() {
            Some(last) if sum <= RECORDS_MAX => last.push(item),
            _ => {
                batches.push(vec![item]);
                sum = own;
            }
        }
    }
    batches
}

fn alteration<'a>(name: &'a str, edits: &'a Edits) -> Alteration<'a> {
    Alteration { name, changes: edits.iter().map(|(key, edit)| (key.as_str(), edit.to.as_deref())).collect() }
}

fn new_topic<'a>(name: &'a str, topic: &'a Topic) -> NewTopic<'a> {
    NewTopic {
        name,
        partitions: topic.partitions.unwrap_or(-1),
        replicas: topic.replication_factor.unwrap_or(-1),
        assignments: Vec::new(),
        settings: topic.config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
    }
}

/// Returns the first key that a broker's message names, so that the error gets the line of that setting.
fn named_key<'a>(keys: impl Iterator<Item = &'a String> + Clone, message: Option<&str>) -> Option<String> {
    let mut words = message?.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c));
    words.find_map(|word| keys.clone().find(|key| *key == word.trim_end_matches('.')).cloned())
}

impl Sender<'_> {
    fn validates(&self) -> bool {
        self.mode == Mode::ValidateOnly
    }

    /// Notes a refusal, if `code` is one.
    fn note(&mut self, item: &Item, what: &str, code: i16, message: Option<&str>) {
        if code != 0 {
            self.problems.push(self.file.problem(item, format!("{what}: {}", error_reason(code, message))));
        }
    }

    fn note_topic(&mut self, name: &str, code: i16, message: Option<&str>) {
        let topic = self.file.state.topics.as_ref().and_then(|topics| topics.get(name));
        let item = match topic.and_then(|topic| named_key(topic.config.keys(), message)) {
            Some(key) => Item::TopicSetting(name.to_owned(), key),
            None => Item::Topic(name.to_owned()),
        };
        self.note(&item, &format!("topic {name}"), code, message);
    }

    fn cluster_settings(&mut self, edits: &Edits) -> Result<(), Error> {
        if edits.is_empty() {
            return Ok(());
        }
        for result in Admin::new(self.client).alter_configs(Kind::Broker, &[alteration("", edits)], self.mode)? {
            let message = result.error_message.as_deref();
            let item = named_key(edits.keys(), message).map_or(Item::Section("settings"), Item::Setting);
            self.note(&item, "settings", result.error_code, message);
        }
        Ok(())
    }

    /// Changes either the topics that begin to inherit a part of their retention, or the others.
    fn topic_settings(&mut self, plan: &Plan, inheriting: bool) -> Result<(), Error> {
        let inherits = |edits: &Edits| edits.iter().any(|(key, edit)| edit.to.is_none() && decides(key));
        let topics = plan.topic_settings.iter().filter(|(_, edits)| inherits(edits) == inheriting);
        for batch in batches(topics.map(|(name, edits)| alteration(name, edits)), |one| one.changes.len()) {
            for result in Admin::new(self.client).alter_configs(Kind::Topic, &batch, self.mode)? {
                self.note_topic(&result.resource_name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn create_topics(&mut self, plan: &Plan) -> Result<(), Error> {
        let records = |topic: &NewTopic<'_>| {
            1 + topic.settings.len() + usize::try_from(topic.partitions).unwrap_or(DEFAULT_PARTITIONS)
        };
        for batch in batches(plan.new_topics.iter().map(|(name, topic)| new_topic(name, topic)), records) {
            for result in Admin::new(self.client).create_topics(&batch, self.mode)? {
                self.note_topic(&result.name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn add_partitions(&mut self, plan: &Plan) -> Result<(), Error> {
        let topics =
            plan.partitions.iter().map(|(topic, (_, to))| NewPartitions { topic, count: *to, assignments: None });
        for batch in batches(topics, |new| new.count.unsigned_abs() as usize) {
            for result in Admin::new(self.client).create_partitions(&batch, self.mode)? {
                self.note_topic(&result.name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn replication_factors(&mut self, plan: &Plan) -> Result<(), Error> {
        for (name, (_, factor)) in &plan.factors {
            if let Some((_, count)) = plan.partitions.get(name).filter(|_| !self.validates()) {
                self.await_partitions(name, count.unsigned_abs() as usize)?;
            }
            let dry_run = DryRun { is_on: self.validates() };
            if let Err(why) = change_replication_factor(self.client, name, factor.unsigned_abs(), dry_run) {
                self.problems.push(self.file.problem(&Item::Topic(name.clone()), why.into_message()));
            }
        }
        Ok(())
    }

    /// The controller may confirm new partitions before this broker lists them.
    fn await_partitions(&mut self, name: &str, count: usize) -> Result<(), Error> {
        let end = Instant::now() + LISTED_WITHIN;
        while self.client.metadata(Some(&[name]))?.topics.get(name).is_none_or(|topic| topic.leaders.len() < count) {
            if Instant::now() > end {
                return Err(failure!("{} does not list the new partitions of {name}", self.client.address()));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn delete_topics(&mut self, names: &[String]) -> Result<(), Error> {
        if self.validates() {
            return Ok(());
        }
        for batch in names.chunks(RECORDS_MAX) {
            for result in Admin::new(self.client).delete_topics(batch)? {
                if result.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    self.note_topic(
                        &result.name.unwrap_or_default(),
                        result.error_code,
                        result.error_message.as_deref(),
                    );
                }
            }
        }
        Ok(())
    }

    fn members(&mut self, members: &[(String, String)], are_members: bool) -> Result<(), Error> {
        for (role, users) in grouped(members.iter().cloned()) {
            for some in users.chunks(USERS_MAX) {
                match Admin::new(self.client).alter_role(&role, some, are_members, self.mode) {
                    Err(why) if why.code().is_some() => {
                        self.problems.push(self.file.problem(&Item::Role(role.clone()), format!("role {role}: {why}")));
                    }
                    other => other?,
                }
            }
        }
        Ok(())
    }

    fn add_acls(&mut self, acls: &[Acl]) -> Result<(), Error> {
        let mut ordered: Vec<&Acl> = acls.iter().filter(|_| !self.validates()).collect();
        // The first ACL of the cluster closes it to everyone else, so the user's own must be in the same request.
        ordered.order_by_key(|acl| (acl.resource != ResourceKind::Cluster, acl.permission == Permission::Allow));
        for batch in ordered.chunks(RECORDS_MAX) {
            let bindings: Vec<_> = batch.iter().copied().map(binding_of).collect();
            let creations: Vec<_> = bindings.iter().map(|(resource, entry)| (resource, entry)).collect();
            let results = Admin::new(self.client).create_each_acl(&creations)?;
            for (acl, result) in batch.iter().zip(results) {
                self.note_acl(acl, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn remove_acls(&mut self, acls: &[Acl]) -> Result<(), Error> {
        let mut ordered: Vec<&Acl> = acls.iter().filter(|_| !self.validates()).collect();
        ordered.order_by_key(|acl| (acl.resource == ResourceKind::Cluster, acl.permission == Permission::Deny));
        for batch in ordered.chunks(RECORDS_MAX) {
            let bindings: Vec<_> = batch.iter().copied().map(binding_of).collect();
            let filters: Vec<_> = bindings.iter().map(|(resource, entry)| (resource, Some(entry))).collect();
            let results = Admin::new(self.client).delete_each_acl(&filters)?;
            for (acl, result) in batch.iter().zip(results) {
                self.note_acl(acl, result.error_code, result.error_message.as_deref());
                for matching in result.matching_acls {
                    self.note_acl(acl, matching.error_code, matching.error_message.as_deref());
                }
            }
        }
        Ok(())
    }

    fn note_acl(&mut self, acl: &Acl, code: i16, message: Option<&str>) {
        self.note(&Item::Acl(acl.clone()), &acl_in_words(acl), code, message);
    }

    fn quotas(&mut self, plan: &Plan) -> Result<(), Error> {
        let changes = plan.quotas.iter().map(|(entity, edits)| QuotaChange {
            entity: parts(entity),
            quotas: edits.iter().map(|(key, edit)| (key.name(), edit.to.map(|limit| limit.get()))).collect(),
        });
        for batch in batches(changes, |change| change.quotas.len()) {
            // Kafka returns the entities in another order.
            for result in Admin::new(self.client).alter_quotas(&batch, self.mode)? {
                if result.error_code != 0 {
                    let entity = entity_of(result.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
                    let what = format!("quota of {entity}");
                    self.note(&Item::Quota(entity), &what, result.error_code, result.error_message.as_deref());
                }
            }
        }
        Ok(())
    }
}

fn parts(entity: &QuotaEntity) -> Vec<(&str, Option<&str>)> {
    let all = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    let present = all.into_iter().filter_map(|(kind, part)| {
        let name = if let EntityPart::Named(name) = part.as_ref()? { Some(&name[..]) } else { None };
        Some((kind, name))
    });
    present.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_too_large_only_for_one_item() {
        let sizes = [RECORDS_MAX - 1, 1, 1, RECORDS_MAX + 1, 2];
        assert_eq!(batches(sizes, |size| *size), [&sizes[..2], &sizes[2..3], &sizes[3..4], &sizes[4..]]);
    }

    #[test]
    fn an_error_belongs_to_the_first_key_that_it_names() {
        let keys = ["retention.ms", "local.retention.ms"].map(str::to_owned);
        let named = |message| named_key(keys.iter(), Some(message));
        assert_eq!(named("local.retention.ms must not exceed retention.ms."), Some(keys[1].clone()));
        assert_eq!(named("too many partitions"), None);
    }
}
