//! The brokers of a cluster, and changes of settings. Only a broker itself changes its settings, or a controller.

use crate::table::joined;
use crate::terminal::note;
use coreline_client::settings::BROKER;
use coreline_client::topic_changes::Mode;
use coreline_client::{error_message, settings};
use coreline_connection::{Client, ConnectOptions, host_port};
use kafka_protocol::messages::DescribeClusterRequest;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use std::collections::{BTreeMap, BTreeSet};

/// The key of a setting, and its new value or none.
pub(crate) type Change = (&'static str, Option<String>);

/// Changes settings of a topic or a broker.
pub(crate) fn change_settings(client: &mut Client, kind: i8, name: &str, changes: &[Change]) -> Result<(), String> {
    let changes = changes.iter().map(|(key, value)| (*key, value.as_deref()));
    match settings::change_settings(client, kind, name, changes, Mode::Apply)? {
        Some(refused) => Err(format!("{name}: {}", error_message(refused.error_code, refused.error_message.as_ref()))),
        None => Ok(()),
    }
}

/// See the [module](self).
pub(crate) struct Brokers {
    options: ConnectOptions,
    /// Those that serve, by id; none if the tool talks to a controller.
    serving: BTreeMap<i32, DescribeClusterBroker>,
    is_controller: bool,
}

impl Brokers {
    /// Asks a broker for the others.
    pub(crate) fn ask(client: &mut Client, options: ConnectOptions) -> Result<Self, String> {
        let brokers = client.call(&DescribeClusterRequest::default())?.brokers.into_iter();
        let serving = brokers.map(|broker| (broker.broker_id.0, broker)).collect();
        Ok(Self { options, serving, is_controller: false })
    }

    /// Creates what a tool needs that talks to a controller.
    pub(crate) fn of_controller(options: ConnectOptions) -> Self {
        Self { options, serving: BTreeMap::new(), is_controller: true }
    }

    /// Returns the ids of the brokers that serve.
    pub(crate) fn ids(&self) -> impl Iterator<Item = i32> {
        self.serving.keys().copied()
    }

    /// Returns the rack of each broker that serves.
    pub(crate) fn racks(&self) -> impl Iterator<Item = (i32, Option<&str>)> {
        self.serving.iter().map(|(id, broker)| (*id, broker.rack.as_ref().map(|rack| rack.as_str())))
    }

    /// Connects to a broker. Returns `None` if it does not serve.
    pub(crate) fn connect(&self, id: i32) -> Result<Option<Client>, String> {
        let Some(broker) = self.serving.get(&id) else { return Ok(None) };
        Ok(Some(Client::connect(&host_port(&broker.host, broker.port), &self.options)?))
    }

    /// Changes the same settings of several brokers. Standard error names those that do not serve.
    pub(crate) fn change_settings(
        &self,
        client: &mut Client,
        ids: &BTreeSet<i32>,
        changes: &[Change],
    ) -> Result<(), String> {
        for id in ids {
            let name = id.to_string();
            if self.is_controller {
                change_settings(client, BROKER, &name, changes)?;
            } else if let Some(mut broker) = self.connect(*id)? {
                change_settings(&mut broker, BROKER, &name, changes)?;
            } else {
                let keys = joined(changes.iter().map(|(key, _)| key), ", ");
                note(format_args!("WARNING: broker {id} is unavailable, so its settings are unchanged: {keys}"));
            }
        }
        Ok(())
    }
}
