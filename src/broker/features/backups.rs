//! Runs backups on a shard: connects [`coreline_backup`] to the shard's logs and coordinators, and to the other brokers.

use bytes::Bytes;
use coreline_audit::{Action, Changes, Status, Verb};
use coreline_backup::{
    Archive, BackupState, Call, Cluster, Driver, Ends, Inquiry, Local, LogFacts, Quiet, Report, Schedule, Watcher,
    Worker, backed_up_broker_settings, decode, encode,
};
use coreline_cluster::backup_holds::Holds;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::object_store::production_of;
use coreline_cluster::settings::cluster_values;
use coreline_cluster::singleton_tasks::runner;
use coreline_config::backup::INTERVAL;
use coreline_config::tiering::URL;
use coreline_config::{BrokerConfig, Key, keys};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::backup::{BackupCallRequest, BackupCallResponse};
use coreline_formats::{Error, failure};
use coreline_io::within;
use coreline_jobs::Kind;
use coreline_monitoring::metrics::Family;
use coreline_node::Shard;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::cores::messages::{FeatureMessage, ShardCall};
use coreline_node::feature::{self, Feature, Waits};
use coreline_node::leader_lease::IN_DOUBT;
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use coreline_node::security::audit;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use coreline_store::{Isolation, OffsetQuery, ReadRequest};
use coreline_tiering::Tiers;
use futures_util::future::{LocalBoxFuture, join, join_all};
use std::cell::{Cell, RefCell};
use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const READ_BYTES: usize = 1 << 20;
/// How long the records of a transaction coordinator may take to be committed.
const COMMIT_POLLS: u32 = 1000;
const COMMIT_POLL: Duration = Duration::from_millis(1);

/// The backups of one shard. Lives as long as the shard.
struct Backups {
    shard: Rc<Shard>,
    /// `None` without a store that may be written.
    brokers: Option<Rc<Brokers>>,
    /// `None` while backups are disabled.
    tasks: RefCell<Option<Rc<Tasks>>>,
    /// The last request for a backup, which its sender repeats until that is complete.
    audited: Cell<Option<Inquiry>>,
}

/// What runs for one schedule.
struct Tasks {
    driver: Driver,
    watcher: Watcher,
}

/// One step of a backup, for all shards of a node.
struct Step(Arc<Call>);

impl ShardCall for Step {
    type Reply = Report;

    fn is_long(&self) -> bool {
        true
    }
}

/// An inquiry of an operator, for the shard that has the driver.
struct Ask(Inquiry);

impl ShardCall for Ask {
    type Reply = BackupState;

    fn is_long(&self) -> bool {
        false
    }
}

pub(super) fn plug(shard: &Rc<Shard>, transactions: &Rc<Transactions>) -> Rc<dyn Feature> {
    let brokers = shard.store.tiers().filter(|tiers| !tiers.is_rehearsal()).map(|tiers| {
        let logs = Logs { shard: Rc::clone(shard), transactions: Rc::clone(transactions), tiers: Rc::clone(&tiers) };
        let worker = Worker::new(shard.runtime.clone(), Archive::new(tiers.store()), Rc::new(logs));
        Rc::new(Brokers { shard: Rc::clone(shard), tiers, worker })
    });
    Rc::new(Backups { shard: Rc::clone(shard), brokers, tasks: RefCell::default(), audited: Cell::default() })
}

/// Returns the schedule, as stored for the cluster or else as in the file; `None` if backups are disabled.
fn schedule_of(config: &BrokerConfig, image: &ClusterImage) -> Option<Schedule> {
    let stored = cluster_values(image);
    let duration = |key: Key<i64>| Duration::from_millis(config.effective(stored, key).unsigned_abs());
    let interval = config.effective_backup_interval(stored)?;
    Some(Schedule {
        interval,
        delete_delay: duration(keys::BACKUP_DELETE_DELAY_MS),
        keep: duration(keys::BACKUP_KEEP_MS),
    })
}

/// The last shard of a broker takes or watches the backups, because shard 0 has the controller.
fn is_last(shard: &Shard) -> bool {
    usize::from(shard.id.0) + 1 == shard.shards
}

impl Backups {
    /// Returns the brokers while this shard takes part in backups.
    fn enabled(&self) -> Option<&Rc<Brokers>> {
        self.brokers.as_ref().filter(|_| self.tasks.borrow().is_some())
    }

