//! Gives a broker that joins a cluster for the first time the [settings of the cluster](shared_defaults), or refuses it.
//!
//! The first time is any startup of a directory from which no broker has served, however it was formatted, so a replaced
//! node counts, too. This step comes before the registration: a refused broker is refused again at its next startup, and what
//! a broker has taken over is durable before it can get a replica.

use super::error::{ServerError, data_dir_error};
use super::node::Node;
use crate::controller::{Controller, ControllerHandle};
use crate::fatal::ExitReason;
use crate::peers::Peers;
use crate::security::outgoing::Outgoing;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::settings::cluster_values;
use coreline_cluster::settings::dynamic_values;
use coreline_config::shared_defaults::{self, BrokerDefaults, COPY, FILE};
use coreline_config::{AUTHORIZER_KEY, BrokerConfig, Endpoint, KeyScope};
use coreline_formats::ids::BrokerId;
use coreline_io::{IoErrorKind, IoResult, Runtime, TaskGroup, within};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The version of DescribeConfigs that is sent.
const VERSION: i16 = 4;
/// How long a broker may take to respond, and the metadata to arrive.
const RESPONSE_WITHIN: Duration = Duration::from_secs(3);
/// How long the active controller may take to be elected and to respond.
const LEADER_WITHIN: Duration = Duration::from_secs(10);
/// The pause before brokers or controllers are asked again.
const RETRY: Duration = Duration::from_millis(250);

/// Takes over what the broker has got when it joined.
pub(super) async fn recall<R: Runtime>(rt: &R, config: &BrokerConfig) -> Result<(), ServerError> {
    let read = async |name: &str| match rt.read_file(&config.data_dir.join(name)).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        file => file.map(Some).map_err(|error| data_dir_error(config, &error)),
    };
    let (file, copy) = (read(FILE).await?, read(COPY).await?);
    let inherited = shared_defaults::read(&config.data_dir, file.as_deref(), copy.as_deref());
    let inherited = inherit(config, inherited.map_err(refused)?);
    let text = shared_defaults::encode(&inherited);
    // An earlier release, an import or an operator has written the file otherwise.
    if inherited.is_empty() || [file, copy].iter().all(|found| found.as_deref() == Some(text.as_bytes())) {
        return Ok(());
    }
    match save(rt, config, &text).await {
        Err(error) if error.kind == IoErrorKind::StorageFull => Ok(()),
        saved => saved.map_err(|error| data_dir_error(config, &error)),
    }
}

/// The copy comes last, because a copy without the file refuses the startup.
async fn save<R: Runtime>(rt: &R, config: &BrokerConfig, text: &str) -> IoResult<()> {
    rt.write_file_atomic(&config.data_dir.join(FILE), text.as_bytes()).await?;
    rt.write_file_atomic(&config.data_dir.join(COPY), text.as_bytes()).await
}

fn refused(message: String) -> ServerError {
    ServerError::new(ExitReason::Configuration, message)
}

/// Takes values over, and logs those that count. Returns all that the broker has taken over.
fn inherit(config: &BrokerConfig, values: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let unset: Vec<String> = values.keys().filter(|key| config.explicit(key).is_none()).cloned().collect();
    let all = config.inherit(values);
    let used: Vec<String> = unset.iter().filter_map(|key| Some(format!("{key}={}", config.explicit(key)?))).collect();
    if !used.is_empty() {
        let path = config.data_dir.join(FILE);
        tracing::info!("using the defaults of the cluster from {}: {}", path.display(), used.join(", "));
    }
    all
}

/// See the [module](self). Does nothing if the broker has served before.
pub(super) async fn adopt<R: Runtime>(
    rt: &R,
    node: &Node,
    controller: &Controller<R>,
    handle: &ControllerHandle,
) -> Result<(), ServerError> {
    let (config, me) = (&node.config, BrokerId(node.config.node_id));
    if config.quorum.is_alone() || controller.directory().properties().broker_epoch.is_some() {
        return Ok(());
    }
    let (path, mut told) = (config.data_dir.join(FILE), String::new());
    let (image, others) = loop {
        let problem = match newest_image(rt, handle).await {
            Err(problem) => problem,
            Ok(image) => {
                let (others, problems) = ask_brokers(rt, node, &image).await;
                if !others.is_empty() || problems.is_empty() {
                    break (image, others);
                }
                if !must_wait(&image, me) || rt.read_file(&path).await.is_ok() {
                    tracing::info!(
                        "no other broker responds, so this one starts with its own retention and durability"
                    );
                    return Ok(());
                }
                format!(
                    "no other broker has told its defaults for retention and durability ({}). To start without them, \
                     create the empty file {}",
                    problems.join("; "),
                    path.display()
                )
            }
        };
        if problem != told {
            tracing::warn!("waiting to join the cluster: {problem}");
            told = problem;
        }
        rt.sleep(RETRY).await;
    };
    let own = BrokerDefaults::of(config, dynamic_values(&image, me));
    let taken = own.and_then(|own| shared_defaults::join(own, &others)).map_err(|why| {
        let message = format!(
            "this new broker would delete more records, or store them less safely, than the others: {why}. Remove the \
             setting to take over the value of the cluster, or change it on the other brokers first"
        );
        ServerError::new(ExitReason::Configuration, message)
    })?;
    let is_unchanged = taken.is_empty();
    let file = shared_defaults::encode(&inherit(config, taken));
    check_lacking(config, &image, &others)?;
    if is_unchanged {
        return Ok(());
    }
    save(rt, config, &file).await.map_err(|error| data_dir_error(config, &error))
}

