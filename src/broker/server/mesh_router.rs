//! Takes the messages of other shards, and applies the metadata that come with them.

use crate::handlers::Handlers;
use crate::metrics::{core_connections, core_traffic, disconnect_on_core};
use coreline_cluster::controller::{ClusterImage, Outcome};
use coreline_io::sync::{OneshotReceiver, OneshotSender, oneshot};
use coreline_io::{Runtime, TaskGroup};
use coreline_node::Shard;
use coreline_node::apply_image::{apply_image, apply_settings, is_for_same_process};
use coreline_node::cores::connection_hand_over::Arrivals;
use coreline_node::cores::messages::{BrokerMesh, Event, Reply, Request};
use coreline_node::cores::{balancing, partition_moves, partition_requests};
use coreline_node::metrics::core_load;
use coreline_shards::activity::Activity;
use coreline_shards::{MeshHandler, ReplyTo, ShardId};
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A `Start` request, for the main function of the shard.
pub(super) struct Start {
    pub(super) image: Arc<ClusterImage>,
    pub(super) ports: Vec<u16>,
    pub(super) reply: ReplyTo<BrokerMesh>,
}

/// Routes the messages of other shards. Until the shard is open, only `Start` and `Serve` are handled, and connections are
/// queued.
pub(super) struct MeshRouter {
    runtime: Runtime,
    handlers: OnceCell<Rc<Handlers>>,
    start: RefCell<Option<OneshotSender<Start>>>,
    serve: RefCell<Option<OneshotSender<()>>>,
    pub(super) arrivals: Rc<Arrivals>,
}

impl MeshRouter {
    /// Creates the router of a shard. Also returns what receives the requests `Start` and `Serve`.
    pub(super) fn new(runtime: Runtime) -> (Rc<Self>, OneshotReceiver<Start>, OneshotReceiver<()>) {
        let (start, started) = oneshot();
        let (serve, served) = oneshot();
        let router = Rc::new(Self {
            runtime,
            handlers: OnceCell::new(),
            start: RefCell::new(Some(start)),
            serve: RefCell::new(Some(serve)),
            arrivals: Rc::default(),
        });
        (router, started, served)
    }

    /// Creates the handlers of a shard. From now on, they get its messages.
    pub(super) fn open(&self, shard: &Rc<Shard>) -> Rc<Handlers> {
        let handlers = Handlers::new(shard.clone());
        assert!(self.handlers.set(handlers.clone()).is_ok(), "a shard opens once");
        handlers
    }
}

