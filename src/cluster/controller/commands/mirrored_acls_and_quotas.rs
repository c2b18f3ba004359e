//! Turns the ACLs and quotas of a mirror's source into metadata records, and tracks which mirror holds each copy.

use crate::controller::image::ClusterImage;
use crate::controller::mirrors::applications::WholePromotions;
use crate::controller::mirrors::{Copied, LinkState, MirrorChange, left_behind, moved_from};
use crate::controller::records::MetadataRecord;
use crate::controller::security::SecurityChange;
use coreline_formats::cold::Gather;
use coreline_security::Acl;
use coreline_security::acl_binding::{Operation, Permission};
use coreline_security::quota::{QuotaEntity, QuotaKey, QuotaLimit};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The ACLs and quotas of a source; `None` for those that were not read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSecurity {
    /// All ACLs.
    pub acls: Option<BTreeSet<Acl>>,
    /// All quotas.
    pub quotas: Option<Vec<(QuotaEntity, QuotaKey, QuotaLimit)>>,
    /// Those that the source has copied from this cluster, which still decides about them. They are not copied back.
    #[serde(default)]
    pub echoes: BTreeSet<Copied>,
    /// Those that the source copied from this cluster before it was promoted, even if it has deleted them since.
    #[serde(default)]
    pub handed_over: BTreeSet<Copied>,
    /// The topics that the link creates next. ACLs on them follow the source from now on, so that none outlasts its revocation.
    #[serde(default)]
    pub new_topics: BTreeSet<String>,
}

pub(super) fn ownership(holder: &str, copied: &Copied, is_owned: bool) -> MetadataRecord {
    MetadataRecord::Mirror(MirrorChange::Copied(holder.to_owned(), Box::new(copied.clone()), is_owned))
}

/// Returns the ACLs and quotas here that follow the source of a link, each with the names that hold it so far. `listed` are
/// those that the source has.
///
/// They are those that came from that cluster, by whichever link. After a reversal,
/// they are also those that went there from here.
fn followed(
    image: &ClusterImage,
    name: &str,
    source: &SourceSecurity,
    listed: &BTreeSet<Copied>,
) -> BTreeMap<Copied, Vec<String>> {
    let (mirrors, mut followed) = (&image.mirrors, BTreeMap::<Copied, Vec<String>>::new());
    let Some(cluster) = mirrors.links.get(name).map(|link| &link.source_cluster_id) else { return followed };
    let links = mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == *cluster).map(|(other, _)| other);
    for holder in links.chain([&left_behind(cluster), &moved_from(cluster)]) {
        mirrors.copies_of(holder).for_each(|copied| followed.entry(copied.clone()).or_default().push(holder.clone()));
    }
    if mirrors.topics_of(name).any(|(_, topic)| !topic.rewinds.is_empty()) {
        let is_adopted = |copied: &&Copied| match copied {
            // The other cluster has no use for the ACLs of this one's brokers.
            Copied::Acl(acl) => acl.operation != Operation::ClusterAction && image.security.acls.contains(acl),
            Copied::Quota(entity, key) => image.security.quotas.of(entity).is_some_and(|all| all.contains_key(key)),
        };
        for copied in
            source.handed_over.union(listed).filter(|copied| !source.echoes.contains(copied)).filter(is_adopted)
        {
            followed.entry(copied.clone()).or_default();
        }
    }
    followed
}

/// Returns the ACLs that allow, and the quotas, that the promotion of another link of the same source has handed over. If one of
/// them is missing, this cluster has deleted it.
fn handed_over_by_others<'a>(image: &'a ClusterImage, name: &str) -> BTreeSet<&'a Copied> {
    let (mirrors, mut found) = (&image.mirrors, BTreeSet::new());
    let cluster = mirrors.links.get(name).map(|link| &link.source_cluster_id);
    for (other, link) in &mirrors.links {
        if link.state == LinkState::Promoted && Some(&link.source_cluster_id) == cluster && other != name {
            found.extend(mirrors.copies_of(other));
        }
    }
    found.retain(|copied| !matches!(copied, Copied::Acl(acl) if acl.permission == Permission::Deny));
    found
}

