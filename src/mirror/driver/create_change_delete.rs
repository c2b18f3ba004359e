//! Carries out AlterMirror requests.

use super::Mirrors;
use super::commands::{SUBMIT_TIMEOUT_MS, submit};
use super::source_client::{Listing, Source};
use super::topic_and_settings_sync::Leftovers;
use crate::acl_lockout::{StopCause, not_enforced};
use crate::first_few;
use crate::options::Options;
use crate::shared_schemas::{left_after_deletion, note_on_exclusion, outlasts_mirror};
use crate::source_response_parsing::Cluster;
use crate::topic_selection::{Selection, Surveyor, missing_permissions};
use crate::what_moves_together::principal;
use coreline_cluster::controller::commands::{MirrorCommand, TopicRef, check_new_link, find_link};
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_cluster::controller::mirrors::schemas::own_log;
use coreline_cluster::controller::mirrors::{Extras, Link, LinkChange, LinkState, SourceAccess, TopicState};
use coreline_cluster::controller::{CommandError, Outcome};
use coreline_cluster::settings::deletion_command;
use coreline_config::tiering;
use coreline_config::topic_protection_and_trash::{is_protected, protected_message};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::pattern::Pattern;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, flag};
use coreline_security::Secret;
use coreline_security::authorizer::Rights;
use futures_util::future::join;
use std::rc::Rc;

/// The client that asks for an action.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    /// What it may do.
    pub rights: &'a Rights,
    /// Returns true once it has closed its connection.
    pub is_gone: &'a dyn Fn() -> bool,
}

impl Caller<'_> {
    /// Fails if the client has gone. An action that has waited calls this before its first change: an operator who has
    /// interrupted the command counts on nothing happening later.
    pub(super) fn check_waits(self) -> Result<(), CommandError> {
        if (self.is_gone)() {
            return Err(CommandError::new(
                ErrorCode::RequestTimedOut,
                "The client has disconnected. Nothing was changed.",
            ));
        }
        Ok(())
    }
}

pub(super) fn invalid(why: impl Into<Error>) -> CommandError {
    let why: Error = why.into();
    CommandError::new(ErrorCode::InvalidRequest, why.into_message())
}

fn access_of(request: &AlterMirrorRequest) -> SourceAccess {
    let security = request.security.entries.iter().map(|(key, value)| (key.clone(), Secret::new(value.to_vec())));
    SourceAccess { bootstrap: request.source.clone(), security: security.gather() }
}

fn released_link(request: &AlterMirrorRequest) -> Link {
    let lacks = |bit: i32| request.flags & bit == 0;
    Link {
        access: access_of(request),
        topics: request.pattern.clone(),
        extras: Extras {
            groups: lacks(flag::NO_GROUPS),
            acls: lacks(flag::NO_ACLS),
            quotas: lacks(flag::NO_QUOTAS),
            schemas: lacks(flag::NO_SCHEMAS),
        },
        replication_factor: request.replication_factor,
        throttle: u64::try_from(request.throttle).unwrap_or(0),
        ..Link::default()
    }
}

