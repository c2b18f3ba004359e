//! Copies ACLs and quotas, and checks before a mirror begins that its ACLs will protect its topics and harm nobody here.

use super::Mirrors;
use super::commands::submit;
use super::create_change_delete::invalid;
use super::source_client::{Source, all_acls};
use super::source_error::SourceError;
use super::topic_and_settings_sync::Leftovers;
use crate::acl_lockout::{Guard, NOT_ENFORCED, acls_after, lockout_message, spare_cluster};
use crate::copied_acls_and_quotas::{Copies, keep_for_topics_that_stayed, withheld};
use crate::first_few;
use crate::group_acls::{self, Differences, SourceGroups};
use crate::host::MirrorHost;
use crate::source_response_parsing::Cluster;
use crate::topic_selection::Selection;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::{MirrorCommand, SourceSecurity, security_records};
use coreline_cluster::controller::mirrors::{Copied, Extras, Link};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::{Operation, Permission};
use coreline_security::acl_matching::Acls;
use coreline_security::authorizer::Rights;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// How long another broker may take to say whether it has an authorizer.
const TIMEOUT: Duration = Duration::from_secs(10);

impl<H: MirrorHost> Mirrors<H> {
    /// Returns the ACLs and quotas of the source, which of them came from here, and how those for groups differ in their
    /// effect. If only the quotas cannot be read, that is
    /// added to `failures`, because revocations must still arrive.
    async fn read_rights(
        &self,
        (name, link): (&str, &Link),
        source: &Source<H>,
        cluster: &Cluster,
        failures: &mut Vec<SourceError>,
    ) -> Result<(SourceSecurity, Differences), SourceError> {
        if !link.extras.acls && !link.extras.quotas {
            return Ok(Default::default());
        }
        let (own_id, selection) = (self.host.image().cluster_id.clone(), Selection::of(link)?);
        // Any topic tells whether the source is Coreline, but the mirror needs permissions only for those that it selects.
        let selects_any = selection.topics(cluster).next().is_some();
        let topics = selection.topics(cluster).map(|(name, _)| name).chain(cluster.topics.keys());
        let topics: Vec<&str> = topics.take(10).map(String::as_str).collect();
        let copies = async || match source.origins(&own_id, &topics).await {
            Ok(found) => Ok(Copies::decode(&found.unwrap_or_default().details_json.0)?),
            // A mirror that copies only quotas need not have the permission to ask.
            Err(_) if !link.extras.acls || !selects_any && !source.is_known_as_coreline() => Ok(Copies::default()),
            Err(why) => Err(why),
        };
        // Before and after, because the source may copy or remove one in between.
        let before = copies().await?;
        let mut security = source.security(Extras { quotas: false, ..link.extras }).await?;
        match source.security(Extras { acls: false, ..link.extras }).await {
            Ok(found) => security.quotas = found.quotas,
            Err(why) => failures.push(why),
        }
        before.add_to(&mut security);
        let mut after = copies().await?;
        let groups = match after.roles.take() {
            Some(roles) => SourceGroups::Enabled(roles),
            None if source.is_known_as_coreline() => SourceGroups::Disabled,
            None => SourceGroups::Unknown,
        };
        after.add_to(&mut security);
        let image = self.host.image();
        if !security.handed_over.is_empty() {
            let here = image.topics().map(|topic| &*topic.name).collect();
            let selected = selection.topics(cluster).map(|(name, _)| name.as_str()).collect();
            keep_for_topics_that_stayed(&mut security, &here, &selected);
        }
        let guard = Guard::of(self.host.config()).filter(|guard| guard.rules.allows_without_acl);
        let mut there = Acls::default();
        security.acls.iter().flatten().filter(|_| guard.is_some()).for_each(|acl| there.set(acl, true));
        // A controller of an older version does not know of echoes.
        let echoes = &security.echoes;
        if let Some(acls) = &mut security.acls {
            acls.retain(|acl| image.security.acls.contains(acl) || !echoes.contains(&Copied::Acl(acl.clone())));
            // A copy that a changed filter no longer selects stays until the source revokes it.
            acls.retain(|acl| image.security.acls.contains(acl) || selection.has_acl(acl));
        }
        if let Some(guard) = guard {
            // With those of other links, which would otherwise remove each other's ACLs.
            let mirrored =
                image.topics().filter(|topic| image.mirrors.read_only(topic.id).is_some()).map(|topic| &*topic.name);
            let new =
                selection.topics(cluster).map(|(name, _)| name.as_str()).filter(|name| image.topic(name).is_none());
            let after = acls_after(&image, name, &security);
            let mut closing = guard.closing_acls(&there, &after, &mirrored.chain(new).collect());
            // What the source removes must not open a topic that has moved here, or that is this cluster's own.
            let writable =
                image.visible_topics().filter(|topic| !topic.internal && image.mirrors.read_only(topic.id).is_none());
            let writable = writable.map(|topic| &*topic.name).collect();
            closing.extend(guard.closing_acls(&image.security.acls, &after, &writable));
            security.acls.iter_mut().for_each(|acls| acls.extend(closing.iter().cloned()));
        }
        let differences =
            security.acls.as_ref().map(|acls| group_acls::compare(acls, &groups, image.security.acls.roles()));
        Ok((security, differences.unwrap_or_default()))
    }

