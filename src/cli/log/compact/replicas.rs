//! Has each replica of a topic compacted. A follower may learn of the last records after the leader, and is then asked again.

use coreline_client::in_words::not_hosted;
use coreline_client::leaders::Leaders;
use coreline_client::{Admin, check_with_reason, grouped, refused_with_reason};
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::compact_topic::{CompactedPartition, JournalErasure};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a follower may take to get the records that its leader had at the beginning.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(15);

#[derive(Clone, Default)]
pub(super) struct Replica {
    pub(super) broker: i32,
    pub(super) state: CompactedPartition,
    /// Its compaction ends at this offset: the command does not wait for records that are written later.
    pub(super) end: i64,
}

impl Replica {
    fn fail(&mut self, code: ErrorCode, why: String) {
        (self.state.error_code, self.state.error_message, self.state.pending) = (code.code(), Some(why), false);
    }
}

pub(super) struct Compaction {
    cluster: Leaders,
    topic: String,
    pub(super) topic_id: TopicId,
    /// The replicas of each partition, with the leader first.
    pub(super) partitions: BTreeMap<i32, Vec<Replica>>,
    /// The copies that no compaction reaches.
    pub(super) copies: BTreeSet<String>,
    /// The brokers that are still overwriting their journals.
    erasing: BTreeSet<i32>,
    began: Instant,
}

impl Compaction {
    /// Asks all brokers: one that has no replica may still have an old copy. Without `begins`, nothing is compacted.
    pub(super) fn new(mut cluster: Leaders, topic: &str, indexes: &[i32], begins: bool) -> Result<Self, Error> {
        let metadata = cluster.refresh(Some(&[topic]))?.clone();
        let found =
            metadata.topics.get(topic).filter(|found| found.error_code != ErrorCode::UnknownTopicOrPartition.code());
        let found = found.ok_or_else(|| not_hosted("topic", topic))?;
        check_with_reason(found.error_code, None)?;
        let mut brokers: BTreeSet<i32> = metadata.nodes.iter().map(|node| node.id).gather();
        let indexes = if indexes.is_empty() { (0..).take(found.replicas.len()).collect() } else { indexes.to_vec() };
        let replicas_of = |&index: &i32| {
            let at = usize::try_from(index).unwrap_or(usize::MAX);
            // Any broker refuses a partition that does not exist.
            let mut on =
                found.replicas.get(at).cloned().unwrap_or_else(|| vec![brokers.first().copied().unwrap_or(-1)]);
            on.order_by_key(|broker| found.leaders.get(at) != Some(broker));
            let state = CompactedPartition { index, ..CompactedPartition::default() };
            (index, on.into_iter().map(|broker| Replica { broker, state: state.clone(), end: 0 }).collect())
        };
        let partitions: BTreeMap<i32, Vec<Replica>> = indexes.iter().map(replicas_of).gather();
        brokers.extend(partitions.values().flatten().map(|replica| replica.broker));
        let mut this = Self {
            cluster,
            topic: topic.to_owned(),
            topic_id: TopicId(found.id),
            partitions,
            copies: BTreeSet::new(),
            erasing: BTreeSet::new(),
            began: Instant::now(),
        };
        brokers.into_iter().try_for_each(|broker| this.ask(broker, &indexes, begins))?;
        this.partitions.values_mut().flatten().for_each(|replica| replica.end = replica.state.end);
        this.began = Instant::now();
        Ok(this)
    }

    /// Asks for the progress. Returns false once no replica has more to do. Without `waits`, only followers that are behind count.
    pub(super) fn advance(&mut self, waits: bool) -> Result<bool, Error> {
        let mut asked = Vec::new();
        for (index, replicas) in &mut self.partitions {
            let end = replicas.first().map_or(0, |leader| leader.end);
            for replica in replicas.iter_mut().filter(|replica| replica.state.error_code == 0) {
                if replica.state.end < end && self.began.elapsed() > FOLLOWS_WITHIN {
                    let why = format!(
                        "it has the records only up to offset {} of {end}: repeat this once it is in sync",
                        replica.state.end
                    );
                    replica.fail(ErrorCode::ReplicaNotAvailable, why);
                } else if replica.end < end || waits && replica.state.pending {
                    asked.push(((replica.broker, replica.end < end && replica.state.end >= end), *index));
                }
            }
        }
        let asked = grouped(asked);
        asked.iter().try_for_each(|((broker, begins), indexes)| self.ask(*broker, indexes, *begins))?;
        let erasing = if waits { self.erasing.clone() } else { BTreeSet::new() };
        erasing.into_iter().for_each(|broker| self.ask_for_journals(broker));
        Ok(!asked.is_empty() || waits && !self.erasing.is_empty())
    }

    /// Asks a broker how far the overwriting of its journals is. It may have no replica.
    fn ask_for_journals(&mut self, broker: i32) {
        let first: Vec<i32> = self.partitions.keys().take(1).copied().collect();
        let asked = self.cluster.client(broker).map(|client| Admin::new(client).compact(&self.topic, &first, false));
        let state = match asked {
            Ok(Ok(response)) if response.error_code == 0 => response.journals,
            _ => JournalErasure::Failing,
        };
        self.note_journals(broker, state);
    }

    fn note_journals(&mut self, broker: i32, state: JournalErasure) {
        self.erasing.remove(&broker);
        let why = match state {
            JournalErasure::Done => return,
            JournalErasure::Pending => return self.erasing.extend([broker]),
            JournalErasure::Unsupported => "which is older than 0.6.0: upgrade it, and repeat this",
            JournalErasure::Failing => "which is down or cannot write to its disk: repeat this later",
        };
        self.copies.insert(format!("the journal of broker {broker}, {why}"));
    }

    fn ask(&mut self, broker: i32, indexes: &[i32], begin: bool) -> Result<(), Error> {
        let address = self.cluster.cluster().address_of(broker).map(drop).ok_or_else(|| Error::from("it is down"));
        let compact = |()| Admin::new(self.cluster.client(broker)?).compact(&self.topic, indexes, begin);
        let states = match address.and_then(compact) {
            Ok(refused) if refused.error_code != 0 => {
                return Err(refused_with_reason(refused.error_code, refused.error_message.as_deref()));
            }
            Ok(response) => {
                self.copies.extend(response.error_message.iter().flat_map(|all| all.lines()).map(str::to_owned));
                if begin {
                    self.note_journals(broker, response.journals);
                }
                Ok(response.partitions.into_iter().map(|state| (state.index, state)).gather::<BTreeMap<_, _>>())
            }
            Err(why) => {
                self.cluster.close(broker);
                if begin {
                    self.note_journals(broker, JournalErasure::Failing);
                }
                Err(format!("broker {broker} was not reached: {why}"))
            }
        };
        for index in indexes {
            for replica in
                self.partitions.get_mut(index).into_iter().flatten().filter(|replica| replica.broker == broker)
            {
                match states.as_ref().map(|states| states.get(index)) {
                    Ok(Some(state)) if state.error_code == ErrorCode::NotLeaderOrFollower.code() => {
                        replica.fail(ErrorCode::NotLeaderOrFollower, "its replica has just moved".to_owned())
                    }
                    Ok(Some(state)) if begin => (replica.state, replica.end) = (state.clone(), state.end),
                    Ok(Some(state)) => replica.state = state.clone(),
                    Ok(None) => {
                        replica.fail(ErrorCode::UnknownServerError, "the response lacks this partition".to_owned())
                    }
                    Err(why) => replica.fail(ErrorCode::BrokerNotAvailable, why.clone()),
                }
            }
        }
        Ok(())
    }
}
