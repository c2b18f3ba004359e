//! Begins and ends a [reversal](crate::reversal). Once it has begun, it completes without the request and
//! without the source: one broker of the cluster also ends rewinds.

use super::Mirrors;
use super::commands::{SUBMIT_TIMEOUT_MS, submit};
use super::create_change_delete::{Caller, invalid};
use super::source_client::Source;
use crate::copied_acls_and_quotas::Copies;
use crate::group_offset_ownership::Handover;
use crate::topic_selection::Selection;
use crate::{first_few, reversal};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::{MirrorCommand, check_new_link, ended_moves};
use coreline_cluster::controller::mirrors::TopicState;
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, Appended, DescribeMirrorResponse};
use std::rc::Rc;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);

impl Mirrors {
    /// Describes the topics, ACLs and quotas that are or were mirrored from a cluster.
    pub(crate) async fn origins(&self, cluster_id: &str) -> Result<DescribeMirrorResponse, CommandError> {
        self.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
        let image = self.shard.image();
        let allows_without_acl = self.shard.config.authorizer().is_some_and(|rules| rules.allows_without_acl);
        let copies = Copies { allows_without_acl, ..Copies::of(&image, cluster_id) };
        let (origins, details_json) = (reversal::origins(&image, cluster_id), Appended(copies.encode()));
        Ok(DescribeMirrorResponse { origins, details_json, ..Default::default() })
    }

    /// Asks the source of a reversed link what had moved there. Other links have no use for it.
    pub(super) async fn handover(&self, name: &str, source: &Source) -> Result<Handover, Error> {
        let image = self.shard.image();
        let reversed = image.mirrors.topics_of(name).filter(|(_, topic)| !topic.rewinds.is_empty());
        let topics: Vec<&str> = reversed.filter_map(|(id, _)| Some(&*image.topic_by_id(id)?.name)).take(10).collect();
        if topics.is_empty() {
            return Ok(Handover::default());
        }
        let found = source.origins(&image.cluster_id, &topics).await?.unwrap_or_default();
        Ok(Copies::decode(&found.details_json.0)?.groups)
    }

    pub(super) async fn reverse(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        let (shard, name) = (&*self.shard, request.name.as_str());
        let until = shard.runtime.now().plus(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
        let mut messages = self.begin_reversal(request, caller).await?;
        let mut obstacle = None;
        while shard.image().mirrors.topics_of(name).any(|(_, topic)| topic.state == TopicState::Rewinding) {
            if shard.runtime.now() >= until || shard.shutdown.is_requested() || (caller.is_gone)() {
                let problems = self.describe(name).await?.problems;
                let why = obstacle.or(problems.into_iter().next()).unwrap_or("not all leaders are done".to_owned());
                let message = format!(
                    "The reversal is not complete yet: {why}. The topics are read-only, and the brokers continue. See \
                     `coreline mirror describe {name}`."
                );
                return Err(CommandError::new(ErrorCode::RequestTimedOut, message));
            }
            shard.runtime.sleep(POLL).await;
            obstacle = self.end_rewinds(name).await.err().map(Error::into_message);
        }
        let (image, mut count) = (shard.image(), 0);
        for (id, topic) in image.mirrors.topics_of(name).filter(|(_, t)| !t.rewinds.is_empty()) {
            let Some(local) = image.topic_by_id(id).filter(|_| topic.state != TopicState::Promoted) else { continue };
            messages.extend(reversal::set_aside(&local.name, topic));
            count += 1;
        }
        messages.push(format!("Reversed topics: {count}"));
        Ok(messages)
    }

    /// Returns why some topics are left out. [`Action::CheckReverse`] begins nothing, and names the others, too.
    pub(super) async fn begin_reversal(
        &self,
        request: &AlterMirrorRequest,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        let (name, mut link) = (request.name.as_str(), self.link_of(request)?);
        let (source, cluster) = self.connect(name, &mut link).await?;
        let selection = Selection::of(&link).map_err(invalid)?;
        let (topic, _) = selection.topics(&cluster).next().ok_or_else(|| invalid("No topic of the source matches."))?;
        let origins = source.origins(&self.shard.image().cluster_id, &[topic]).await.map_err(invalid)?;
        let origins = origins.ok_or_else(|| invalid("Only a mirror between two Coreline clusters can be reversed."))?;
        let image = self.shard.image();
        let (topics, mut refusals) = reversal::reversible(&image, &selection, &cluster, &origins.origins);
        let has_begun = image.mirrors.links.get(name).is_some_and(|known| known.source_cluster_id == cluster.id)
            && image.mirrors.topics_of(name).any(|(_, t)| !t.rewinds.is_empty() && t.state != TopicState::Promoted);
        if !topics.is_empty() {
            refusals.extend(self.check_rights(&link, (&source, &cluster), caller.rights).await?);
            if request.action == Action::CheckReverse as i8 {
                if image.mirrors.links.get(name).is_none_or(|known| known.source_cluster_id != cluster.id) {
                    check_new_link(&image, name)?;
                }
                let topics = topics.iter().filter_map(|topic| image.topic_by_id(topic.id));
                return Ok(topics
                    .map(|topic| format!("Would reverse topic {}.", topic.name))
                    .chain(refusals)
                    .collect());
            }
            caller.check_waits()?;
            let done = submit(&self.shard, name, MirrorCommand::Reverse(Box::new(link), topics)).await?;
            refusals.extend(ended_moves(done));
        } else if !has_begun && !refusals.is_empty() {
            return Err(invalid(format!("There is nothing to reverse. {}.", first_few(&refusals, "; "))));
        } else if !has_begun {
            return Err(invalid(format!(
                "There is nothing to reverse: {} has no mirror with topics that are writable here. Send the command to the \
                 former source, with the promoted cluster in --from. If its mirror was deleted, delete the topics here and use \
                 `coreline mirror create`.",
                request.source
            )));
        }
        Ok(refusals)
    }

    /// Rewinds the group offsets of the topics whose partitions are all rewound, and lets these topics follow the source.
    pub(super) async fn end_rewinds(self: &Rc<Self>, name: &str) -> Result<(), Error> {
        let (image, mut ids, mut topics) = (self.shard.image(), Vec::new(), Vec::new());
        for (id, topic) in image.mirrors.topics_of(name).filter(|(_, topic)| topic.state == TopicState::Rewinding) {
            if topic.rewinds.iter().all(|rewind| rewind.is_done) {
                ids.push(id);
                let is_truncated = topic.rewinds.iter().any(|rewind| !rewind.copies.is_empty());
                topics.extend(image.topic_by_id(id).filter(|_| is_truncated).map(|local| local.name.to_string()));
            }
        }
        if !topics.is_empty() {
            let (action, name) = (Action::RewindOffsets as i8, name.to_owned());
            let request = AlterMirrorRequest { action, name, topics, ..Default::default() };
            self.commit_on_all_brokers(&request).await.map_err(|why| why.about("cannot rewind group offsets"))?;
        }
        if !ids.is_empty() {
            submit(&self.shard, name, MirrorCommand::EndRewind(ids)).await.map_err(|error| error.message)?;
        }
        Ok(())
    }
}
