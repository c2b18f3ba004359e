//! `coreline mirror copy-back`: appends the records that were written here after a promotion to the source, and sets groups there
//! to the same records.

use super::output;
use crate::CommonArgs;
use crate::client_config::options_of_file;
use crate::dry_run::DryRun;
use crate::terminal::note;
use coreline_client::Admin;
use coreline_client::mirrors::copy_back::{Rollback, TIMEOUT};
use coreline_client::mirrors::describe;
use coreline_client::topic_changes::Mode;
use coreline_formats::Error;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("application").args(["topics", "groups"]).required(true).multiple(true)))]
pub(super) struct CopyBackArgs {
    /// The name of the mirror.
    name: String,
    /// Copy the committed records that this topic has got since its promotion. Can be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Let this group continue at the source with the first records that it has not read here. Can be repeated.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// A properties file with the Kafka client settings for TLS and SASL at the source, for a user that may write there.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) dry_run: DryRun,
}

pub(super) fn run(args: &CopyBackArgs, common: &CommonArgs) -> Result<String, Error> {
    let mut client = common.connect(TIMEOUT)?;
    let (mirror, _) = Admin::new(&mut client).describe_mirror(&args.name)?;
    let all = describe(&mut client, "")?;
    let source_options = options_of_file(args.source_config.as_deref(), TIMEOUT.into())?;
    let mode = if args.dry_run.is_on { Mode::ValidateOnly } else { Mode::Apply };
    let mut rollback = Rollback::connect(&mirror, all, source_options, common.access(TIMEOUT)?, mode)?;
    let lines = rollback.run(&args.topics, &args.groups, note)?;
    Ok(output::messages(&lines, common.json))
}