    pub(super) async fn follow_rights(
        &self,
        (name, link): (&str, &Link),
        (source, cluster): (&Source<H>, &Cluster),
        left: &mut Leftovers,
    ) -> Result<(), SourceError> {
        let (mut security, groups) = self.read_rights((name, link), source, cluster, &mut left.failures).await?;
        left.notes.extend(groups.note);
        // As a failure, it also stops a promotion.
        left.failures.extend(groups.lost_denial.map(|why| SourceError { why, is_forbidden: true }));
        let (image, guard) = (self.host.image(), Guard::of(self.host.config()));
        if guard.is_none() && security.acls.as_ref().is_some_and(|acls| !acls.is_empty()) {
            left.notes.push(format!("broker {} {NOT_ENFORCED}", self.host.node_id()));
        }
        left.notes.extend(withheld(&image, &link.source_cluster_id, &security, Permission::Allow));
        left.denials = withheld(&image, &link.source_cluster_id, &security, Permission::Deny);
        if security_records(&image, name, &security).is_empty() {
            return Ok(());
        }
        if let Some(why) = guard.and_then(|guard| guard.locked_out(&image, &acls_after(&image, name, &security))) {
            left.failures.push(format!("the ACLs on the cluster resource are not copied, because {why}").into());
            spare_cluster(&image, &mut security);
        }
        if !security_records(&image, name, &security).is_empty() {
            submit(&*self.host, name, MirrorCommand::FollowSecurity(security)).await.map_err(|error| error.message)?;
        }
        Ok(())
    }

    /// Checks this cluster for a new link. `operator` are the rights of the client that asks for it. Returns warnings.
    pub(super) async fn check_rights(
        &self,
        link: &Link,
        (source, cluster): (&Source<H>, &Cluster),
        operator: &Rights,
    ) -> Result<Vec<String>, CommandError> {
        let refuse = |why: String| Err(invalid(format!("The mirror is refused, because {why}, or use --no-acls.")));
        let (security, groups) = match self.read_rights(("", link), source, cluster, &mut Vec::new()).await {
            Ok(found) if found.0.acls.as_ref().is_some_and(|acls| !acls.is_empty()) => found,
            Err(why) if link.extras.acls => return refuse(format!("{why}. Correct that and try again")),
            _ => return Ok(Vec::new()),
        };
        let (guard, me) = (Guard::of(self.host.config()), self.host.node_id());
        let Some(guard) = guard else { return refuse(format!("broker {me} {NOT_ENFORCED}")) };
        let others = self.host.active_brokers().into_iter().filter(|broker| *broker != me);
        if let Some(broker) =
            join_all(others.map(|broker| self.lacks_authorizer(broker))).await.into_iter().flatten().next()
        {
            return refuse(format!("broker {broker} {NOT_ENFORCED}"));
        }
        // No link has the empty name, so this only adds ACLs.
        let image = self.host.image();
        let after = Arc::new(acls_after(&image, "", &security));
        let loses_alter = !operator.with_acls(&after).sees(Operation::Alter, Resource::Cluster);
        let harm =
            guard.locked_out(&image, &after).or_else(|| loses_alter.then(|| lockout_message("you", Operation::Alter)));
        if let Some(why) = harm.or_else(|| guard.closed_topics(&image, &after)).or(groups.lost_denial) {
            return refuse(why);
        }
        let names =
            Selection::of(link).map_err(invalid)?.topics(cluster).map(|(name, _)| name.clone()).collect::<Vec<_>>();
        let open: Vec<String> = names.into_iter().filter(|name| guard.is_open(&after, name)).collect();
        let open = (!open.is_empty()).then(|| {
            let topics = first_few(&open, ", ");
            format!("Warning: allow.everyone.if.no.acl.found lets any client here use these topics, which have no ACL: {topics}")
        });
        Ok(open.into_iter().chain(groups.note.map(|note| format!("Warning: {note}."))).collect())
    }

    /// A broker without an authorizer says so to anyone. One that does not respond is taken to be like this one.
    async fn lacks_authorizer(&self, broker: BrokerId) -> Option<BrokerId> {
        let request = all_acls().with_resource_name_filter(Some(text("-")));
        let response = self.host.call_broker(broker, 1, &request, TIMEOUT).await.ok()?;
        (response.error_code == ErrorCode::SecurityDisabled.code()).then_some(broker)
    }
}
