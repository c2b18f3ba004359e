//! Share groups on a real node: the command line, the console, metrics, quotas and limits.

#[path = "redrive.rs"]
mod redrive;

use super::http::{ANY_PORT, send};
use super::metrics::{self, endpoint, scrape, sum};
use super::{Node, PATIENCE, coreline, directory, lines};
use coreline_connection::Client;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::share::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use coreline_formats::protocol::share::{Acknowledgement, FetchLimits, ShareRequest};
use kafka_protocol::messages::{MetadataRequest, ShareFetchResponse};
use serde_json::json;

/// The only member of a group that reads the topic `t` from its beginning.
struct Member {
    client: Client,
    topic: TopicId,
    request: ShareRequest,
}

impl Member {
    fn new(node: &Node, group: &str) -> Self {
        node.ok(&["consume", "t", "--share", group, "-n", "0"], "");
        let mut client = Client::connect(&node.address, PATIENCE).expect("connects");
        let topics = client.call(&MetadataRequest::default().with_topics(None)).expect("metadata").topics;
        let topic = topics.iter().find(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == "t"));
        let request =
            ShareRequest { group: Some(group.to_owned()), member: Some("m".to_owned()), ..ShareRequest::default() };
        Self { client, topic: TopicId(topic.expect("the topic").topic_id), request }
    }

    /// Acknowledges offsets of partition 0, and acquires up to `records` records.
    fn send(
        &mut self,
        acks: impl IntoIterator<Item = (i64, AcknowledgeType)>,
        records: i32,
        max_wait_ms: i32,
    ) -> ShareFetchResponse {
        let acks: Vec<_> = acks.into_iter().map(|(at, kind)| Acknowledgement { first: at, last: at, kind }).collect();
        let renews = acks.iter().any(|each| each.kind == Renew);
        let limits =
            FetchLimits { max_wait_ms, min_bytes: 1, max_bytes: 1 << 20, max_records: records, acquire_mode: 1 };
        (self.request.fetch, self.request.renews) =
            (Some(if renews { FetchLimits::default() } else { limits }), renews);
        self.request.partitions = [(PartitionId { topic: self.topic, index: PartitionIndex(0) }, Some(acks))].into();
        let response = self.client.call(&self.request.to_fetch()).expect("a response");
        self.request.epoch += 1;
        response
    }

    /// Returns the offsets that one fetch acquires.
    fn poll(&mut self, records: i32, max_wait_ms: i32) -> Vec<i64> {
        let partitions = self.send([], records, max_wait_ms).responses.into_iter().flat_map(|topic| topic.partitions);
        partitions
            .flat_map(|each| each.acquired_records)
            .flat_map(|range| range.first_offset..=range.last_offset)
            .collect()
    }

    fn take(&mut self, records: usize) -> Vec<i64> {
        let mut taken = Vec::new();
        while taken.len() < records {
            let found = self.poll((records - taken.len()) as i32, 20_000);
            assert!(!found.is_empty(), "no more than {} records", taken.len());
            taken.extend(found);
        }
        taken
    }

    /// Returns the error code.
    fn acknowledge(&mut self, acks: impl IntoIterator<Item = (i64, AcknowledgeType)>) -> i16 {
        self.send(acks, 0, 0).responses[0].partitions[0].acknowledge_error_code
    }
}

#[test]
fn the_metrics_count_records_sessions_and_memory() {
    let dir = directory();
    let node = Node::start(dir.path(), &[metrics::ANY_PORT, "coreline.cores=2"]);
    node.ok(&["produce", "t"], &lines(0..20));
    let mut member = Member::new(&node, "q");
    assert_eq!(member.take(12), Vec::from_iter(0..12));
    assert_eq!(
        member
            .acknowledge((0..).zip([Accept, Accept, Accept, Accept, Reject, Reject, Reject, Release, Release, Renew])),
        0
    );
    let page = scrape(endpoint(&node));
    let events =
        ["acquired", "accepted", "rejected", "released", "renewed", "expired", "delivery_limit", "dead_letter"];
    assert_eq!(
        events.map(|event| sum(&page, "coreline_share_records_total", &[("event", event)])),
        [12., 4., 3., 2., 1., 0., 0., 0.]
    );
    let of_group = |name| sum(&page, &format!("coreline_share_group_{name}"), &[("group", "q"), ("topic", "t")]);
    assert_eq!(["lag", "unfinished_records", "pending_dead_letters"].map(of_group), [13., 5., 0.]);
    assert_eq!(
        ["coreline_share_sessions", "coreline_share_memory_bytes"].map(|name| sum(&page, name, &[])),
        [1., 8192. + 128.]
    );
    node.stop();
}

