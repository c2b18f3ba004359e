//! Finds [conflicts of schema ids](crate::shared_schemas), and has the registry keep the subjects of topics that move.

use super::Mirrors;
use super::commands::submit;
use super::source_client::{Listing, Source};
use crate::shared_schemas::{lost_changes, outlasts_mirror};
use crate::source_response_parsing::Cluster;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::MirrorCommand;
use coreline_cluster::controller::mirrors::schemas::{local_logs, own_log};
use coreline_formats::ids::LeaderEpoch;
use coreline_formats::log::schema_ids::{SubjectMove, TOPIC, is_registry_topic};
use coreline_formats::protocol::mirror::{ProblemKind, TopicStatus};
use coreline_formats::{Error, failure};
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const READ_WITHIN: Duration = Duration::from_secs(5);
const KEPT_WITHIN: Duration = Duration::from_secs(30);

impl Mirrors {
    /// Returns true if the source's `_schemas` is a copy of the one here, and has no records of its own.
    pub(super) async fn has_copy_of_schemas(&self, source: &Source, cluster: &Cluster) -> Result<bool, Error> {
        let image = self.shard.image();
        let Some((here, there)) = image.topic(TOPIC).zip(cluster.topics.get(TOPIC)) else { return Ok(false) };
        let origins = source.origins(&image.cluster_id, &[TOPIC]).await?.unwrap_or_default().origins;
        Ok(match origins.iter().find(|origin| (origin.id, origin.source_id) == (there.id, here.id.0)) {
            Some(origin) if origin.is_reversible => {
                source.ends(cluster, &[TOPIC.into()]).await?.get(TOPIC) == Some(&origin.ends)
            }
            origin => origin.is_some(),
        })
    }

    /// Describes an id that has two schemas, or that this cluster has lost. The registry of this node reads its topics for that, if
    /// it has not begun to.
    pub(super) async fn conflict_of_schemas(&self, source: &Source, cluster: &Cluster) -> Option<String> {
        local_logs(&self.shard.image()).next()?;
        let mut own: Vec<Arc<str>> = own_log(&self.shard.image()).iter().map(|log| log.to_string().into()).collect();
        // At a source other than Coreline, any client could have created a topic with that name.
        own.retain(|name| cluster.topics.get(&**name).is_some_and(|topic| topic.is_internal));
        // First, so that the log here cannot be behind its copy. The next round asks again after a failure.
        let copy = source.ends(cluster, &own).await.unwrap_or_default().pop_first();
        let schemas = self.shard.store.schemas();
        let is_current = matches!(
            select(pin!(schemas.refreshed()), pin!(self.shard.runtime.sleep(READ_WITHIN))).await,
            Either::Left((true, _))
        );
        if let Some(trouble) = schemas.trouble().filter(|trouble| trouble.needs_operator) {
            return Some(ProblemKind::IdsDiffer.describe(&format!("{}; {}", trouble.cause, trouble.next_step)));
        }
        let ((log, ends), here) = (copy.filter(|_| is_current)?, schemas.own_log_end());
        ends.first().filter(|there| **there > here).map(|there| lost_changes(&log, here, *there))
    }

    /// Checks that the mirrors of a source have copied what the topics of its registry have now.
    pub(super) async fn check_schemas_arrived(self: &Rc<Self>, source: &Source, id: &str) -> Result<(), Error> {
        let image = self.shard.image();
        for (link, _) in image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == id) {
            let copied = image.mirrors.topics_of(link).filter(|(id, _)| image.mirrors.read_only(*id).is_some());
            let names = copied.filter_map(|(id, _)| Some(Arc::clone(&image.topic_by_id(id)?.name)));
            let names: Vec<Arc<str>> = names.filter(|name| is_registry_topic(name)).collect();
            if names.is_empty() {
                continue;
            }
            let ends = source.ends(&source.metadata(Listing::Named(&names)).await?, &names).await?;
            for row in self.describe(link).await.map_err(|error| error.message)?.topics {
                let Some(ends) = ends.get(row.name.as_str()) else { continue };
                if row.state == TopicStatus::Stopped
                    || row.partitions.iter().zip(ends).any(|(here, end)| here.last_stable < *end)
                {
                    return Err(failure!(
                        "{} lacks schemas of the source; see `coreline mirror describe {link}`, or use --ignore-warnings",
                        row.name
                    ));
                }
            }
        }
        Ok(())
    }

    /// Ends the mirroring of the registry's topics that [outlast](outlasts_mirror) a link. Nothing will write them, so they need
    /// no markers.
    pub(super) async fn leave_schemas(self: &Rc<Self>, name: &str) -> Result<(), CommandError> {
        let (shard, image) = (&*self.shard, self.shard.image());
        if own_log(&image).is_none() {
            return Ok(());
        }
        let mut rows = self.describe(name).await?.topics;
        rows.retain(|row| outlasts_mirror(&image, &row.name));
        let ends = rows.iter().filter_map(|row| {
            Some((image.topic(&row.name)?.id, row.partitions.iter().map(|partition| partition.end).collect()))
        });
        let ends: Vec<_> = ends.collect();
        let topics = ends.iter().map(|(id, _)| (*id, LeaderEpoch::default())).collect();
        submit(shard, name, MirrorCommand::BeginPromotion(ends)).await?;
        let now_ms = shard.runtime.wall_ms();
        submit(shard, name, MirrorCommand::EndPromotion { topics, ends_link: false, now_ms }).await.map(drop)
    }

    /// Creates the local log, so that new ids come from this cluster's range, and shows that the registry can write it. No subject
    /// changes, so this can precede a step that may still be refused.
    pub(super) async fn prepare_registry(&self) -> Result<(), Error> {
        let prepared = self.tell_registry(SubjectMove::Keep(Arc::default())).await;
        prepared.map_err(|why| why.about("the schema registry cannot write its local log"))
    }

    /// Makes the subjects of some topics this cluster's own. Only a promotion that cannot be cancelled any more may do that.
    pub(super) async fn keep_subjects(&self, topics: Vec<String>) -> Result<(), Error> {
        let kept = self.tell_registry(SubjectMove::Keep(topics.into())).await;
        kept.map_err(|why| why.about("cannot keep the schemas of the topics"))
    }

    /// Lets the subjects of some topics follow the source again.
    pub(super) async fn release_subjects(&self, topics: &[&String]) -> Result<(), Error> {
        if topics.is_empty() || own_log(&self.shard.image()).is_none() {
            return Ok(());
        }
        self.tell_registry(SubjectMove::Release(topics.iter().copied().cloned().collect())).await.map_err(|why| {
            why.about("The subjects of the topics may not follow the source again")
                .reworded(|why| format!("{why}. Compare them before the next promotion."))
        })
    }

    async fn tell_registry(&self, change: SubjectMove) -> Result<(), Error> {
        let schemas = self.shard.store.schemas();
        match select(pin!(schemas.move_subjects(change)), pin!(self.shard.runtime.sleep(KEPT_WITHIN))).await {
            Either::Left((kept, _)) => kept,
            Either::Right(_) => Err("the schema registry does not respond".into()),
        }
    }
}
