//! Gives a broker that joins a cluster for the first time the [settings of the cluster](shared_defaults), or refuses it.
//!
//! The first time is any startup of a directory from which no broker has served, however it was formatted, so a replaced
//! node counts, too. This step comes before the registration: a refused broker is refused again at its next startup, and what
//! a broker has taken over is durable before it can get a replica.
//!
//! At every startup, it also refuses a node that would drop the [protections](Protections) of its cluster.

use super::error::{ServerError, data_dir_error};
use super::node::Node;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::settings::dynamic_values;
use coreline_cluster::startup_refusals::{self, Protections, RETENTION_FILE};
use coreline_config::shared_defaults::{self, Admitted, BrokerDefaults, COPY, FILE};
use coreline_config::{AUTHORIZER_KEY, BrokerConfig, Endpoint};
use coreline_controller::Controller;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_io::{IoErrorKind, IoResult, Runtime, TaskGroup, within};
use coreline_jobs::Rounds;
use coreline_node::Shard;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::exit_codes::ExitReason;
use coreline_node::peers::Peers;
use coreline_node::security::outgoing::Outgoing;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An empty file in the metadata directory, while the broker serves without the defaults of the others.
const PENDING: &str = "cluster-defaults.pending";
/// The version of DescribeConfigs that is sent.
const VERSION: i16 = 4;
/// How long a broker may take to respond, and the metadata to arrive.
const RESPONSE_WITHIN: Duration = Duration::from_secs(3);
/// How long the active controller may take to be elected and to respond.
const LEADER_WITHIN: Duration = Duration::from_secs(10);
/// The pause before brokers or controllers are asked again.
const RETRY: Duration = Duration::from_millis(250);
/// The pause between two looks for brokers that have returned.
const LATER: Duration = Duration::from_secs(1);

/// Takes over what the broker has got when it joined.
pub(super) async fn recall(rt: &Runtime, config: &BrokerConfig) -> Result<(), ServerError> {
    let read = async |name: &str| match rt.read_file(&config.data_dir.join(name)).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        file => file.map(Some).map_err(|error| data_dir_error(config, &error)),
    };
    let (file, copy) = (read(FILE).await?, read(COPY).await?);
    let inherited = shared_defaults::read(&config.data_dir, file.as_deref(), copy.as_deref());
    let inherited = inherit(config, inherited.map_err(ServerError::configuration)?);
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
async fn save(rt: &Runtime, config: &BrokerConfig, text: &str) -> IoResult<()> {
    rt.write_file_atomic(&config.data_dir.join(FILE), text.as_bytes()).await?;
    rt.write_file_atomic(&config.data_dir.join(COPY), text.as_bytes()).await
}

/// Takes values over, and logs those that count. Returns all that the broker has taken over.
fn inherit(config: &BrokerConfig, values: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let unset: Vec<String> = values.keys().filter(|key| config.explicit(key).is_none()).cloned().collect();
    let all = config.inherit(values);
    log_inherited(config, unset.iter());
    all
}

fn log_inherited<'a>(config: &BrokerConfig, keys: impl Iterator<Item = &'a String>) {
    let used: Vec<String> = keys.filter_map(|key| Some(format!("{key}={}", config.explicit(key)?))).collect();
    if !used.is_empty() {
        let path = config.data_dir.join(FILE);
        tracing::info!("using the defaults of the cluster from {}: {}", path.display(), used.join(", "));
    }
}

