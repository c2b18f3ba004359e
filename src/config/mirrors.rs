//! The settings of mirrors.

use super::{BrokerConfig, keys};
use coreline_security::settings::AllowedPaths;
use std::path::PathBuf;

impl BrokerConfig {
    /// Returns `coreline.mirror.allowed.paths`; `None` if all files are allowed.
    pub fn mirror_paths(&self) -> Option<AllowedPaths> {
        let key = keys::MIRROR_ALLOWED_PATHS;
        let paths = Some(self.get(key)).filter(|paths| *paths != ["*"])?;
        let paths = paths.into_iter().map(PathBuf::from).collect();
        Some(AllowedPaths { key: key.name, paths, limits_trust_stores: self.explicit(key.name).is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_value;

    #[test]
    fn only_absolute_paths_can_be_allowed() {
        let key = keys::MIRROR_ALLOWED_PATHS.definition;
        let is_valid = |text: &str| parse_value(key.name, key.kind, key.rule, text).is_ok();
        assert_eq!(["*", "", "/a, /b/c.pem"].map(is_valid), [true; 3]);
        assert_eq!(["a", "/a,*", "/a/*.pem", "/a/../b", "/a,,/b"].map(is_valid), [false; 5]);
    }
}
