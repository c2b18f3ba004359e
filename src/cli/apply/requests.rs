//! Turns a plan into requests, many changes in each. The same steps first validate the plan, and then carry it out.
//!
//! Their order keeps an interrupted run harmless. A topic gets its own retention before that of the cluster is shortened, and
//! loses it after that is lengthened. Rights are added before any is removed, denials before permissions, and a topic is
//! deleted before its ACLs.

use super::cluster::entity_of;
use crate::dry_run::DryRun;
use crate::topic::change_replication_factor;
use coreline_client::settings::{BROKER, TOPIC};
use coreline_client::topic_changes::{Mode, delete_topics};
use coreline_client::{call_coreline, error_reason, grouped, str_bytes, topic_name};
use coreline_config::retention::decides;
use coreline_connection::Client;
use coreline_desired_state::plan::{Edit, Edits, Plan};
use coreline_desired_state::state::{File, Item, Problem, Topic};
use coreline_desired_state::summary::acl_in_words;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::roles::{AlterRolesRequest, USERS_MAX};
use coreline_security::Acl;
use coreline_security::acl_binding::{Permission, ResourceKind};
use coreline_security::quota::{EntityPart, QuotaEntity};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteAclsRequest,
    IncrementalAlterConfigsRequest,
};
use std::time::{Duration, Instant};

/// The metadata records that one request may cause. Kafka's controller refuses more than 10,000.
const RECORDS_MAX: usize = 2000;
/// The partitions that a topic is taken to have if the broker chooses their number.
const DEFAULT_PARTITIONS: usize = 16;
const TIMEOUT_MS: i32 = 60_000;
const PAUSE: Duration = Duration::from_millis(100);

struct Sender<'a> {
    client: &'a mut Client,
    file: &'a File,
    validates: bool,
    problems: Vec<Problem>,
}

