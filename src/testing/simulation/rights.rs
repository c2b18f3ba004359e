//! Rights that change while clients work, and servers fail: what an administrator has taken away is refused by every
//! server soon after the answer, also by one that has just started again.

use crate::broker::Hosts;
use crate::client::{Connection, Lost, PLAIN_USER};
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::run::{Stage, set_up};
use crate::scenario::Scenario;
use crate::small_cluster;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::roles::AlterRolesRequest;
use coreline_io::sim::SimRng;
use coreline_io::{Monotonic, TaskGroup};
use coreline_security::roles::ENABLE;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, IncrementalAlterConfigsRequest, MetadataRequest,
    ProduceRequest, TopicName,
};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "t";
/// `broker.heartbeat.interval.ms` of the cluster. So long after the answer to a change, every server that serves knows
/// it.
const HEARTBEAT: Duration = Duration::from_millis(750);
/// How long anything may take, in virtual time.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);
/// Each server must have answered this many requests before the next change.
const ANSWERS: u32 = 10;
/// The numbers of Kafka's protocol for ACLs that allow everything with a topic of this name; and for any operation, or
/// any permission, in a filter.
const TOPICS: i8 = 2;
const LITERAL: i8 = 3;
const ALL: i8 = 2;
const DENIED: i8 = 2;
const ALLOWED: i8 = 3;
const ANY: i8 = 1;
/// The number of brokers as resources with settings.
const BROKERS: i8 = 4;

/// How the user gets a right on a topic, and loses it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// By an ACL of its own.
    OwnAcl,
    /// It joins and leaves a role that has the right.
    Role,
    /// It keeps its own ACL, and joins a role that is denied the right.
    DeniedRole,
}

impl Way {
    /// Returns each way in turn.
    pub(crate) const fn of(number: usize) -> Self {
        [Self::OwnAcl, Self::Role, Self::DeniedRole][number % 3]
    }

    /// Sets up what has no effect on the user yet. It may be repeated.
    pub(crate) async fn prepare(self, admin: &Connection, topic: &str) -> Result<bool, Lost> {
        let permission = match self {
            Self::OwnAcl => return Ok(true),
            Self::Role => ALLOWED,
            Self::DeniedRole => DENIED,
        };
        let principal = format!("Group:{}", self.role(topic));
        Ok(enable_groups(admin).await? && create_acl(admin, &principal, permission, topic).await?)
    }

    pub(crate) async fn grant(self, admin: &Connection, topic: &str) -> Result<bool, Lost> {
        match self {
            Self::OwnAcl | Self::DeniedRole => create_acl(admin, "User:alice", ALLOWED, topic).await,
            Self::Role => self.set_member(admin, topic, true).await,
        }
    }

    pub(crate) async fn revoke(self, admin: &Connection, topic: &str) -> Result<bool, Lost> {
        match self {
            Self::OwnAcl => delete_acls(admin, topic).await,
            Self::Role | Self::DeniedRole => self.set_member(admin, topic, self == Self::DeniedRole).await,
        }
    }

    fn role(self, topic: &str) -> String {
        format!("{self:?} of {topic}")
    }

    async fn set_member(self, admin: &Connection, topic: &str, are_members: bool) -> Result<bool, Lost> {
        let users = vec![PLAIN_USER.to_owned()];
        let request = AlterRolesRequest { role: self.role(topic), users, are_members, validate_only: false };
        Ok(admin.call(0, &request, REQUEST_TIMEOUT).await?.error_code == 0)
    }
}

async fn enable_groups(admin: &Connection) -> Result<bool, Lost> {
    let setting = AlterableConfig::default().with_name(text(ENABLE)).with_value(Some(text("true")));
    let defaults = AlterConfigsResource::default().with_resource_type(BROKERS).with_configs(vec![setting]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![defaults]);
    Ok(admin.call(1, &request, REQUEST_TIMEOUT).await?.responses[0].error_code == 0)
}

/// What the user has been allowed or refused.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// The number of changes so far.
    change: u32,
    /// When the answer to the removal of all rights came; `None` while the user may have some.
    removed_at: Option<Monotonic>,
}

/// The state of the user's rights, and the number of answers that fit it, by server.
#[derive(Default)]
struct Rights {
    state: Cell<State>,
    answers: RefCell<BTreeMap<ServerNumber, u32>>,
    is_over: Cell<bool>,
}

impl Rights {
    fn change(&self, removed_at: Option<Monotonic>) {
        self.state.set(State { change: self.state.get().change + 1, removed_at });
        self.answers.borrow_mut().clear();
    }

    /// Judges the answer to a request that was sent in this state.
    fn judge(&self, server: ServerNumber, (state, sent_at): (State, Monotonic), is_refused: bool) {
        if state.change != self.state.get().change {
            return;
        }
        let since = state.removed_at.map(|removed_at| sent_at.since(removed_at));
        match since {
            Some(since) if since < HEARTBEAT => return,
            Some(since) if !is_refused => {
                fail(format!("{} allows what was taken away {since:?} before the request", server_name(server)))
            }
            // It may not know yet that the user has rights.
            None if is_refused => return,
            _ => {}
        }
        *self.answers.borrow_mut().entry(server).or_default() += 1;
    }

    /// Returns true if each of these servers has answered often enough.
    fn are_known_to(&self, servers: &[ServerNumber]) -> bool {
        let answers = self.answers.borrow();
        servers.iter().all(|server| answers.get(server).is_some_and(|count| *count >= ANSWERS))
    }
}

