//! What a mirror cannot do with a source that lacks APIs or their newer versions, in words for the operator. It goes by the broker
//! that has last sent metadata.

use super::Source;
use coreline_cluster::controller::mirrors::Extras;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::source_versions::MissingApi;
use coreline_formats::{Error, failure};

/// The first version of Metadata that tells a client its permissions.
pub(super) const PERMISSIONS_FROM: i16 = 8;
/// The first version of OffsetFetch that can refuse to tell offsets which an open transaction is about to change.
pub(super) const STABLE_OFFSETS_FROM: i16 = 7;

/// An API, and what a source costs whose highest version is below this one.
const OLD_VERSIONS: [(ApiKey, i16, &str); 5] = [
    (ApiKey::Metadata, PERMISSIONS_FROM, "Not checked: the permissions of the mirror, which the source does not tell"),
    (
        ApiKey::Metadata,
        10,
        "Note: the source has no topic ids, so a topic that is created again there is recognized only by its records; run \
         `coreline mirror verify` before a promotion",
    ),
    (
        ApiKey::Fetch,
        9,
        "Note: the source has no leader epochs, so a truncation there is recognized only by its records; run `coreline mirror \
         verify` before a promotion",
    ),
    (ApiKey::Fetch, 10, "Note: the source may refuse to send records that are compressed with zstd"),
    (
        ApiKey::OffsetFetch,
        STABLE_OFFSETS_FROM,
        "Note: the source does not tell whether a transaction is about to commit group offsets; stop transactional \
         applications gracefully before a promotion",
    ),
];

/// Says that no mirror is possible without an API.
pub(super) fn too_old(missing: &Error) -> Error {
    failure!("{missing}; a source needs at least the protocol of Kafka 1.0")
}

impl Source {
    pub(in crate::driver) fn lacks(&self, api: ApiKey) -> Option<MissingApi> {
        self.versions.borrow().choose(api as i16).err()
    }

    /// Returns true from Kafka 4.0 on. Groups of older brokers have no settings, and a request for them is logged as an error.
    pub(in crate::driver) fn has_group_settings(&self) -> bool {
        let is_new = self.versions.borrow().offers(ApiKey::ConsumerGroupDescribe, 1);
        (is_new || self.lacks(ApiKey::ShareGroupDescribe).is_none()) && self.lacks(ApiKey::DescribeConfigs).is_none()
    }

    /// Names what a link is to copy and the source cannot tell, each with its remedy.
    pub(in crate::driver) fn cannot_copy(&self, extras: Extras) -> Vec<String> {
        let parts: [(bool, &[ApiKey], &str, &str); 3] = [
            (
                extras.groups,
                &[ApiKey::ListGroups, ApiKey::OffsetFetch],
                "group offsets",
                "use --no-groups, and set them here with `coreline group`",
            ),
            (
                extras.acls,
                &[ApiKey::DescribeAcls],
                "ACLs",
                "use --no-acls, and protect the topics here with `coreline acl`",
            ),
            (
                extras.quotas,
                &[ApiKey::DescribeClientQuotas],
                "quotas",
                "use --no-quotas, and set them here with `coreline quota`",
            ),
        ];
        let named = parts.into_iter().filter(|(is_wanted, ..)| *is_wanted).filter_map(|(_, apis, what, remedy)| {
            Some(format!("{what}, because {} ({remedy})", apis.iter().find_map(|api| self.lacks(*api))?))
        });
        named.collect()
    }

    /// Says so if the settings of topics cannot be copied.
    pub(in crate::driver) fn note_on_settings(&self) -> Option<String> {
        self.lacks(ApiKey::DescribeConfigs).map(|missing| {
            format!(
                "topic settings are not copied, because {missing}; new topics keep their records for ever, until you set \
                 retention.ms or cleanup.policy here"
            )
        })
    }

    /// Returns the lines of a plan about old versions.
    pub(in crate::driver) fn notes_on_versions(&self) -> Vec<String> {
        let is_below = |api: ApiKey, from: i16| self.versions.borrow().choose(api as i16).is_ok_and(|used| used < from);
        OLD_VERSIONS
            .iter()
            .filter(|(api, from, _)| is_below(*api, *from))
            .map(|(.., note)| (*note).to_owned())
            .collect()
    }
}
