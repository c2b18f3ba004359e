//! The configuration keys of mirrors.

use super::BrokerConfig;
use super::key_definition::{Definition, Kind, Rule};
use super::value::items;
use coreline_security::settings::AllowedPaths;
use std::path::PathBuf;

const DEFAULT_PATH: &str = "/etc/coreline/mirrors";

/// It is not dynamic: whoever may create a mirror often may change the settings of brokers, too.
const ALLOWED_PATHS: Definition = Definition {
    name: "coreline.mirror.allowed.paths",
    kind: Kind::List,
    default: Some(DEFAULT_PATH),
    rule: Rule::Paths,
    dynamic: false,
    doc: "The files, and the directories with files, that the settings of a mirror may name as key stores, trust stores, keytabs and ticket caches. While it is not set, trust stores may be anywhere. * allows all files of this node, including its own keys. If empty, no file is allowed, and mirrors must use inline PEM settings.",
};

/// The keys.
pub(super) const KEYS: &[Definition] = &[ALLOWED_PATHS];

impl BrokerConfig {
    /// Returns `coreline.mirror.allowed.paths`; `None` if all files are allowed.
    pub fn mirror_paths(&self) -> Option<AllowedPaths> {
        let explicit = self.explicit(ALLOWED_PATHS.name);
        let text = Some(explicit.unwrap_or(DEFAULT_PATH)).filter(|text| text.trim() != "*")?;
        let paths = items(text).map(PathBuf::from).collect();
        Some(AllowedPaths { key: ALLOWED_PATHS.name, paths, limits_trust_stores: explicit.is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_value;

    #[test]
    fn only_absolute_paths_can_be_allowed() {
        let is_valid =
            |text: &str| parse_value(ALLOWED_PATHS.name, ALLOWED_PATHS.kind, ALLOWED_PATHS.rule, text).is_ok();
        assert_eq!(["*", "", "/a, /b/c.pem"].map(is_valid), [true; 3]);
        assert_eq!(["a", "/a,*", "/a/*.pem", "/a/../b", "/a,,/b"].map(is_valid), [false; 5]);
    }
}
