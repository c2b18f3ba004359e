//! Whole nodes on simulated machines: start, health, stop, and errors of a start.

use super::*;
use crate::http_link::http_link;
use coreline_io::IoErrorKind;
use coreline_io::sim::{DiskOp, SimNode, SimOptions, SimWorld};
use coreline_monitoring::metrics::Format;
use coreline_monitoring::metrics::http::{OK, Resource};
use coreline_node::exit_codes::FatalHandler;
use coreline_shards::sim::{SimShards, start};
use std::cell::RefCell;
use std::path::Path;

/// Returns the settings of a node at 10.0.0.1.
pub(crate) fn config() -> Arc<BrokerConfig> {
    let settings = [
        ("listeners", "PLAINTEXT://10.0.0.1:9092"),
        ("log.dirs", "/data/coreline"),
        ("coreline.metrics.listener", "10.0.0.1:0"),
    ];
    let mut config = BrokerConfig::of(&settings);
    config.journal_bytes = 16 << 20;
    Arc::new(config)
}

/// Returns a node that must not fail, and what receives its report once it accepts connections.
fn node(config: Arc<BrokerConfig>) -> (Node, flume::Receiver<Ready>) {
    let (ready, when_ready) = flume::bounded(1);
    let on_ready = Arc::new(move |found: &Ready| ready.send(found.clone()).expect("the test waits"));
    let fatal: FatalHandler = Arc::new(|reason, message| panic!("{reason:?}: {message}"));
    (Node::new(config, fatal, on_ready), when_ready)
}

/// Starts such a node on two cores.
pub(crate) fn start_node(
    machine: &SimNode,
    config: Arc<BrokerConfig>,
) -> (SimShards<ServerError>, flume::Receiver<Ready>) {
    let (node, when_ready) = node(config);
    (start::<BrokerMesh, _, _, _>(machine, 2, move |ctx| run_shard(ctx, node.clone())), when_ready)
}

/// A simulation starts thousands of nodes, so a stopped or crashed node must free its memory.
#[test]
fn a_node_that_ended_is_freed() {
    for crash in [false, true] {
        let world = SimWorld::new(1, SimOptions::default());
        let machine = world.node("broker");
        let (node, when_ready) = node(config());
        let fatal = Arc::clone(&node.fatal);
        let shards = start::<BrokerMesh, _, _, _>(&machine, 2, move |ctx| run_shard(ctx, node.clone()));
        world.block_on(async { when_ready.recv_async().await.expect("the node gets ready") });
        if crash {
            machine.crash();
            drop(shards);
        } else {
            shards.shutdown.request();
            world.block_on(shards.join()).expect("stops");
            machine.crash();
        }
        assert_eq!(Arc::strong_count(&fatal), 1, "crash: {crash}");
    }
}

/// Another process must not write to the data directory before all shards of this one have stopped.
#[test]
fn the_data_directory_stays_locked_while_a_shard_is_slow_to_stop() {
    let world = SimWorld::new(1, SimOptions::default());
    let machine = world.node("broker");
    let (node, when_ready) = node(config());
    let returned = Rc::new(RefCell::new(Vec::new()));
    let returns = Rc::clone(&returned);
    let shards = start::<BrokerMesh, _, _, _>(&machine, 2, move |ctx| {
        let (shard, node, returns) = (ctx.shard, node.clone(), Rc::clone(&returns));
        async move {
            let result = run_shard(ctx, node).await;
            returns.borrow_mut().push(shard);
            result
        }
    });
    world.block_on(async { when_ready.recv_async().await.expect("the node gets ready") });
    let lock = || machine.runtime().try_lock(Path::new("/data/coreline/.lock")).map_err(|error| error.kind);
    machine.disk_faults(|f| f.stuck(DiskOp::Sync, "shard-0001"));
    shards.shutdown.request();
    world.run_for(FLUSH_AT_STOP / 2);
    assert_eq!(*returned.borrow(), [ShardId(0)], "the other one waits for its disk");
    assert_eq!(lock().err(), Some(IoErrorKind::Locked));
    machine.disk_faults(|f| f.clear());
    world.block_on(shards.join()).expect("stops");
    lock().expect("released");
}

#[test]
fn health_and_metrics_are_those_of_all_shards() {
    let world = SimWorld::new(1, SimOptions::default());
    let machine = world.node("broker");
    let ((mut node, when_ready), (link, to_cores)) = (node(config()), http_link());
    node.http = Some(to_cores);
    let shards = start::<BrokerMesh, _, _, _>(&machine, 2, move |ctx| run_shard(ctx, node.clone()));
    let get = async |resource| {
        let page =
            link.page(resource, coreline_monitoring::metrics::http::Reader::Trusted).await.expect("the node runs");
        assert_eq!(page.status, OK);
        String::from_utf8(page.body.concat()).expect("text")
    };
    world.block_on(async {
        when_ready.recv_async().await.expect("the node gets ready");
        assert_eq!(get(Resource::Ready).await, "ready\n");
        let page = get(Resource::Metrics(Format::Text)).await;
        for shard in 0..2 {
            let line = format!("\nkafka_server_replicamanager_partitioncount{{shard=\"{shard}\"}} 0\n");
            assert!(page.contains(&line), "{page}");
        }
        shards.shutdown.request();
        shards.join().await.expect("stops");
    });
}

/// The exit code depends on the error, not on the shard that finds it.
#[test]
fn an_error_of_another_shard_keeps_its_exit_code() {
    let world = SimWorld::new(1, SimOptions::default());
    let machine = world.node("broker");
    let run = |stop_when_ready: bool| {
        let (shards, when_ready) = start_node(&machine, config());
        world.block_on(async {
            if stop_when_ready {
                when_ready.recv_async().await.expect("the node gets ready");
                shards.shutdown.request();
            }
            shards.join().await
        })
    };
    run(true).expect("starts and stops");
    machine.disk_faults(|f| f.fail_every(DiskOp::Read, "shard-0001/clean"));
    let error = run(false).expect_err("shard 1 cannot read its file").error;
    assert_eq!(error.reason, ExitReason::Damaged, "{error}");
    assert!(error.to_string().contains("shard-0001/clean"), "{error}");
}