impl MeshHandler<BrokerMesh> for MeshRouter {
    fn on_request(&self, _from: ShardId, request: Request, reply: ReplyTo<BrokerMesh>) {
        match (request, self.handlers.get()) {
            (Request::Start { image, ports }, _) => {
                if let Some(start) = self.start.borrow_mut().take() {
                    start.send(Start { image, ports, reply });
                }
            }
            (Request::Serve, _) => {
                if let Some(serve) = self.serve.borrow_mut().take() {
                    serve.send(());
                }
                reply.send(Reply::Done);
            }
            (Request::Publish(image), Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Requests, "publish", async move {
                    apply(&shard, image).await;
                    reply.send(Reply::Done);
                });
            }
            (Request::Submit(command), Some(handlers)) => {
                let controller = handlers.shard().controller.clone();
                self.runtime.spawn(TaskGroup::Requests, "submit", async move {
                    // The shard that sent the command logs it.
                    reply.send(Reply::Submitted(controller.carry_out(*command).await));
                });
            }
            (Request::CallQuorum(call), Some(handlers)) => {
                let controller = handlers.shard().controller.clone();
                self.runtime.spawn(TaskGroup::Requests, "quorum", async move {
                    reply.send(Reply::Quorum(Box::new(controller.pass_on_call(*call).await)));
                });
            }
            (Request::MovePartition { partition, to }, Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Requests, "move partition", async move {
                    let moved = partition_moves::run_move(&shard, partition, to).await;
                    reply.send(Reply::Submitted(Ok(Outcome::Moved(moved))));
                });
            }
            (Request::MoveStep(step), Some(handlers)) => {
                let handlers = handlers.clone();
                self.runtime.spawn(TaskGroup::Requests, "step of a move", async move {
                    let on_handed_over = |partition| handlers.dispatcher.partition_left(partition);
                    let on_staying = |partition| handlers.replication().partition_stays(partition);
                    let result = partition_moves::carry_out(handlers.shard(), step, on_handed_over, on_staying).await;
                    reply.send(Reply::MoveStep(result));
                });
            }
            (Request::LogSizes(ids), Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Requests, "log sizes", async move {
                    reply.send(Reply::LogSizes(shard.log_sizes(ids).await));
                });
            }
            (Request::PartitionLoads, Some(handlers)) => {
                reply.send(Reply::PartitionLoads(balancing::loads_of_core(handlers.shard())));
            }
            (Request::Latencies { span, slowest }, Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Background, "latencies", async move {
                    reply.send(Reply::Latencies(shard.latencies.snapshot(&shard.runtime, span, slowest).await));
                });
            }
            (Request::Load { with_topics }, Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Background, "load", async move {
                    reply.send(Reply::Load(Box::new(core_load(&shard, with_topics).await)));
                });
            }
            (Request::Traffic { with_topics }, Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Background, "traffic", async move {
                    reply.send(Reply::Traffic(Box::new(core_traffic(&shard, with_topics).await)));
                });
            }
            (Request::Connections { filter }, Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Background, "connections", async move {
                    reply.send(Reply::Connections(core_connections(&shard, &filter).await));
                });
            }
            (Request::SelfTest { step, target, duration }, Some(handlers)) => {
                let handlers = handlers.clone();
                self.runtime.spawn(TaskGroup::Requests, "self-test", async move {
                    let measured = handlers.self_tests().measure(handlers.shard(), step, target, duration).await;
                    reply.send(Reply::SelfTest(measured));
                });
            }
            (Request::Disconnect(disconnect), Some(handlers)) => {
                let shard = handlers.shard().clone();
                self.runtime.spawn(TaskGroup::Background, "connections", async move {
                    reply.send(Reply::Disconnected(disconnect_on_core(&shard, &disconnect).await));
                });
            }
            (Request::Feature(call), Some(handlers)) => {
                let feature = handlers.features().taking(&call);
                self.runtime.spawn(TaskGroup::Background, "call of a feature", async move {
                    reply.send(Reply::Feature(feature.on_call(call).await));
                });
            }
            (Request::MetricsPage, Some(handlers)) => {
                let source = handlers.metrics_page().clone();
                self.runtime.spawn(TaskGroup::Background, "metrics", async move {
                    reply.send(Reply::MetricsPage(source.read().await));
                });
            }
            (Request::Health, Some(handlers)) => {
                let store = &handlers.shard().store;
                let unfinished_write = store
                    .write_times()
                    .map_or(Duration::ZERO, |times| times.unfinished(self.runtime.now().since_start()));
                // Each of several disks has a state of its own.
                let disk_is_full = store.several().is_none() && store.disk_is_full();
                let may_be_replaced = handlers.replication().may_be_replaced();
                reply.send(Reply::Health { disk_is_full, unfinished_write, may_be_replaced });
            }
            (Request::StuckJobs, Some(handlers)) => {
                reply.send(Reply::StuckJobs(Box::new(handlers.shard().jobs.report())));
            }
            (Request::Check { lease, symptom, usual_write }, Some(handlers)) => {
                handlers.shard().symptom.set(symptom);
                reply.send(Reply::Checked(handlers.replication().check(lease, usual_write), Activity::own()));
            }
            (Request::HandOver { partitions, is_late }, Some(handlers)) => {
                if is_late {
                    handlers.shard().controller.hand_over_is_late();
                }
                let handlers = handlers.clone();
                self.runtime.spawn(TaskGroup::Replication, "hand-over", async move {
                    reply.send(Reply::HandOver { late: handlers.replication().hand_over(&partitions).await });
                });
            }
            (Request::Report, Some(handlers)) => {
                let handlers = handlers.clone();
                self.runtime.spawn(TaskGroup::Background, "metrics", async move {
                    reply.send(Reply::Report(Box::new(handlers.report().await)));
                });
            }
            (Request::Partitions(request, quota), Some(handlers)) => {
                partition_requests::serve(handlers.shard(), request, quota, reply);
            }
            // Dropping the reply fails the call.
            (_, None) => drop(reply),
        }
    }

    fn on_event(&self, from: ShardId, event: Event) {
        match (event, self.handlers.get()) {
            (Event::Connection(connection), _) => self.arrivals.push(connection),
            (event, Some(handlers)) => handlers.dispatcher.on_event(from, event),
            (_, None) => {}
        }
    }
}

/// Applies a new image to the log, then publishes it to the handlers.
pub(super) async fn apply(shard: &Rc<Shard>, image: Arc<ClusterImage>) {
    let old = shard.image();
    if Arc::ptr_eq(&old, &image) {
        // Settings in the file of this node have changed.
        apply_settings(&shard.runtime, &shard.store, &shard.config, shard.id, &image).await;
        return shard.controller.publish(image);
    }
    if image.index <= old.index || !is_for_same_process(&old, &image, shard.node_id()) {
        return;
    }
    apply_image(&shard.runtime, &shard.store, &shard.config, shard.id, &old, &image).await;
    shard.controller.publish(image);
}
