//! The reports of all shards for a scrape.

use super::groups::{commit, commit_codes};
use super::harness::*;
use super::producing::{produce, topic_data};
use super::transactions::ready;
use bytes::Bytes;
use coreline_coordinators::groups::GroupSurvey;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use coreline_jobs::{Kind, PATIENCE};
use coreline_monitoring::metrics::{Family, Value};
use coreline_node::metrics::ShardReport;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DeleteTopicsRequest, FetchRequest, InitProducerIdRequest, TransactionalId};
use uuid::Uuid;

async fn reports(node: &Node) -> Vec<ShardReport> {
    let (handlers, mut reports) = (node.handlers.borrow().clone(), Vec::new());
    for handlers in handlers {
        reports.push(handlers.report().await);
    }
    reports
}

#[test]
fn reports_cover_every_partition_and_request_once() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 6, &[]).await;
        let mut client = node.connect().await;
        let one = |p, records| produce(-1, vec![topic_data(9, "t", Uuid::nil(), vec![(p, Some(records))])]);
        for partition in 0..6 {
            client.ask(9, &one(partition, batch(&["a", "b"]))).await;
        }
        let mut damaged = batch(&["c"]).to_vec();
        *damaged.last_mut().expect("a byte") ^= 1;
        let refused = client.ask(9, &one(0, Bytes::from(damaged))).await;
        assert_eq!(refused.responses[0].partition_responses[0].error_code, ErrorCode::CorruptMessage.code());
        let partition = |p| FetchPartition::default().with_partition(p).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(text("t").into()).with_partitions((0..6).map(partition).collect());
        client.ask(12, &FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic])).await;

        let reports = reports(&node).await;
        let topic = node.image().topic("t").expect("created").id;
        let intake = || reports.iter().flat_map(|report| &report.intake).filter(|(id, _)| *id == topic);
        let sum = |of: fn(&coreline_store::TopicIntake) -> u64| intake().map(|(_, intake)| of(intake)).sum::<u64>();
        assert_eq!([sum(|i| i.records), sum(|i| i.batches), sum(|i| i.refused)], [12, 6, 1]);
        let fetches = reports.iter().flat_map(|report| &report.fetches).filter(|(id, _)| *id == topic);
        let fetched = fetches.fold((0, 0), |sum, (_, fetches)| (sum.0 + fetches.reads, sum.1 + fetches.bytes));
        assert_eq!(fetched, (6, sum(|i| i.bytes)), "each partition is read once, and wholly");
        let ends: Vec<u64> = reports.iter().flat_map(|report| report.logs.values()).map(|log| log.log_end).collect();
        assert_eq!(ends, [2; 6]);
        let produced =
            reports.iter().flat_map(|report| &report.totals).filter(|(api, _)| *api == ApiKey::Produce as i16);
        assert_eq!(produced.map(|(_, totals)| totals.count).sum::<u64>(), 7);
    });
}

#[test]
fn reports_tell_first_logins_from_later_ones() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let handlers = node.handlers.borrow()[0].clone();
        let meters = &handlers.shard().meters;
        let counters = meters.authenticated.iter().chain(&meters.unauthenticated);
        (1..).zip(counters).for_each(|(count, counter)| counter.set(count));
        let samples = handlers.report().await.samples.into_inner();
        let value =
            |family: Family| samples.iter().find(|sample| sample.family == family).map(|sample| sample.value.clone());
        let families =
            [Family::Authenticated, Family::Reauthenticated, Family::Unauthenticated, Family::NotReauthenticated];
        assert_eq!(families.map(value), [1, 2, 3, 4].map(|count| Some(Value::Whole(count))));
    });
}

/// Fails if only a report drops the counts.
#[test]
fn a_deleted_topic_leaves_no_counts_of_reads() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let topic = FetchTopic::default().with_topic(text("t").into()).with_partitions(vec![FetchPartition::default()]);
        client.ask(12, &FetchRequest::default().with_topics(vec![topic])).await;
        let counted = || {
            let shards = node.handlers.borrow();
            shards.iter().map(|handlers| handlers.shard().meters.fetched_topics().len()).sum::<usize>()
        };
        assert_eq!(counted(), 1);
        let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(10_000);
        assert_eq!(client.ask(5, &request).await.responses[0].error_code, 0);
        node.until(|| counted() == 0).await;
    });
}

#[test]
fn reports_count_every_group_and_transactional_id_once() {
    let node = Node::start(1, &[("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")]);
    node.world.block_on(async {
        let mut client = ready(&node).await;
        node.create("wide", 256, &[]).await;
        // The offsets of the first group fill a step, so the second group is counted in the next one.
        for (group, partitions) in [("a", 256), ("b", 1)] {
            let offsets: Vec<_> = (0..partitions).map(|index| ("wide", index, 7, "")).collect();
            let codes = commit_codes(&mut client, 9, &commit(group, &offsets)).await;
            assert_eq!(codes, vec![0; offsets.len()]);
        }
        for id in ["x", "y"] {
            let request = InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(text(id))));
            assert_eq!(client.ask(4, &request.with_transaction_timeout_ms(60_000)).await.error_code, 0);
        }

        let reports = reports(&node).await;
        let sum = |of: fn(&GroupSurvey) -> u64| reports.iter().map(|report| of(&report.groups)).sum::<u64>();
        assert_eq!([sum(|groups| groups.groups), sum(|groups| groups.offsets)], [2, 257]);
        let samples = reports.into_iter().flat_map(|report| report.samples.into_inner());
        let ids = samples.filter(|sample| sample.family == Family::TransactionalIds);
        let ids: Vec<_> = ids.map(|sample| (sample.labels[0], sample.value)).collect();
        assert_eq!(ids, [(("state", "Empty"), Value::Whole(2))]);
    });
}

#[test]
fn a_stuck_job_is_in_the_report_of_its_shard() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let shard = node.handlers.borrow().last().expect("a shard").shard().clone();
        let stuck = async || reports(&node).await.iter().map(|report| report.stuck.count(Kind::Tiering)).sum::<usize>();
        let job = shard.jobs.track(Kind::Tiering, "t-0");
        job.working();
        assert_eq!(stuck().await, 0);
        node.runtime().sleep(PATIENCE).await;
        assert_eq!(stuck().await, 1);
        job.advanced();
        assert_eq!(stuck().await, 0);
    });
}
