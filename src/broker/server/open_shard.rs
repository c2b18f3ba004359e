//! Opens the log of a shard, and puts together what the shard has.

use super::error::{ServerError, store_error};
use super::node::Node;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::disks::disk_placement::homes;
use coreline_cluster::settings::cluster_values;
use coreline_cluster::stalls::Thresholds;
use coreline_config::{ListenerId, keys};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::TaskGroup;
use coreline_io::sync::Semaphore;
use coreline_jobs::Jobs;
use coreline_node::Shard;
use coreline_node::apply_image::apply_image;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::core_brokers::CoreBrokers;
use coreline_node::cores::messages::BrokerMesh;
use coreline_node::cores::partition_gate::PartitionGate;
use coreline_node::disks::{self, Stores};
use coreline_node::exit_codes::ExitReason;
use coreline_node::latency_objective::ShardObjective;
use coreline_node::leader_lease::Lease;
use coreline_node::long_work::LongWork;
use coreline_node::metrics::{Latencies, Meters};
use coreline_node::net::timeline::CurrentRequest;
use coreline_node::peers::Peers;
use coreline_node::producer_id_throttle::ProducerIdThrottle;
use coreline_node::security::outgoing::Outgoing;
use coreline_node::write_refusals::WriteRefusals;
use coreline_shards::ShardContext;
use coreline_store::{FatalReason, LogStore, StoreError, StoreOptions};
use futures_util::future::select;
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The number of files of a shard's journal: one is being written, the others wait until their records are in segments.
const JOURNAL_FILES: usize = 4;
/// Disk space that each shard reserves, so that topics can still be deleted on a full disk.
const RESERVE_BYTES: u64 = 1 << 20;

/// Returns the settings of a shard's log.
pub(super) fn store_options(ctx: &ShardContext<BrokerMesh>, node: &Node) -> StoreOptions {
    let config = &node.config;
    let fatal = node.fatal.clone();
    let on_fatal = Rc::new(move |reason: FatalReason, message: String| fatal(reason.into(), &message));
    let mut options = StoreOptions {
        journal_files: JOURNAL_FILES,
        reserve_bytes: RESERVE_BYTES,
        journal_file_bytes: config.journal_bytes / JOURNAL_FILES as u64,
        recovery_max: config.recovery_max,
        commit_pause_max: config.commit_pause_max,
        unflushed_bytes_max: config.unflushed_bytes,
        cache_bytes_max: config.cache_bytes,
        cache_bytes_grown: config.cache_bytes_grown,
        open_files_max: config.open_files,
        producer_id_expiration_ms: config.producer_id_expiration_ms,
        retention_check_interval: config.retention_check_interval,
        schemas: node.http.as_ref().map(|http| http.schemas.clone()).unwrap_or_default(),
        late_deletions: node.late_deletions.clone(),
        checkpoint_numbers: node.checkpoint_numbers.clone(),
        shared_cleaner: node.cleaner.clone(),
        startup_reads: node.startup_reads.clone(),
        disk: node.disk.clone(),
        helpers: node.helpers.clone(),
        ..StoreOptions::new(&config.data_dir, ctx.shard.0, on_fatal)
    };
    if let Some(tune) = &node.tune_store {
        tune(&mut options);
    }
    options
}

async fn open_stores(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    image: &ClusterImage,
    jobs: &Jobs,
) -> Result<Rc<Stores>, StoreError> {
    let options = StoreOptions { jobs: jobs.clone(), ..store_options(ctx, node) };
    let Some(disks) = node.disks.get() else {
        return LogStore::open(ctx.runtime.clone(), options).await.map(Stores::one);
    };
    // From the configured disks, not from those that are online: a failure must not give the shards new journals.
    let padded = |known: &[Option<u32>], count| Vec::from_iter((0..count).map(|at| known.get(at).copied().flatten()));
    let of_disks = padded(&node.numa_nodes_of_disks, disks.configured().count());
    let homes = homes(&padded(&node.numa_nodes, ctx.shards), &of_disks);
    let me = BrokerId(node.config.node_id);
    let shards = image.shards_of(me);
    let owned = image.topics().flat_map(|topic| topic.partitions_on(me, ctx.shard.0, shards)).map(|(id, _)| id);
    let thresholds = Thresholds::from_millis(node.config.get(keys::STALL_THRESHOLD_MS));
    Ok(Stores::of_several(disks::start(&ctx.runtime, disks, options, thresholds, &homes, owned).await))
}

