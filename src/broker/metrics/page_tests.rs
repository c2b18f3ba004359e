//! Pages made of reports that the tests write.

use super::isr_change_counts::IsrChanges;
use super::node_report::{NodeReport, ProcessUsage};
use super::topic_metrics::OtherTopics;
use super::write_page::write_page;
use coreline_cluster::controller::{ClusterImage, ConfigResource, Member, MetadataRecord, PartitionImage};
use coreline_cluster::replication::leading::lag_metrics::Lag;
use coreline_config::BrokerConfig;
use coreline_controller::QuorumStatus;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use coreline_monitoring::metrics::{Family, Format, Page, Value};
use coreline_node::disks::space::DiskSpace;
use coreline_node::metrics::{ShardReport, TopicFetches};
use coreline_store::{LogFacts, TopicIntake};
use futures_util::FutureExt;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

const NODE: BrokerId = BrokerId(1);

fn id(topic: u128) -> TopicId {
    TopicId(Uuid::from_u128(topic))
}

fn partition(shard: u16, leader: BrokerId, replicas: &[i32], isr: &[i32]) -> PartitionImage {
    let brokers = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect();
    PartitionImage { leader, shard, replicas: brokers(replicas), isr: brokers(isr), ..PartitionImage::default() }
}

fn registered(id: BrokerId, member: Option<Member>) -> MetadataRecord {
    MetadataRecord::BrokerRegistered { id, host: "broker".to_owned(), port: 9092, rack: None, epoch: 1, member }
}

/// An image with these topics; their ids count from 1.
fn image(topics: Vec<(&str, Vec<PartitionImage>)>) -> ClusterImage {
    let mut image = ClusterImage::default();
    image.apply(&registered(NODE, None));
    for (number, (name, partitions)) in (1..).zip(topics) {
        image.apply(&MetadataRecord::TopicCreated { id: id(number), name: name.to_owned() });
        image.apply(&MetadataRecord::PartitionsCreated { topic: id(number), first: PartitionIndex(0), partitions });
    }
    image
}

fn node(image: ClusterImage, settings: &[(&str, &str)], shards: Vec<ShardReport>) -> NodeReport {
    let config = Arc::new(BrokerConfig::of(settings));
    let status = QuorumStatus::default();
    let quorum = QuorumStatus { is_active: true, leader: Some(NODE), term: 3, committed: image.index, ..status };
    let (image, isr_changes) = (Arc::new(image), IsrChanges::default());
    NodeReport {
        shards,
        image,
        quorum,
        isr_changes,
        config,
        process: None,
        disk: None,
        log_dirs: None,
        disk_is_full: false,
        problems: Vec::new(),
        is_stopping: false,
    }
}

fn text_of(node: NodeReport) -> String {
    next_text_of(node, &RefCell::default())
}

fn next_text_of(node: NodeReport, others: &RefCell<OtherTopics>) -> String {
    let mut page = Page::new(Format::Text, true);
    write_page(&mut page, node, others, &async || {}).now_or_never().expect("nothing to wait for");
    page.finish().concat()
}

/// Returns the samples of a metric: what follows its name, up to the value, and the value.
fn samples(text: &str, metric: &str) -> BTreeMap<String, f64> {
    let lines = text.lines().filter_map(|line| line.strip_prefix(metric));
    let lines = lines.filter(|rest| rest.starts_with(['{', ' ']));
    let sample = |rest: &str| {
        let (labels, value) = rest.rsplit_once(' ').expect("a value");
        (labels.replace('"', ""), value.parse().expect("a number"))
    };
    lines.map(sample).collect()
}

fn expected(samples: &[(&str, f64)]) -> BTreeMap<String, f64> {
    samples.iter().map(|(labels, value)| ((*labels).to_owned(), *value)).collect()
}

