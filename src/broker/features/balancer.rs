//! Plugs in the [balancer](coreline_balancer).

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::cores::messages::FeatureMessage;
use crate::disks::space::{DiskSpace, disk_space};
use crate::disks::{LogDir, Trouble};
use crate::handlers::support::request_codec::Response;
use crate::metrics::{ShardReport, Steps, core_load, signed};
use crate::net::Close;
use crate::net::request_memory::RequestMemory;
use coreline_balancer::broker_move_throttle::MovePace;
use coreline_balancer::driver::{Balancer, BalancerCall};
use coreline_balancer::handlers::{alter_balance, describe_balance, pace_moves, replica_loads};
use coreline_balancer::host::BalancerHost;
use coreline_balancer::rates::{ReplicaSample, TopicSample};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::settings::dynamic_values;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::replica_loads::{DiskMoveRow, DiskRow};
use coreline_monitoring::metrics::{Family, Value};
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(super) fn plug(host: &Rc<ShardHost>) -> Rc<dyn Feature> {
    Rc::new(Balancer::new(Rc::clone(host)))
}

impl Feature for Balancer<ShardHost> {
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[
            (ApiKey::DescribeBalance, Waits::Seconds),
            (ApiKey::AlterBalance, Waits::No),
            (ApiKey::PaceMoves, Waits::No),
            (ApiKey::ReplicaLoads, Waits::Seconds),
        ]
    }

    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        self.start();
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let (host, rights) = (self.host(), &context.rights);
            match context.request.api.key {
                ApiKey::DescribeBalance => {
                    codec.respond(describe_balance::handle(&self, rights, codec.decode().await?).await)
                }
                ApiKey::AlterBalance => codec.respond(alter_balance::handle(host, rights, codec.decode().await?).await),
                ApiKey::PaceMoves => codec.respond(pace_moves::handle(host, rights, codec.decode().await?)),
                _ => codec.respond(replica_loads::handle(host, rights, codec.decode().await?).await),
            }
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<BalancerCall>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |call: BalancerCall| self.serve(call).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        if let Some(figures) = self.figures() {
            let samples = &mut report.samples;
            for (state, count) in figures.moves {
                samples.put(Family::BalancerMoves, &[("state", state)], Value::Whole(count));
            }
            for (mode, count) in figures.brokers {
                samples.put(Family::BalancerBrokers, &[("mode", mode)], Value::Whole(count));
            }
            samples.whole(Family::BalancerPlannedBytes, figures.planned_bytes);
            samples.whole(Family::BalancerStartedMoves, figures.started);
            samples.whole(Family::BalancerObstacles, figures.obstacles);
            samples.whole(Family::BalancerPaused, figures.is_paused.into());
        }
        Box::pin(std::future::ready(()))
    }
}

impl BalancerHost for ShardHost {
    async fn sample(&self) -> BTreeMap<TopicId, TopicSample> {
        let shard = &self.shard;
        let (image, me, disks) = (shard.image(), shard.node_id(), shard.store.several().map(|own| &own.disks));
        let written: BTreeMap<_, _> = core_load(shard, true).await.topics.into_iter().collect();
        let mut topics = BTreeMap::new();
        for topic in image.topics() {
            let mut replicas = BTreeMap::new();
            for (id, partition) in topic.partitions_on(me, shard.id.0, shard.shards as u16) {
                shard.runtime.yield_if_due().await;
                let (Ok(bytes), Some(ends)) = (shard.store.log(id).size().await, shard.store.log(id).end_offsets())
                else {
                    continue;
                };
                let disk = disks.and_then(|disks| disks.disk_of(id)).unwrap_or(0);
                let future = disks.and_then(|disks| disks.move_of(id)).filter(|wish| wish.to != disk);
                let (disk, future_disk) = (disk.cast_signed(), future.map_or(-1, |wish| wish.to.cast_signed()));
                let (bytes, end, is_leader) = (signed(bytes), ends.log_end.0, partition.leader == me);
                replicas.insert(id, ReplicaSample { bytes, end, is_leader, disk, future_disk });
            }
            if !replicas.is_empty() {
                let bytes_in = written.get(&topic.id).map_or(0, |intake| intake.bytes);
                let bytes_out = shard.meters.fetches_of(topic.id).map_or(0, |fetches| fetches.bytes);
                topics.insert(topic.id, TopicSample { replicas, traffic: (signed(bytes_in), signed(bytes_out)) });
            }
            shard.runtime.yield_if_due().await;
        }
        topics
    }

    async fn disks(&self) -> Vec<DiskRow> {
        let shard = &self.shard;
        let row = |space: Option<DiskSpace>, is_usable: bool| {
            let DiskSpace { free_bytes, size_bytes } = space.unwrap_or_default();
            let accepts_replicas = is_usable && space.is_some();
            DiskRow { free_bytes: signed(free_bytes), size_bytes: signed(size_bytes), accepts_replicas }
        };
        let Some(own) = shard.store.several() else {
            let (image, directory) = (shard.image(), &shard.config.data_dir);
            let is_cordoned = shard.config.is_cordoned(dynamic_values(&image, shard.node_id()), directory);
            return vec![row(disk_space(&shard.runtime, directory).await, !is_cordoned)];
        };
        // Under heavy load, all disks are slow.
        let works = |dir: &LogDir| matches!(dir.trouble(shard.runtime.now()), None | Some(Trouble::Slow));
        own.disks.configured().map(|(_, dir)| row(dir.space(), works(dir) && !dir.is_cordoned())).collect()
    }

    fn move_between_disks(&self, moves: &[DiskMoveRow]) {
        let Some(own) = self.shard.store.several() else { return };
        for row in moves {
            let id = PartitionId { topic: TopicId(row.topic), index: PartitionIndex(row.index) };
            let target = own.disks.online().find(|(disk, dir)| disk.cast_signed() == row.disk && !dir.is_cordoned());
            let is_readable = own.disks.disk_of(id).is_some_and(|disk| own.disks.dir(disk).is_online());
            if let Some((disk, _)) = target.filter(|_| is_readable) {
                own.disks.request_move(id, disk);
            }
        }
    }

    fn move_pace(&self) -> &MovePace {
        &self.shard.move_pace
    }

    async fn remove_voters(&self, remove: Vec<u64>) -> Result<(), CommandError> {
        self.shard.controller.call_quorum(QuorumCall::ChangeVoters { add: Vec::new(), remove }).await.map(drop)
    }
}
