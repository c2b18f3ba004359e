//! The log levels of a running process: those of `CORELINE_LOG`, and the changes since startup.
//!
//! A logger stands for modules of the source code, and is named with dots because Kafka's tools accept no colons. As in Log4j, a
//! logger without a level of its own has that of the nearest one above it.

use coreline_broker::diagnostics::{LevelChange, ROOT_LOGGER};
use std::collections::BTreeMap;
use tracing::Level;
use tracing_subscriber::filter::Targets;

/// Each logger with the prefixes of its `tracing` targets. The first one tells the level that it inherits.
const LOGGERS: [(&str, &[&str]); 21] = [
    (ROOT_LOGGER, &[""]),
    ("coreline", &["coreline"]),
    ("coreline.admin", &["coreline_web"]),
    (
        "coreline.broker",
        &[
            "coreline_broker",
            "coreline_node",
            "coreline_controller",
            "coreline_balancer",
            "coreline_mirror",
            "coreline_share_groups",
        ],
    ),
    (
        "coreline.broker.controller",
        &["coreline_controller", "coreline_node::apply_image", "coreline_node::controller_handle"],
    ),
    ("coreline.broker.coordinator", &["coreline_node::coordinator"]),
    ("coreline.broker.cores", &["coreline_node::cores"]),
    ("coreline.broker.handlers", &["coreline_broker::handlers", "coreline_node::fetch", "coreline_node::produce"]),
    ("coreline.broker.net", &["coreline_node::net"]),
    ("coreline.broker.replication", &["coreline_node::replication"]),
    ("coreline.broker.security", &["coreline_node::security"]),
    ("coreline.broker.server", &["coreline_broker::server"]),
    ("coreline.cli", &["coreline_cli"]),
    ("coreline.io", &["coreline_io"]),
    ("coreline.pure", &["coreline_coordinators"]),
    ("coreline.shards", &["coreline_shards"]),
    ("coreline.store", &["coreline_store"]),
    ("coreline.store.compaction", &["coreline_store::compaction"]),
    ("coreline.store.journal", &["coreline_store::journal"]),
    ("coreline.store.recovery", &["coreline_store::recovery"]),
    ("coreline.store.retention", &["coreline_store::retention"]),
];

#[derive(Clone, Debug)]
pub(super) struct Levels {
    /// The filter at startup.
    startup: String,
    changed: BTreeMap<&'static str, &'static str>,
}

impl Levels {
    pub(super) fn new(startup: String) -> Self {
        Self { startup, changed: BTreeMap::new() }
    }

    pub(super) fn with(mut self, changes: &[LevelChange]) -> Self {
        for (logger, level) in changes {
            match level {
                Some(level) => self.changed.insert(logger, level),
                None => self.changed.remove(logger),
            };
        }
        self
    }

    /// Returns the filter in the syntax of `tracing`. Of two directives for one target, the later one counts.
    pub(super) fn filter(&self) -> String {
        let changed = LOGGERS.iter().filter_map(|(logger, targets)| Some((self.changed.get(logger)?, targets)));
        let changed = changed.flat_map(|(level, targets)| {
            // The messages with which a node exits are errors.
            let level = if *level == "FATAL" { "error".to_owned() } else { level.to_lowercase() };
            targets
                .iter()
                .map(move |target| if target.is_empty() { level.clone() } else { format!("{target}={level}") })
        });
        let startup = self.startup.split(',').filter(|directive| !directive.is_empty()).map(str::to_owned);
        startup.chain(changed).collect::<Vec<_>>().join(",")
    }

    /// Returns each logger with its effective level.
    pub(super) fn effective(&self) -> Vec<(&'static str, &'static str)> {
        let filter = self.filter();
        // Directives for spans and fields say nothing about a whole logger.
        let directives = filter.split(',').filter(|directive| !directive.contains(['[', ']']));
        let targets: Targets =
            directives.collect::<Vec<_>>().join(",").parse().ok().filter(|_| !filter.is_empty()).unwrap_or_default();
        let inherited = |target: &str| {
            let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
            levels.iter().find(|level| targets.would_enable(target, level)).map_or("OFF", Level::as_str)
        };
        let level = |logger, target| self.changed.get(logger).copied().unwrap_or_else(|| inherited(target));
        LOGGERS.map(|(logger, targets)| (logger, level(logger, targets[0]))).to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn a_logger_inherits_from_the_nearest_one_above_it() {
        let shown = |levels: &Levels| {
            let all = BTreeMap::from_iter(levels.effective());
            ["root", "coreline.broker", "coreline.broker.net", "coreline.store.journal"].map(|logger| all[logger])
        };
        let levels = Levels::new("coreline_store=debug,coreline_io[span]=trace,warn".to_owned());
        assert_eq!(shown(&levels), ["WARN", "WARN", "WARN", "DEBUG"]);
        let levels =
            levels.with(&[("root", Some("INFO")), ("coreline.broker", Some("TRACE")), ("coreline.store", Some("OFF"))]);
        assert_eq!(shown(&levels), ["INFO", "TRACE", "TRACE", "OFF"]);
        let levels =
            levels.with(&[("coreline.broker", None), ("coreline.store", None), ("coreline.broker.net", Some("FATAL"))]);
        assert_eq!(shown(&levels), ["INFO", "INFO", "FATAL", "DEBUG"]);
        assert_eq!(shown(&Levels::new("coreline=info".to_owned())), ["OFF", "INFO", "INFO", "INFO"]);
    }

    #[test]
    fn every_target_is_a_module() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let modules =
            LOGGERS.iter().flat_map(|(_, targets)| *targets).filter_map(|target| target.strip_prefix("coreline_"));
        for path in modules.map(|module| module.replace("::", "/").replace("share_groups", "share-groups")) {
            let places = [path.clone(), format!("{path}.rs"), format!("../{path}")];
            assert!(places.iter().any(|place| sources.join(place).exists()), "{path}");
        }
    }
}
