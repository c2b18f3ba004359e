//! Which steps count as long.

use super::harness::{group_id, text};
use super::membership_bed::Bed;
use crate::groups::{Client, Event, LONG_STEP_ELEMENTS, Request, Response, Token};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, TopicName};

/// Creates the heartbeat of a member of a group with an epoch. One that joins subscribes to the topic with the group's name.
type Heartbeat = fn(&str, &str, i32) -> Request;

fn consumer(group: &str, member: &str, epoch: i32) -> Request {
    let request = ConsumerGroupHeartbeatRequest::default().with_group_id(group_id(group)).with_member_id(text(member));
    Request::ConsumerGroupHeartbeat(match epoch {
        0 => request
            .with_rebalance_timeout_ms(300_000)
            .with_subscribed_topic_names(Some(vec![TopicName(text(group))]))
            .with_topic_partitions(Some(Vec::new())),
        _ => request.with_member_epoch(epoch),
    })
}

fn share(group: &str, member: &str, epoch: i32) -> Request {
    let request = ShareGroupHeartbeatRequest::default().with_group_id(group_id(group)).with_member_id(text(member));
    let topics = (epoch == 0).then(|| vec![TopicName(text(group))]);
    Request::ShareGroupHeartbeat(request.with_member_epoch(epoch).with_subscribed_topic_names(topics))
}

fn is_long(bed: &Bed, request: Request) -> bool {
    let event = Event::Request { token: Token(0), client: Client::default(), request };
    bed.coordinator.is_long_step(bed.now, &bed.topics, &event)
}

/// Returns the member's epoch.
fn send(bed: &mut Bed, request: Request) -> i32 {
    match bed.ask(1, request) {
        Response::ConsumerGroupHeartbeat(response) if response.error_code == 0 => response.member_epoch,
        Response::ShareGroupHeartbeat(response) if response.error_code == 0 => response.member_epoch,
        other => panic!("{other:?}"),
    }
}

#[test]
fn in_a_large_cluster_a_rebalance_is_long_and_a_routine_heartbeat_is_not() {
    for beat in [consumer, share] as [Heartbeat; 2] {
        let mut bed = Bed::new(|_| {});
        bed.topics.set("g", 3);
        assert!(!is_long(&bed, beat("g", "a", 0)));
        bed.topics.set("g", LONG_STEP_ELEMENTS as i32);
        assert!(is_long(&bed, beat("g", "a", 0)));
        let epoch = send(&mut bed, beat("g", "a", 0));
        assert!(!is_long(&bed, beat("g", "a", epoch)));
        assert!(is_long(&bed, beat("g", "a", -1)));
        bed.topics.set("another", 1);
        assert!(is_long(&bed, beat("g", "a", epoch)), "the topics are compared");
        send(&mut bed, beat("g", "a", epoch));
        assert!(!is_long(&bed, beat("g", "a", epoch)));
        send(&mut bed, beat("g", "b", 0));
        assert!(is_long(&bed, beat("g", "a", epoch)), "it has a new target");
        assert!(is_long(&bed, Request::ConsumerGroupDescribe(group_id("g"))));
    }
}

#[test]
fn a_short_tick_leaves_the_timers_of_a_large_group_to_the_next_one() {
    let mut bed = Bed::new(|_| {});
    for (group, partitions) in [("small", 1), ("large", LONG_STEP_ELEMENTS as i32)] {
        bed.topics.set(group, partitions);
        send(&mut bed, consumer(group, "a", 0));
    }
    bed.now.move_to(60_000);
    for expected in [false, true] {
        assert_eq!(bed.coordinator.is_long_step(bed.now, &bed.topics, &Event::Tick), expected);
        let written = bed.log.len();
        bed.step(Event::Tick);
        assert_eq!(bed.log.len(), written + 1, "one member expires");
    }
}

#[test]
fn share_members_that_expire_together_do_not_each_hash_the_topics() {
    let mut bed = Bed::new(|_| {});
    bed.topics.set("g", 3);
    let epochs: Vec<i32> = (0..20).map(|member| send(&mut bed, share("g", &member.to_string(), 0))).collect();
    bed.pass(30_000);
    let epoch = send(&mut bed, share("g", "0", epochs[0]));
    let lookups = bed.topics.lookups.get();
    bed.pass(30_000);
    assert_eq!(bed.topics.lookups.get(), lookups);
    assert_eq!(send(&mut bed, share("g", "0", epoch)), epoch + 19);
}
