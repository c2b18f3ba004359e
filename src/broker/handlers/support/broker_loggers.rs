//! The `BROKER_LOGGER` resource (KIP-412): the log levels of this node. They are not in the metadata, so a change
//! applies to this process only, until it restarts. Error codes and messages are Kafka's.

use super::metadata_access::MetadataAccess;
use crate::diagnostics::{LOG_LEVELS, LevelChange, Process, ROOT_LOGGER, process};
use coreline_audit::{Action, Changes, Status, Verb};
use coreline_config::AlterOperation;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use tracing::Level;

/// `DYNAMIC_BROKER_LOGGER_CONFIG`, the source of all levels in DescribeConfigs.
const SOURCE: i8 = 6;

fn invalid(message: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, message)
}

/// Returns the process of this node, if the resource `name` is this node.
fn process_of(node: &MetadataAccess<'_>, name: &str) -> Result<&'static dyn Process, CommandError> {
    match name.parse() {
        Ok(id) if node.node_of(BrokerId(id)) == node.node_id() => {}
        Ok(_) => {
            let here = node.config.node_id;
            return Err(invalid(format!("Unexpected broker id, expected {here} but received {name}")));
        }
        Err(_) if name.is_empty() => return Err(invalid("Broker id must not be empty")),
        Err(_) => return Err(invalid(format!("Broker id must be an integer, but it is: {name}"))),
    }
    process().ok_or_else(|| invalid("The program that embeds this node controls its log levels."))
}

/// Returns all loggers with their levels.
pub(in crate::handlers) fn describe(
    node: &MetadataAccess<'_>,
    name: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, CommandError> {
    let entry = |(logger, level)| {
        let entry = DescribeConfigsResourceResult::default().with_name(text(logger)).with_value(Some(text(level)));
        entry.with_config_source(SOURCE).with_documentation(None)
    };
    Ok(process_of(node, name)?.log_levels().into_iter().map(entry).collect())
}

/// Makes all changes, or none if one is invalid.
pub(in crate::handlers) fn alter(
    node: &MetadataAccess<'_>,
    name: &str,
    configs: &[AlterableConfig],
    validate_only: bool,
) -> Result<(), CommandError> {
    let process = process_of(node, name)?;
    let loggers: Vec<&str> = process.log_levels().into_iter().map(|(logger, _)| logger).collect();
    let mut changes: Vec<LevelChange> = Vec::new();
    for config in configs {
        let change = read_change(&loggers, config)?;
        if changes.iter().any(|(logger, _)| *logger == change.0) {
            return Err(invalid("Error due to duplicate config keys"));
        }
        changes.push(change);
    }
    if validate_only || changes.is_empty() {
        return Ok(());
    }
    let levels = changes.iter().map(|(logger, level)| format!("{logger}={}", level.unwrap_or("(reset)")));
    let levels = levels.collect::<Vec<_>>().join(", ");
    let audit = || tracing::info!(levels, principal = ?node.identity.principal.to_string(), "log levels changed");
    // The change may switch this very message off, or on.
    let was_enabled = tracing::enabled!(Level::INFO);
    if was_enabled {
        audit();
    }
    process
        .set_log_levels(&changes)
        .map_err(|why| CommandError::new(ErrorCode::UnknownServerError, why.into_message()))?;
    if !was_enabled {
        audit();
    }
    let mut made = Changes::default();
    made.add(Action::new(Verb::Update, "broker", "log levels changed"), name, Status::Done, &levels);
    node.controller.audit(made);
    Ok(())
}

fn read_change(loggers: &[&'static str], config: &AlterableConfig) -> Result<LevelChange, CommandError> {
    let (name, wrong) = (config.name.as_str(), |why: String| CommandError::new(ErrorCode::InvalidConfig, why));
    let logger = loggers.iter().copied().find(|logger| *logger == name);
    let logger = logger.ok_or_else(|| wrong(format!("Logger {name} does not exist!")));
    match AlterOperation::from_wire(config.config_operation) {
        Some(AlterOperation::Set) => {
            let (logger, value) = (logger?, config.value.as_deref().unwrap_or("null"));
            let level = LOG_LEVELS.into_iter().find(|level| *level == value).ok_or_else(|| {
                wrong(format!(
                    "Cannot set the log level of {name} to {value} as it is not a supported log level. Valid log levels \
                     are {}",
                    LOG_LEVELS.join(", ")
                ))
            })?;
            Ok((logger, Some(level)))
        }
        Some(AlterOperation::Delete) if name == ROOT_LOGGER => {
            Err(invalid("Removing the log level of the root logger is not allowed"))
        }
        Some(AlterOperation::Delete) => Ok((logger?, None)),
        Some(AlterOperation::Append) => Err(invalid("APPEND operation is not allowed for the BROKER_LOGGER resource")),
        Some(AlterOperation::Subtract) => {
            Err(invalid("SUBTRACT operation is not allowed for the BROKER_LOGGER resource"))
        }
        None => Err(invalid(format!("Unknown operation type {} for {name}", config.config_operation))),
    }
}