    fn state(&self, inquiry: Inquiry) -> BackupState {
        self.tasks.borrow().as_ref().map(|tasks| tasks.driver.inquire(inquiry)).unwrap_or_default()
    }

    async fn inquire(&self, inquiry: Inquiry) -> BackupState {
        if is_last(&self.shard) {
            return self.state(inquiry);
        }
        self.shard.call_feature(ShardId(self.shard.shards as u16 - 1), Ask(inquiry)).await.unwrap_or_default()
    }

    /// Begins anew whenever the schedule changes. To a backup that is under way, that is like a restart of its driver.
    async fn follow_settings(&self) {
        loop {
            let schedule = schedule_of(&self.shard.config, &self.shard.image());
            let has_changed = |image: &ClusterImage| schedule_of(&self.shard.config, image) != schedule;
            let work = async {
                match &self.brokers {
                    Some(brokers) => self.run(brokers, schedule).await,
                    None if schedule.is_some() => self.report_missing_store().await,
                    None => {}
                }
                pending::<()>().await;
            };
            self.shard.controller.unless(has_changed, Box::pin(work)).await;
        }
    }

    async fn run(&self, brokers: &Rc<Brokers>, schedule: Option<Schedule>) {
        // As after a restart, nothing is known about what the kept backups will need.
        brokers.tiers.hold(Holds::ALL);
        let (runtime, archive) = (&self.shard.runtime, Archive::new(brokers.tiers.store()));
        let job = || self.shard.jobs.track(Kind::Backup, "");
        let tasks = schedule.map(|schedule| {
            let watcher = Watcher::new(runtime.clone(), archive.clone(), brokers.clone(), schedule.interval, job());
            Rc::new(Tasks { driver: Driver::new(runtime.clone(), archive, brokers.clone(), schedule, job()), watcher })
        });
        self.tasks.replace(tasks.clone());
        match tasks {
            Some(tasks) if is_last(&self.shard) => _ = join(tasks.driver.run(), tasks.watcher.run()).await,
            None if self.shard.config.quorum.is_broker => brokers.tiers.release_without_backups().await,
            _ => {}
        }
    }

    /// A stored interval reaches a broker without a store, too. It goes on serving, because its records are needed.
    async fn report_missing_store(&self) {
        let job = self.shard.jobs.track(Kind::Backup, "");
        if is_last(&self.shard) && production_of(&self.shard.image().cluster_id).is_none() {
            job.blocked(
                format_args!("the cluster takes backups, but this broker lacks {URL}"),
                "add the settings of the object store to its file, and restart it",
            );
        }
        pending().await
    }
}

impl Feature for Backups {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        Rc::clone(&self.shard).spawn_until_shutdown("backups", async move {
            let expiring = async {
                if let Some(brokers) = &self.brokers {
                    brokers.worker.expire_sessions().await;
                }
            };
            join(self.follow_settings(), expiring).await;
        });
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::BackupCall, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        feature::Call { codec, context, .. }: feature::Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let BackupCallRequest { payload } = codec.decode().await?;
            let inquiry = Inquiry::decode(&payload);
            let operation = match inquiry {
                Some(Inquiry::Describe) => Operation::Describe,
                Some(_) => Operation::Alter,
                None => Operation::ClusterAction,
            };
            if let Err(code) = context.rights.check(operation, Resource::Cluster) {
                return codec.respond(BackupCallResponse { error_code: code.code(), payload: Bytes::new() });
            }
            if let Some(inquiry) = inquiry {
                let state = self.inquire(inquiry).await;
                if state.drives && inquiry != Inquiry::Describe && self.audited.replace(Some(inquiry)) != Some(inquiry)
                {
                    let mut changes = Changes::default();
                    changes.add(Action::new(Verb::Update, "cluster", "backup requested"), "", Status::Done, "");
                    audit::changed(self.shard.audit.as_ref(), &context.actor(), changes);
                }
                let payload = state.encode();
                return codec.respond(BackupCallResponse { error_code: 0, payload });
            }
            let report = match (self.enabled(), decode(&payload)) {
                // The driver has checked the store of its own broker.
                (Some(brokers), Ok(call)) => match brokers.worker.check_store_for(&call).await {
                    Ok(()) => brokers.call_shards(call).await,
                    Err(why) => Report::failed(why.into_message()),
                },
                (None, _) => disabled(),
                (_, Err(why)) => Report::failed(why.into_message()),
            };
            codec.respond(BackupCallResponse { error_code: 0, payload: encode(&report) })
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Step>() || message.is::<Ask>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        if call.is::<Ask>() {
            return call.answer(async move |Ask(inquiry): Ask| self.state(inquiry));
        }
        call.answer(async move |Step(call): Step| match self.enabled() {
            Some(brokers) => Box::pin(brokers.worker.serve(&call)).await,
            None => disabled(),
        })
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        if let Some(age) = self.tasks.borrow().as_ref().and_then(|tasks| tasks.driver.age().or(tasks.watcher.age())) {
            report.samples.real(Family::BackupAge, age.as_secs_f64());
            if let Some(schedule) = schedule_of(&self.shard.config, &self.shard.image()) {
                report.samples.real(Family::BackupInterval, schedule.interval.as_secs_f64());
            }
        }
        Box::pin(std::future::ready(()))
    }

    /// A backup holds commits back while it makes its cut.
    fn before_end_txn(&self) -> Option<LocalBoxFuture<'_, ()>> {
        Some(Box::pin(self.enabled()?.worker.admit_commit()))
    }
}

