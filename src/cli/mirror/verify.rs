//! `coreline mirror verify`: compares the records of both clusters.

use crate::CommonArgs;
use crate::client_config::options_of_file;
use crate::table::table;
use coreline_client::leaders::Leaders;
use coreline_client::mirrors::verify::{Verdict, Verification};
use coreline_formats::Error;
use coreline_formats::protocol::mirror::MirrorRow;
use coreline_mirror::report::Details;
use coreline_mirror::verify::Comparison;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(super) struct VerifyArgs {
    /// The name of the mirror.
    pub(super) name: String,
    /// Verify only this topic. Can be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Verify only this many offsets at the end of each partition. By default, everything is read from both clusters.
    #[arg(long, value_name = "OFFSETS", value_parser = clap::value_parser!(i64).range(1..))]
    last: Option<i64>,
    /// A properties file with the Kafka client settings for TLS and SASL at the source.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
}

pub(super) fn run(
    args: &VerifyArgs,
    mirror: &MirrorRow,
    details: &Details,
    common: &CommonArgs,
) -> Result<String, Error> {
    let verification = Verification::new(mirror, details, &args.topics)?;
    let source = Leaders::connect(&mirror.source, options_of_file(args.source_config.as_deref(), TIMEOUT.into())?)?;
    let here = Leaders::connect(&common.bootstrap_server, common.options(TIMEOUT)?)?;
    let Verdict { comparisons, failure } = verification.run(source, here, args.last)?;
    let text = format(&comparisons, common.json);
    let Some(why) = failure else { return Ok(text) };
    crate::terminal::print(&text)?;
    Err(why.into())
}

fn format(results: &[(&str, Comparison)], is_json: bool) -> String {
    if is_json {
        let one = |(topic, found): &(&str, Comparison)| json!({ "topic": topic, "equal_batches": found.equal, "compacted_batches": found.compacted, "difference": found.difference });
        return format!("{:#}\n", Value::from_iter(results.iter().map(one)));
    }
    let row = |(topic, found): &(&str, Comparison)| {
        let result = found.difference.clone().unwrap_or_else(|| "same".to_owned());
        vec![(*topic).to_owned(), found.equal.to_string(), found.compacted.to_string(), result]
    };
    table(
        &["topic", "equal batches", "compacted batches", "result"],
        1..3,
        &results.iter().map(row).collect::<Vec<_>>(),
    )
}
