//! The log levels of a running process: those of `CORELINE_LOG`, and the changes since startup.
//!
//! A logger is a module of the source code, named with dots because Kafka's tools accept no colons. As in Log4j, a
//! logger without a level of its own has that of the nearest one above it.

use coreline_broker::diagnostics::{LevelChange, ROOT_LOGGER};
use std::collections::BTreeMap;
use tracing::Level;
use tracing_subscriber::filter::Targets;

const LOGGERS: [&str; 21] = [
    ROOT_LOGGER,
    "coreline",
    "coreline.admin",
    "coreline.broker",
    "coreline.broker.controller",
    "coreline.broker.coordinator",
    "coreline.broker.cores",
    "coreline.broker.handlers",
    "coreline.broker.net",
    "coreline.broker.replication",
    "coreline.broker.security",
    "coreline.broker.server",
    "coreline.cli",
    "coreline.io",
    "coreline.pure",
    "coreline.shards",
    "coreline.store",
    "coreline.store.compaction",
    "coreline.store.journal",
    "coreline.store.recovery",
    "coreline.store.retention",
];

/// Returns the prefix of the `tracing` targets of a logger: `coreline_broker::net` for `coreline.broker.net`.
fn target(logger: &str) -> String {
    if logger == ROOT_LOGGER { String::new() } else { logger.replacen('.', "_", 1).replace('.', "::") }
}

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
        let changed = self.changed.iter().map(|(logger, level)| {
            // The messages with which a node exits are errors.
            let level = if *level == "FATAL" { "error".to_owned() } else { level.to_lowercase() };
            if *logger == ROOT_LOGGER { level } else { format!("{}={level}", target(logger)) }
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
        let inherited = |logger: &str| {
            let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
            levels.iter().find(|level| targets.would_enable(&target(logger), level)).map_or("OFF", Level::as_str)
        };
        LOGGERS.map(|logger| (logger, self.changed.get(logger).copied().unwrap_or_else(|| inherited(logger)))).to_vec()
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
    fn every_logger_is_a_module() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        // The coordinators log under the name of the crate that they were released in.
        let names = LOGGERS.iter().filter_map(|logger| logger.strip_prefix("coreline.")).filter(|name| *name != "pure");
        for path in names.map(|name| name.replace('.', "/")) {
            let places = [path.clone(), format!("{path}.rs"), format!("../{path}")];
            assert!(places.iter().any(|place| sources.join(place).exists()), "{path}");
        }
    }
}
