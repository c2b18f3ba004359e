//! The flags with which commands are given the settings of a node.

use super::load::{Loaded, environment, load, load_as_given};
use coreline_config::{Override, parse_override};
use coreline_formats::Error;
use std::path::{Path, PathBuf};

/// Where the settings of a node come from. Without a file, only overrides and defaults apply.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeSettings {
    /// The configuration file of the node, in the format of Kafka's server.properties.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also read settings from environment variables, as `coreline start` does with this flag.
    #[arg(long)]
    kafka_variables: bool,
    /// A setting that takes precedence over the file; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<Override>,
}

impl NodeSettings {
    pub(super) fn file(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    pub(crate) fn load(&self) -> Result<Loaded, Error> {
        self.load_with(&[])
    }

    /// Loads the settings with a file that was not given with `--config`.
    pub(crate) fn load_file(&self, file: &Path) -> Result<Loaded, Error> {
        load(Some(file), &self.variables(), &self.overrides)
    }

    /// Loads the settings with further overrides, which take precedence over all others.
    pub(crate) fn load_with(&self, more: &[Override]) -> Result<Loaded, Error> {
        load(self.config.as_deref(), &self.variables(), &[&self.overrides[..], more].concat())
    }

    /// Loads the settings with the data directory that they name, whatever the volumes are.
    pub(crate) fn load_as_given(&self) -> Result<Loaded, Error> {
        load_as_given(self.config.as_deref(), &self.variables(), &self.overrides)
    }

    fn variables(&self) -> Vec<(String, String)> {
        if self.kafka_variables { environment() } else { Vec::new() }
    }
}