/// Returns the records that give this cluster the ACLs and quotas of a source. A link never changes or removes what this
/// cluster has created for itself, nor what has moved here with an [application](crate::controller::mirrors::applications).
pub fn security_records(image: &ClusterImage, name: &str, source: &SourceSecurity) -> Vec<MetadataRecord> {
    let acls = source.acls.iter().flatten().map(|acl| (Copied::Acl(acl.clone()), None));
    let quotas = source.quotas.iter().flatten();
    let wanted: BTreeMap<Copied, Option<QuotaLimit>> =
        acls.chain(quotas.map(|(entity, key, limit)| (Copied::Quota(entity.clone(), *key), Some(*limit)))).gather();
    let cluster = image.mirrors.links.get(name).map(|link| link.source_cluster_id.as_str());
    let (moved, promotions) = cluster
        .map(|id| (image.mirrors.moved(id), WholePromotions::of(image, id, &source.new_topics)))
        .unwrap_or_default();
    let mut followed = followed(image, name, source, &wanted.keys().cloned().gather());
    followed.retain(|copied, _| !promotions.has(copied));
    let change = |copied: &Copied, exists: bool, limit: Option<QuotaLimit>| {
        MetadataRecord::Security(match copied.clone() {
            Copied::Acl(acl) => SecurityChange::Acl { acl, exists },
            Copied::Quota(entity, key) => SecurityChange::Quota { entity, key, limit },
        })
    };
    let (mut records, handed_over) = (Vec::new(), handed_over_by_others(image, name));
    for (copied, limit) in wanted.iter().filter(|(copied, _)| !source.echoes.contains(copied)) {
        let is_new = !handed_over.contains(copied);
        let is_due = match copied {
            Copied::Acl(acl) => {
                is_new && !image.security.acls.contains(acl) && moved.admits(acl, image.mirrors.is_copy(copied))
            }
            Copied::Quota(entity, key) => {
                let here = image.security.quotas.of(entity).and_then(|all| all.get(key));
                here.map_or(is_new, |here| Some(*here) != *limit && followed.contains_key(copied))
                    && !moved.owns_quota(entity)
            }
        };
        if is_due {
            records.extend([change(copied, true, *limit), ownership(name, copied, true)]);
        }
    }
    let mut narrowed = BTreeSet::new();
    for (copied, holders) in &followed {
        if !(if matches!(copied, Copied::Acl(_)) { source.acls.is_some() } else { source.quotas.is_some() }) {
            continue;
        }
        let stays = wanted.contains_key(copied)
            || match copied {
                Copied::Quota(entity, _) => moved.owns_quota(entity),
                Copied::Acl(acl) if !image.security.acls.contains(acl) => false,
                Copied::Acl(acl) => {
                    let mut remainder = promotions.remainder(&moved, acl);
                    let stays = remainder.remove(acl);
                    narrowed.extend(remainder);
                    stays
                }
            };
        if !stays {
            records.push(change(copied, false, None));
        } else if !holders.iter().any(|holder| image.mirrors.links.contains_key(holder)) {
            // What another link holds stays with it, because its application may move here first.
            records.push(ownership(name, copied, true));
        }
        let released = holders.iter().filter(|holder| !stays || !image.mirrors.links.contains_key(*holder));
        records.extend(released.map(|holder| ownership(holder, copied, false)));
    }
    // The link holds these, so that they end with the move. One that this cluster has deleted must not return in this way.
    let narrowed = narrowed.into_iter().filter(|acl| !image.security.acls.contains(acl)).map(Copied::Acl);
    for acl in narrowed.filter(|acl| !image.mirrors.is_copy(acl)) {
        records.extend([change(&acl, true, None), ownership(name, &acl, true)]);
    }
    records
}
