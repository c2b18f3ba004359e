//! The routes of version 2 that describe brokers, topics and partitions.

use super::caller::incomplete;
use super::fetch::list_offsets;
use super::http::{Request, json_array};
use super::topic_configs;
use crate::answer::Answer;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_connection::OffsetSpec;
use coreline_formats::cold::{Gather, Order};
use coreline_rest_messages::ApiError;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use serde_json::{Value, json};
use std::sync::Arc;

/// What a request asks about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Brokers,
    Topics,
    Topic,
    Partitions,
    Partition,
    Offsets,
}

pub(super) async fn serve(subject: Subject, request: &Request<'_>) -> Result<Answer, ApiError> {
    let (caller, name, partition) = (&request.caller, request.names.topic, request.names.partition);
    let image = caller.newest_image().await?;
    let topic = || caller.topic(&image, Operation::Describe, name, partition);
    let partitions = async || {
        let (topic, image) = (Arc::clone(topic()?), Arc::clone(&image));
        caller
            .on_worker(move || json_array((0..).zip(&topic.partitions).map(|(at, found)| describe(&image, at, found))))
            .await
    };
    let text = match subject {
        Subject::Brokers => {
            let active = image.brokers.keys().filter(|id| image.is_active(**id));
            json!({ "brokers": active.map(|id| id.0).collect::<Vec<_>>() }).to_string()
        }
        Subject::Topics => {
            let (image, user) = (Arc::clone(&image), caller.user.clone());
            let list = move || {
                let names = image.visible_topics().filter(|topic| !topic.internal).map(|topic| &*topic.name);
                let mut names: Vec<_> =
                    names.filter(|name| user.may(Operation::Describe, Resource::Topic(name))).collect();
                names.order();
                json_array(names.into_iter().map(Value::from))
            };
            caller.on_worker(list).await?
        }
        Subject::Topic => {
            let (partitions, mut configs) = (partitions().await?, Vec::new());
            // Describing a topic must not need more than the permission to produce or consume.
            if caller.user.may(Operation::DescribeConfigs, Resource::Topic(name)) {
                configs = topic_configs::describe(caller, name).await?;
            }
            let configs = configs.iter().map(|config| (config.name.to_string(), Value::from(config.value.as_deref())));
            let configs = Value::Object(configs.gather());
            format!(r#"{{"name":{},"configs":{configs},"partitions":{partitions}}}"#, Value::from(name))
        }
        Subject::Partitions => partitions().await?,
        Subject::Partition => {
            let at = partition.unwrap_or_default();
            describe(&image, at, &topic()?.partitions[at as usize]).to_string()
        }
        Subject::Offsets => {
            let wanted = [(topic()?.name.to_string(), partition.unwrap_or_default())];
            let offset = async |spec| {
                list_offsets(caller, &wanted, spec, false).await?.remove(&wanted[0]).ok_or_else(incomplete)
            };
            let (beginning, end) = (offset(OffsetSpec::Earliest).await?, offset(OffsetSpec::Latest).await?);
            json!({ "beginning_offset": beginning, "end_offset": end }).to_string()
        }
    };
    Ok(request.respond(200, text))
}

fn describe(image: &ClusterImage, index: i32, partition: &PartitionImage) -> Value {
    let leader = image.leader_of(partition);
    let replicas = partition.replicas.iter().map(|broker| {
        json!({ "broker": broker.0, "leader": Some(*broker) == leader, "in_sync": partition.isr.contains(broker) })
    });
    json!({ "partition": index, "leader": leader.map_or(-1, |leader| leader.0), "replicas": replicas.collect::<Value>() })
}
