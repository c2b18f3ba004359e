//! A second cluster in a random run, of one server that is killed from time to time. It mirrors the topics of the first, and the
//! first mirrors one of its topics. So the faults of the run hit both ends of a mirror.
//!
//! After the last write, each mirror must reach the end of its source and have the same records, unless it says why it cannot.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::groups::text;
use crate::mirror::{self, SECOND, try_alter};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::Partition;
use crate::scenario::Scenario;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{self, lost};
use crate::world::{Server, World, fail};
use crate::{admin, deleted_keys, transactions};
use coreline_formats::protocol::mirror::{
    Action, AlterMirrorRequest, DescribeMirrorRequest, MirrorRow, TopicRow, flag,
};
use coreline_io::sim::SimWorld;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The topic of the second cluster.
pub(crate) const INCOMING: &str = "incoming";
const OUTGOING: &str = "mirror in the second cluster";
const SOURCE: &str = "source in the second cluster";
const TOPIC_RESOURCE: i8 = 2;

pub(crate) struct SecondCluster {
    first: Rc<World>,
    second: Rc<World>,
    /// The records of [`INCOMING`] that the second cluster has acknowledged.
    acknowledged: RefCell<BTreeMap<i64, u32>>,
    is_over: Cell<bool>,
}

async fn describe(world: &World) -> Result<Option<MirrorRow>, String> {
    let connection = Connection::open(world, "operator").await.map_err(lost)?;
    let response = connection.call(0, &DescribeMirrorRequest::default(), 10 * SECOND).await.map_err(lost)?;
    response.error_message.map_or(Ok(response.mirrors.into_iter().next()), Err)
}

/// Creates a mirror of `source`, unless it exists.
async fn create(world: &World, source: &World, pattern: &str) -> Result<(), String> {
    admin::raise_levels(world).await?;
    if describe(world).await?.is_some() {
        return Ok(());
    }
    let addresses = source.brokers().into_iter().map(|server| source.servers[server].address().to_string());
    let request = AlterMirrorRequest {
        source: Vec::from_iter(addresses).join(","),
        security: if source.has_users() { mirror::login() } else { Default::default() },
        pattern: pattern.to_owned(),
        replication_factor: world.replicas(),
        flags: flag::NO_ACLS,
        ..AlterMirrorRequest::default()
    };
    try_alter(world, Action::Create, &request).await.map(drop)
}

