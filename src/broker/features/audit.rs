//! Runs the writer of the [audit log](coreline_audit), on the last shard of a broker or on a dedicated controller. It is no
//! [`Feature`](coreline_node::feature::Feature), because it outlasts the listeners, and because controllers have no features.

use bytes::Bytes;
use coreline_audit::{AuditLog, Destination, Writer};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::Error;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use coreline_io::sync::oneshot;
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::Jobs;
use coreline_node::Shard;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::own_appends::append_as_leader;
use coreline_node::peers::{Peers, check_error};
use coreline_shards::ShardId;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the in-sync replicas, or the controller, may take.
const WITHIN_MS: i32 = 10_000;
const WITHIN: Duration = Duration::from_millis(WITHIN_MS as u64);
const PRODUCE_VERSION: i16 = 9;
/// How long a shard that stops waits for the others, and how often it looks.
const OTHERS_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// The way from this node to the topic.
struct ToLeader {
    runtime: Runtime,
    controller: ControllerHandle,
    peers: Rc<Peers>,
    /// `None` on a dedicated controller.
    shard: Option<Rc<Shard>>,
}

/// Awaits `serving`, which serves the clients of a shard, and then the last events. Any shard may have the topic's partition,
/// so none closes its log before they are written.
pub(crate) async fn around(shard: &Rc<Shard>, serving: impl Future<Output = ()>) {
    let Some(log) = shard.audit.as_ref().map(|audit| audit.log().clone()) else { return serving.await };
    let (stop, stopped) = oneshot::<()>();
    if shard.id == ShardId::last(shard.shards) {
        let (runtime, controller, peers) = (shard.runtime.clone(), shard.controller.clone(), Rc::clone(&shard.peers));
        let destination = ToLeader { runtime, controller, peers, shard: Some(Rc::clone(shard)) };
        let writer = Writer::new(log.clone(), destination, &shard.config, &shard.jobs);
        let (runtime, log, shards) = (shard.runtime.clone(), log.clone(), shard.shards);
        let all_have_stopped = async move {
            stopped.await;
            wait_until(&runtime, OTHERS_WITHIN, || log.stopped_shards() == shards).await;
        };
        drop(shard.runtime.spawn(
            TaskGroup::Background,
            "audit log",
            Box::pin(writer.run(shard.shutdown.requested(), all_have_stopped)),
        ));
    }
    serving.await;
    log.note_stopped_shard();
    drop(stop);
    wait_until(&shard.runtime, 2 * OTHERS_WITHIN, || log.has_ended()).await;
}

/// Waits until the events from before the shutdown are written. The broker must not hand over its partitions earlier.
pub(crate) async fn flushed(runtime: &Runtime, log: Option<AuditLog>) {
    if let Some(log) = log {
        wait_until(runtime, OTHERS_WITHIN, || log.is_flushed()).await;
    }
}

/// Writes the events of a dedicated controller until `stopped` is ready. `peers` lead to the brokers.
pub(crate) async fn run_on_controller(
    (runtime, config, jobs): (&Runtime, &BrokerConfig, &Jobs),
    log: AuditLog,
    (controller, peers): (ControllerHandle, Rc<Peers>),
    stopped: impl Future<Output = ()>,
) {
    let destination = ToLeader { runtime: runtime.clone(), controller, peers, shard: None };
    Writer::new(log, destination, config, jobs).run(stopped, std::future::ready(())).await;
}

async fn wait_until(runtime: &Runtime, within: Duration, is_true: impl Fn() -> bool) {
    let until = runtime.now().plus(within);
    while !is_true() && runtime.now() < until {
        runtime.sleep(LOOK_AGAIN).await;
    }
}

impl Destination for ToLeader {
    fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    fn image(&self) -> Arc<ClusterImage> {
        self.controller.image()
    }

    async fn submit(&self, command: Command) -> Result<Outcome, CommandError> {
        self.controller.submit_within(&self.runtime, command, WITHIN_MS).await
    }

    async fn append(&self, id: PartitionId, leader: BrokerId, batch: Bytes) -> Result<(), Error> {
        let address = match &self.shard {
            Some(shard) if shard.node_id() == leader => {
                return append_as_leader(shard, id, batch, WITHIN, |_| Ok(()))
                    .await
                    .map_err(|error| error.message.into());
            }
            Some(shard) => shard.address_of(leader),
            None => self.image().brokers.get(&leader).map(|to| Endpoint { host: to.host.clone(), port: to.port }),
        };
        let address = address.ok_or("it is not registered")?;
        let has_other_leader = |image: &ClusterImage| image.partition(id).is_none_or(|found| found.leader != leader);
        let sent = self.controller.unless(has_other_leader, self.send(&address, batch)).await;
        sent.unwrap_or_else(|| Err("it is no longer the leader".into()))
    }
}

impl ToLeader {
    async fn send(&self, to: &Endpoint, batch: Bytes) -> Result<(), Error> {
        let partition = PartitionProduceData::default().with_records(Some(batch));
        let topic =
            TopicProduceData::default().with_name(text(AUDIT_TOPIC).into()).with_partition_data(vec![partition]);
        let produce = ProduceRequest::default().with_acks(-1).with_timeout_ms(WITHIN_MS).with_topic_data(vec![topic]);
        let response = self.peers.call_as_node(to, "coreline audit", PRODUCE_VERSION, &produce, 2 * WITHIN).await?;
        let found = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let found = found.ok_or("its response has no partition")?;
        check_error(found.error_code, found.error_message.as_deref())
    }
}