type Step = fn(&mut Sender<'_>, &Plan) -> Result<(), String>;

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
pub(super) fn send(client: &mut Client, file: &File, plan: &Plan, mode: Mode) -> Result<Vec<Problem>, String> {
    let mut sender = Sender { client, file, validates: mode == Mode::ValidateOnly, problems: Vec::new() };
    for step in STEPS {
        if sender.validates || sender.problems.is_empty() {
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

fn alteration(kind: i8, name: &str, edits: &Edits) -> AlterConfigsResource {
    let change = |(key, edit): (&String, &Edit<String>)| {
        // 0 sets, and 1 deletes.
        let config =
            AlterableConfig::default().with_name(str_bytes(key)).with_config_operation(edit.to.is_none().into());
        config.with_value(edit.to.as_deref().map(str_bytes))
    };
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(str_bytes(name));
    resource.with_configs(edits.iter().map(change).collect())
}

/// Returns the first key that a broker's message names, so that the error gets the line of that setting.
fn named_key<'a>(keys: impl Iterator<Item = &'a String> + Clone, message: Option<&str>) -> Option<String> {
    let mut words = message?.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c));
    words.find_map(|word| keys.clone().find(|key| *key == word.trim_end_matches('.')).cloned())
}

impl Sender<'_> {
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

    fn cluster_settings(&mut self, edits: &Edits) -> Result<(), String> {
        if edits.is_empty() {
            return Ok(());
        }
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![alteration(BROKER, "", edits)]);
        for result in self.client.call(&request.with_validate_only(self.validates))?.responses {
            let message = result.error_message.as_deref();
            let item = named_key(edits.keys(), message).map_or(Item::Section("settings"), Item::Setting);
            self.note(&item, "settings", result.error_code, message);
        }
        Ok(())
    }

    /// Changes either the topics that begin to inherit a part of their retention, or the others.
    fn topic_settings(&mut self, plan: &Plan, inheriting: bool) -> Result<(), String> {
        let inherits = |edits: &Edits| edits.iter().any(|(key, edit)| edit.to.is_none() && decides(key));
        let topics = plan.topic_settings.iter().filter(|(_, edits)| inherits(edits) == inheriting);
        for batch in batches(topics.map(|(name, edits)| alteration(TOPIC, name, edits)), |one| one.configs.len()) {
            let request = IncrementalAlterConfigsRequest::default().with_resources(batch);
            for result in self.client.call(&request.with_validate_only(self.validates))?.responses {
                self.note_topic(&result.resource_name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn create_topics(&mut self, plan: &Plan) -> Result<(), String> {
        let creatable = |(name, topic): (&String, &Topic)| {
            let config = |(key, value): (&String, &String)| {
                CreatableTopicConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
            };
            CreatableTopic::default()
                .with_name(topic_name(name))
                .with_num_partitions(topic.partitions.unwrap_or(-1))
                .with_replication_factor(topic.replication_factor.unwrap_or(-1))
                .with_configs(topic.config.iter().map(config).collect())
        };
        let records = |topic: &CreatableTopic| {
            1 + topic.configs.len() + usize::try_from(topic.num_partitions).unwrap_or(DEFAULT_PARTITIONS)
        };
        for batch in batches(plan.new_topics.iter().map(creatable), records) {
            let request = CreateTopicsRequest::default().with_topics(batch).with_timeout_ms(TIMEOUT_MS);
            for result in self.client.call(&request.with_validate_only(self.validates))?.topics {
                self.note_topic(&result.name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn add_partitions(&mut self, plan: &Plan) -> Result<(), String> {
        for batch in batches(&plan.partitions, |(_, (_, to))| to.unsigned_abs() as usize) {
            let topics = batch.into_iter().map(|(name, (_, to))| {
                CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(*to).with_assignments(None)
            });
            let request = CreatePartitionsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS);
            for result in self.client.call(&request.with_validate_only(self.validates))?.results {
                self.note_topic(&result.name, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn replication_factors(&mut self, plan: &Plan) -> Result<(), String> {
        for (name, (_, factor)) in &plan.factors {
            if let Some((_, count)) = plan.partitions.get(name).filter(|_| !self.validates) {
                self.await_partitions(name, count.unsigned_abs() as usize)?;
            }
            let dry_run = DryRun { is_on: self.validates };
            if let Err(why) = change_replication_factor(self.client, name, factor.unsigned_abs(), dry_run) {
                self.problems.push(self.file.problem(&Item::Topic(name.clone()), why));
            }
        }
        Ok(())
    }

    /// The controller may confirm new partitions before this broker lists them.
    fn await_partitions(&mut self, name: &str, count: usize) -> Result<(), String> {
        let end = Instant::now() + Duration::from_millis(TIMEOUT_MS.unsigned_abs().into());
        while self.client.metadata(Some(&[name]))?.topics.get(name).is_none_or(|topic| topic.leaders.len() < count) {
            if Instant::now() > end {
                return Err(format!("{} does not list the new partitions of {name}", self.client.address()));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn delete_topics(&mut self, names: &[String]) -> Result<(), String> {
        if self.validates {
            return Ok(());
        }
        for batch in names.chunks(RECORDS_MAX) {
            for result in delete_topics(self.client, batch)? {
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

    fn members(&mut self, members: &[(String, String)], are_members: bool) -> Result<(), String> {
        for (role, users) in grouped(members.iter().cloned()) {
            for some in users.chunks(USERS_MAX) {
                let (role, users, validate_only) = (role.clone(), some.to_vec(), self.validates);
                let request = AlterRolesRequest { role, users, are_members, validate_only };
                let response = call_coreline(self.client, &request)?;
                let what = format!("role {}", request.role);
                self.note(&Item::Role(request.role), &what, response.error_code, response.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn add_acls(&mut self, acls: &[Acl]) -> Result<(), String> {
        let mut ordered: Vec<&Acl> = acls.iter().filter(|_| !self.validates).collect();
        // The first ACL of the cluster closes it to everyone else, so the user's own must be in the same request.
        ordered.sort_by_key(|acl| (acl.resource != ResourceKind::Cluster, acl.permission == Permission::Allow));
        for batch in ordered.chunks(RECORDS_MAX) {
            let creations = batch.iter().map(|acl| {
                AclCreation::default()
                    .with_resource_type(acl.resource.code())
                    .with_resource_name(str_bytes(&acl.name))
                    .with_resource_pattern_type(acl.pattern.code())
                    .with_principal(str_bytes(&acl.principal.to_string()))
                    .with_host(str_bytes(&acl.host))
                    .with_operation(acl.operation.code())
                    .with_permission_type(acl.permission.code())
            });
            let response = self.client.call(&CreateAclsRequest::default().with_creations(creations.collect()))?;
            for (acl, result) in batch.iter().zip(response.results) {
                self.note_acl(acl, result.error_code, result.error_message.as_deref());
            }
        }
        Ok(())
    }

    fn remove_acls(&mut self, acls: &[Acl]) -> Result<(), String> {
        let mut ordered: Vec<&Acl> = acls.iter().filter(|_| !self.validates).collect();
        ordered.sort_by_key(|acl| (acl.resource == ResourceKind::Cluster, acl.permission == Permission::Deny));
        for batch in ordered.chunks(RECORDS_MAX) {
            let filters = batch.iter().map(|acl| {
                DeleteAclsFilter::default()
                    .with_resource_type_filter(acl.resource.code())
                    .with_resource_name_filter(Some(str_bytes(&acl.name)))
                    .with_pattern_type_filter(acl.pattern.code())
                    .with_principal_filter(Some(str_bytes(&acl.principal.to_string())))
                    .with_host_filter(Some(str_bytes(&acl.host)))
                    .with_operation(acl.operation.code())
                    .with_permission_type(acl.permission.code())
            });
            let response = self.client.call(&DeleteAclsRequest::default().with_filters(filters.collect()))?;
            for (acl, result) in batch.iter().zip(response.filter_results) {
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

    fn quotas(&mut self, plan: &Plan) -> Result<(), String> {
        for batch in batches(&plan.quotas, |(_, edits)| edits.len()) {
            let entries = batch.iter().map(|(entity, edits)| {
                let operations = edits.iter().map(|(key, edit)| {
                    let operation = OpData::default().with_key(str_bytes(key.name())).with_remove(edit.to.is_none());
                    operation.with_value(edit.to.map_or(0.0, |limit| limit.get()))
                });
                EntryData::default().with_entity(parts(entity)).with_ops(operations.collect())
            });
            let request = AlterClientQuotasRequest::default().with_entries(entries.collect());
            // Kafka returns the entities in another order.
            for result in self.client.call(&request.with_validate_only(self.validates))?.entries {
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

fn parts(entity: &QuotaEntity) -> Vec<EntityData> {
    let all = [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)];
    let part = |(kind, part): (&str, &Option<EntityPart>)| {
        let name = if let EntityPart::Named(name) = part.as_ref()? { Some(str_bytes(name)) } else { None };
        Some(EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name))
    };
    all.into_iter().filter_map(part).collect()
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
