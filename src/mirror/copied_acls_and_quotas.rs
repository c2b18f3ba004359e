//! What one cluster tells another about the ACLs and quotas that it has copied from there.
//!
//! Without it, two clusters that mirror each other would return each other's revoked ACLs, and a former source would not know
//! which of its ACLs the promoted cluster has revoked.

use crate::first_few;
use crate::group_acls::EnabledRoles;
use crate::group_offset_ownership::Handover;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::commands::SourceSecurity;
use coreline_cluster::controller::mirrors::applications::first_name;
use coreline_cluster::controller::mirrors::{Copied, LinkState, left_behind, moved_from};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::Acl;
use coreline_security::acl_binding::{PatternKind, Permission, ResourceKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The ACLs and quotas that a cluster has copied from the one that asks, even if they were deleted since.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Copies {
    /// Those about which the cluster that asks still decides.
    pub echoes: BTreeSet<Copied>,
    /// Those that a promotion has handed over to the cluster that responds.
    pub handed_over: BTreeSet<Copied>,
    /// What it has of groups.
    pub groups: Handover,
    /// Its own roles, if ACLs for groups of users have an effect there.
    pub roles: Option<EnabledRoles>,
    /// Its `allow.everyone.if.no.acl.found`. Release 0.5.0 does not tell it.
    pub allows_without_acl: bool,
}

impl Copies {
    /// Returns what this cluster has copied from the one with this id.
    pub(crate) fn of(image: &ClusterImage, cluster_id: &str) -> Self {
        let held_by = |holder: String| image.mirrors.copies_of(&holder).cloned().gather();
        let mut copies = Self {
            echoes: held_by(left_behind(cluster_id)),
            handed_over: held_by(moved_from(cluster_id)),
            groups: Handover::of(image, cluster_id),
            roles: EnabledRoles::of(image.security.acls.roles()),
            allows_without_acl: false,
        };
        for (name, link) in image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == cluster_id) {
            let set = if link.state == LinkState::Promoted { &mut copies.handed_over } else { &mut copies.echoes };
            set.extend(image.mirrors.copies_of(name).cloned());
        }
        let moved = image.mirrors.moved(cluster_id);
        copies.handed_over.extend(copies.echoes.extract_if(.., |copied| moved.has_taken_over(copied)));
        copies
    }

    /// Encodes it as JSON, like the metadata that it comes from.
    pub(crate) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("it has no maps").into()
    }

    /// Decodes it. An older version sends nothing.
    ///
    /// # Errors
    /// The bytes are invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_slice(bytes).map_err(|error| failure!("cannot read which ACLs the source has copied: {error}"))
    }

    /// Adds it to what was read from the source.
    pub(crate) fn add_to(self, security: &mut SourceSecurity) {
        security.echoes.extend(self.echoes);
        security.handed_over.extend(self.handed_over);
    }
}

/// Leaves those ACLs to this cluster that a promotion has handed over, but whose topics have stayed: they are about some of the
/// topics `here`, and about none that the link has `selected`. A mirror copies all ACLs, also if it moves only a few topics.
pub(crate) fn keep_for_topics_that_stayed(
    security: &mut SourceSecurity,
    here: &BTreeSet<&str>,
    selected: &BTreeSet<&str>,
) {
    let stayed = security
        .handed_over
        .iter()
        .filter(|copied| matches!(copied, Copied::Acl(acl) if is_about_any(acl, here) && !is_about_any(acl, selected)));
    security.echoes.extend(stayed.cloned());
}

fn is_about_any(acl: &Acl, topics: &BTreeSet<&str>) -> bool {
    covered_by(acl, topics).next().is_some()
}

/// Returns those of some topics that an ACL is about. Names with the same beginning are neighbours.
pub(crate) fn covered_by<'a>(acl: &'a Acl, topics: &'a BTreeSet<&'a str>) -> impl Iterator<Item = &'a str> {
    topics.range(first_name(acl)..).copied().take_while(|topic| acl.is_about(ResourceKind::Topic, topic))
}

/// Describes an ACL without its permission, such as `User:shop READ on topic orders`.
pub(crate) fn in_words(acl: &Acl) -> String {
    let (resource, more) =
        (acl.resource.name().to_lowercase(), if acl.pattern == PatternKind::Prefixed { "*" } else { "" });
    format!("{} {} on {resource} {}{more}", acl.principal, acl.operation.name(), acl.name)
}

/// Names the ACLs with a permission that the source has added for applications that have moved here, which a mirror does not copy.
pub(crate) fn withheld(
    image: &ClusterImage,
    cluster_id: &str,
    security: &SourceSecurity,
    permission: Permission,
) -> Option<String> {
    let moved = image.mirrors.moved(cluster_id);
    let is_new =
        |acl: &&Acl| !image.security.acls.contains(acl) && !image.mirrors.is_copy(&Copied::Acl((*acl).clone()));
    let acls = security.acls.iter().flatten().filter(is_new).filter(|acl| !moved.admits(acl, false));
    let names: Vec<String> = acls.filter(|acl| acl.permission == permission).map(in_words).collect();
    (!names.is_empty()).then(|| {
        let (names, verb) = (first_few(&names, "; "), if permission == Permission::Deny { "denies" } else { "allows" });
        format!("the source now {verb} what belongs to applications that have moved; add these ACLs here if they are meant for this cluster too, or else remove them there: {names}")
    })
}
