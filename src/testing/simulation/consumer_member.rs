//! A group member with the protocol of KIP-848: its heartbeats contain its partitions, and the answers its new
//! assignment. The member gives up partitions before it takes new ones, and commits with its member epoch.

use crate::client::{Connection, Lost};
use crate::groups::{GroupPlan, Member, Setback, group_id, rebalance_ms, topic_name};
use crate::producer::REQUEST_TIMEOUT;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use std::time::Duration;

/// The member epoch in a heartbeat that leaves the group.
const LEAVE: i32 = -1;

/// The response to a heartbeat.
pub(crate) struct Beat {
    pub(crate) error_code: i16,
    pub(crate) member_epoch: i32,
    /// The member's partitions, if they have changed.
    pub(crate) assignment: Option<Vec<i32>>,
}

impl Member {
    /// Works as a member on one connection. Returns `Ok` when the member has left the group for good.
    pub(crate) async fn live_with_epochs(&mut self, connection: &Connection) -> Result<(), Setback> {
        let mut all = true;
        loop {
            self.world.doing(&self.name, format!("in epoch {} at {:?}", self.epoch, self.positions));
            let sent_at = self.world.handle.now();
            let answer = self.beat(connection, all).await?;
            self.judge("consumer heartbeat", answer.error_code)?;
            all = false;
            self.epoch = answer.member_epoch;
            if let Some(wanted) = answer.assignment {
                self.world.trace(|| format!("{} has {wanted:?} in epoch {}", self.name, self.epoch));
                self.oracle.borrow_mut().keep(&self.name, &wanted);
                self.positions.retain(|partition, _| wanted.contains(partition));
                let new: Vec<i32> = wanted.into_iter().filter(|p| !self.positions.contains_key(p)).collect();
                let taken = self.oracle.borrow_mut().take(&self.name, &new, sent_at, self.world.handle.now());
                self.check_taken(taken, sent_at)?;
                if !new.is_empty() {
                    // If this fails, the first heartbeat on the next connection has fewer partitions than were assigned.
                    let found = self.fetch(connection, &new).await?;
                    self.positions.extend(found);
                }
                all = true;
            }
            self.confirm(sent_at);
            for position in self.positions.values_mut() {
                *position += 1 + self.rng.below(3) as i64;
            }
            if !self.positions.is_empty() {
                self.commit(connection, self.epoch, &self.positions).await?;
            }
            if self.should_leave()? {
                break;
            }
            self.world.client.sleep(Duration::from_micros(self.rng.below(20_000))).await;
        }
        self.world.doing(&self.name, "leaving");
        self.oracle.borrow_mut().keep(&self.name, &[]);
        self.epoch = LEAVE;
        self.beat(connection, false).await?;
        Ok(())
    }

    /// Sends a heartbeat. With `all` it has all fields, as the first heartbeat of a connection must.
    async fn beat(&mut self, connection: &Connection, all: bool) -> Result<Beat, Lost> {
        let has: Vec<i32> = self.positions.keys().copied().collect();
        if all {
            // If the heartbeat has fewer partitions than were assigned, others may get the missing ones before the answer.
            self.oracle.borrow_mut().keep(&self.name, &has);
        }
        if self.plan == GroupPlan::Streams {
            return self.beat_as_streams(connection, all.then_some(has)).await;
        }
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(-1);
        let has = TopicPartitions::default().with_topic_id(self.topic).with_partitions(has);
        let has = if self.positions.is_empty() { Vec::new() } else { vec![has] };
        let request = if all {
            request
                .with_rebalance_timeout_ms(rebalance_ms(&self.world))
                .with_subscribed_topic_names(Some(vec![topic_name()]))
                .with_topic_partitions(Some(has))
        } else {
            request.with_subscribed_topic_names(None).with_topic_partitions(None)
        };
        let answer = connection.call(1, &request, REQUEST_TIMEOUT).await?;
        let topics = answer.assignment.map(|assignment| assignment.topic_partitions);
        self.topic = topics.iter().flatten().next().map_or(self.topic, |topic| topic.topic_id);
        let assignment = topics.map(|topics| topics.into_iter().flat_map(|topic| topic.partitions).collect());
        Ok(Beat { error_code: answer.error_code, member_epoch: answer.member_epoch, assignment })
    }
}
