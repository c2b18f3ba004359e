//! The API versions that a mirror uses with one broker of its source, and the check of that broker's responses.
//!
//! Each connection begins with ApiVersions, and then uses the highest versions that both sides have. An upgrade or a downgrade
//! restarts the broker, and thereby closes its connections.

use super::schema::source_responses::RESPONSES;
use super::{Api, ApiKey, schema};
use crate::cold::Gather;
use crate::{Error, failure};
use kafka_protocol::messages::ApiVersionsResponse;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

/// The version of ApiVersions that every broker accepts.
pub const API_VERSIONS_VERSION: i16 = 0;

/// Returns true if Coreline's own codec decodes the response, which checks counts itself.
const fn has_own_codec(key: i16) -> bool {
    key == ApiKey::DescribeMirror as i16
}

/// Returns the versions of an API that a mirror can use; `None` if it never sends that request.
pub fn usable_versions(key: i16) -> Option<RangeInclusive<i16>> {
    if has_own_codec(key) {
        return Some(0..=0);
    }
    RESPONSES.iter().find(|(known, ..)| *known as i16 == key).map(|(_, min, max, _)| *min..=*max)
}

/// A broker of the source has no version of an API that a mirror can use. This says nothing about what that API would describe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingApi {
    /// The API.
    pub api: ApiKey,
    /// The versions that the broker has.
    pub offered: Option<RangeInclusive<i16>>,
    /// The versions that a mirror can use.
    pub usable: RangeInclusive<i16>,
}

impl fmt::Display for MissingApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, (min, max)) = (self.api.name(), self.usable.clone().into_inner());
        match self.offered.clone().map(RangeInclusive::into_inner) {
            None => write!(f, "the source does not support {name}"),
            Some((from, to)) => {
                write!(f, "the source supports {name} in versions {from} to {to}, expected one of {min} to {max}")
            }
        }
    }
}

/// The versions that one broker offers, of the APIs that a mirror uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceVersions(BTreeMap<i16, RangeInclusive<i16>>);

impl SourceVersions {
    /// Reads a response.
    ///
    /// # Errors
    /// It has an error code.
    pub fn of(response: &ApiVersionsResponse) -> Result<Self, Error> {
        if response.error_code != 0 {
            return Err(failure!("the source refused ApiVersions with error {}", response.error_code));
        }
        let used = response.api_keys.iter().filter(|api| usable_versions(api.api_key).is_some());
        Ok(Self(used.map(|api| (api.api_key, api.min_version..=api.max_version)).gather()))
    }

    /// Returns true if the broker has a version of an API, even one that a mirror cannot use.
    pub fn offers(&self, api: ApiKey, version: i16) -> bool {
        self.0.get(&(api as i16)).is_some_and(|offered| offered.contains(&version))
    }

    /// Returns the highest version of an API that both sides have.
    ///
    /// # Errors
    /// There is none.
    ///
    /// # Panics
    /// If the API has no [usable versions](usable_versions).
    pub fn choose(&self, key: i16) -> Result<i16, MissingApi> {
        let known = Api::find(key).zip(usable_versions(key));
        let (api, usable) = known.expect("each request to a source has a schema for its response");
        // ApiVersions does not list Coreline's own APIs. They are sent only to a source that is known to be Coreline.
        let offered = if api.key.is_kafkas() { self.0.get(&key) } else { Some(&usable) };
        let common = offered.and_then(|offered| usable.clone().rev().find(|version| offered.contains(version)));
        common.ok_or_else(|| MissingApi { api: api.key, offered: offered.cloned(), usable: usable.clone() })
    }
}

/// Checks a response of another cluster, which begins with its correlation id, before the codec crate decodes it. See
/// [`schema`] for why.
///
/// # Errors
/// It does not follow the schema of this version, or no such request is sent to other clusters.
pub fn check_response(key: i16, version: i16, response: &[u8]) -> Result<(), Error> {
    if has_own_codec(key) {
        return Ok(());
    }
    let found = RESPONSES.iter().find(|(known, min, max, _)| *known as i16 == key && (*min..=*max).contains(&version));
    let (key, .., fields) = found.ok_or_else(|| failure!("unexpected response of API {key}, version {version}"))?;
    let api = Api::of(*key);
    let header_bytes = 4 + usize::from(api.flexible_response_header(version));
    let body = response.get(header_bytes..).ok_or("the response has no header")?;
    schema::check(fields, version, api.flexible(version), body).map_err(|error| failure!("{error}"))
}
