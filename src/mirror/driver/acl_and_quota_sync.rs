//! Copies ACLs and quotas, and checks before a mirror begins that its ACLs will protect its topics and harm nobody here.

use super::Mirrors;
use super::commands::submit;
use super::create_change_delete::invalid;
use super::source_client::{Listing, Source, all_acls};
use super::topic_and_settings_sync::Leftovers;
use crate::acl_lockout::{
    Guard, PLACEHOLDER, acls_after, closing_acl, lockout_message, not_enforced, open_without_acl, spare_cluster,
};
use crate::copied_acls_and_quotas::{Copies, keep_for_topics_that_stayed, withheld};
use crate::first_few;
use crate::group_acls::{self, Differences, SourceGroups};
use crate::source_response_parsing::Cluster;
use crate::states::{Finding, Inventory, Item, State, States};
use crate::topic_selection::Selection;
use coreline_cluster::controller::commands::{MirrorCommand, SourceSecurity, security_records};
use coreline_cluster::controller::mirrors::{Copied, Extras, Link, TopicState};
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_formats::{Error, ErrorKind, failure};
use coreline_security::acl_binding::{Operation, Permission};
use coreline_security::acl_matching::Acls;
use coreline_security::authorizer::Rights;
use coreline_security::{Acl, Resource};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long another broker may take to say whether it has an authorizer.
const TIMEOUT: Duration = Duration::from_secs(10);

fn rights_of(security: &SourceSecurity) -> Inventory {
    let acls = security.acls.iter().flatten().cloned().map(Copied::Acl);
    let quotas = security.quotas.iter().flatten().map(|(entity, key, _)| Copied::Quota(entity.clone(), *key));
    let finding = |copied: &Copied| if security.echoes.contains(copied) { Finding::Ours } else { Finding::Nothing };
    acls.chain(quotas).map(|copied| (Item::Right(copied.clone()), finding(&copied))).gather()
}

/// The topics of one link, for [`closing_acls`].
struct LinkTopics<'a> {
    /// Those that it mirrors, or is about to create.
    copies: BTreeSet<&'a str>,
    /// See [`open_without_acl`].
    open_there: BTreeSet<&'a str>,
}