/// Names the settings of the others that a new broker cannot take over. Refuses it if it would stop the backups, or
/// admit other clients than they do.
fn check_lacking(
    config: &BrokerConfig,
    image: &ClusterImage,
    others: &BTreeMap<i32, BrokerDefaults>,
) -> Result<(), ServerError> {
    let own = BrokerDefaults::of(config, cluster_values(image));
    let own = own.map_err(|why| ServerError::new(ExitReason::Configuration, why))?;
    let lacking = shared_defaults::lacking(&own, others);
    if lacking.is_empty() {
        return Ok(());
    }
    let message = format!(
        "this new broker lacks settings that all other brokers have: {}. Add them to its file. To go without one, write \
         its key with the default value",
        lacking.join(", ")
    );
    let scope = |setting: &String| KeyScope::of(setting.split_once('=').map_or(setting.as_str(), |(key, _)| key));
    if lacking.iter().filter_map(scope).any(KeyScope::must_agree) {
        return Err(ServerError::new(ExitReason::Configuration, message));
    }
    tracing::warn!("{message}");
    Ok(())
}

/// Refuses a broker that would ignore the ACLs of its cluster. No other broker is asked, because this one may be the first to start.
pub(super) fn check_authorizer(config: &BrokerConfig, image: &ClusterImage) -> Result<(), ServerError> {
    if config.explicit(AUTHORIZER_KEY).is_none() && image.security.acls.iter().next().is_some() {
        let message = format!(
            "the cluster has ACLs, but this broker lacks {AUTHORIZER_KEY}, so it would allow every client everything. Add \
             that setting and super.users to its file. To go without an authorizer, write the key with an empty value"
        );
        return Err(ServerError::new(ExitReason::Configuration, message));
    }
    Ok(())
}

/// Returns true if the broker may not start before another one has responded. Without topics there is nothing to lose, as
/// while a cluster forms. A replaced broker does not wait for fenced ones: they may all be replaced, and wait for it.
fn must_wait(image: &ClusterImage, me: BrokerId) -> bool {
    let has_active = image.brokers.keys().any(|id| *id != me && image.is_active(*id));
    image.topic_count() > 0 && (has_active || image.last_epoch_of(me).is_none())
}

/// Returns metadata with all that was committed before the call, or what to wait for.
async fn newest_image<R: Runtime>(rt: &R, handle: &ControllerHandle) -> Result<Arc<ClusterImage>, String> {
    let quorum = handle.call_quorum_within(rt, QuorumCall::Describe, LEADER_WITHIN).await;
    let committed = quorum.map_err(|error| error.message)?.committed;
    let received = async {
        while handle.image().index < committed {
            handle.changed().await;
        }
    };
    let received = within(rt, RESPONSE_WITHIN, received).await;
    received.map(|()| handle.image()).ok_or_else(|| "this node has not received the metadata yet".to_owned())
}

/// Asks the active brokers, or all if none is active. Returns the defaults of those that respond, and why the others do not.
async fn ask_brokers<R: Runtime>(
    rt: &R,
    node: &Node,
    image: &ClusterImage,
) -> (BTreeMap<i32, BrokerDefaults>, Vec<String>) {
    let config = &node.config;
    let mut brokers: Vec<_> = image.brokers.iter().filter(|(id, _)| id.0 != config.node_id).collect();
    if brokers.iter().any(|(id, _)| image.is_active(**id)) {
        brokers.retain(|(id, _)| image.is_active(**id));
    }
    let outgoing = Outgoing::new(config.to_brokers.clone(), node.helpers.clone());
    let name = format!("broker-{}", config.node_id);
    let peers = &Peers::secure(rt.clone(), node.lookups.clone(), outgoing, name, TaskGroup::Replication);
    let asking = brokers.iter().map(|(id, broker)| {
        let (host, port) = broker.address_for_broker(&config.listeners[config.registered_listener.0].name);
        let (address, id) = (Endpoint { host: host.to_owned(), port }, id.0);
        async move {
            let response = peers.call(&address, VERSION, &BrokerDefaults::request(id), RESPONSE_WITHIN).await;
            if let Ok(defaults) = BrokerDefaults::from_response(&response.map_err(|error| error.to_string())?) {
                return Ok(defaults);
            }
            let request = BrokerDefaults::request_to_older_broker(id);
            let response = peers.call(&address, VERSION, &request, RESPONSE_WITHIN).await;
            BrokerDefaults::from_response(&response.map_err(|error| error.to_string())?)
        }
    });
    let (mut others, mut problems) = (BTreeMap::new(), Vec::new());
    for ((id, _), response) in brokers.iter().zip(join_all(asking).await) {
        match response {
            Ok(defaults) => drop(others.insert(id.0, defaults)),
            Err(why) => problems.push(format!("broker {id}: {why}")),
        }
    }
    (others, problems)
}