#[test]
fn samples_of_a_shard_get_its_number() {
    let mut report = ShardReport { shard: 3, uncleanable: vec![(Arc::from("orders"), 7)], ..ShardReport::default() };
    report.samples.put(Family::SystemCalls, &[("call", "recv")], Value::Whole(5));
    let text = text_of(node(ClusterImage::default(), &[], vec![report]));
    assert_eq!(samples(&text, "coreline_system_calls_total"), expected(&[("{shard=3,call=recv}", 5.0)]));
    assert_eq!(samples(&text, "coreline_uncleanable_partition"), expected(&[("{topic=orders,partition=7}", 1.0)]));
    assert!(!text.contains("process_"), "no metrics of the process in a simulation: {text}");
}

#[test]
fn free_blocks_do_not_decide_whether_a_disk_is_full() {
    for (refuses, free_bytes, is_full) in [(false, 0, 0.0), (true, 4096, 1.0), (true, 1 << 30, 1.0)] {
        let mut node = node(ClusterImage::default(), &[], vec![ShardReport::default()]);
        node.disk_is_full = refuses;
        node.disk = Some(DiskSpace { free_bytes, size_bytes: 1 << 40 });
        node.process = Some(ProcessUsage { open_fds: 9, ..ProcessUsage::default() });
        let text = text_of(node);
        for metric in ["coreline_disk_full", "kafka_log_logmanager_offlinelogdirectorycount"] {
            assert_eq!(samples(&text, metric), expected(&[("", is_full)]), "{refuses}, {free_bytes} bytes free");
        }
        assert_eq!(samples(&text, "process_open_fds"), expected(&[("", 9.0)]));
    }
}

#[test]
fn topics_beyond_the_limit_are_one_sum() {
    let names = ["t1", "t2", "t3", "t4", "t5", "unused"];
    let intake = |n: u64| (id(u128::from(n)), TopicIntake { bytes: 10 * n, records: n, batches: 1, refused: 0 });
    for (most, shown, left_out) in [
        (
            "5",
            vec![
                ("{topic=t1}", 10.0),
                ("{topic=t2}", 20.0),
                ("{topic=t3}", 30.0),
                ("{topic=t4}", 40.0),
                ("{topic=t5}", 50.0),
            ],
            0.0,
        ),
        ("2", vec![("{topic=t1}", 10.0), ("{topic=t2}", 20.0), ("{topic=(others)}", 120.0)], 3.0),
        ("0", vec![("{topic=(others)}", 150.0)], 5.0),
    ] {
        // Two shards have appended to the first topic.
        let (mut one, mut two) = (ShardReport::default(), ShardReport { shard: 1, ..ShardReport::default() });
        one.intake = (2..=5).map(intake).collect();
        one.intake.push((id(1), TopicIntake { bytes: 4, ..TopicIntake::default() }));
        two.intake.push((id(1), TopicIntake { bytes: 6, ..TopicIntake::default() }));
        let topics = names.map(|name| (name, vec![partition(0, NODE, &[1], &[1])]));
        let text = text_of(node(image(topics.into()), &[("coreline.metrics.topics.max", most)], vec![one, two]));
        assert_eq!(samples(&text, "kafka_server_brokertopicmetrics_bytesin_total"), expected(&shown), "{most}");
        assert_eq!(samples(&text, "coreline_topics_left_out"), expected(&[("", left_out)]));
    }
}

#[test]
fn the_sum_of_other_topics_has_only_what_is_new() {
    let others = RefCell::default();
    for (topics, sum) in [
        (&[("b", 10), ("c", 20), ("d", 30)][..], 50.0),
        // One of the others is deleted.
        (&[("b", 10), ("c", 25)][..], 55.0),
        // A new topic is shown, and another one not any more.
        (&[("b", 11), ("c", 25), ("a", 7)][..], 56.0),
    ] {
        let intake = |(number, (_, bytes)): (u128, &(&str, u64))| {
            (id(number), TopicIntake { bytes: *bytes, ..TopicIntake::default() })
        };
        let report = ShardReport { intake: (1..).zip(topics).map(intake).collect(), ..ShardReport::default() };
        let topics = topics.iter().map(|(name, _)| (*name, vec![partition(0, NODE, &[1], &[1])]));
        let node = node(image(topics.collect()), &[("coreline.metrics.topics.max", "1")], vec![report]);
        let found = samples(&next_text_of(node, &others), "kafka_server_brokertopicmetrics_bytesin_total");
        assert_eq!(found.get("{topic=(others)}"), Some(&sum), "{found:?}");
    }
}