/// See the [module](self). Asks nobody if the broker has served before. Returns true if it must start before any other broker has
/// responded, and [adopt later](adopt_later), or if the last process has not finished that.
pub(super) async fn adopt(
    rt: &Runtime,
    node: &Node,
    controller: &Controller,
    handle: &ControllerHandle,
) -> Result<bool, ServerError> {
    let (config, me) = (&node.config, BrokerId(node.config.node_id));
    if config.quorum.is_alone() {
        return Ok(false);
    }
    let pending = config.data_dir.join(PENDING);
    if controller.directory().properties().broker_epoch.is_some() {
        return Ok(!rt.read_file(&pending).await.is_err_and(|error| error.kind == IoErrorKind::NotFound));
    }
    let path = config.data_dir.join(FILE);
    let mut rounds = Rounds::every(rt, RETRY);
    let (image, others) = loop {
        let problem = match newest_image(rt, handle).await {
            Err(problem) => problem.into_message(),
            Ok(image) => {
                let (others, problems) = ask_brokers(rt, node, &image).await;
                if !others.is_empty() || problems.is_empty() {
                    break (image, others);
                }
                let is_waived = rt.read_file(&path).await.is_ok();
                if !must_wait(&image, me) || is_waived {
                    tracing::info!(
                        "no other broker responds, so this one starts with its own retention and durability"
                    );
                    if image.topic_count() == 0 || is_waived {
                        return Ok(false);
                    }
                    let noted = rt.write_file_atomic(&pending, b"").await;
                    return noted.map(|()| true).map_err(|error| data_dir_error(config, &error));
                }
                format!(
                    "no other broker has told its defaults for retention and durability ({}). To start without them, \
                     create the empty file {}",
                    problems.join("; "),
                    path.display()
                )
            }
        };
        rounds.warn(vec![format!("waiting to join the cluster: {problem}")], |text| tracing::warn!("{text}"));
        rounds.pause().await;
    };
    let Admitted { taken, warning } =
        shared_defaults::admit(config, dynamic_values(&image, me), &others).map_err(ServerError::configuration)?;
    warning.iter().for_each(|warning| tracing::warn!("{warning}"));
    keep(rt, config, &taken).await.map(|()| false).map_err(|error| data_dir_error(config, &error))
}

/// Logs and saves what the broker has just taken over.
async fn keep(rt: &Runtime, config: &BrokerConfig, taken: &BTreeMap<String, String>) -> IoResult<()> {
    if taken.is_empty() {
        return Ok(());
    }
    log_inherited(config, taken.keys());
    note_retention(rt, config).await;
    save(rt, config, &shared_defaults::encode(&config.inherit(BTreeMap::new()))).await
}

/// Takes over the defaults of the other brokers as they return, until all have told theirs. It refuses nothing, because the broker
/// serves by now; `coreline status` names what still differs.
pub(super) async fn adopt_later(rt: Runtime, node: Node, handle: ControllerHandle) {
    let (config, me) = (&node.config, BrokerId(node.config.node_id));
    let mut told: BTreeSet<_> = [me].into_iter().gather();
    while handle.image().brokers.keys().any(|id| !told.contains(id)) {
        rt.sleep(LATER).await;
        let image = handle.image();
        if !image.brokers.keys().any(|id| !told.contains(id) && image.is_active(*id)) {
            continue;
        }
        let (others, _) = ask_brokers(&rt, &node, &image).await;
        told.extend(others.keys().copied().map(BrokerId));
        let own = BrokerDefaults::of(config, dynamic_values(&image, me));
        let taken = own.and_then(|own| shared_defaults::join(own, &others)).unwrap_or_default();
        config.inherit(taken.clone());
        while let Err(error) = keep(&rt, config, &taken).await {
            tracing::warn!("failed to save the defaults of the cluster; will retry: {error}");
            rt.sleep(LEADER_WITHIN).await;
        }
    }
    // If the file stays, the next process only asks again.
    drop(rt.remove_file(&config.data_dir.join(PENDING)).await);
}

/// Refuses a node that would drop a protection of its cluster. No other node is asked, because this one may be the first to start.
pub(super) fn check_protections(config: &BrokerConfig, image: &ClusterImage) -> Result<(), ServerError> {
    let reasons = Protections::of(image).dropped_by(config);
    if reasons.is_empty() {
        Ok(())
    } else {
        Err(ServerError::new(ExitReason::Configuration, reasons.join(". Besides, ")))
    }
}

