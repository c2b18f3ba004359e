//! Decides whether a broker may start beside the others. Startup and `coreline config check` both decide here.

use super::{BrokerDefaults, join, lacking};
use crate::backup::INTERVAL;
use crate::{BrokerConfig, DynamicValues, KeyScope};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// What a new broker that may start gets.
#[derive(Debug)]
pub struct Admitted {
    /// The values that it has [inherited](BrokerConfig::inherit) now.
    pub taken: BTreeMap<String, String>,
    /// Names the other settings that it lacks.
    pub warning: Option<String>,
}

/// Lets a new broker inherit the defaults of the `others`.
///
/// # Errors
/// It would put more records at risk than they do, stop the backups, or admit other clients.
pub fn admit(
    config: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    others: &BTreeMap<i32, BrokerDefaults>,
) -> Result<Admitted, Error> {
    let taken = BrokerDefaults::of(config, dynamic).and_then(|own| join(own, others)).map_err(|why| {
        failure!(
            "this new broker would delete more records, or store them less safely, than the others: {why}. Remove the \
             setting to take over the value of the cluster, or change it on the other brokers first"
        )
    })?;
    config.inherit(taken.clone());
    let lacking = lacking(&BrokerDefaults::of(config, DynamicValues { broker: None, ..dynamic })?, others);
    let message = format!(
        "this new broker lacks settings that all other brokers have: {}. Add them to its file. To go without one, write \
         its key with the default value",
        lacking.join(", ")
    );
    if lacking.iter().filter_map(|setting| KeyScope::of(key_of(setting))).any(KeyScope::must_agree) {
        return Err(message.into());
    }
    Ok(Admitted { taken, warning: (!lacking.is_empty()).then_some(message) })
}

fn key_of(setting: &str) -> &str {
    setting.split_once('=').map_or(setting, |(key, _)| key)
}

/// Returns true if only the other brokers can tell whether this one would stop backups: it has a store, and no interval.
pub fn may_stop_backups(config: &BrokerConfig, dynamic: DynamicValues<'_>) -> bool {
    config.quorum.is_broker && config.has_object_store() && config.newest(dynamic, INTERVAL).is_none()
}

/// Checks a broker that has served before. Its other settings may differ, as during a rolling change.
///
/// # Errors
/// The files of all `others` enable backups, and its own does not mention them.
pub fn readmit(
    config: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    others: &BTreeMap<i32, BrokerDefaults>,
) -> Result<(), Error> {
    if !may_stop_backups(config, dynamic) {
        return Ok(());
    }
    let lacking = lacking(&BrokerDefaults::of(config, dynamic)?, others);
    lacking.iter().find(|setting| key_of(setting) == INTERVAL).map_or(Ok(()), |setting| {
        Err(failure!(
            "the other brokers take backups, but this one lacks {setting}, so it would stop them. Add that setting to its \
             file. To switch backups off, write {INTERVAL}=0"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tiering::URL;

    #[test]
    fn a_broker_that_restarts_must_mention_the_backups_of_the_others() {
        let (store, none) = ((URL, "file:///bucket"), DynamicValues::default());
        let other = BrokerDefaults::of(&BrokerConfig::of(&[store, (INTERVAL, "60000")]), none).expect("valid");
        let others = BTreeMap::from([(2, other)]);
        assert!(readmit(&BrokerConfig::of(&[store]), none, &others).is_err_and(|why| why.message().contains(INTERVAL)));
        assert_eq!(readmit(&BrokerConfig::of(&[store, (INTERVAL, "0")]), none, &others), Ok(()));
        assert_eq!(readmit(&BrokerConfig::of(&[store]), none, &BTreeMap::new()), Ok(()));
    }
}