fn disabled() -> Report {
    Report::failed(format!("{INTERVAL} or {URL} is not set on all brokers"))
}

struct Brokers {
    shard: Rc<Shard>,
    tiers: Rc<Tiers>,
    worker: Worker,
}

impl Brokers {
    async fn call_shards(&self, call: Call) -> Report {
        let call = Arc::new(call);
        let of_shard = async |to: ShardId| {
            if to == self.shard.id {
                return Box::pin(self.worker.serve(&call)).await;
            }
            let report = self.shard.call_feature(to, Step(Arc::clone(&call))).await;
            report.unwrap_or_else(|| Report::failed(format!("broker {} is starting or stopping", self.shard.node_id())))
        };
        Report::merged(join_all((0..self.shard.shards as u16).map(ShardId).map(of_shard)).await)
    }

    async fn call_broker(&self, broker: BrokerId, call: &Call, timeout: Duration) -> Result<Report, Error> {
        if broker == self.shard.node_id() {
            let report = within(&self.shard.runtime, timeout, Box::pin(self.call_shards(call.clone()))).await;
            return report.ok_or_else(|| failure!("no response within {} s", timeout.as_secs()));
        }
        let to = self.shard.address_of(broker).ok_or("it is not registered")?;
        let request = BackupCallRequest { payload: encode(call) };
        let response =
            self.shard.peers.call_alone(&to, 0, &request, timeout).await.map_err(|error| error.to_string())?;
        if response.error_code != ErrorCode::None.code() {
            return Err("this broker lacks the permission ClusterAction".into());
        }
        decode(&response.payload)
    }
}

impl Cluster for Brokers {
    fn image(&self) -> Arc<ClusterImage> {
        self.shard.image()
    }

    fn drives(&self) -> bool {
        is_last(&self.shard) && runner(&self.image()) == Some(self.shard.node_id())
    }

    fn defaults(&self, image: &ClusterImage) -> backed_up_broker_settings::Defaults {
        backed_up_broker_settings::recorded(&self.shard.config, image)
    }

    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>> {
        Box::pin(async { self.tiers.check().await.map_err(|error| failure!("{error}")) })
    }

    fn supersedes(&self, metadata_index: u64) -> bool {
        self.tiers.supersedes(metadata_index)
    }

    fn call<'a>(&'a self, broker: BrokerId, call: &'a Call, timeout: Duration) -> LocalBoxFuture<'a, Report> {
        Box::pin(async move {
            let report = self.call_broker(broker, call, timeout).await;
            report.unwrap_or_else(|why| Report::failed(format!("broker {broker}: {why}")))
        })
    }
}

struct Logs {
    shard: Rc<Shard>,
    transactions: Rc<Transactions>,
    tiers: Rc<Tiers>,
}

impl Logs {
    fn check_lease(&self, id: PartitionId) -> Result<(), Error> {
        if self.shard.is_in_doubt(id) { Err(IN_DOUBT.into()) } else { Ok(()) }
    }
}

impl Local for Logs {
    fn image(&self) -> Arc<ClusterImage> {
        self.shard.image()
    }

    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>> {
        let failed = |error| failure!("broker {}: {error}", self.shard.node_id());
        Box::pin(async move { self.tiers.check().await.map_err(failed) })
    }