/// Refuses a broker whose file would make a protected topic lose records sooner than at its last startup, and notes what it has now.
pub(super) async fn check_retention(
    rt: &Runtime,
    config: &BrokerConfig,
    image: &ClusterImage,
) -> Result<(), ServerError> {
    let note = match rt.read_file(&config.data_dir.join(RETENTION_FILE)).await {
        Ok(note) if note[..] == *startup_refusals::retention_note(config).as_bytes() => return Ok(()),
        Err(error) if error.kind == IoErrorKind::NotFound => None,
        // One that cannot be read counts as corrupt.
        note => Some(note.unwrap_or_default()),
    };
    startup_refusals::check_retention(image, config, note.as_deref()).map_err(ServerError::configuration)?;
    note_retention(rt, config).await;
    Ok(())
}

async fn note_retention(rt: &Runtime, config: &BrokerConfig) {
    let note = startup_refusals::retention_note(config);
    // A broker must start on a full disk, so that space can be freed.
    if let Err(error) = rt.write_file_atomic(&config.data_dir.join(RETENTION_FILE), note.as_bytes()).await {
        tracing::warn!("failed to note the defaults for retention; will retry at the next startup: {error}");
    }
}

/// Shuts down a broker that lacks the authorizer when its cluster gets the first ACL, and returns the refusal that its next startup
/// meets. CreateAcls and mirrors refuse that ACL, but cannot ask a broker that is starting or silent.
pub(super) async fn stop_at_first_acl(shard: &Shard) -> Result<(), ServerError> {
    if shard.config.explicit(AUTHORIZER_KEY).is_some() {
        return Ok(());
    }
    let has_acls = |image: &ClusterImage| Protections::of(image).has_acls;
    if shard.controller.unless(has_acls, shard.shutdown.requested()).await.is_some() {
        return Ok(());
    }
    check_protections(&shard.config, &shard.image()).inspect_err(|_| shard.shutdown.request())
}

/// Refuses a broker that would stop the backups that only the files of the others enable.
pub(super) async fn check_backups(rt: &Runtime, node: &Node, image: &ClusterImage) -> Result<(), ServerError> {
    let (config, dynamic) = (&node.config, dynamic_values(image, BrokerId(node.config.node_id)));
    if config.quorum.is_alone() || !shared_defaults::may_stop_backups(config, dynamic) {
        return Ok(());
    }
    let (others, _) = ask_brokers(rt, node, image).await;
    shared_defaults::readmit(config, dynamic, &others).map_err(ServerError::configuration)
}

/// Checks a dedicated controller once it has current metadata. It must vote before, or there might never be any.
pub(super) async fn check_controller(
    rt: &Runtime,
    config: &BrokerConfig,
    handle: &ControllerHandle,
) -> Result<(), ServerError> {
    loop {
        match newest_image(rt, handle).await {
            Ok(image) => return check_protections(config, &image),
            Err(_) => rt.sleep(RETRY).await,
        }
    }
}

/// Returns true if the broker may not start before another one has responded. Without topics there is nothing to lose, as
/// while a cluster forms. A replaced broker does not wait for fenced ones: they may all be replaced, and wait for it.
fn must_wait(image: &ClusterImage, me: BrokerId) -> bool {
    let has_active = image.brokers.keys().any(|id| *id != me && image.is_active(*id));
    image.topic_count() > 0 && (has_active || image.last_epoch_of(me).is_none())
}

/// Returns metadata with all that was committed before the call, or what to wait for.
async fn newest_image(rt: &Runtime, handle: &ControllerHandle) -> Result<Arc<ClusterImage>, Error> {
    let quorum = handle.call_quorum_within(rt, QuorumCall::Describe, LEADER_WITHIN).await;
    let committed = quorum.map_err(|error| error.message)?.committed;
    let received = async {
        while handle.image().index < committed {
            handle.changed().await;
        }
    };
    let received = within(rt, RESPONSE_WITHIN, received).await;
    received.map(|()| handle.image()).ok_or_else(|| "this node has not received the metadata yet".into())
}

/// Asks the active brokers, or all if none is active. Returns the defaults of those that respond, and why the others do not.
async fn ask_brokers(rt: &Runtime, node: &Node, image: &ClusterImage) -> (BTreeMap<i32, BrokerDefaults>, Vec<String>) {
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