/// Tiers the mirrored topic, in a run with tiering.
async fn tier(world: &World) -> Result<(), String> {
    let setting =
        |(key, value): &(&str, &str)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let topic = AlterConfigsResource::default().with_resource_type(TOPIC_RESOURCE).with_resource_name(text(INCOMING));
    let topic = topic.with_configs(side_topic::tiered(world).iter().map(setting).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    let connection = Connection::open(world, "operator").await.map_err(lost)?;
    let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

impl SecondCluster {
    pub(crate) fn new(sim: &SimWorld, first: &Rc<World>) -> Rc<Self> {
        let server = Server {
            machine: sim.node("second"),
            is_broker: true,
            processes: Cell::new(0),
            has_other_disks: Cell::new(false),
        };
        let scenario = Scenario { cluster: None, shards: 2, ..small_cluster::scenario() };
        let second = World::new(sim.handle(), first.client.clone(), vec![server], scenario, sim.rng(), false);
        Rc::new(Self { first: Rc::clone(first), second, acknowledged: RefCell::default(), is_over: Cell::new(false) })
    }

    pub(crate) fn start(self: &Rc<Self>) {
        let [machine, outgoing, source, incoming] = [(); 4].map(|()| Rc::clone(self));
        drop(self.first.handle.spawn("the second cluster", async move { machine.keep_running().await }));
        self.first.start(OUTGOING, async move {
            let Self { first, second, .. } = &*outgoing;
            let pattern = format!("topic-.*|{}|{}", deleted_keys::TOPIC, transactions::TOPIC);
            first.retry(OUTGOING, async || create(second, first, &pattern).await).await;
        });
        self.first.start(SOURCE, async move {
            let Self { first, second, acknowledged, .. } = &*source;
            first.retry(SOURCE, async || side_topic::create(second, INCOMING, 1, &[]).await).await;
            acknowledged.replace(Writer::new(second, INCOMING).write_until_finishing(first).await);
        });
        self.first.start(INCOMING, async move {
            let Self { first, second, .. } = &*incoming;
            first.retry(INCOMING, async || side_topic::find(second, INCOMING).await).await;
            first.retry(INCOMING, async || create(first, second, INCOMING).await).await;
            first.retry(INCOMING, async || tier(first).await).await;
        });
    }

    async fn keep_running(&self) {
        let (rng, mut hosts) = (self.first.rng(), Hosts::new(&self.second));
        hosts.all[0].set("listeners", &format!("PLAINTEXT://{}", self.second.servers[0].address()));
        while !self.is_over.get() {
            hosts.pass(ms(rng.below(1000))).await;
            if !self.first.finishing.get() && rng.one_in(8) {
                self.first.fault("the second cluster crashes");
                hosts.all[0].crash_for(rng.one_in(2), ms(rng.below(500)));
            }
        }
        hosts.all[0].crash_for(false, ms(0));
    }

    /// Starts the checks. No client writes any more.
    pub(crate) fn check(self: &Rc<Self>) {
        let own = Rc::clone(self);
        self.first.start(OUTGOING, async move {
            own.first.retry(OUTGOING, async || own.compare_all().await).await;
            own.promote().await;
            own.is_over.set(true);
        });
    }

    async fn compare_all(&self) -> Result<(), String> {
        let row = describe(&self.second).await?.ok_or("there is no mirror")?;
        let copies = side_topic::partitions(&self.second).await?;
        for partition in side_topic::partitions(&self.first).await? {
            let name = partition.topic.0.as_str();
            let plan = self.first.scenario.topics.iter().find(|plan| plan.name == name);
            // A topic that was deleted at the source stays stopped.
            if plan.is_none_or(|plan| plan.lives > 1) && ![deleted_keys::TOPIC, transactions::TOPIC].contains(&name) {
                continue;
            }
            let is_same = |copy: &&Partition| (&copy.topic, copy.index) == (&partition.topic, partition.index);
            let lacking = || format!("{} is not mirrored: {row:?}", partition.name());
            let topic = row.topics.iter().find(|topic| topic.name == name).ok_or_else(lacking)?;
            let loses_records = plan.is_some_and(|plan| plan.is_cut || plan.intent().cleanup.moves_start());
            if topic.state == "stopped"
                && loses_records
                && topic.note.iter().any(|note| note.contains("deleted offsets"))
            {
                continue;
            }
            let is_compacted = name == deleted_keys::TOPIC || plan.is_some_and(|plan| plan.intent().cleanup.compacted);
            self.compare(&partition, copies.iter().find(is_same).ok_or_else(lacking)?, topic, is_compacted).await?;
        }
        Ok(())
    }

    async fn compare(
        &self,
        source: &Partition,
        copy: &Partition,
        row: &TopicRow,
        is_compacted: bool,
    ) -> Result<(), String> {
        let mut there = side_topic::read(&self.first, source, None).await?;
        let mut here = side_topic::read(&self.second, copy, None).await?;
        // A mirror waits behind a transaction that a producer has left open.
        let may_wait = row.name == transactions::TOPIC;
        if row.state == "stopped" || here.end < there.end && !may_wait {
            return Err(format!("{} is mirrored up to {} of {}: {row:?}", source.name(), here.end, there.end));
        }
        // A leader that was replaced may have carried out a DeleteRecords that its successor does not know.
        let asked_start = self.first.oracle.borrow().greatest_start(&source.name());
        if here.start > there.start.max(asked_start) || here.end > there.end {
            let ranges = [here.start..here.end, there.start..there.end];
            return Err(format!("the mirror of {} has {:?} of {:?}", source.name(), ranges[0], ranges[1]));
        }
        there.records.retain(|offset, _| (here.start..here.end).contains(offset));
        here.records.retain(|offset, _| *offset >= there.start);
        if !is_compacted && here.records != there.records {
            fail(format!("the mirror of {} differs from its source: {here:?} and {there:?}", source.name()));
        }
        let (mut values, expected) = (side_topic::values(&here.records), side_topic::values(&there.records));
        if row.note.is_some() {
            // It warns that it may have missed tombstones.
            values.retain(|key, _| expected.contains_key(key));
        }
        if values == expected {
            Ok(())
        } else {
            Err(format!("{} has {values:?}, and its source {expected:?}", copy.name()))
        }
    }

    /// Promotes the topic that the first cluster mirrors, and deletes that mirror.
    async fn promote(&self) {
        let (world, request) = (&self.first, AlterMirrorRequest::default());
        world.retry(OUTGOING, async || try_alter(world, Action::Promote, &request).await).await;
        let (mut writer, mut acknowledged) = (Writer::new(world, INCOMING), self.acknowledged.take());
        let (offset, number) = world.retry(OUTGOING, async || writer.write().await).await;
        if acknowledged.insert(offset, number).is_some() {
            fail(format!("{INCOMING} was promoted at offset {offset}, before the end of its source"));
        }
        side_topic::check_kept(world, INCOMING, &acknowledged).await;
        world.done(INCOMING);
        world.retry(OUTGOING, async || try_alter(world, Action::Delete, &request).await).await;
    }
}
