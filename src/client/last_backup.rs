//! Asks the broker that takes the backups for the last one, for `coreline status`, `coreline backup create` and the console.

use crate::each_node::NodeClient;
use crate::error_reason;
use crate::status::Broker;
pub use coreline_backup::BackupState;
use coreline_backup::Inquiry;
use coreline_connection::ConnectOptions;
use coreline_formats::protocol::backup::BackupCallRequest;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};

/// Sends an inquiry to a broker. The outer error is a failed request, the inner one a refusal that will not change.
pub fn ask(node: &mut NodeClient, inquiry: Inquiry) -> Result<Result<BackupState, Error>, Error> {
    let response = node.call(&BackupCallRequest { payload: inquiry.encode() })?;
    if response.error_code != 0 {
        let needed = if inquiry == Inquiry::Describe { "Describe" } else { "Alter" };
        let reason = error_reason(response.error_code, None);
        return Ok(Err(failure!("{reason}. This requires the {needed} permission on the cluster")));
    }
    // 0.5.0 cannot read `Inquiry::Renew`.
    let too_old = || failure!("broker {} is older than 0.6.0: upgrade it", node.id);
    Ok(BackupState::decode(&response.payload).ok_or_else(too_old))
}

/// What is known of the last complete backup of a cluster that has backups enabled.
pub struct LastBackup(pub BackupState);

impl LastBackup {
    /// Returns `None` if backups are disabled, or no broker tells.
    pub fn gather(brokers: &[Broker], options: &ConnectOptions) -> Option<Self> {
        let asked = brokers.iter().filter(|broker| broker.responds && !broker.is_fenced && broker.version.is_some());
        Self::ask_all(asked.map(|broker| NodeClient::new(broker.id, broker.address.clone(), options.clone())))
    }

    /// As [`Self::gather`].
    pub fn ask_all(brokers: impl IntoIterator<Item = NodeClient>) -> Option<Self> {
        let mut found = None;
        for mut node in brokers {
            match ask(&mut node, Inquiry::Describe) {
                Ok(Ok(state)) if state.drives => return Some(Self(state)),
                Ok(Ok(state)) if state.is_enabled => found = Some(Self(state)),
                _ => {}
            }
        }
        found
    }

    fn age_ms(&self) -> Option<i64> {
        self.0.latest.filter(|_| self.0.drives).map(|latest| self.0.now_ms.saturating_sub(latest.time_ms).max(0))
    }

    pub fn line(&self) -> String {
        match self.age_ms().map(|age_ms| age_ms / 1000) {
            Some(seconds @ ..600) => format!("the last one is {seconds} s old"),
            Some(seconds) => format!("the last one is {} min old", seconds / 60),
            None if self.0.drives => "no complete backup is known".to_owned(),
            None => "unknown: the broker that takes the backups does not tell".to_owned(),
        }
    }

    pub fn to_json(&self) -> Value {
        let latest = self.0.latest.filter(|_| self.0.drives);
        json!({
            "name": latest.map(|latest| latest.index.to_string()), "time_ms": latest.map(|latest| latest.time_ms),
            "age_ms": self.age_ms(),
        })
    }
}
