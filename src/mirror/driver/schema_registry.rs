//! Finds [conflicts of schema ids](crate::shared_schemas), and has the registry keep the subjects of topics that move.

use super::Mirrors;
use super::source_client::Source;
use super::source_error::SourceError;
use crate::host::MirrorHost;
use crate::shared_schemas::IDS_DIFFER;
use crate::source_response_parsing::Cluster;
use coreline_cluster::controller::mirrors::schemas::{local_logs, own_log};
use coreline_formats::log::schema_ids::{SubjectMove, TOPIC};
use coreline_io::Clock;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

const READ_WITHIN: Duration = Duration::from_secs(5);
const KEPT_WITHIN: Duration = Duration::from_secs(30);

impl<H: MirrorHost> Mirrors<H> {
    /// Returns true if the source's `_schemas` is a copy of the one here, and has no records of its own.
    pub(super) async fn has_copy_of_schemas(&self, source: &Source<H>, cluster: &Cluster) -> Result<bool, SourceError> {
        let image = self.host.image();
        let Some((here, there)) = image.topic(TOPIC).zip(cluster.topics.get(TOPIC)) else { return Ok(false) };
        let origins = source.origins(&image.cluster_id, &[TOPIC]).await?.unwrap_or_default().origins;
        Ok(match origins.iter().find(|origin| (origin.id, origin.source_id) == (there.id, here.id.0)) {
            Some(origin) if origin.is_reversible => {
                source.ends(cluster, &[TOPIC.into()]).await?.get(TOPIC) == Some(&origin.ends)
            }
            origin => origin.is_some(),
        })
    }

    /// Describes an id that has two schemas. The registry of this node reads its topics for that, if it has not begun to.
    pub(super) async fn clash_of_schemas(&self) -> Option<String> {
        local_logs(&self.host.image()).next()?;
        let schemas = self.host.schemas();
        select(pin!(schemas.refreshed()), pin!(self.host.runtime().sleep(READ_WITHIN))).await;
        let trouble = schemas.trouble().filter(|trouble| trouble.needs_operator)?;
        Some(format!("{IDS_DIFFER}: {}; {}", trouble.cause, trouble.next_step))
    }

    /// Makes the subjects of some topics this cluster's own. From then on, new ids come from its own range.
    pub(super) async fn keep_subjects(&self, topics: Vec<String>) -> Result<(), String> {
        let kept = self.tell_registry(SubjectMove::Keep(topics.into())).await;
        kept.map_err(|why| format!("cannot keep the schemas of the topics: {why}"))
    }

    /// Lets the subjects of some topics follow the source again.
    pub(super) async fn release_subjects(&self, topics: &[&String]) -> Result<(), String> {
        if topics.is_empty() || own_log(&self.host.image()).is_none() {
            return Ok(());
        }
        self.tell_registry(SubjectMove::Release(topics.iter().copied().cloned().collect())).await.map_err(|why| {
            format!("The subjects of the topics may not follow the source again: {why}. Compare them before the next promotion.")
        })
    }

    async fn tell_registry(&self, change: SubjectMove) -> Result<(), String> {
        let schemas = self.host.schemas();
        match select(pin!(schemas.move_subjects(change)), pin!(self.host.runtime().sleep(KEPT_WITHIN))).await {
            Either::Left((kept, _)) => kept,
            Either::Right(_) => Err("the schema registry does not respond".to_owned()),
        }
    }
}