/// Opens the log of a shard with the newest metadata. `ports` are those of the node's listeners.
pub(super) async fn open(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    controller: ControllerHandle,
    ports: &[u16],
) -> Result<Rc<Shard>, ServerError> {
    let cores = CoreBrokers::from_config(&node.config, ctx.shards).map_err(ServerError::configuration)?;
    node.config.check_backups().map_err(ServerError::configuration)?;
    let image = controller.image();
    let jobs = Jobs::new(ctx.runtime.clone());
    let store = open_stores(ctx, node, &image, &jobs).await.map_err(|e| store_error(&e))?;
    apply_image(&ctx.runtime, &store, &node.config, ctx.shard, &ClusterImage::default(), &image).await;
    let me = BrokerId(node.config.node_id);
    let is_here = |id: &PartitionId| image.partition(*id).is_some_and(|partition| partition.is_on(me));
    // On a single node, a hand-over voids such records before the metadata change. They are the only copy, then.
    let is_on_other_core = |id: &PartitionId| {
        is_here(id) && image.partition(*id).is_some_and(|it| it.core_on(me, image.shards_of(me)) != ctx.shard.0)
    };
    if node.config.quorum.is_alone()
        && let Some(id) = store.unassigned_with_records().into_iter().find(is_on_other_core)
    {
        let message = format!(
            "the journal of core {} has records of {}, which the metadata gives to another core: the metadata may be \
             an older copy, or the journal was salvaged. Start the node once with another number in coreline.cores, \
             which moves them to segments",
            ctx.shard.0,
            image.partition_name(id)
        );
        return Err(ServerError::new(ExitReason::Damaged, message));
    }
    store.complete_assignments(is_here).await.map_err(|e| store_error(&e))?;
    store.set_up(LogStore::keep_reserve);
    store.set_up(|store| store.erase_journal_after_deletions());
    let (config, metadata) = (node.config.clone(), controller.clone());
    store.set_up(move |store| {
        let (config, metadata) = (config.clone(), metadata.clone());
        store.expire_producers_every(Duration::from_millis(
            config.get(keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS).unsigned_abs(),
        ));
        store.keep_free(move |size_bytes| {
            metadata.look(|image| config.effective_disk_reserve(cluster_values(image), size_bytes))
        });
    });
    if node.config.preallocates_journal {
        store.set_up(|store| store.preallocate_journal());
    }
    let counts_activity = node.balance.is_some() && ctx.shards > 1;
    store.set_up(move |store| store.count_activity(counts_activity));
    let latencies = Rc::new(Latencies::new(ctx.shard.0));
    latencies.record_stages(node.config.latency);
    let current_request = CurrentRequest::default();
    let current = current_request.clone();
    controller.name_requesters(Box::new(move || Some(current.timeline()?.client.clone().into())));
    let audit = node.recorder(&ctx.runtime);
    controller.audit_to(audit.as_ref());
    let outgoing = Outgoing::new(node.config.to_brokers.clone(), node.helpers.clone());
    let name = format!("broker-{}", node.config.node_id);
    let peers = Peers::secure(ctx.runtime.clone(), node.lookups.clone(), outgoing, name, TaskGroup::Replication);
    peers.limit_connections(node.config.peer_connections_max);
    let shard = Rc::new(Shard {
        runtime: ctx.runtime.clone(),
        id: ctx.shard,
        shards: ctx.shards,
        config: node.config.clone(),
        store,
        mesh: ctx.mesh.clone(),
        jobs,
        peers,
        controller,
        addresses: ports.iter().enumerate().map(|(id, port)| node.config.advertised(ListenerId(id), *port)).collect(),
        cores,
        shutdown: ctx.shutdown.clone(),
        latencies,
        meters: Rc::<Meters>::default(),
        objective: node.objective.clone().map(ShardObjective::new),
        move_pace: node.move_pace.clone(),
        first_copies: node.first_copies.clone(),
        session_slots: node.session_slots.clone(),
        current_request,
        gate: PartitionGate::default(),
        write_refusals: WriteRefusals::default(),
        missing_internal_topics: std::cell::RefCell::default(),
        helpers: node.helpers.clone(),
        long_work: LongWork::new(node.long_helpers.clone()),
        coordinator_work: LongWork::new(node.coordinator_helpers.clone()),
        move_lock: Semaphore::new(1),
        audit,
        offset_resets: std::cell::RefCell::default(),
        producer_ids: ProducerIdThrottle::default(),
        lease: Lease::default(),
        symptom: Cell::default(),
        security: vec![node.security.clone(), node.controller_security.clone()],
    });
    if let Some(hook) = node.on_metadata.clone() {
        let (controller, shutdown) = (shard.controller.clone(), shard.shutdown.clone());
        drop(shard.runtime.spawn(TaskGroup::Requests, "show the metadata", async move {
            while !shutdown.is_requested() {
                hook(controller.image());
                select(pin!(controller.changed()), pin!(shutdown.requested())).await;
            }
        }));
    }
    let started = crate::features::tiering::start(&shard, node.object_store.clone());
    started.map(|()| shard).map_err(ServerError::configuration)
}