#[test]
fn refused_batches_and_failed_reads_are_part_of_all_requests() {
    let intake = vec![(id(1), TopicIntake { batches: 7, refused: 2, ..TopicIntake::default() })];
    let fetches = vec![(id(1), TopicFetches { reads: 5, failed: 1, bytes: 300 })];
    let report = ShardReport { intake, fetches, ..ShardReport::default() };
    let text = text_of(node(image(vec![("t", vec![partition(0, NODE, &[1], &[1])])]), &[], vec![report]));
    let expected_values = [
        ("totalproducerequests", 9.0),
        ("failedproducerequests", 2.0),
        ("totalfetchrequests", 5.0),
        ("failedfetchrequests", 1.0),
        ("bytesout", 300.0),
    ];
    for (name, value) in expected_values {
        let metric = format!("kafka_server_brokertopicmetrics_{name}_total");
        assert_eq!(samples(&text, &metric), expected(&[("{topic=t}", value)]), "{name}");
    }
}

/// As in Kafka, `min.insync.replicas` asks for at most as many replicas as the partition has.
#[test]
fn partitions_are_counted_as_in_kafka() {
    let partitions = vec![
        partition(0, NODE, &[1], &[1]),
        partition(0, NODE, &[1, 2, 3], &[1, 2, 3]),
        partition(0, NODE, &[1, 2, 3], &[1, 2]),
        partition(0, NODE, &[2, 1, 3], &[1]),
        partition(0, BrokerId(2), &[2, 1], &[2]),
        partition(0, BrokerId(-1), &[2], &[]),
    ];
    let mut image = image(vec![("t", partitions)]);
    image.apply(&registered(BrokerId(2), None));
    let (resource, name) = (ConfigResource::Topic(id(1)), "min.insync.replicas".to_owned());
    image.apply(&MetadataRecord::ConfigChanged { resource, name, value: Some("2".to_owned()) });
    let text = text_of(node(image, &[], vec![ShardReport { offline: 1, ..ShardReport::default() }]));
    let counts = [
        ("kafka_server_replicamanager_leadercount", 4.0),
        ("kafka_server_replicamanager_underreplicatedpartitions", 2.0),
        ("kafka_server_replicamanager_underminisrpartitioncount", 1.0),
        ("kafka_server_replicamanager_atminisrpartitioncount", 2.0),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 6.0),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", 2.0),
        ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", 2.0),
        ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
    ];
    for (metric, count) in counts {
        assert_eq!(samples(&text, metric), expected(&[("", count)]), "{metric}");
    }
    let at_min = samples(&text, "kafka_cluster_partition_atminisr");
    assert_eq!(at_min.values().sum::<f64>(), 2.0);
    assert_eq!(at_min["{topic=t,partition=2}"], 1.0, "{at_min:?}");
}

#[test]
fn replicas_that_a_reassignment_adds_do_not_count_yet() {
    let moving = |isr: &[i32]| PartitionImage { adding: [BrokerId(4)].into(), ..partition(0, NODE, &[1, 2, 4], isr) };
    let text = text_of(node(image(vec![("t", vec![moving(&[1, 2]), moving(&[1])])]), &[], vec![]));
    assert_eq!(samples(&text, "kafka_server_replicamanager_underreplicatedpartitions"), expected(&[("", 1.0)]));
    let replicas = expected(&[("{topic=t,partition=0}", 2.0), ("{topic=t,partition=1}", 2.0)]);
    assert_eq!(samples(&text, "kafka_cluster_partition_replicascount"), replicas);
}

