//! A coordinator with a clock, a log and changing topics, for the tests of share groups and Streams groups.

use crate::groups::config::GroupsConfig;
use crate::groups::*;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::streams_group::{
    DescribedGroup, HeartbeatRequest, HeartbeatResponse, Subtopology, TaskIds, TopicInfo, Topology,
};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

pub(super) const GROUP: &str = "group";

/// Topics by name. The id of each is the epoch in which it was created.
#[derive(Default)]
pub(super) struct SomeTopics {
    all: BTreeMap<Arc<str>, Topic>,
    epoch: u64,
    /// How often a topic was looked up by its name.
    pub(super) lookups: Cell<usize>,
}

impl SomeTopics {
    /// Creates a topic or changes its number of partitions, and returns its id.
    pub(super) fn set(&mut self, name: &str, partitions: i32) -> TopicId {
        self.epoch += 1;
        let id = self.id_of(name).unwrap_or(TopicId(Uuid::from_u128(self.epoch.into())));
        self.all.insert(name.into(), Topic { id, name: name.into(), partitions, racks: Vec::new() });
        id
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.epoch += 1;
        self.all.remove(name);
    }
}

impl Topics for SomeTopics {
    fn by_name(&self, name: &str) -> Option<Topic> {
        self.lookups.set(self.lookups.get() + 1);
        self.all.get(name).cloned()
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.all.values().find(|topic| topic.id == id).cloned()
    }

    fn names(&self) -> Vec<Arc<str>> {
        self.all.keys().cloned().collect()
    }

    fn partition_count(&self) -> usize {
        self.all.values().map(|topic| topic.partitions as usize).sum()
    }

    fn epoch(&self) -> u64 {
        self.epoch
    }
}

pub(super) struct Bed {
    pub(super) coordinator: Coordinator,
    pub(super) config: GroupsConfig,
    pub(super) topics: SomeTopics,
    pub(super) now: Now,
    /// The records, in the parts of which a crash keeps all or nothing.
    pub(super) log: Vec<Vec<Record>>,
    /// The largest batch that the log takes. The test fails if one is larger.
    pub(super) batch_bytes_max: usize,
}

impl Bed {
    /// Streams groups assign without delays, unless `change` sets them.
    pub(super) fn new(change: impl FnOnce(&mut GroupsConfig)) -> Self {
        let mut config = GroupsConfig::default();
        (config.streams.initial_rebalance_delay_ms, config.streams.assignment_interval_ms) = (0, 0);
        change(&mut config);
        let (coordinator, now) = (Coordinator::new(config.clone(), 0), Now { monotonic_ms: 0, wall_ms: 1 << 40 });
        let mut bed =
            Self { coordinator, config, topics: SomeTopics::default(), now, log: Vec::new(), batch_bytes_max: 1 << 20 };
        bed.reload(false);
        bed
    }

    pub(super) fn step(&mut self, event: Event) -> Option<Response> {
        let mut effects = Effects::within(self.batch_bytes_max);
        self.coordinator.step(self.now, &self.topics, event, &mut effects);
        assert!(effects.fit(), "the log refuses a batch");
        self.log.extend(effects.parts().map(<[Record]>::to_vec));
        effects.answers.pop().map(|(_, response)| response)
    }

    pub(super) fn ask(&mut self, api_version: i16, request: Request) -> Response {
        let client = Client { api_version, ..Client::default() };
        self.step(Event::Request { token: Token(0), client, request }).expect("a response")
    }