/// Returns the ACLs that close what `allow.everyone.if.no.acl.found` would open with the ACLs `after`.
fn closing_acls(
    guard: &Guard,
    (image, states): (&ClusterImage, &States<'_>),
    seen: &Inventory,
    after: &Acls,
    LinkTopics { copies, open_there }: &LinkTopics<'_>,
) -> Vec<Acl> {
    // The placeholders of the last round are missing from `after`, and are made again for as long as they are needed.
    let (mut there, mut closing) = (Acls::default(), Vec::new());
    for (item, finding) in seen {
        if let Item::Right(Copied::Acl(acl)) = item {
            there.set(acl, true);
            closing.extend(closing_acl(acl, after).filter(|_| states.of(item, *finding) == State::Excluded));
        }
    }
    // The source may have opened a stopped topic only to delete it, or have another one under its name.
    let is_closed_there = |topic: &&str| !open_there.contains(topic) || states.stopped.contains(topic);
    closing.extend(guard.close(after, copies.iter().copied().filter(is_closed_there)));
    // With those of other links, which may copy no ACLs.
    let mirrored = image.visible_topics().filter(|topic| image.mirrors.read_only(topic.id).is_some());
    let mirrored = mirrored.map(|topic| &*topic.name).chain(copies.iter().copied());
    closing.extend(guard.closing_acls(&there, after, &mirrored.gather()));
    // What the source removes must not open any other topic. A link that has closed its own copy also decides when to open it.
    let others = image.visible_topics().filter(|topic| !topic.internal && !copies.contains(&*topic.name));
    closing.extend(guard.closing_acls(&image.security.acls, after, &others.map(|topic| &*topic.name).gather()));
    closing
}

impl Mirrors {
    /// Returns the ACLs and quotas of the source, which of them came from here, and how those for groups differ in their
    /// effect. If only the quotas cannot be read, that is added to the failures, because revocations must still arrive.
    pub(super) async fn read_rights(
        &self,
        (name, link): (&str, &Link),
        source: &Source,
        cluster: &Cluster,
        left: &mut Leftovers,
    ) -> Result<(SourceSecurity, Differences), Error> {
        if !link.extras.acls && !link.extras.quotas {
            return Ok(Default::default());
        }
        let (own_id, selection) = (self.shard.image().cluster_id.clone(), Selection::of(link)?);
        // Any topic tells whether the source is Coreline, but the mirror needs permissions only for those that it selects.
        let selects_any = selection.topics(cluster).next().is_some();
        let topics = selection.topics(cluster).map(|(name, _)| name).chain(cluster.topics.keys());
        let topics: Vec<&str> = topics.take(10).map(String::as_str).collect();
        let copies = async || match source.origins(&own_id, &topics).await {
            Ok(found) => Copies::decode(&found.unwrap_or_default().details_json.0),
            // A mirror that copies only quotas need not have the permission to ask.
            Err(_) if !link.extras.acls || !selects_any && !source.is_known_as_coreline() => Ok(Copies::default()),
            Err(why) => Err(why),
        };
        // Before and after, because the source may copy or remove one in between.
        let before = copies().await?;
        let mut security = source.security(Extras { quotas: false, ..link.extras }).await?;
        match source.security(Extras { acls: false, ..link.extras }).await {
            Ok(found) => security.quotas = found.quotas,
            Err(why) => left.failures.push(why),
        }
        before.add_to(&mut security);
        let mut after = copies().await?;
        let groups = match after.roles.take() {
            Some(roles) => SourceGroups::Enabled(roles),
            None if source.is_known_as_coreline() => SourceGroups::Disabled,
            None => SourceGroups::Unknown,
        };
        let is_declared_open = after.allows_without_acl;
        after.add_to(&mut security);
        let guard = Guard::of(&self.shard.config).filter(|guard| guard.rules.allows_without_acl);
        let kind = if guard.is_some() && !is_declared_open { Listing::WithPermissions } else { Listing::All };
        // After the ACLs, because a topic may just have been deleted together with them.
        let listing = if security.acls.is_some() { &source.metadata(kind).await? } else { cluster };
        let image = self.shard.image();
        if !security.handed_over.is_empty() {
            let here = image.topics().map(|topic| &*topic.name).gather();
            let selected = selection.topics(cluster).map(|(name, _)| name.as_str()).gather();
            keep_for_topics_that_stayed(&mut security, &here, &selected);
        }
        let (states, mut seen) = (States::new(&image, link)?.with_listing(listing), rights_of(&security));
        security.acls = security.acls.is_some().then(|| states.wanted_acls(&seen));
        let is_due = |name: &&str| {
            image.topic(name).is_none()
                && states.of(&Item::Topic((*name).to_owned()), Finding::Nothing) == State::Following
        };
        let new = Vec::from_iter(selection.topics(cluster).map(|(name, _)| name.as_str()).filter(is_due));
        security.new_topics = new.iter().map(|name| (*name).to_owned()).gather();
        if let Some(guard) = guard {
            let is_copy = |id| image.mirrors.read_only(id).is_some_and(|topic| topic.link == name);
            let copies = image.visible_topics().filter(|topic| is_copy(topic.id)).map(|topic| &*topic.name);
            let topics = LinkTopics {
                copies: copies.chain(new).gather(),
                open_there: open_without_acl(listing, is_declared_open),
            };
            let closing = closing_acls(&guard, (&image, &states), &seen, &acls_after(&image, name, &security), &topics);
            security.acls.iter_mut().for_each(|acls| acls.extend(closing.iter().cloned()));
        }
        let waiting = states.waiting_acls(&seen);
        left.has_acls = waiting.is_some() || security.acls.as_ref().is_some_and(|acls| !acls.is_empty());
        left.notes.extend(waiting);
        left.seen.append(&mut seen);
        let differences =
            security.acls.as_ref().map(|acls| group_acls::compare(acls, &groups, image.security.acls.roles()));
        Ok((security, differences.unwrap_or_default()))
    }

    pub(super) async fn follow_rights(
        &self,
        (name, link): (&str, &Link),
        (source, cluster): (&Source, &Cluster),
        left: &mut Leftovers,
    ) -> Result<(), Error> {
        let (mut security, groups) = self.read_rights((name, link), source, cluster, left).await?;
        left.notes.extend(groups.note);
        let (image, guard) = (self.shard.image(), Guard::of(&self.shard.config));
        let mut exposure = groups.lost_denial;
        // As in CreateAcls, only the first ACL needs the other brokers: afterwards, none starts without an authorizer by mistake.
        let is_first = image.security.acls.iter().next().is_none();
        if left.has_acls
            && (is_first || guard.is_none())
            && let Some(broker) = self.broker_without_authorizer().await
        {
            let why = not_enforced(broker);
            let copies = image.mirrors.topics_of(name).filter(|(_, topic)| topic.state == TopicState::Mirroring);
            for (id, _) in copies {
                submit(&self.shard, name, MirrorCommand::Stop(id, why.clone())).await.map_err(|error| error.message)?;
            }
            if is_first {
                // That broker would shut down.
                security.acls = None;
            }
            exposure = Some(why);
        }
        // As an error, it holds up new topics and a promotion. Revocations still arrive.
        let result = exposure.map_or(Ok(()), |why| Err(Error::new(ErrorKind::Unsupported, why)));
        left.notes.extend(withheld(&image, &link.source_cluster_id, &security, Permission::Allow));
        if security_records(&image, name, &security).is_empty() {
            return result;
        }
        if let Some(why) = guard.and_then(|guard| guard.locked_out(&image, &acls_after(&image, name, &security))) {
            left.failures.push(failure!("the ACLs on the cluster resource are not copied, because {why}"));
            spare_cluster(&image, &mut security);
        }
        if !security_records(&image, name, &security).is_empty() {
            submit(&self.shard, name, MirrorCommand::FollowSecurity(security)).await.map_err(|error| error.message)?;
        }
        result
    }

    /// Checks this cluster for a new link. `operator` are the rights of the client that asks for it. Returns warnings.
    pub(super) async fn check_rights(
        &self,
        link: &Link,
        (source, cluster): (&Source, &Cluster),
        operator: &Rights,
    ) -> Result<Vec<String>, CommandError> {
        let refuse = |why: String| Err(invalid(format!("The mirror is refused, because {why}, or use --no-acls.")));
        let (security, groups) = match self.read_rights(("", link), source, cluster, &mut Leftovers::default()).await {
            Ok(found) if found.0.acls.as_ref().is_some_and(|acls| !acls.is_empty()) => found,
            Err(why) if link.extras.acls => return refuse(format!("{why}. Correct that and try again")),
            _ => return Ok(Vec::new()),
        };
        let (guard, me) = (Guard::of(&self.shard.config), self.shard.node_id());
        let Some(guard) = guard else { return refuse(not_enforced(me)) };
        if let Some(broker) = self.broker_without_authorizer().await {
            return refuse(not_enforced(broker));
        }
        // No link has the empty name, so this only adds ACLs.
        let image = self.shard.image();
        let after = Arc::new(acls_after(&image, "", &security));
        let loses_alter = !operator.with_acls(&after).sees(Operation::Alter, Resource::Cluster);
        let harm =
            guard.locked_out(&image, &after).or_else(|| loses_alter.then(|| lockout_message("you", Operation::Alter)));
        if let Some(why) = harm.or_else(|| guard.closed_topics(&image, &after)).or(groups.lost_denial) {
            return refuse(why);
        }
        let names =
            Selection::of(link).map_err(invalid)?.topics(cluster).map(|(name, _)| name.clone()).collect::<Vec<_>>();
        let (open, closed): (Vec<String>, Vec<String>) =
            names.into_iter().partition(|name| guard.is_open(&after, name));
        let placeholders = security.acls.iter().flatten().filter(|acl| acl.principal.name == PLACEHOLDER);
        let placeholders: BTreeSet<&String> = placeholders.map(|acl| &acl.name).gather();
        let closed = Vec::from_iter(closed.into_iter().filter(|name| placeholders.contains(name)));
        let closed = (!closed.is_empty()).then(|| {
            format!(
                "Warning: only super users can use these topics here, because they have no ACL that is copied, and are not known to \
                 be open at the source: {}. To open one, run `coreline acl add --allow-principal 'User:*' --operation All --topic NAME`.",
                first_few(&closed, ", ")
            )
        });
        let open = (!open.is_empty()).then(|| {
            let topics = first_few(&open, ", ");
            format!("Warning: allow.everyone.if.no.acl.found lets any client here use these topics, which have no ACL: {topics}")
        });
        Ok(open.into_iter().chain(closed).chain(groups.note.map(|note| format!("Warning: {note}."))).collect())
    }

    /// Returns a running broker that would not enforce ACLs.
    pub(super) async fn broker_without_authorizer(&self) -> Option<BrokerId> {
        let me = self.shard.node_id();
        if self.shard.config.authorizer().is_none() {
            return Some(me);
        }
        let others = self.shard.active_brokers().into_iter().filter(|broker| *broker != me);
        join_all(others.map(|broker| self.lacks_authorizer(broker))).await.into_iter().flatten().next()
    }

    /// A broker without an authorizer says so to anyone. One that does not respond is taken to be like this one.
    async fn lacks_authorizer(&self, broker: BrokerId) -> Option<BrokerId> {
        let request = all_acls().with_resource_name_filter(Some(text("-")));
        let response = self.shard.call_broker(broker, 1, &request, TIMEOUT).await.ok()?;
        (response.error_code == ErrorCode::SecurityDisabled.code()).then_some(broker)
    }
}
