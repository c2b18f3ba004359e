//! Checks the settings of a tiered topic, and changes that disable tiered storage (KIP-950).

use super::{ENABLE, URL, is_enabled, is_true};
use crate::BrokerConfig;
use crate::value::ConfigError;
use coreline_formats::log::log_config::LogConfig;
use std::collections::BTreeMap;

/// Checks the effective settings of a tiered topic.
pub(crate) fn validate(broker: &BrokerConfig, log: &LogConfig) -> Result<(), ConfigError> {
    let Some(tiering) = log.tiering else { return Ok(()) };
    let refuse = |message: String| Err(ConfigError::Conflict(message));
    if !broker.has_object_store() {
        return refuse(format!(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage. \
             Set {URL} on all brokers first."
        ));
    }
    if log.compacted {
        return refuse(format!("{ENABLE}=true requires a cleanup.policy without compact."));
    }
    let limits = [
        ("ms", tiering.copy_lag_ms, tiering.local_retention_ms, log.retention_ms),
        ("bytes", tiering.copy_lag_bytes, tiering.local_retention_bytes, log.retention_bytes),
    ];
    for (unit, lag, local, total) in limits {
        let name = format!("retention.{unit}");
        if (0..lag).contains(&local) {
            return refuse(format!("remote.copy.lag.{unit} ({lag}) must not exceed local.{name} ({local})."));
        }
        if total >= 0 && !(0..=total).contains(&local) {
            return refuse(format!("local.{name} ({local}) must not exceed {name} ({total}); -1 means no limit."));
        }
        if !tiering.copies && local.max(-1) != total.max(-1) {
            return refuse(format!(
                "remote.log.copy.disable=true requires local.{name} ({local}) to be -2 or equal to {name} ({total})."
            ));
        }
    }
    Ok(())
}

/// Checks a change of a topic's own settings: disabling tiered storage deletes records, so it must be confirmed.
///
/// # Errors
/// What to set instead.
pub fn validate_change(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let is_confirmed = is_true(after.get("remote.log.delete.on.disable").map(String::as_str));
    if is_enabled(before) && !is_enabled(after) && !is_confirmed {
        return Err(ConfigError::Conflict(
            "Disabling tiered storage deletes the topic's records in the object store. Set remote.log.delete.on.disable=true \
             to confirm that, or keep remote.storage.enable=true and set remote.log.copy.disable=true to stop uploads."
                .to_owned(),
        ));
    }
    Ok(())
}
