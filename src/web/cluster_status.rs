//! Whether the cluster works, for all pages that show it. To find that out takes a request to each broker and group, so users
//! who may see the same get the same answer for a while. The topics come from this node's metadata, without a request.

use super::answer::Refusal;
use super::app::App;
use super::history::EVERY;
use super::login::{Limits, User};
use crate::tasks;
use coreline_client::reassignments::{Reassignment, Reassignments};
use coreline_client::status::Status;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_connection::Topic;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch::{Receiver, channel};
use tokio::time::timeout;

/// How long an answer is shown.
const SHOWN_MAX: Duration = EVERY;
/// When a page without an answer asks again.
const SOON: Duration = Duration::from_secs(1);
/// How long a page waits for a new answer before it is shown without one.
const PATIENCE: Duration = Duration::from_secs(3);
/// Answers that are kept: one for everybody who may do everything, and one for each other user.
const ANSWERS_MAX: usize = 64;

/// What the cluster has answered.
pub(super) type Answered = Result<Arc<Status>, Refusal>;

/// Returns the status if it is known, and when the page should be loaded again.
pub(super) fn status_and_refresh(answered: Option<&Answered>) -> (Option<&Status>, Duration) {
    (answered.and_then(|answered| answered.as_deref().ok()), if answered.is_some() { SHOWN_MAX } else { SOON })
}

/// An answer and its time; `None` until it has come.
type Answer = Receiver<Option<(Instant, Answered)>>;

/// The latest answers, each with the rights of those who may see it.
#[derive(Debug, Default)]
pub(super) struct Answers(Mutex<Vec<(Option<Limits>, Answer)>>);

impl Answers {
    fn all(&self) -> MutexGuard<'_, Vec<(Option<Limits>, Answer)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the answer for users with these rights, unless it is old.
    fn find(&self, limits: &Option<Limits>) -> Option<Answer> {
        let mut all = self.all();
        all.retain(|(_, answer)| is_current(answer));
        all.iter().find(|(known, _)| known == limits).map(|(_, answer)| answer.clone())
    }

    /// Drops the answer for this user, which the metadata have shown to be outdated.
    pub(super) fn forget(&self, user: &User) {
        let limits = user.limits();
        self.all().retain(|(known, _)| *known != limits);
    }

    fn keep(&self, limits: Option<Limits>, answer: Answer) {
        let mut all = self.all();
        if all.len() >= ANSWERS_MAX {
            all.remove(0);
        }
        all.push((limits, answer));
    }
}

fn is_current(answer: &Answer) -> bool {
    match &*answer.borrow() {
        Some((at, _)) => at.elapsed() < SHOWN_MAX,
        // Without an end that could send it, it will never come.
        None => answer.has_changed().is_ok(),
    }
}

impl App {
    /// Returns what `coreline status` says about the cluster, as far as `user` may see it. `None` if that takes a
    /// while: ask again in a moment.
    pub(super) async fn status(self: &Arc<Self>, user: &User) -> Option<Answered> {
        let limits = user.limits();
        let mut answer = self.statuses.find(&limits).unwrap_or_else(|| {
            let answer = self.ask_for_status(user);
            self.statuses.keep(limits, answer.clone());
            answer
        });
        let come = timeout(PATIENCE, answer.wait_for(Option::is_some)).await.ok()?.ok()?;
        come.as_ref().map(|(_, answered)| answered.clone())
    }

    fn ask_for_status(self: &Arc<Self>, user: &User) -> Answer {
        let (sender, answer) = channel(None);
        let (app, user) = (Arc::clone(self), user.clone());
        tasks::spawn_local(async move {
            let answered = app.gather_status(user).await.map(Arc::new);
            let _ = sender.send(Some((Instant::now(), answered)));
        });
        answer
    }

    async fn gather_status(&self, user: User) -> Result<Status, Refusal> {
        let image = self.metadata().await?;
        // Each refusal gets a line in the log, and the user has asked for nothing that is refused.
        let sees_nodes = user.may(Operation::Describe, Resource::Cluster);
        let gathered = self.on_thread(user.asker(), move |work| {
            let mut tell = |_: fmt::Arguments<'_>| work.check();
            let sees_group = |group: &str| user.may(Operation::Describe, Resource::Group(group));
            let (access, known) = (&work.access, (topics(&image, &user), reassignments(&image)));
            let mut status =
                Status::gather(&access.servers, &access.options, Some(known), sees_nodes, sees_group, &mut tell)?;
            status.ask_about_racks(&access.options);
            Ok(status)
        });
        gathered.await
    }
}