    /// Lets time pass, with a tick at each deadline.
    pub(super) fn pass(&mut self, ms: i64) {
        let until = self.now.monotonic_ms + ms;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|deadline| *deadline <= until) {
            self.now.move_to(deadline);
            self.step(Event::Tick);
        }
        self.now.move_to(until);
    }

    /// Returns the records that compaction keeps, without tombstones.
    pub(super) fn compacted(&self) -> Vec<Record> {
        let mut seen = BTreeSet::new();
        let newest =
            self.log.iter().flatten().rev().filter(|record| seen.insert(&record.key) && record.value.is_some());
        newest.cloned().collect::<Vec<_>>().into_iter().rev().collect()
    }

    /// Replaces the coordinator by one that has read the log.
    pub(super) fn reload(&mut self, compact: bool) {
        if compact {
            self.log = vec![self.compacted()];
        }
        self.coordinator = Coordinator::new(self.config.clone(), self.now.monotonic_ms as u64 + self.log.len() as u64);
        for record in self.log.iter().flatten() {
            self.coordinator.replay(&record.key, record.value.as_deref(), self.now.wall_ms).expect("a valid record");
        }
        self.coordinator.loaded(self.now, &self.topics, &mut Effects::default());
    }

    /// Sends a StreamsGroupHeartbeat, and creates the topics that it asks for.
    pub(super) fn beat(&mut self, request: HeartbeatRequest) -> HeartbeatResponse {
        let Response::StreamsGroupHeartbeat(result) = self.ask(1, Request::StreamsGroupHeartbeat(request.into()))
        else {
            panic!("another response")
        };
        for topic in result.topics_to_create {
            self.topics.set(&topic.name, topic.partitions);
        }
        let partitions_by_user_endpoint = result.endpoints.map(|endpoints| endpoints.each().collect());
        HeartbeatResponse { partitions_by_user_endpoint, ..result.response }
    }

    pub(super) fn describe(&mut self) -> DescribedGroup {
        match self.ask(1, Request::StreamsGroupDescribe(GROUP.into())) {
            Response::StreamsGroupDescribe(found) => {
                DescribedGroup { members: found.members().collect(), ..found.group }
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Subtopology 0 reads `in` and is stateless; subtopology 1 reads what it writes to `re`, and has the changelog `log`.
pub(super) fn topology() -> Topology {
    let internal = |name: &str| vec![TopicInfo { name: name.into(), ..TopicInfo::default() }];
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        repartition_sink_topics: vec!["re".into()],
        ..Subtopology::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: internal("re"),
        state_changelog_topics: internal("log"),
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

/// A heartbeat that reports no changes.
pub(super) fn heartbeat(member: &str, member_epoch: i32) -> HeartbeatRequest {
    let (group_id, member_id) = (GROUP.into(), member.into());
    HeartbeatRequest { group_id, member_id, member_epoch, rebalance_timeout_ms: -1, ..HeartbeatRequest::default() }
}

/// A task: its subtopology and its partition.
pub(super) type Task = (Arc<str>, i32);

/// Active tasks, then standby tasks.
pub(super) type Owned = [BTreeSet<Task>; 2];

pub(super) fn tasks(ids: &[TaskIds]) -> BTreeSet<Task> {
    ids.iter().flat_map(|ids| ids.partitions.iter().map(|partition| (ids.subtopology_id.clone(), *partition))).collect()
}

/// The tasks of a response, if it has any lists.
pub(super) fn assigned(response: &HeartbeatResponse) -> Option<Owned> {
    Some([tasks(response.active_tasks.as_ref()?), tasks(response.standby_tasks.as_ref()?)])
}

pub(super) fn reporting(request: HeartbeatRequest, owned: &Owned) -> HeartbeatRequest {
    let ids = |(id, partition): &Task| TaskIds { subtopology_id: id.clone(), partitions: vec![*partition] };
    let [active_tasks, standby_tasks] = owned.each_ref().map(|tasks| Some(tasks.iter().map(ids).collect()));
    HeartbeatRequest { active_tasks, standby_tasks, warmup_tasks: Some(Vec::new()), ..request }
}

/// The first heartbeat of a member, with a rebalance timeout of 20 s.
pub(super) fn join(member: &str, process: &str) -> HeartbeatRequest {
    let (topology, process_id) = (Some(topology()), Some(process.into()));
    let request = HeartbeatRequest { rebalance_timeout_ms: 20_000, topology, process_id, ..heartbeat(member, 0) };
    reporting(request, &Owned::default())
}