#[test]
fn followers_show_how_far_they_are_behind() {
    let partitions = vec![
        partition(0, NODE, &[1, 2, 3], &[1, 2]),
        partition(1, NODE, &[1, 2], &[1, 2]),
        partition(0, NODE, &[1], &[1]),
        partition(0, BrokerId(2), &[2, 1], &[2, 1]),
    ];
    let (mut one, mut two) = (ShardReport::default(), ShardReport { shard: 1, ..ShardReport::default() });
    let add = |report: &mut ShardReport, index, follower, records, millis| {
        let partition = PartitionId { topic: id(1), index: PartitionIndex(index) };
        report.lags.add(partition, BrokerId(follower), Lag { records, time: Duration::from_millis(millis) });
    };
    add(&mut one, 0, 2, 5, 2000);
    add(&mut one, 0, 3, 40, 30_500);
    add(&mut two, 1, 2, 7, 500);
    let text = text_of(node(image(vec![("t", partitions)]), &[], vec![one, two]));
    let by_follower = |two, three| expected(&[("{follower=2}", two), ("{follower=3}", three)]);
    assert_eq!(samples(&text, "coreline_replica_lag"), by_follower(7.0, 40.0));
    assert_eq!(samples(&text, "coreline_replica_lag_seconds"), by_follower(2.0, 30.5));
    assert_eq!(samples(&text, "kafka_server_replicafetchermanager_maxlag"), expected(&[("", 40.0)]));
    let by_partition = expected(&[("{topic=t,partition=0}", 40.0), ("{topic=t,partition=1}", 7.0)]);
    assert_eq!(samples(&text, "kafka_server_fetcherlagmetrics_consumerlag"), by_partition, "those with followers here");
}

/// Each node tells of its own replicas, and every controller of the whole cluster.
#[test]
fn a_node_of_a_cluster_tells_what_its_roles_know() {
    let partitions = || {
        let on = |broker| partition(0, BrokerId(broker), &[broker], &[broker]);
        vec![("t", vec![on(1), on(2), on(3), on(1)])]
    };
    let page = |is_broker, is_controller| {
        let mut image = image(partitions());
        // Broker 2 is fenced, 3 was removed.
        image.apply(&registered(BrokerId(2), Some(Member::default())));
        image.index = 7;
        let mut report = node(image, &[], if is_broker { vec![loaded(&[(1, 0, 10, 1)])] } else { Vec::new() });
        let (lag_ms, caught_up_ms) = (1200, 1_700_000_000_000);
        report.quorum = QuorumStatus { term: 5, committed: 9, lag_ms, caught_up_ms, ..QuorumStatus::default() };
        let mut config = BrokerConfig::clone(&report.config);
        (config.quorum.is_broker, config.quorum.is_controller) = (is_broker, is_controller);
        report.config = Arc::new(config);
        report.isr_changes = IsrChanges { shrinks: 4, expands: 3 };
        report.quorum.unclean_elections = 2;
        text_of(report)
    };
    let both = [
        ("kafka_server_raftmetrics_current_leader", -1.0),
        ("kafka_server_raftmetrics_current_epoch", 5.0),
        ("kafka_server_raftmetrics_high_watermark", 9.0),
    ];
    let of_brokers = [
        ("kafka_server_replicamanager_leadercount", 2.0),
        ("kafka_server_replicamanager_isrshrinks_total", 4.0),
        ("kafka_server_replicamanager_isrexpands_total", 3.0),
        ("kafka_server_replicafetchermanager_maxlag", 0.0),
        ("kafka_server_brokermetadatametrics_last_applied_record_offset", 7.0),
        ("kafka_server_brokermetadatametrics_last_applied_record_lag_ms", 1200.0),
        ("kafka_server_brokermetadatametrics_last_applied_record_timestamp", 1_700_000_000_000.0),
        ("kafka_server_kafkaserver_brokerstate", 3.0),
    ];
    let of_controllers = [
        ("kafka_controller_kafkacontroller_activecontrollercount", 0.0),
        ("kafka_controller_kafkacontroller_activebrokercount", 1.0),
        ("kafka_controller_kafkacontroller_fencedbrokercount", 1.0),
        ("kafka_controller_kafkacontroller_globalpartitioncount", 4.0),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", 2.0),
        ("kafka_controller_controllerstats_uncleanleaderelections_total", 2.0),
    ];
    for (is_broker, is_controller) in [(true, true), (true, false), (false, true)] {
        let text = page(is_broker, is_controller);
        let check = |metrics: &[(&str, f64)], is_there: bool| {
            for (metric, value) in metrics {
                let expected = if is_there { expected(&[("", *value)]) } else { BTreeMap::new() };
                assert_eq!(samples(&text, metric), expected, "{metric}");
            }
        };
        check(&both, true);
        check(&of_brokers, is_broker);
        check(&of_controllers, is_controller);
    }
    let replicas = samples(&page(true, true), "kafka_cluster_partition_replicascount");
    assert_eq!(replicas, expected(&[("{topic=t,partition=0}", 1.0), ("{topic=t,partition=3}", 1.0)]));
}