/// Returns the topics that a user may see, as a broker would describe them.
fn topics(image: &ClusterImage, user: &User) -> BTreeMap<String, Topic> {
    let seen = image.visible_topics().filter(|topic| user.may(Operation::Describe, Resource::Topic(&topic.name)));
    seen.map(|topic| (topic.name.to_string(), described(image, topic))).gather()
}

/// Returns the partitions that are getting new replicas. Users who may not list them would otherwise see these as out of sync.
fn reassignments(image: &ClusterImage) -> Reassignments {
    let mut found = Reassignments::new();
    for topic in image.visible_topics() {
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, partition)| !partition.adding.is_empty()) {
            let (replicas, adding, removing) =
                (ids(&partition.replicas), ids(&partition.adding), ids(&partition.removing));
            found.insert((topic.name.to_string(), index), Reassignment { replicas, adding, removing });
        }
    }
    found
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn described(image: &ClusterImage, topic: &TopicImage) -> Topic {
    let leader = |partition: &PartitionImage| image.leader_of(partition).map_or(-1, |id| id.0);
    Topic {
        id: topic.id.0,
        internal: topic.internal,
        error_code: 0,
        leaders: topic.partitions.iter().map(leader).collect(),
        replicas: topic.partitions.iter().map(|partition| ids(&partition.replicas)).collect(),
        in_sync: topic.partitions.iter().map(|partition| ids(&partition.isr)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::status::samples::healthy;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use std::net::SocketAddr;
    use uuid::Uuid;

    #[test]
    fn topics_are_those_that_the_user_may_see() {
        let (broker, id) = (BrokerId(1), TopicId(Uuid::from_u128(7)));
        let partition = |leader| PartitionImage {
            leader: BrokerId(leader),
            replicas: [broker, BrokerId(2)].into(),
            isr: [broker].into(),
            ..PartitionImage::default()
        };
        let (host, partitions) = ("h".to_owned(), vec![partition(1), partition(2)]);
        let image = ClusterImage::from_records(
            1,
            &[
                MetadataRecord::BrokerRegistered { id: broker, host, port: 1, rack: None, epoch: 1, member: None },
                MetadataRecord::TopicCreated { id, name: "t".to_owned() },
                MetadataRecord::PartitionsCreated { topic: id, first: PartitionIndex(0), partitions },
            ],
        );
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let expected = Topic {
            id: id.0,
            leaders: vec![1, -1],
            replicas: vec![vec![1, 2]; 2],
            in_sync: vec![vec![1]; 2],
            ..Topic::default()
        };
        assert_eq!(topics(&image, &User::anybody(address)), BTreeMap::from([("t".to_owned(), expected)]));
        assert!(topics(&image, &User::stranger(address)).is_empty());
    }

    #[test]
    fn nobody_sees_what_another_one_may_see() {
        let user = |address: [u8; 4]| User::stranger(SocketAddr::from((address, 1))).limits();
        let (all, one, other) = (None, user([127, 0, 0, 1]), user([127, 0, 0, 2]));
        let answers = Answers::default();
        let (sender, answer) = channel(None);
        answers.keep(one.clone(), answer);
        assert!(answers.find(&one).is_some(), "it may still come");
        assert!(answers.find(&all).is_none() && answers.find(&other).is_none());
        sender.send(Some((Instant::now(), Ok(Arc::new(healthy()))))).expect("it is kept");
        assert!(answers.find(&one).is_some_and(|answer| answer.borrow().is_some()));
        drop(sender);
        assert!(answers.find(&one).is_some(), "it is there");
        let (sender, answer) = channel(None);
        answers.keep(other.clone(), answer);
        drop(sender);
        assert!(answers.find(&other).is_none(), "it will never come");
    }

    #[test]
    fn old_answers_are_forgotten() {
        let answers = Answers::default();
        let senders: Vec<_> = (0..2 * ANSWERS_MAX)
            .map(|_| {
                let (sender, answer) = channel(None);
                answers.keep(None, answer);
                sender
            })
            .collect();
        assert_eq!((senders.len(), answers.all().len()), (2 * ANSWERS_MAX, ANSWERS_MAX));
    }
}
