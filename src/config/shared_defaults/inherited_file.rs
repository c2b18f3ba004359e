//! The file with the values that a broker has taken over from its cluster, or from the cluster that it was imported or restored from.
//!
//! Release 0.5.0 wrote some lines with the mark `#+`. They count like the others.

use super::setting::Setting;
use crate::read_properties;
use coreline_formats::log::checked_lines::{TO_ACCEPT_EDIT, comment_for, comment_matches};
use coreline_formats::text::Unchecked;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::path::Path;

/// The file in the metadata directory with the values that a broker has taken over.
pub const FILE: &str = "cluster-defaults.properties";
/// A copy of it, which shows that the file must be there. The name has no leading dot, or `rm DIR/*` would leave it.
pub const COPY: &str = "cluster-defaults.copy";

const MARK: &str = "#+ ";
const HEAD: &str = "# Taken over from the cluster. The broker's own settings take precedence.\n\
    # If you edit this file, delete its first line, which has a checksum.\n";

/// Returns the text of the [`FILE`].
pub fn encode(inherited: &BTreeMap<String, String>) -> String {
    let values = values(inherited);
    comment_for(&values) + HEAD + &values
}

fn values(inherited: &BTreeMap<String, String>) -> String {
    inherited.iter().fold(String::new(), |text, (key, value)| {
        let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
        text + key + "=" + &value + "\n"
    })
}

/// Reads the [`FILE`], which an operator may have edited.
///
/// # Errors
/// It has a key that brokers do not take over, an invalid value, or other values than it was written with.
pub fn decode(file: &[u8]) -> Result<BTreeMap<String, String>, Error> {
    // An editor may have saved it as UTF-16, which would hide the marks and the checksum.
    let text = Unchecked::decode(file).text;
    let file = text.as_bytes();
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let unmarked: Vec<u8> =
        lines.flat_map(|line| line.strip_prefix(MARK.as_bytes()).unwrap_or(line)).copied().collect();
    let mut inherited = BTreeMap::new();
    for line in read_properties(&unmarked).map_err(|error| error.to_string())? {
        let setting = Setting::of(&line.key).filter(|setting| setting.is_inherited());
        setting.ok_or_else(|| failure!("unexpected key {}", line.key))?.canonical(&line.key, &line.value)?;
        inherited.insert(line.key, line.value);
    }
    if !comment_matches(file, &values(&inherited)) {
        return Err(failure!("its checksum does not match. {TO_ACCEPT_EDIT}"));
    }
    Ok(inherited)
}

/// Returns the values of the [`FILE`] in a directory, given its contents and those of its [`COPY`], where they exist.
///
/// # Errors
/// The file is invalid, or has lost its values. Without them, the broker would delete records by its own retention.
pub fn read(directory: &Path, file: Option<&[u8]>, copy: Option<&[u8]>) -> Result<BTreeMap<String, String>, Error> {
    let (path, path_of_copy) = (directory.join(FILE), directory.join(COPY));
    let (path, path_of_copy) = (path.display(), path_of_copy.display());
    match (file.map_or(Ok(BTreeMap::new()), decode), copy) {
        (Ok(values), Some(_)) if values.is_empty() => Err(failure!(
            "{path} is missing or empty, but this broker has taken over defaults of its cluster. To keep them, copy \
             {path_of_copy} to that file. To go without them, delete the copy"
        )),
        (Ok(values), _) => Ok(values),
        (Err(why), Some(_)) => Err(failure!("{path}: {why}. Otherwise, replace it with its copy {path_of_copy}")),
        (Err(why), None) => Err(failure!("{path}: {why}. Otherwise, correct it by the settings of the other brokers")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;

    #[test]
    fn no_flipped_bit_truncation_or_removal_gives_other_values() {
        let written = map(&[("log.retention.ms", "31536000000"), ("auto.create.topics.enable", "false")]);
        let file = encode(&written).into_bytes();
        let flipped = (0..8 * file.len()).map(|bit| {
            let mut changed = file.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            changed
        });
        let changed = flipped.chain((0..file.len()).map(|len| file[..len].to_vec()));
        for changed in changed.map(Some).chain([None]) {
            let found = read(Path::new("/d"), changed.as_deref(), Some(&file));
            assert!(found.is_err() || found.as_ref() == Ok(&written), "{changed:?}");
        }
        let edited = read(Path::new("/d"), Some(b"log.retention.ms=5\n"), Some(&file));
        assert_eq!(edited, Ok(map(&[("log.retention.ms", "5")])));
    }
}