impl Mirrors {
    /// Returns what was done or found, for the operator.
    pub(crate) async fn alter(
        self: &Rc<Self>,
        mut request: AlterMirrorRequest,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        let action = Action::from_wire(request.action).ok_or_else(|| invalid(request.unknown_action_message()))?;
        request.action = action as i8;
        let (shard, name) = (&*self.shard, request.name.as_str());
        if action != Action::ReportDemand {
            self.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
            caller.check_waits()?;
        }
        if !matches!(
            action,
            Action::Create | Action::CheckCreate | Action::Plan | Action::Reverse | Action::CheckReverse
        ) {
            find_link(&shard.image(), name)?;
        }
        match action {
            Action::Create | Action::CheckCreate => self.create(name, self.link_of(&request)?, action, caller).await,
            Action::Plan => {
                let mut link = self.link_of(&request)?;
                let (source, cluster, selection) = self.look_at_source("plan", &link).await?;
                link.source_cluster_id.clone_from(&cluster.id);
                // At the same time, because each login at a distant source takes seconds.
                let undecided = Box::pin(self.find_undecided(&link, (&source, &cluster)));
                let (lines, undecided) = join(self.plan(&link, &source, &cluster, &selection), undecided).await;
                let mut lines = [lines.map_err(invalid)?, undecided.map_err(invalid)?].concat();
                // Otherwise the plan names the permissions, without which the ACLs may be unreadable.
                if missing_permissions(&link, &selection, &cluster).is_empty()
                    && source.cannot_copy(link.extras).is_empty()
                {
                    lines.extend(self.check_rights(&link, (&source, &cluster), caller.rights).await?);
                }
                Ok(lines)
            }
            Action::Alter => self.change(&request, caller).await,
            Action::Pause => submit(shard, name, MirrorCommand::Pause).await.map(|_| Vec::new()),
            Action::Resume => {
                Box::pin(self.check_resume(name, caller)).await?;
                let accepts_gaps = request.flags & flag::ACCEPT_GAPS != 0;
                submit(shard, name, MirrorCommand::Resume { accepts_gaps }).await.map(|_| Vec::new())
            }
            Action::Promote => self.promote(&request, caller).await,
            Action::Delete => self.delete(name, request.flags & flag::DELETE_TOPICS != 0).await,
            Action::Reverse => self.reverse(&request, caller).await,
            Action::CheckReverse => self.begin_reversal(&request, caller).await,
            Action::ReportDemand => Ok(self.demands(name).await.iter().map(u64::to_string).collect()),
            Action::CopyOffsets | Action::RewindOffsets | Action::ListGroups => {
                self.commit_on_node(&request).await.map_err(invalid)
            }
            Action::CheckPromote => unreachable!("the handler responds with a preview"),
        }
    }

    /// Refuses to continue topics that have stopped for lack of an authorizer, while that lasts and the source has ACLs.
    async fn check_resume(&self, name: &str, caller: Caller<'_>) -> Result<(), CommandError> {
        let image = self.shard.image();
        let is_held = |state: &TopicState| match state {
            TopicState::Stopped(why) => StopCause::from_stored(why) == StopCause::NoAuthorizer,
            _ => false,
        };
        if !image.mirrors.topics_of(name).any(|(_, topic)| is_held(&topic.state)) {
            return Ok(());
        }
        if let Some(broker) = self.broker_without_authorizer().await {
            let (link, mut left) = (find_link(&image, name)?, Leftovers::default());
            let (source, cluster, _) = self.look_at_source(name, link).await?;
            self.read_rights((name, link), &source, &cluster, &mut left).await.map_err(invalid)?;
            if left.has_acls {
                return Err(invalid(format!("The mirror is not resumed, because {}.", not_enforced(broker))));
            }
        }
        caller.check_waits()
    }

    /// Returns the link that a request asks for.
    pub(super) fn link_of(&self, request: &AlterMirrorRequest) -> Result<Link, CommandError> {
        // Only links of earlier versions may have a syntax whose cost has no limit. A reversal may name such a link again.
        let is_stored =
            self.shard.image().mirrors.links.get(&request.name).is_some_and(|link| link.topics == request.pattern);
        if !is_stored {
            Pattern::new(&request.pattern)
                .map_err(|error| invalid(format!("expected a regular expression for the topics: {error}")))?;
        }
        self.changed(released_link(request), &Options::of(request).map_err(invalid)?.change)
    }

    /// Returns a link with other filters or tiering, if this cluster can honour them.
    fn changed(&self, link: Link, change: &LinkChange) -> Result<Link, CommandError> {
        if *change == LinkChange::default() {
            return Ok(link);
        }
        if change.tiers == Some(true) && !self.shard.config.has_object_store() {
            return Err(invalid(format!(
                "--tiered requires an object store. Set {} on all brokers first.",
                tiering::URL
            )));
        }
        if let Some(Err(error)) = change.topics.as_deref().map(Pattern::new) {
            return Err(invalid(format!("expected a regular expression for the topics: {error}")));
        }
        let link = change.applied_to(link);
        Selection::of(&link).map_err(invalid)?;
        Ok(link)
    }