fn loaded(logs: &[(u128, i32, u64, u64)]) -> ShardReport {
    let log = |(topic, index, size, end): &(u128, i32, u64, u64)| {
        let id = PartitionId { topic: id(*topic), index: PartitionIndex(*index) };
        (id, LogFacts { size: *size, segments: 1, log_start: 0, high_watermark: *end, log_end: *end })
    };
    ShardReport { logs: logs.iter().map(log).collect(), ..ShardReport::default() }
}

#[test]
fn partitions_beyond_the_limit_are_one_sum() {
    let two = || vec![partition(0, NODE, &[1], &[1]), partition(0, NODE, &[1], &[1])];
    let image = image(vec![("a", two()), ("b", two())]);
    // Partition 1 of topic b is not loaded.
    let report = loaded(&[(1, 0, 10, 1), (1, 1, 20, 2), (2, 0, 40, 4)]);
    let text = text_of(node(image, &[("coreline.metrics.partitions.max", "1")], vec![report]));
    let sizes = expected(&[("{topic=a,partition=0}", 10.0), ("{topic=(others)}", 60.0)]);
    assert_eq!(samples(&text, "kafka_log_log_size"), sizes);
    let replicas = expected(&[("{topic=a,partition=0}", 1.0), ("{topic=(others)}", 3.0)]);
    assert_eq!(samples(&text, "kafka_cluster_partition_replicascount"), replicas);
    let of_topics = expected(&[("{topic=a}", 30.0), ("{topic=b}", 40.0)]);
    assert_eq!(samples(&text, "coreline_topic_log_bytes"), of_topics, "loaded partitions, whatever the limit");
}

#[test]
fn the_page_of_many_partitions_is_bounded() {
    let partitions = |_| partition(0, NODE, &[1], &[1]);
    let names: Vec<String> = (0..100).map(|n| format!("topic-with-a-long-name-{n:03}")).collect();
    let image = image(names.iter().map(|name| (name.as_str(), (0..100).map(partitions).collect())).collect());
    let logs: Vec<_> = (1..=100).flat_map(|topic| (0..100).map(move |index| (topic, index, 1, 1))).collect();
    let text = text_of(node(image, &[], vec![loaded(&logs)]));
    assert_eq!(samples(&text, "kafka_log_log_size").len(), 1001, "the limit, and the sum of the others");
    assert_eq!(samples(&text, "kafka_log_log_size").values().sum::<f64>(), 10_000.0);
    assert!(text.len() < 2 << 20, "{} bytes", text.len());
}