/// Works on one server with the same connection as long as possible: looks at the topic and writes to it, in turn.
async fn work(world: Rc<World>, rights: Rc<Rights>, server: ServerNumber) {
    let (mut connection, mut number) = (None, 0);
    while !rights.is_over.get() {
        world.client.sleep(Duration::from_millis(5)).await;
        let Some(open) = connection.take() else {
            connection = Connection::open_to(&world, PLAIN_USER, server).await.ok();
            continue;
        };
        number += 1;
        let sent = (rights.state.get(), world.handle.now());
        let code = if number % 2 == 0 { look(&open, TOPIC).await } else { write(&world, &open, number).await };
        if let Ok(code) = code {
            rights.judge(server, sent, code == ErrorCode::TopicAuthorizationFailed.code());
            connection = Some(open);
        }
    }
}

/// Returns the error code in the metadata of a topic.
pub(crate) async fn look(connection: &Connection, topic: &str) -> Result<i16, Lost> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    Ok(connection.call(12, &request, REQUEST_TIMEOUT).await?.topics[0].error_code)
}

async fn write(world: &World, connection: &Connection, number: u32) -> Result<i16, Lost> {
    let id = RecordId { producer: 0, number };
    let batch = records::encode(0, id, &[100], false, world.client.wall_ms(), Codec::None, None);
    let data = PartitionProduceData::default().with_index(0).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(1).with_timeout_ms(2000).with_topic_data(vec![topic]);
    let answer = connection.call(9, &request, REQUEST_TIMEOUT).await?;
    Ok(answer.responses[0].partition_responses[0].error_code)
}

async fn create_topic(admin: &Connection) -> Result<bool, Lost> {
    let name = TopicName(text(TOPIC));
    let topic = CreatableTopic::default().with_name(name).with_num_partitions(1).with_replication_factor(3);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let code = admin.call(7, &request, REQUEST_TIMEOUT).await?.topics[0].error_code;
    Ok([ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()].contains(&code))
}

async fn create_acl(admin: &Connection, principal: &str, permission: i8, topic: &str) -> Result<bool, Lost> {
    let acl = AclCreation::default()
        .with_resource_type(TOPICS)
        .with_resource_name(text(topic))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text(principal))
        .with_host(text("*"))
        .with_operation(ALL)
        .with_permission_type(permission);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    Ok(admin.call(3, &request, REQUEST_TIMEOUT).await?.results[0].error_code == 0)
}

async fn delete_acls(admin: &Connection, topic: &str) -> Result<bool, Lost> {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPICS)
        .with_resource_name_filter(Some(text(topic)))
        .with_pattern_type_filter(LITERAL)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    Ok(admin.call(3, &request, REQUEST_TIMEOUT).await?.filter_results[0].error_code == 0)
}

/// Repeats something until it is done. Servers that have ended start again meanwhile.
async fn until_done(world: &World, hosts: &mut Hosts, what: &str, mut attempt: impl AsyncFnMut() -> bool) {
    let begun = world.handle.now();
    while !attempt().await {
        if world.handle.now().since(begun) > PATIENCE {
            fail(format!("{what}: not within {PATIENCE:?}"));
        }
        hosts.pass(PAUSE).await;
    }
}

/// Has an administrator do something, through any server.
async fn administer(
    world: &World,
    hosts: &mut Hosts,
    what: &str,
    change: impl AsyncFn(&Connection) -> Result<bool, Lost>,
) {
    until_done(world, hosts, what, async || match Connection::open(world, "admin").await {
        Ok(admin) => change(&admin).await == Ok(true),
        Err(Lost) => false,
    })
    .await;
}

async fn change_rights(world: &Rc<World>, hosts: &mut Hosts, rng: &SimRng) {
    let (rights, servers): (Rc<Rights>, _) = (Rc::default(), world.brokers());
    for server in &servers {
        let client = work(world.clone(), rights.clone(), *server);
        drop(world.client.spawn(TaskGroup::Requests, "alice", client));
    }
    // The denial comes last, because it stays.
    for way in [Way::OwnAcl, Way::Role, Way::OwnAcl, Way::DeniedRole] {
        administer(world, hosts, "prepare the role", async |admin| way.prepare(admin, TOPIC).await).await;
        rights.change(None);
        administer(world, hosts, "grant it", async |admin| way.grant(admin, TOPIC).await).await;
        until_done(world, hosts, "all servers allow it", async || rights.are_known_to(&servers)).await;
        administer(world, hosts, "revoke it", async |admin| way.revoke(admin, TOPIC).await).await;
        rights.change(Some(world.handle.now()));
        until_done(world, hosts, "all servers refuse it", async || rights.are_known_to(&servers)).await;
        // What a server has known, it must know in its next life, from the first request on.
        let server = rng.index(hosts.all.len());
        hosts.all[server].crash_for(rng.one_in(2), Duration::from_millis(rng.below(2000)));
        rights.answers.borrow_mut().clear();
        until_done(world, hosts, "all servers refuse it again", async || rights.are_known_to(&servers)).await;
    }
    rights.is_over.set(true);
}

/// Watches where each request gets the newest ACLs (`Connection::serve_request` in `node/net/connection.rs`), and
/// that no server serves before it has the metadata of its new life (`register` in `broker/server.rs`).
#[test]
fn what_was_taken_away_is_refused_by_every_server() {
    for seed in 0..4 {
        let plan = ClusterPlan { has_users: true, ..ClusterPlan::of_three(&SimRng::new(seed)) };
        let scenario = Scenario { cluster: Some(plan), ..small_cluster::scenario() };
        let Stage { sim, world, client: _ } = set_up(seed, scenario, std::env::var_os("CORELINE_LOG").is_some());
        let (mut hosts, rng) = (Hosts::new(&world), sim.rng());
        sim.block_on(async {
            hosts.start(&rng);
            hosts.wait_until_ready().await;
            administer(&world, &mut hosts, "create the topic", create_topic).await;
            change_rights(&world, &mut hosts, &rng).await;
        });
    }
}