#[test]
fn a_record_that_is_dropped_at_the_delivery_limit_is_counted_and_logged() {
    let dir = directory();
    let node = Node::start(dir.path(), &[metrics::ANY_PORT, "coreline.cores=1", "group.share.delivery.count.limit=2"]);
    node.ok(&["produce", "t"], &lines(0..3));
    let mut member = Member::new(&node, "q");
    assert_eq!(member.take(3), [0, 1, 2]);
    assert_eq!(member.acknowledge([(0, Accept), (1, Release), (2, Accept)]), 0);
    assert_eq!((member.take(1), member.acknowledge([(1, Release)])), (vec![1], 0));
    assert_eq!(sum(&scrape(endpoint(&node)), "coreline_share_records_total", &[("event", "dropped")]), 1.);
    let begun = std::time::Instant::now();
    let says_so =
        |line: &str| ["drops records", "group=q", "partition=t-0", "offsets=1"].iter().all(|part| line.contains(part));
    while !node.log().lines().any(says_so) {
        assert!(begun.elapsed() < PATIENCE, "{}", node.log());
    }
    node.kill();
}

#[test]
fn records_at_offsets_that_a_restore_has_reused_are_delivered() {
    let (old, new, bucket) = (directory(), directory(), directory());
    let store = format!("coreline.remote.storage.url=file://{}", bucket.path().display());
    let settings = ["coreline.cores=1", store.as_str()];
    let work = |dir: &std::path::Path, jobs: String| {
        let node = Node::start(dir, &settings);
        node.ok(&["produce", "t"], &jobs);
        assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), jobs);
        node.stop();
    };
    let file = new.path().join("server.properties");
    let text = format!("log.dirs={}\n{}\n", new.path().join("data").display(), settings.join("\n"));
    std::fs::write(&file, text).expect("a configuration file");
    let restore = |flags: &[&str]| {
        coreline().args(["restore", "--config"]).arg(&file).args(flags).output().expect("the binary runs")
    };

    work(old.path(), lines(0..3));
    let node = Node::start(old.path(), &[settings[0], settings[1], "coreline.backup.interval.ms=1000"]);
    let begun = std::time::Instant::now();
    while !restore(&[]).status.success() {
        assert!(begun.elapsed() < PATIENCE, "no backup completes: {}", node.log());
    }
    node.stop();
    // The group finishes records that the backup does not have.
    work(old.path(), lines(3..7));
    let restored = restore(&["--execute", "--force"]);
    assert!(restored.status.success(), "{restored:?}");
    work(new.path(), lines(10..16));
}

#[test]
fn fetched_bytes_count_against_the_consumer_quota() {
    use kafka_protocol::messages::AlterClientQuotasRequest;
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&["produce", "t"], "small\n");
    let mut member = Member::new(&node, "q");
    let everybody = EntityData::default().with_entity_type("client-id".into()).with_entity_name(None);
    let rate = OpData::default().with_key("consumer_byte_rate".into()).with_value(10_000.0);
    let quota = EntryData::default().with_entity(vec![everybody]).with_ops(vec![rate]);
    member.client.call(&AlterClientQuotasRequest::default().with_entries(vec![quota])).expect("a response");
    let mut fetch = || {
        let response = member.send([], 1, 20_000);
        (response.responses[0].partitions[0].acquired_records.len(), response.throttle_time_ms > 0)
    };
    assert_eq!(fetch(), (1, false));
    node.ok(&["produce", "t"], &"x".repeat(900_000));
    assert_eq!(fetch(), (1, true), "the record is sent, and the client must pause");
    node.kill();
}

#[test]
fn a_consumer_that_finishes_no_record_harms_no_other_group() {
    const PLANNED: f64 = (4 << 20) as f64;
    let dir = directory();
    let locks = ["group.share.partition.max.record.locks=10000", "group.share.max.partition.max.record.locks=10000"];
    let node = Node::start(
        dir.path(),
        &[
            metrics::ANY_PORT,
            "coreline.cores=1",
            "queued.max.request.bytes=8388608",
            locks[0],
            locks[1],
            "group.share.record.lock.duration.ms=60000",
        ],
    );
    node.ok(&["produce", "t"], &lines(0..12_000));
    let used = || sum(&scrape(endpoint(&node)), "coreline_share_memory_bytes", &[]);
    // Releasing every other record makes the largest state: a range for each record.
    let scatter =
        |member: &mut Member, records: i64| member.acknowledge((0..records).step_by(2).map(|at| (at, Release)));
    let mut hoarders = ["a", "b", "c", "d"].map(|group| Member::new(&node, group));
    let held = hoarders.each_mut().map(|member| {
        let mut held = member.take(1).len();
        while let more @ 1.. = member.poll(9000 - held as i32, 100).len() {
            held += more;
            if held == 9000 {
                break;
            }
        }
        held as i64
    });
    assert!(held[0] == 9000 && held[3] < 5000, "together they would exceed the plan: {held:?}");
    for (member, held) in hoarders.iter_mut().zip(held) {
        assert_eq!(scatter(member, held), 0, "held records can always be acknowledged");
    }
    let mut worker = Member::new(&node, "worker");
    worker.take(1000);
    assert_eq!(scatter(&mut worker, 1000), 0, "a small group may have many ranges");
    assert!((PLANNED / 2.0..PLANNED * 0.875).contains(&used()), "{}", used());
    assert_eq!(hoarders[0].take(4500).last(), Some(&8998));
    assert_eq!(hoarders[0].poll(100, 100), [0; 0], "a large group gets no new records");
    assert_eq!(worker.take(1000).last(), Some(&1499));
    assert_eq!(node.ok(&["consume", "t", "--share", "other", "--exit"], ""), lines(0..12_000));
    assert_eq!(hoarders[0].acknowledge((0..9000).map(|at| (at, Accept))), 0);
    assert_eq!(hoarders[0].take(1), [9000]);
    node.kill();
}

