//! The routes of version 3 that describe the cluster, and describe and change topics.

use super::caller::{BROKER_TIMEOUT_MS, Caller, incomplete};
use super::http::{Body, Request, escaped, json_array, no_content};
use super::topic_configs::{self, Change, ChangeKind, source_name};
use crate::User;
use crate::answer::Answer;
use coreline_client::{str_bytes, topic_name};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::cold::Order;
use coreline_rest_messages::{ApiError, code, quoted};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use hyper::header::{HeaderValue, LOCATION};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

const CREATE_TOPICS_VERSION: i16 = 7;
const CREATE_PARTITIONS_VERSION: i16 = 3;
/// The last version that names topics.
const DELETE_TOPICS_VERSION: i16 = 5;

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    ListClusters,
    GetCluster,
    List,
    Get,
    Create,
    AddPartitions,
    Delete,
    ListPartitions,
    GetPartition,
    ListConfigs,
    GetConfig,
    SetConfig,
    ResetConfig,
    AlterConfigs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    replicas_assignments: Option<Vec<Replicas>>,
    configs: Option<Vec<Config>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Replicas {
    partition_id: i32,
    broker_ids: Vec<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PartitionsCount {
    partitions_count: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigValue {
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    data: Vec<Change>,
    validate_only: Option<bool>,
}

/// Checks the cluster id in a path, so that a request for another cluster changes nothing here.
pub(super) async fn check_cluster(caller: &Caller, id: &str) -> Result<(), ApiError> {
    let image = caller.image().await?;
    if image.cluster_id == id {
        return Ok(());
    }
    Err(ApiError::new(
        code::NOT_FOUND,
        format!("cluster {} not found: this is cluster {}", quoted(id), image.cluster_id),
    ))
}

pub(super) async fn serve(action: Action, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
    let (caller, name) = (&request.caller, request.names.topic);
    let view = View::new(request, caller.newest_image().await?);
    let topic = || caller.topic(&view.image, Operation::Describe, name, request.names.partition).cloned();
    let alter = async |changes: &[Change], validate_only| {
        topic_configs::alter(caller, name, changes, validate_only).await.map(|()| no_content())
    };
    let change = |value, kind| [Change { name: request.names.config.to_owned(), value, operation: Some(kind) }];
    let text = match action {
        Action::ListClusters => list("KafkaClusterList", &view.clusters_url, [view.cluster()].into_iter()),
        Action::GetCluster => view.cluster().to_string(),
        Action::List => caller.on_worker(move || view.topics()).await?,
        Action::Get => view.existing_topic(&*topic()?).to_string(),
        Action::Create => return create(request, &view, request.json(body).await?).await,
        Action::AddPartitions => {
            let PartitionsCount { partitions_count } = request.json(body).await?;
            let mut described = view.existing_topic(&*topic()?);
            add_partitions(caller, name, partitions_count).await?;
            described["partitions_count"] = partitions_count.into();
            described.to_string()
        }
        Action::Delete => return delete(caller, name).await.map(|()| no_content()),
        Action::ListPartitions => {
            let (topic, url) = (topic()?, format!("{}/partitions", view.topic_url(name)));
            let all = 0..topic.partitions.len();
            caller.on_worker(move || list("KafkaPartitionList", &url, all.map(|at| view.partition(&topic, at)))).await?
        }
        Action::GetPartition => view.partition(&*topic()?, request.names.partition.unwrap_or(0) as usize).to_string(),
        Action::ListConfigs => {
            let (configs, url) = (topic_configs::describe(caller, name).await?, view.topic_url(name) + "/configs");
            list("KafkaTopicConfigList", &url, configs.iter().map(|config| view.config(name, config)))
        }
        Action::GetConfig => {
            let (configs, wanted) = (topic_configs::describe(caller, name).await?, request.names.config);
            let missing = || ApiError::new(code::NOT_FOUND, format!("topics have no setting {}", quoted(wanted)));
            view.config(name, configs.iter().find(|config| &*config.name == wanted).ok_or_else(missing)?).to_string()
        }
        Action::SetConfig => {
            let ConfigValue { value } = request.json(body).await?;
            return alter(&change(value, ChangeKind::Set), false).await;
        }
        Action::ResetConfig => return alter(&change(None, ChangeKind::Delete), false).await,
        Action::AlterConfigs => {
            let Changes { data, validate_only } = request.json(body).await?;
            return alter(&data, validate_only.unwrap_or(false)).await;
        }
    };
    Ok(request.respond(200, text))
}

async fn create(request: &Request<'_>, view: &View, new: NewTopic) -> Result<Answer, ApiError> {
    let replicas = |Replicas { partition_id, broker_ids }| {
        let brokers = broker_ids.into_iter().map(BrokerId).collect();
        CreatableReplicaAssignment::default().with_partition_index(partition_id).with_broker_ids(brokers)
    };
    let config = |Config { name, value }| {
        CreatableTopicConfig::default().with_name(str_bytes(&name)).with_value(value.as_deref().map(str_bytes))
    };
    let (name, validate_only) = (&new.topic_name, new.validate_only.unwrap_or(false));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(new.partitions_count.unwrap_or(-1))
        .with_replication_factor(new.replication_factor.unwrap_or(-1))
        .with_assignments(new.replicas_assignments.into_iter().flatten().map(replicas).collect())
        .with_configs(new.configs.into_iter().flatten().map(config).collect());
    let creation = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS);
    let response = request.caller.call_here(CREATE_TOPICS_VERSION, creation.with_validate_only(validate_only)).await?;
    let result = response.topics.first().ok_or_else(incomplete)?;
    ApiError::check(result.error_code, result.error_message.as_deref())?;
    let described = view.topic(name, result.num_partitions, result.replication_factor.into(), false);
    if validate_only {
        return Ok(request.ok(&described));
    }
    let mut answer = request.respond(201, described.to_string());
    answer.headers.extend(HeaderValue::from_str(&view.topic_url(name)).ok().map(|url| (LOCATION, url)));
    Ok(answer)
}

async fn add_partitions(caller: &Caller, name: &str, count: i32) -> Result<(), ApiError> {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS);
    let response = caller.call_here(CREATE_PARTITIONS_VERSION, request).await?;
    let result = response.results.first().ok_or_else(incomplete)?;
    ApiError::check(result.error_code, result.error_message.as_deref())?;
    // From now on, keys must be hashed over all partitions.
    caller.newest_image().await.map(drop)
}

