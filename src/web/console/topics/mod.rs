//! Topics, their partitions and records.
//!
//! | file | job |
//! | --- | --- |
//! | `list` | all topics |
//! | `one` | one topic: its settings and partitions |
//! | `readers` | the groups and the clients that use it |
//! | `records`, `record` | its records, by offset, time, key or text; one record |
//! | `trash` | the deleted topics, and their way back |
//! | `export` | its records as a file |
//! | `record_filter` | which records somebody wants to see. No I/O |
//! | `search` | decides which offsets to read next. No I/O |
//! | `record_display` | how keys and values are shown. No I/O |
//! | `logs` | asks the leaders of partitions |

mod export;
mod list;
mod logs;
mod one;
mod readers;
mod record;
mod record_display;
mod record_filter;
mod records;
mod search;
pub(super) mod trash;

pub(super) use export::EXPORT;

use super::Page;
use crate::answer::Refusal;
use crate::app::App;
use crate::request::Asked;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    let image = app.metadata().await?;
    let [name, rest @ ..] = rest else { return list::page(app, asked, image).await };
    // Whether a topic exists is not told to who may not see it.
    let may_see = asked.user.check(Operation::Describe, Resource::Topic(name)).is_ok();
    let topic = image.topic(name).filter(|_| may_see).ok_or_else(|| Refusal::not_found(name))?;
    match rest {
        [] => one::page(app, asked, &image, topic).await,
        ["groups"] => readers::page(app, asked, topic).await,
        ["records"] => records::page(app, asked, topic).await,
        ["records", partition, offset] => record::page(app, asked, topic, (*partition, *offset)).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// The partitions of a topic that need a look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Troubles {
    /// Those without a leader.
    pub offline: i64,
    /// Those with a replica that is not in sync. New replicas do not count until they have been.
    pub under_replicated: i64,
}

impl Troubles {
    pub(super) fn of(image: &ClusterImage, topic: &TopicImage) -> Self {
        let lacks_one = |partition: &PartitionImage| {
            let lacks = |replica| !partition.isr.contains(replica) && !partition.adding.contains(replica);
            partition.replicas.iter().any(lacks)
        };
        let mut troubles = Self::default();
        for partition in &topic.partitions {
            troubles.offline += i64::from(image.leader_of(partition).is_none());
            troubles.under_replicated += i64::from(lacks_one(partition));
        }
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::{BrokerId, PartitionIndex, TopicId};
    use uuid::Uuid;

    /// Returns the metadata of broker 1, and of topics with one partition each.
    pub(super) fn with_topics(names: impl Iterator<Item = String>) -> ClusterImage {
        let (id, host) = (BrokerId(1), "h".to_owned());
        let mut records =
            vec![MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 1, member: None }];
        for (number, name) in names.enumerate() {
            let topic = TopicId(Uuid::from_u128(number as u128 + 1));
            let partition =
                PartitionImage { leader: id, replicas: [id].into(), isr: [id].into(), ..PartitionImage::default() };
            records.push(MetadataRecord::TopicCreated { id: topic, name });
            records.push(MetadataRecord::PartitionsCreated {
                topic,
                first: PartitionIndex(0),
                partitions: vec![partition],
            });
        }
        ClusterImage::from_records(1, &records)
    }

    #[test]
    fn new_replicas_may_lack_records() {
        let image = with_topics(std::iter::once("t".to_owned()));
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partition = |leader, replicas: &[i32], isr: &[i32], adding: &[i32]| PartitionImage {
            leader: BrokerId(leader),
            replicas: ids(replicas).into(),
            isr: ids(isr).into(),
            adding: ids(adding).into(),
            ..PartitionImage::default()
        };
        let partitions = vec![
            partition(1, &[1, 2], &[2, 1], &[]),
            partition(1, &[1, 2], &[1], &[2]),
            partition(1, &[1, 2], &[1], &[]),
            partition(-1, &[2], &[2], &[]),
        ];
        let topic = TopicImage { partitions, ..(**image.topic("t").expect("created")).clone() };
        assert_eq!(Troubles::of(&image, &topic), Troubles { offline: 1, under_replicated: 1 });
    }
}
