//! The highest API versions that a mirror uses with its source. [`source_versions`] negotiates lower ones.

use crate::protocol::source_versions;

/// Returns the highest version of an API that is sent to other clusters.
pub fn source_version(key: i16) -> Option<i16> {
    source_versions::usable_versions(key).map(|versions| *versions.end())
}

/// Does what [`source_versions::check_response`] does, for a response in the version of [`source_version`].
///
/// # Errors
/// It does not follow the schema, or no such request is sent to other clusters.
pub fn check_source_response(key: i16, response: &[u8]) -> Result<(), String> {
    source_versions::check_response(key, source_version(key).unwrap_or(-1), response)
}
