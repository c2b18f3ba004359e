//! The API versions that a mirror uses with its source, and the check of the source's responses.

use crate::protocol::schema::source_responses::RESPONSES;
use crate::protocol::{ApiKey, schema};

/// Returns the one version of an API that is sent to other clusters. Kafka 2.8 to 4.4 and Coreline all have it,
/// except for DescribeMirror, and for DescribeShareGroupOffsets, which only a source with share groups gets.
#[must_use]
pub fn source_version(key: i16) -> Option<i16> {
    if key == ApiKey::DescribeMirror as i16 {
        return Some(0);
    }
    RESPONSES.iter().find(|(known, ..)| *known as i16 == key).map(|(_, version, ..)| *version)
}

/// Checks a response of another cluster, which begins with its correlation id, before the codec crate decodes it. See
/// [`schema`] for why.
///
/// # Errors
/// It does not follow the schema of [`source_version`], or no such request is sent to other clusters.
pub fn check_source_response(key: i16, response: &[u8]) -> Result<(), String> {
    if key == ApiKey::DescribeMirror as i16 {
        // Coreline's own codec checks counts itself.
        return Ok(());
    }
    let found = RESPONSES.iter().find(|(known, ..)| *known as i16 == key);
    let (_, version, flexible, fields) = found.ok_or_else(|| format!("unexpected response of API {key}"))?;
    let body = response.get(4 + usize::from(*flexible)..).ok_or("the response has no header")?;
    schema::check(fields, *version, *flexible, body).map_err(|error| error.to_string())
}
