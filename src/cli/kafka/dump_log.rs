//! `kafka-dump-log`: prints files of partitions. `coreline log dump` prints the same, and more kinds of files.

use super::{ToolResult, print};
use crate::log::dump::{Options, run as dump};
use crate::log::kind_of;
use crate::terminal::note;
use clap::Parser;
use std::path::PathBuf;

/// Print segments, indexes and snapshots of partitions.
#[derive(Debug, Parser)]
#[command(name = "kafka-dump-log", version)]
pub(super) struct Args {
    /// The files, separated by commas.
    #[arg(long, required = true, value_delimiter = ',', value_name = "FILES")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    options: Options,
    /// No effect: batches of any size are read.
    #[arg(long, value_name = "BYTES")]
    max_message_size: Option<u64>,
    #[command(flatten)]
    unsupported: UnsupportedArgs,
}

/// Decoders of topics that this broker does not have.
#[derive(Debug, clap::Args)]
struct UnsupportedArgs {
    /// Not supported: coreline log dump prints the metadata of the cluster.
    #[arg(long, hide = true)]
    cluster_metadata_decoder: bool,
    /// Not supported.
    #[arg(long, hide = true)]
    remote_log_metadata_decoder: bool,
    /// Not supported.
    #[arg(long, hide = true)]
    share_group_state_decoder: bool,
}

impl UnsupportedArgs {
    fn refuse(&self) -> ToolResult {
        let refusals = [
            (
                self.cluster_metadata_decoder,
                "--cluster-metadata-decoder is not supported: the metadata log of this broker has another format, which \
                 coreline log dump prints",
            ),
            (self.remote_log_metadata_decoder, "--remote-log-metadata-decoder is not supported"),
            (self.share_group_state_decoder, "--share-group-state-decoder is not supported"),
        ];
        match refusals.iter().find(|(is_given, _)| *is_given) {
            Some((_, why)) => Err((*why).into()),
            None => Ok(()),
        }
    }
}

pub(super) fn run(args: &Args) -> ToolResult {
    args.unsupported.refuse()?;
    if args.max_message_size.is_some() {
        tracing::warn!("--max-message-size has no effect here");
    }
    for file in &args.files {
        if kind_of(file).is_none() {
            print(&format!("Dumping {}\n", file.display()));
            note(format_args!("Ignoring unknown file {}", file.display()));
            continue;
        }
        // As in Kafka's tool, damage is printed and changes nothing else.
        dump(std::slice::from_ref(file), &args.options, false)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_a_list_and_decoders_have_kafkas_names() {
        let parse = |line: &str| Args::try_parse_from(line.split(' '));
        let package = "org.apache.kafka.tools.api";
        let args =
            parse(&format!("d --files a.log,b.log --value-decoder-class {package}.IntegerDecoder")).expect("valid");
        assert_eq!(args.files, [PathBuf::from("a.log"), PathBuf::from("b.log")]);
        assert!(parse("d --files a.log --key-decoder-class com.example.Mine").is_err());
        assert!(parse("d --print-data-log").is_err(), "no files");
    }

    #[test]
    fn missing_files_and_unsupported_decoders_are_errors() {
        let run = |line: &str| run(&Args::try_parse_from(line.split(' ')).expect("valid"));
        let missing = "/no/such/directory/00000000000000000000.log";
        assert!(run(&format!("d --files {missing}")).expect_err("no file").message().contains(missing));
        let error = run(&format!("d --files {missing} --cluster-metadata-decoder")).expect_err("not supported");
        assert!(error.message().starts_with("--cluster-metadata-decoder"), "{error}");
    }
}
