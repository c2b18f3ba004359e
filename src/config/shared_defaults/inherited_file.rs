//! The file with the values that a broker has taken over from its cluster, or from the cluster that it was imported or restored from.
//!
//! Release 0.4.0 refuses a file with any key but those that protect records. The others have a mark, which it takes for a comment.
//!
//! ```text
//! log.retention.ms=-1
//! #+ auto.create.topics.enable=false
//! ```

use super::setting::Setting;
use crate::read_properties;
use std::collections::BTreeMap;

/// The file in the metadata directory with the values that a broker has taken over.
pub const FILE: &str = "cluster-defaults.properties";

const MARK: &str = "#+ ";
const HEAD: &str = "# Taken over from the cluster. The broker's own settings take precedence.\n\
    # A line that begins with #+ counts, too, except in versions before 0.5.0.\n";

/// Returns the text of the [`FILE`].
pub fn encode(inherited: &BTreeMap<String, String>) -> String {
    inherited.iter().fold(HEAD.to_owned(), |text, (key, value)| {
        let mark = if Setting::of(key).is_some_and(Setting::protects_records) { "" } else { MARK };
        let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
        text + mark + key + "=" + &value + "\n"
    })
}

/// Reads the [`FILE`], which an operator may have edited.
///
/// # Errors
/// It has a key that brokers do not take over, or an invalid value.
pub fn decode(file: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let unmarked: Vec<u8> =
        lines.flat_map(|line| line.strip_prefix(MARK.as_bytes()).unwrap_or(line)).copied().collect();
    let mut inherited = BTreeMap::new();
    for line in read_properties(&unmarked).map_err(|error| error.to_string())? {
        let setting = Setting::of(&line.key).filter(|setting| setting.is_inherited());
        setting.ok_or_else(|| format!("unexpected key {}", line.key))?.canonical(&line.key, &line.value)?;
        inherited.insert(line.key, line.value);
    }
    Ok(inherited)
}
