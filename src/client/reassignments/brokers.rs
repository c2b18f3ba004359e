//! The brokers of a cluster, and changes of settings. Only a broker itself changes its settings, or a controller.

use crate::nodes::Listing;
use crate::settings::Kind;
use crate::topic_changes::Mode;
use crate::{Admin, error_message};
use coreline_connection::{Client, ConnectOptions, host_port};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use std::collections::{BTreeMap, BTreeSet};

/// The key of a setting, and its new value or none.
pub(super) type Change = (&'static str, Option<String>);

/// Changes settings of a topic or a broker.
pub(super) fn change_settings(client: &mut Client, kind: Kind, name: &str, changes: &[Change]) -> Result<(), Error> {
    let changes = changes.iter().map(|(key, value)| (*key, value.as_deref()));
    match Admin::new(client).change_settings(kind, name, changes, Mode::Apply)? {
        Some(refused) => Err(failure!("{name}: {}", error_message(refused.error_code, refused.error_message.as_ref()))),
        None => Ok(()),
    }
}

/// See the [module](self).
#[derive(Debug)]
pub struct Brokers {
    options: ConnectOptions,
    /// Those that serve, by id; none if the tool talks to a controller.
    serving: BTreeMap<i32, DescribeClusterBroker>,
    is_controller: bool,
    /// Gets a line for each broker whose settings cannot be changed.
    warn: fn(String),
}

impl Brokers {
    /// Asks a broker for the others.
    pub fn ask(client: &mut Client, options: ConnectOptions, warn: fn(String)) -> Result<Self, Error> {
        let brokers = Admin::new(client).describe_cluster(Listing::ServingBrokers)?.brokers.into_iter();
        let serving = brokers.map(|broker| (broker.broker_id.0, broker)).gather();
        Ok(Self { options, serving, is_controller: false, warn })
    }

    /// Creates what a tool needs that talks to a controller.
    pub fn of_controller(options: ConnectOptions, warn: fn(String)) -> Self {
        Self { options, serving: BTreeMap::new(), is_controller: true, warn }
    }

    /// Returns the ids of the brokers that serve.
    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.serving.keys().copied()
    }

    /// Returns the rack of each broker that serves.
    pub fn racks(&self) -> impl Iterator<Item = (i32, Option<&str>)> {
        self.serving.iter().map(|(id, broker)| (*id, broker.rack.as_ref().map(|rack| rack.as_str())))
    }

    /// Connects to a broker. Returns `None` if it does not serve.
    pub(super) fn connect(&self, id: i32) -> Result<Option<Client>, Error> {
        let Some(broker) = self.serving.get(&id) else { return Ok(None) };
        Ok(Some(Client::connect(&host_port(&broker.host, broker.port), &self.options)?))
    }

    /// Changes the same settings of several brokers. Warns of those that do not serve.
    pub(super) fn change_settings(
        &self,
        client: &mut Client,
        ids: &BTreeSet<i32>,
        changes: &[Change],
    ) -> Result<(), Error> {
        for id in ids {
            let name = id.to_string();
            if self.is_controller {
                change_settings(client, Kind::Broker, &name, changes)?;
            } else if let Some(mut broker) = self.connect(*id)? {
                change_settings(&mut broker, Kind::Broker, &name, changes)?;
            } else {
                let keys = Vec::from_iter(changes.iter().map(|(key, _)| *key)).join(", ");
                (self.warn)(format!("WARNING: broker {id} is unavailable, so its settings are unchanged: {keys}"));
            }
        }
        Ok(())
    }
}
