//! Whom or what a command of `kafka-configs` is about. The rules and messages are Kafka's.

use super::plural;
use clap::{Arg, ArgAction, ArgMatches, Command};
use coreline_client::settings::Kind;
use coreline_formats::cold::Order;
use coreline_formats::{Error, failure};
use std::net::{IpAddr, ToSocketAddrs};

/// A type of entities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntityType {
    /// Client ids.
    Client,
    User,
    Ip,
    Resource(Kind),
}

impl EntityType {
    const ALL: [Self; 8] = [
        Self::Resource(Kind::Topic),
        Self::Client,
        Self::User,
        Self::Resource(Kind::Broker),
        Self::Ip,
        Self::Resource(Kind::ClientMetrics),
        Self::Resource(Kind::Group),
        Self::Resource(Kind::BrokerLogger),
    ];

    /// Returns Kafka's name of the type, in the plural.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Client => "clients",
            Self::User => "users",
            Self::Ip => "ips",
            Self::Resource(kind) => plural(kind),
        }
    }

    fn parse(name: &str) -> Result<Self, Error> {
        let names = || Self::ALL.map(Self::name).join(", ");
        Self::ALL.into_iter().find(|known| known.name() == name).ok_or_else(|| {
            failure!(
                "Invalid entity type {name}, the entity type must be one of {} with a --bootstrap-server or \
                 --bootstrap-controller argument",
                names()
            )
        })
    }

    /// Returns true if the entities without settings of their own share some.
    const fn has_defaults(self) -> bool {
        matches!(self, Self::Client | Self::User | Self::Ip | Self::Resource(Kind::Broker))
    }
}

/// The entities of a command. The first name is for the first type; types without a name stand for all of their
/// entities. The empty name stands for those without settings of their own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entities {
    /// One, or users and clients.
    pub(super) types: Vec<EntityType>,
    pub(super) names: Vec<String>,
}

/// The flags that name them.
#[derive(Debug, clap::Args)]
pub(super) struct EntityArgs {
    /// The type of the entity: topics, clients, users, brokers, ips, client-metrics, groups or broker-loggers. Users
    /// and clients may be named together.
    #[arg(long, value_name = "TYPE")]
    entity_type: Vec<String>,
    #[command(flatten)]
    names: EntityNames,
    /// Short for --entity-type topics --entity-name.
    #[arg(long)]
    topic: Option<String>,
    /// Short for --entity-type clients --entity-name.
    #[arg(long, value_name = "CLIENT_ID")]
    client: Option<String>,
    /// Short for --entity-type clients --entity-default.
    #[arg(long)]
    client_defaults: bool,
    /// Short for --entity-type users --entity-name.
    #[arg(long)]
    user: Option<String>,
    /// Short for --entity-type users --entity-default.
    #[arg(long)]
    user_defaults: bool,
    /// Short for --entity-type brokers --entity-name.
    #[arg(long)]
    broker: Option<String>,
    /// Short for --entity-type brokers --entity-default.
    #[arg(long)]
    broker_defaults: bool,
    /// Short for --entity-type broker-loggers --entity-name.
    #[arg(long)]
    broker_logger: Option<String>,
    /// Short for --entity-type ips --entity-name.
    #[arg(long)]
    ip: Option<String>,
    /// Short for --entity-type ips --entity-default.
    #[arg(long)]
    ip_defaults: bool,
    /// Short for --entity-type client-metrics --entity-name.
    #[arg(long)]
    client_metrics: Option<String>,
    /// Short for --entity-type groups --entity-name.
    #[arg(long)]
    group: Option<String>,
}

/// The values of `--entity-name`, and an empty text for each `--entity-default`, in their order on the command line.
#[derive(Debug, Default)]
struct EntityNames(Vec<String>);

