//! `kafka-console-share-consumer`: prints the records of a topic as a member of a share group.

use super::console_output::{Output, named_group};
use super::{TIMEOUT, ToolResult};
use crate::client_config::{ClientConfig, Part};
use crate::record_printer::Source;
use clap::Parser;
use coreline_client::groups::Groups;
use coreline_client::groups::share_reader::ShareReader;
use coreline_client::leaders::Leaders;
use coreline_connection::ConnectOptions;
use coreline_formats::protocol::share::AcknowledgeType;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

/// The default of the group and of the client id.
const NAME: &str = "console-share-consumer";

/// Print the records of a topic as a member of a share group, and accept them.
#[derive(Debug, Parser)]
#[command(name = "kafka-console-share-consumer", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    #[arg(long)]
    topic: String,
    /// The share group; by default console-share-consumer. Its share.auto.offset.reset decides where it begins.
    #[arg(long)]
    group: Option<String>,
    /// Reject the records instead of accepting them.
    #[arg(long, conflicts_with = "release")]
    reject: bool,
    /// Release the records instead of accepting them.
    #[arg(long)]
    release: bool,
    /// Reject records that the formatter or a deserializer cannot process, instead of stopping.
    #[arg(long)]
    reject_message_on_error: bool,
    #[command(flatten)]
    output: Output,
    /// Settings of the consumer, as name=value: client.id, group.id, request.timeout.ms. May be repeated.
    #[arg(long, visible_alias = "consumer-property", value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the consumer. --command-property takes precedence.
    #[arg(long, visible_alias = "consumer-config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let (file, properties) = (args.command_config.as_deref(), &args.command_property);
    let group = named_group(args.group.as_ref(), file, properties)?;
    let mut config = ClientConfig::read(file, properties)?;
    config.take("group.id");
    let options = config.connection(ConnectOptions { client_id: NAME.to_owned(), ..TIMEOUT.into() })?;
    let creates_topic = config.take_bool("allow.auto.create.topics")?.unwrap_or(true);
    config.finish(Part::Consumer)?;
    let kind = match (args.reject, args.release) {
        (true, _) => AcknowledgeType::Reject,
        (_, true) => AcknowledgeType::Release,
        _ => AcknowledgeType::Accept,
    };
    let invalid = Rc::new(RefCell::new(BTreeSet::new()));
    let open = || {
        let mut leaders = Leaders::connect(&args.bootstrap_server, &options)?;
        if creates_topic {
            leaders.create_if_missing(&args.topic)?;
        }
        let groups = Groups::connect(&args.bootstrap_server, options)?;
        let reader = ShareReader::joining(groups, leaders, (group.as_deref().unwrap_or(NAME), &args.topic));
        let invalid = Rc::clone(&invalid);
        let verdict = move |place| if invalid.borrow_mut().remove(&place) { AcknowledgeType::Reject } else { kind };
        Ok(Source::Share(Box::new(reader), Box::new(verdict)))
    };
    args.output.consume(open, |part, record, error| {
        if !args.reject_message_on_error {
            return Err(error);
        }
        tracing::error!("Error processing message, rejecting this message: {error}");
        invalid.borrow_mut().insert((part.partition, record.offset));
        Ok(())
    })
}