async fn delete(caller: &Caller, name: &str) -> Result<(), ApiError> {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
    let response = caller.call_here(DELETE_TOPICS_VERSION, request.with_timeout_ms(BROKER_TIMEOUT_MS)).await?;
    let result = response.responses.first().ok_or_else(incomplete)?;
    ApiError::check(result.error_code, result.error_message.as_deref())
}

fn list(kind: &str, url: &str, elements: impl Iterator<Item = Value>) -> String {
    let metadata = json!({ "self": url, "next": null });
    format!(r#"{{"kind":"{kind}","metadata":{metadata},"data":{}}}"#, json_array(elements))
}

fn related(url: &str, rest: impl std::fmt::Display) -> Value {
    json!({ "related": format!("{url}/{rest}") })
}

/// Describes resources to one user.
struct View {
    image: Arc<ClusterImage>,
    clusters_url: String,
    cluster_url: String,
    user: User,
    node_id: i32,
    shows_operations: bool,
}

impl View {
    fn new(request: &Request<'_>, image: Arc<ClusterImage>) -> Self {
        let prefix = if request.head.path[0] == "kafka" { "/kafka" } else { "" };
        let clusters_url = format!("{}{prefix}/v3/clusters", request.origin());
        let cluster_url = format!("{clusters_url}/{}", escaped(&image.cluster_id));
        let names = ["includeAuthorizedOperations", "include_authorized_operations"];
        let shows_operations = names.iter().any(|name| request.head.query.get(name) == Some("true"));
        let (user, node_id) = (request.caller.user.clone(), request.caller.node_id());
        Self { image, clusters_url, cluster_url, user, node_id, shows_operations }
    }

    fn topic_url(&self, name: &str) -> String {
        format!("{}/topics/{}", self.cluster_url, escaped(name))
    }

    fn metadata(&self, url: &str, resource: &str) -> Value {
        json!({ "self": url, "resource_name": format!("crn:///kafka={}{resource}", self.image.cluster_id) })
    }

    fn cluster(&self) -> Value {
        let url = &self.cluster_url;
        json!({
            "kind": "KafkaCluster",
            "metadata": self.metadata(url, ""),
            "cluster_id": self.image.cluster_id,
            // As in Metadata responses, each broker names itself.
            "controller": related(url, format_args!("brokers/{}", self.node_id)),
            "acls": related(url, "acls"),
            "brokers": related(url, "brokers"),
            "broker_configs": related(url, "broker-configs"),
            "consumer_groups": related(url, "consumer-groups"),
            "topics": related(url, "topics"),
            "partition_reassignments": related(url, "topics/-/partitions/-/reassignment"),
        })
    }

    fn topics(&self) -> String {
        let is_listed =
            |topic: &TopicImage| !topic.internal && self.user.may(Operation::Describe, Resource::Topic(&topic.name));
        let mut topics: Vec<_> = self.image.visible_topics().filter(|topic| is_listed(topic)).collect();
        topics.order_by_key(|topic| &topic.name);
        let url = format!("{}/topics", self.cluster_url);
        list("KafkaTopicList", &url, topics.into_iter().map(|topic| self.existing_topic(topic)))
    }

    fn existing_topic(&self, topic: &TopicImage) -> Value {
        let replicas = topic.partitions.first().map_or(0, |first| first.replicas.len() - first.adding.len());
        self.topic(&topic.name, topic.partitions.len() as i32, replicas as i32, topic.internal)
    }

    fn topic(&self, name: &str, partitions: i32, replication_factor: i32, is_internal: bool) -> Value {
        use Operation::{Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};
        let all = [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs].into_iter();
        let allowed = all.filter(|operation| self.shows_operations && self.user.may(*operation, Resource::Topic(name)));
        let url = self.topic_url(name);
        json!({
            "kind": "KafkaTopic",
            "metadata": self.metadata(&url, &format!("/topic={name}")),
            "cluster_id": self.image.cluster_id,
            "topic_name": name,
            "is_internal": is_internal,
            "replication_factor": replication_factor,
            "partitions_count": partitions,
            "partitions": related(&url, "partitions"),
            "configs": related(&url, "configs"),
            "partition_reassignments": related(&url, "partitions/-/reassignment"),
            "authorized_operations": allowed.map(Operation::name).collect::<Value>(),
        })
    }

    fn partition(&self, topic: &TopicImage, index: usize) -> Value {
        let url = format!("{}/partitions/{index}", self.topic_url(&topic.name));
        let mut described = json!({
            "kind": "KafkaPartition",
            "metadata": self.metadata(&url, &format!("/topic={}/partition={index}", topic.name)),
            "cluster_id": self.image.cluster_id,
            "topic_name": *topic.name,
            "partition_id": index,
            "replicas": related(&url, "replicas"),
            "reassignment": related(&url, "reassignment"),
        });
        if let Some(leader) = self.image.leader_of(&topic.partitions[index]) {
            described["leader"] = related(&url, format_args!("replicas/{}", leader.0));
        }
        described
    }

    fn config(&self, topic: &str, config: &DescribeConfigsResourceResult) -> Value {
        let (name, source) = (&*config.name, source_name(config.config_source));
        let synonyms = config.synonyms.iter().map(|synonym| {
            json!({ "name": *synonym.name, "value": synonym.value.as_deref(), "source": source_name(synonym.source) })
        });
        let url = format!("{}/configs/{name}", self.topic_url(topic));
        json!({
            "kind": "KafkaTopicConfig",
            "metadata": self.metadata(&url, &format!("/topic={topic}/config={name}")),
            "cluster_id": self.image.cluster_id,
            "topic_name": topic,
            "name": name,
            "value": config.value.as_deref(),
            "is_default": source == "DEFAULT_CONFIG",
            "is_read_only": config.read_only,
            "is_sensitive": config.is_sensitive,
            "source": source,
            "synonyms": synonyms.collect::<Value>(),
        })
    }
}
