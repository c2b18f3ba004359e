//! The settings of clusters that `coreline cluster init` has made.

use super::key_definition::{Definition, Kind, Rule, key};

/// Whether likely mistakes are refused, and not only warned of.
pub const STRICT: &str = "coreline.strict.enable";

const STRICT_DOC: &str = "Whether nodes and coreline commands refuse likely mistakes, of which they otherwise only warn. coreline cluster init turns it on. Kafka's own tools are not affected.";

pub(super) const KEYS: &[Definition] =
    &[Definition { dynamic: true, ..key(STRICT, Kind::Boolean, Some("false"), Rule::Any, STRICT_DOC) }];