#[test]
fn a_queue_is_consumed_described_and_reset_and_survives_a_kill() {
    let dir = directory();
    let settings = [ANY_PORT, metrics::ANY_PORT, "coreline.cores=2"];
    let node = Node::start(dir.path(), &settings);
    node.ok(&["produce", "t"], &lines(0..20));
    // More often than a record may be delivered: a consumer must not acquire what it does not print.
    for number in 0..6 {
        assert_eq!(node.ok(&["consume", "t", "--share", "q", "-n", "2"], ""), lines(2 * number..2 * number + 2));
    }
    node.kill();
    let node = Node::start(dir.path(), &settings);
    let row = |start: i64| json!([{ "group": "q", "topic": "t", "partition": 0, "startOffset": start, "lag": 20 - start, "members": 0 }]);
    let described = || {
        let mut rows = node.json(&["group", "describe", "q", "--json"]);
        let age = rows[0].as_object_mut().and_then(|row| row.remove("oldestRecordAgeMs"));
        assert!(age.is_some_and(|age| age.is_u64()), "{rows}");
        let row = rows[0].as_object_mut().expect("a row");
        assert!(row.remove("lagSeconds").is_some_and(|seconds| seconds.is_number()));
        row.remove("topicLag");
        rows
    };
    assert_eq!(described(), row(12));
    let (page, labels) = (scrape(endpoint(&node)), [("group", "q"), ("topic", "t")]);
    assert_eq!(sum(&page, "coreline_share_group_backlog_records", &labels), 8.);
    assert!(sum(&page, "coreline_share_group_oldest_record_age_seconds", &labels) > 0.);
    let table = node.ok(&["group", "describe", "q"], "");
    assert!(
        table
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .contains("START-OFFSET LAG MEMBERS OLDEST-RECORD q t 0 12 8 0 "),
        "{table}"
    );
    for path in ["/console/groups", "/console/groups/one?group=q"] {
        let (status, page) = send(&node, "GET", path, "");
        assert!(status == 200 && page.contains("<td class=\"number\">8</td>"), "{page}");
    }
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), lines(12..20));
    node.ok(&["group", "reset", "q", "--all-topics", "--shift-by", "-3", "--execute"], "");
    assert_eq!(described(), row(17));
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--exit"], ""), lines(17..20));
    assert!(node.fails(&["group", "delete-offsets", "q", "--topic", "t:0"], "").contains("whole topics"));
    assert_eq!(node.ok(&["group", "delete-offsets", "q", "--topic", "t"], ""), "deleted t\n");
    assert_eq!(node.ok(&["consume", "t", "--share", "q", "--offset", "end", "--exit"], ""), "");
    node.ok(&["group", "delete", "q"], "");
    node.ok(&["consume", "t", "--group", "q", "-n", "1"], "");
    assert!(node.fails(&["consume", "t", "--share", "q", "-n", "1"], "").contains("not a share group"));
    node.stop();
}

#[test]
fn the_number_of_sessions_is_limited_until_a_connection_is_closed() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2", "group.share.max.share.sessions=2"]);
    let open = |member: &str| {
        let mut client = coreline_connection::Client::connect(&node.address, super::PATIENCE).expect("connects");
        let (group, member, fetch) = (Some("q".to_owned()), Some(member.to_owned()), Some(FetchLimits::default()));
        let response = client.call(&ShareRequest { group, member, fetch, ..ShareRequest::default() }.to_fetch());
        (response.expect("a response").error_code, client)
    };
    let [a, b, full, again] = ["a", "b", "c", "a"].map(open);
    assert_eq!([a.0, b.0, full.0, again.0], [0, 0, 133, 0], "a member's new session replaces its old one");
    drop(b);
    let begun = std::time::Instant::now();
    while open("c").0 != 0 {
        assert!(begun.elapsed() < super::PATIENCE, "the session of a closed connection still counts");
    }
    node.stop();
}