    fn led(&self, image: &ClusterImage) -> Vec<(PartitionId, LeaderEpoch)> {
        let (shard, me) = (&self.shard, self.shard.node_id());
        let here = image.topics().flat_map(|topic| topic.partitions_on(me, shard.id.0, shard.shards as u16));
        here.filter(|(_, partition)| partition.leader == me)
            .map(|(id, partition)| (id, partition.leader_epoch))
            .collect()
    }

    fn coordinators(&self) -> LocalBoxFuture<'_, Result<Option<Vec<Quiet>>, Error>> {
        Box::pin(async {
            let (store, commits) = (&self.shard.store, self.transactions.commits());
            let (mut all, mut written) = (Vec::new(), Vec::new());
            for id in self.transactions.hosted() {
                self.check_lease(id)?;
                let Some(epoch) = self.transactions.look_at(id, |machine| machine.quiet_epoch()).flatten() else {
                    return Ok(None);
                };
                all.push(Quiet { id, epoch: LeaderEpoch(epoch), commits });
                let Some(end) = store.log(id).appended_end() else {
                    // Its disk is offline, or it switches to another one while a commit may still be in progress.
                    return store.log(id).load_end_offsets().await.map(|_| None).map_err(|error| error.message.into());
                };
                written.push((id, end));
            }
            // A transaction counts as complete early if its markers share the group commit of its decision.
            for _ in 0..COMMIT_POLLS {
                written.retain(|(id, end)| {
                    store.log(*id).local_end_offsets().is_none_or(|ends| ends.high_watermark.0 < *end)
                });
                if written.is_empty() {
                    return Ok(Some(all));
                }
                self.shard.runtime.sleep(COMMIT_POLL).await;
            }
            Ok(None)
        })
    }

    fn ends(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<Ends, Error>> {
        Box::pin(async move {
            // This fails while a new leader's high watermark is behind that of its predecessor.
            let latest = OffsetQuery::Latest(Isolation::ReadUncommitted);
            self.shard.store.log(id).list_offset(latest, Some(epoch)).await.map_err(|error| error.message)?;
            let ends = self.shard.store.log(id).local_end_offsets().ok_or("it has moved")?;
            self.check_lease(id)?;
            Ok(Ends { epoch, start: ends.log_start.0, stable: ends.last_stable.0, end: ends.high_watermark.0 })
        })
    }

    fn pause_compaction(&self, id: PartitionId) -> Option<Rc<()>> {
        self.shard.store.log(id).defer_compaction()
    }

    fn facts(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<LogFacts, Error>> {
        Box::pin(async move {
            let store = &self.shard.store;
            let bytes = store.log(id).size().await.map_err(|error| error.message)?;
            let ends = self.ends(id, epoch).await?;
            let epochs = store.log(id).leader_epochs().ok_or("it has moved")?;
            Ok(LogFacts { start: ends.start, end: ends.end, bytes, epochs })
        })
    }

    fn read(&self, id: PartitionId, epoch: LeaderEpoch, offset: i64) -> LocalBoxFuture<'_, Result<Bytes, Error>> {
        let (offset, isolation, current_leader_epoch) = (Offset(offset), Isolation::ReadUncommitted, Some(epoch));
        let request =
            ReadRequest { offset, max_bytes: READ_BYTES, at_least_one: true, isolation, current_leader_epoch };
        Box::pin(async move {
            let read = self.shard.store.log(id).read(request).await.map_err(|error| error.message)?;
            if read.records.is_empty() && read.behind {
                return Err(failure!("the records at offset {offset} cannot be read now"));
            }
            Ok(read.records.concat().into())
        })
    }

    fn removed_end(&self, id: PartitionId) -> LocalBoxFuture<'_, Result<i64, Error>> {
        Box::pin(async move { Ok(self.shard.store.log(id).removed_end().await.map_err(|error| error.message)?.0) })
    }

    fn upload_tiered(&self, id: PartitionId, _: i64) -> LocalBoxFuture<'_, Result<LogFacts, Error>> {
        Box::pin(async move {
            let manifest = self.tiers.uploaded(id).await.map_err(|error| error.to_string())?;
            Ok(LogFacts {
                start: manifest.start,
                end: manifest.end,
                bytes: manifest.bytes(),
                epochs: manifest.epochs.clone(),
            })
        })
    }

    fn hold_tiered(&self, holds: Holds) {
        self.tiers.hold(holds);
    }

    fn admit_upload(&self, bytes: u64) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.tiers.admit_upload(bytes))
    }
}