impl clap::FromArgMatches for EntityNames {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let places = |id: &str| matches.indices_of(id).into_iter().flatten();
        let names = matches.get_many::<String>("entity_name").into_iter().flatten().cloned();
        let mut found: Vec<(usize, String)> = places("entity_name").zip(names).collect();
        let (count, place) = (matches.get_count("entity_default"), places("entity_default").max().unwrap_or_default());
        found.extend((0..count).map(|_| (place, String::new())));
        found.order_by_key(|(place, _)| *place);
        Ok(Self(found.into_iter().map(|(_, name)| name).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for EntityNames {
    fn augment_args(command: Command) -> Command {
        let name = Arg::new("entity_name").long("entity-name").value_name("NAME").action(ArgAction::Append);
        let name = name.help(
            "The name of the topic, user or client metrics, the id of the client, broker or group, or the address",
        );
        let default = Arg::new("entity_default").long("entity-default").action(ArgAction::Count);
        let default = default
            .help("The default entity: all clients, users, brokers or IP addresses that have no settings of their own");
        command.arg(name).arg(default)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl EntityArgs {
    /// Returns the entities of a command that prints settings, or changes them.
    pub(super) fn read(&self, changes: bool) -> Result<Entities, Error> {
        let (short_types, short_names) = self.short();
        let mut types = self.entity_type.iter().map(|name| EntityType::parse(name)).collect::<Result<Vec<_>, _>>()?;
        types.extend(&short_types);
        let names: Vec<String> = self.names.0.iter().cloned().chain(short_names).collect();
        let twice = types.iter().enumerate().find(|(at, kind)| types[..*at].contains(kind));
        if let Some((_, kind)) = twice {
            return Err(failure!("Duplicate entity type(s) specified: {}", kind.name()));
        }
        match types[..] {
            [] => return Err("At least one entity type must be specified".into()),
            [_] | [EntityType::User, EntityType::Client] | [EntityType::Client, EntityType::User] => {}
            _ => return Err("Only 'users' and 'clients' entity types may be specified together".into()),
        }
        let has_long_flags = !self.entity_type.is_empty() || !self.names.0.is_empty();
        if has_long_flags && !short_types.is_empty() {
            let both = "--entity-{type,name,default} should not be used in conjunction with specific entity flags";
            return Err(both.into());
        }
        if names.len() > types.len() {
            return Err("More entity names specified than entity types".into());
        }
        let entities = Entities { types, names };
        entities.check_names()?;
        if changes {
            entities.check_change()?
        } else {
            entities.check_description()?
        }
        Ok(entities)
    }

    /// Returns the types and names of the short flags: first those with a name, as in Kafka.
    fn short(&self) -> (Vec<EntityType>, Vec<String>) {
        let named = [
            (EntityType::Resource(Kind::Topic), &self.topic),
            (EntityType::Client, &self.client),
            (EntityType::User, &self.user),
            (EntityType::Resource(Kind::Broker), &self.broker),
            (EntityType::Resource(Kind::BrokerLogger), &self.broker_logger),
            (EntityType::Ip, &self.ip),
            (EntityType::Resource(Kind::ClientMetrics), &self.client_metrics),
            (EntityType::Resource(Kind::Group), &self.group),
        ];
        let defaults = [
            (EntityType::Client, self.client_defaults),
            (EntityType::User, self.user_defaults),
            (EntityType::Resource(Kind::Broker), self.broker_defaults),
            (EntityType::Ip, self.ip_defaults),
        ];
        let named = named.into_iter().filter_map(|(kind, name)| Some((kind, name.clone()?)));
        let defaults = defaults.into_iter().filter(|(_, is_set)| *is_set).map(|(kind, _)| (kind, String::new()));
        named.chain(defaults).unzip()
    }
}

impl Entities {
    fn check_names(&self) -> Result<(), Error> {
        let (kind, names) = (self.types[0], || self.names.iter().filter(|name| !name.is_empty()));
        match kind {
            EntityType::Resource(Kind::Broker | Kind::BrokerLogger) => {
                match names().find(|name| name.parse::<i32>().is_err()) {
                    Some(name) => Err(failure!(
                        "The entity name for {} must be a valid integer broker id, but it is: {name}",
                        kind.name()
                    )),
                    None => Ok(()),
                }
            }
            EntityType::Ip => match names().find(|name| !is_host(name)) {
                Some(name) => {
                    Err(failure!("The entity name for ips must be a valid IP or resolvable host, but it is: {name}"))
                }
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn check_description(&self) -> Result<(), Error> {
        let kind = self.types[0];
        if !kind.has_defaults() && self.names.iter().any(String::is_empty) {
            return Err(failure!("--entity-default must not be specified with --describe of {}", kind.name()));
        }
        if kind == EntityType::Resource(Kind::BrokerLogger) && self.names.is_empty() {
            return Err(failure!("An entity name must be specified with --describe of {}", kind.name()));
        }
        Ok(())
    }

    fn check_change(&self) -> Result<(), Error> {
        let kind = self.types[0];
        if !kind.has_defaults() && !self.names.iter().any(|name| !name.is_empty()) {
            return Err(failure!("An entity name must be specified with --alter of {}", kind.name()));
        }
        if self.names.is_empty() {
            let missing = "An entity-name or default entity must be specified with --alter of users, clients, brokers \
                           or ips";
            return Err(missing.into());
        }
        if self.names.len() != self.types.len() {
            return Err("An entity name must be specified for every entity type".into());
        }
        Ok(())
    }
}

/// Returns true for an address, or a host name that has one.
fn is_host(name: &str) -> bool {
    let may_be_name = || name.chars().all(|c| c.is_alphanumeric() || ".-_".contains(c));
    name.parse::<IpAddr>().is_ok() || (may_be_name() && (name, 0).to_socket_addrs().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        entities: EntityArgs,
    }

    fn read(line: &str, changes: bool) -> Result<Entities, Error> {
        let words = ["kafka-configs"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap_or_else(|error| panic!("{error}")).entities.read(changes)
    }

    #[test]
    fn flags_name_the_entities_that_kafkas_name() {
        let table: [(&str, &[&str], &[&str]); 16] = [
            ("--entity-type topics --entity-name A", &["topics"], &["A"]),
            ("--entity-name 1.2.3.4 --entity-type ips", &["ips"], &["1.2.3.4"]),
            (
                "--entity-type users --entity-type clients --entity-name A --entity-default",
                &["users", "clients"],
                &["A", ""],
            ),
            (
                "--entity-default --entity-name B --entity-type users --entity-type clients",
                &["users", "clients"],
                &["", "B"],
            ),
            (
                "--entity-type users --entity-default --entity-type clients --entity-default",
                &["users", "clients"],
                &["", ""],
            ),
            ("--entity-type clients --entity-type users --entity-name A", &["clients", "users"], &["A"]),
            ("--topic A", &["topics"], &["A"]),
            ("--ip ::1", &["ips"], &["::1"]),
            ("--client B --user A", &["clients", "users"], &["B", "A"]),
            ("--client-defaults --user A", &["users", "clients"], &["A", ""]),
            ("--client B --user-defaults", &["clients", "users"], &["B", ""]),
            ("--entity-type topics", &["topics"], &[]),
            ("--entity-type users", &["users"], &[]),
            ("--broker 0", &["brokers"], &["0"]),
            ("--broker-defaults", &["brokers"], &[""]),
            ("--client-metrics m", &["client-metrics"], &["m"]),
        ];
        for (line, types, names) in table {
            let found = read(line, false).unwrap_or_else(|error| panic!("{line}: {error}"));
            let found_types: Vec<&str> = found.types.iter().map(|kind| kind.name()).collect();
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!((found_types, found.names), (types.to_vec(), names), "{line}");
        }
    }

    #[test]
    fn wrong_entities_have_kafkas_messages() {
        for (line, changes, expected) in [
            ("", false, "At least one entity type must be specified"),
            ("--entity-name a", false, "At least one entity type must be specified"),
            (
                "--entity-type topic",
                false,
                "Invalid entity type topic, the entity type must be one of topics, clients, users, ",
            ),
            ("--entity-type users --entity-type users", false, "Duplicate entity type(s) specified: users"),
            ("--topic a --user b", false, "Only 'users' and 'clients' entity types may be specified together"),
            (
                "--entity-type users --entity-name A --client B",
                false,
                "--entity-{type,name,default} should not be used",
            ),
            ("--broker a", false, "The entity name for brokers must be a valid integer broker id, but it is: a"),
            ("--ip A,B", false, "The entity name for ips must be a valid IP or resolvable host, but it is: A,B"),
            (
                "--entity-type topics --entity-default",
                false,
                "--entity-default must not be specified with --describe of topics",
            ),
            (
                "--entity-type broker-loggers",
                false,
                "An entity name must be specified with --describe of broker-loggers",
            ),
            ("--entity-type groups", true, "An entity name must be specified with --alter of groups"),
            ("--entity-type users", true, "An entity-name or default entity must be specified with --alter of users, "),
            (
                "--entity-type users --entity-type clients --entity-name a",
                true,
                "An entity name must be specified for every entity type",
            ),
        ] {
            let why = read(line, changes).expect_err(expected);
            assert!(why.message().starts_with(expected), "{line}: {why}");
        }
    }
}