    async fn look_at_source(&self, name: &str, link: &Link) -> Result<(Source, Cluster, Selection), CommandError> {
        let (selection, source) =
            (Selection::of(link).map_err(invalid)?, Source::new(&self.shard, name, link).map_err(invalid)?);
        let cluster = source
            .metadata(Listing::WithPermissions)
            .await
            .map_err(|why| invalid(format!("{why}. Check the address and the security settings.")))?;
        if cluster.id == self.shard.image().cluster_id {
            return Err(invalid(format!(
                "The source has the id of this cluster, {}. A cluster cannot mirror itself.",
                cluster.id
            )));
        }
        Ok((source, cluster, selection))
    }

    async fn look_with_permissions(&self, name: &str, link: &Link) -> Result<(Source, Cluster), CommandError> {
        let (source, cluster, selection) = self.look_at_source(name, link).await?;
        let impossible = source.cannot_copy(link.extras);
        if !impossible.is_empty() {
            return Err(invalid(format!("The mirror cannot copy {}.", impossible.join("; nor "))));
        }
        let missing = missing_permissions(link, &selection, &cluster);
        if !missing.is_empty() {
            return Err(invalid(format!("The mirror lacks these permissions at the source: {}.", missing.join("; "))));
        }
        Ok((source, cluster))
    }

    /// Checks the settings of a new link, and gives it the id of its source.
    pub(super) async fn connect(&self, name: &str, link: &mut Link) -> Result<(Source, Cluster), CommandError> {
        let image = self.shard.image();
        if !usize::try_from(link.replication_factor).is_ok_and(|factor| factor <= image.brokers.len()) {
            let message = format!(
                "Expected a replication factor of 1 to {}, found {}.",
                image.brokers.len(),
                link.replication_factor
            );
            return Err(CommandError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        let (source, cluster) = self.look_with_permissions(name, link).await?;
        link.source_cluster_id.clone_from(&cluster.id);
        Ok((source, cluster))
    }

    async fn create(
        &self,
        name: &str,
        mut link: Link,
        action: Action,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        check_new_link(&self.shard.image(), name)?;
        let (source, cluster) = self.connect(name, &mut link).await?;
        let mut warnings = self.check_rights(&link, (&source, &cluster), caller.rights).await?;
        warnings.extend(note_on_exclusion(&Selection::of(&link).map_err(invalid)?));
        if action == Action::CheckCreate {
            return Ok(warnings);
        }
        warnings.extend(Box::pin(self.find_undecided(&link, (&source, &cluster))).await.map_err(invalid)?);
        caller.check_waits()?;
        submit(&self.shard, name, MirrorCommand::Create(Box::new(link.clone()))).await?;
        let image = self.shard.image();
        let moved = image.mirrors.applications_from(&link.source_cluster_id);
        warnings.extend(moved.map(|(_, moved)| {
format!("Not copied, because it has moved here: {}. After a rehearsal, use the --forget flags of `coreline mirror alter`.", moved.in_words())
}));
        // The link exists now, and tries again by itself.
        Ok(match self.follow((name, &link), (&source, &cluster), &mut Surveyor::default(), true, None).await {
            Ok(left) => {
                warnings.into_iter().chain(Leftovers { undecided: Vec::new(), ..left }.into_messages()).collect()
            }
            Err(why) => [warnings, vec![why.into_message()]].concat(),
        })
    }

    /// A new address always comes with its own security settings, so the stored secrets cannot be sent elsewhere.
    async fn change(&self, request: &AlterMirrorRequest, caller: Caller<'_>) -> Result<Vec<String>, CommandError> {
        let (shard, name, image) = (&*self.shard, request.name.as_str(), self.shard.image());
        let Options { change, mut forget, .. } = Options::of(request).map_err(invalid)?;
        let (access, throttle) =
            ((!request.source.is_empty()).then(|| access_of(request)), u64::try_from(request.throttle).ok());
        let before = find_link(&image, name)?;
        let mut link = self.changed(before.clone(), &change)?;
        link.access = access.clone().unwrap_or(link.access);
        let mut messages = Vec::new();
        if link != *before || access.is_some() {
            let (source, cluster) = self.look_with_permissions(name, &link).await?;
            if (&link.filters.acls, &link.filters.exclude_acls) != (&before.filters.acls, &before.filters.exclude_acls)
            {
                messages = self.check_rights(&link, (&source, &cluster), caller.rights).await?;
            }
        }
        if forget != Application::default() && own_log(&image).is_some() {
            // The command cannot be repeated once the application is forgotten.
            Box::pin(self.prepare_registry()).await.map_err(|why| invalid(format!("Nothing was changed: {why}.")))?;
        }
        caller.check_waits()?;
        // First, because only it can still be refused.
        if forget != Application::default() {
            forget.users = forget.users.iter().map(|user| principal(user)).gather();
            messages.extend(submit(shard, name, MirrorCommand::Forget(Box::new(forget))).await?);
            shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
            let (after, source) = (shard.image(), &before.source_cluster_id);
            let is_moved =
                |topic: &String| after.mirrors.applications_from(source).any(|(_, moved)| moved.topics.contains(topic));
            let topics = image.mirrors.applications_from(source).flat_map(|(_, moved)| &moved.topics);
            let forgotten: Vec<&String> = topics.filter(|topic| !is_moved(topic)).collect();
            messages.extend(Box::pin(self.release_subjects(&forgotten)).await.err().map(Error::into_message));
        }
        if change != LinkChange::default() {
            submit(shard, name, MirrorCommand::Select(Box::new(change))).await?;
            let selection = Selection::of(&link).map_err(invalid)?;
            messages.extend(note_on_exclusion(&selection));
            let mirrored = image.mirrors.topics_of(name).filter(|(id, _)| image.mirrors.read_only(*id).is_some());
            let names = mirrored.filter_map(|(id, _)| Some(image.topic_by_id(id)?.name.to_string()));
            let names: Vec<String> = names.filter(|topic| !selection.has_topic(topic)).collect();
            messages.extend((!names.is_empty()).then(|| {
                let names = first_few(&names, ", ");
                format!("These topics are no longer selected, but are mirrored until you delete or promote them here: {names}")
            }));
        }
        if access.is_some() || throttle.is_some() {
            submit(shard, name, MirrorCommand::Alter { access, throttle }).await?;
        }
        Ok(messages)
    }

    async fn delete(self: &Rc<Self>, name: &str, deletes_topics: bool) -> Result<Vec<String>, CommandError> {
        let mut messages = Vec::new();
        if deletes_topics && find_link(&self.shard.image(), name)?.state != LinkState::Promoted {
            let command = || {
                let image = self.shard.image();
                let ids = image.mirrors.topics_of(name).filter(|(id, _)| image.mirrors.read_only(*id).is_some());
                let mut topics: Vec<_> = ids.filter_map(|(id, _)| image.topic_by_id(id)).collect();
                topics.retain(|topic| !outlasts_mirror(&image, &topic.name));
                if let Some(topic) = topics.iter().find(|topic| is_protected(&topic.configs)) {
                    return Err(CommandError::new(ErrorCode::PolicyViolation, protected_message(&topic.name)));
                }
                let topics = topics.iter().map(|topic| TopicRef::Id(topic.id)).collect();
                Ok(deletion_command((&self.shard.config, &image), topics, self.shard.runtime.wall_ms()))
            };
            // A refusal must leave the mirror running.
            command()?;
            // Otherwise the link would create them again.
            submit(&self.shard, name, MirrorCommand::Pause).await?;
            let command = command()?;
            match self.shard.submit(command, Some(SUBMIT_TIMEOUT_MS)).await? {
                Outcome::Topics(deleted) => {
                    messages.push(format!("Deleted topics: {}", deleted.len()));
                    deleted.into_iter().try_for_each(|topic| topic.result.map(drop))?;
                }
                other => unreachable!("expected an outcome for each topic, got {other:?}"),
            }
            Box::pin(self.leave_schemas(name)).await?;
            self.shard.catch_up(SUBMIT_TIMEOUT_MS).await?;
        }
        messages.extend(left_after_deletion(&self.shard.image()).filter(|_| deletes_topics));
        submit(&self.shard, name, MirrorCommand::Delete).await.map(|_| messages)
    }
}
