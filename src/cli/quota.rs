//! `coreline quota`: lists, sets and deletes the quotas of users, client ids and IP addresses.

use super::CommonArgs;
use super::table::{joined, table};
use crate::dry_run::DryRun;
use crate::json_records::object_of;
use clap::builder::NonEmptyStringValueParser as NonEmpty;
use coreline_client::Admin;
use coreline_client::in_words::not_found;
use coreline_client::quotas::{CLIENT_ID, IP, QuotaFilter, USER, parse_key, parse_quota};
use coreline_connection::Client;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::{Error, failure};
use coreline_security::quota::QuotaKey;
use kafka_protocol::messages::describe_client_quotas_response::EntryData;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The parts of an entity, with their names in JSON.
const PARTS: [(&str, &str); 3] = [(USER, "user"), (CLIENT_ID, "client_id"), (IP, "ip")];

/// List, set and delete the quotas of users, client ids and IP addresses.
#[derive(Debug, clap::Args)]
pub(crate) struct QuotaArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List all quotas, or those whose entity has the given user, client id or address.
    List(EntityArgs),
    /// Set quotas of a user, a client id, both together, or an IP address.
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; for an address,
        /// connection_creation_rate. Byte rates may have a unit, as in 10MiB.
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = parse_quota)]
        quotas: Vec<(QuotaKey, f64)>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Delete quotas.
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// The quotas to delete; by default, all of this entity.
        #[arg(value_name = "QUOTA", value_parser = parse_key)]
        quotas: Vec<QuotaKey>,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
struct EntityArgs {
    /// The name of a user, without User:.
    #[arg(long, value_name = "NAME", value_parser = NonEmpty::new())]
    user: Option<String>,
    /// Each user that has no quota of its own.
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client.id.
    #[arg(long, value_name = "ID", value_parser = NonEmpty::new())]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// An IP address.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "default_user", "client_id", "default_client_id"])]
    ip: Option<IpAddr>,
    /// Each address that has no quota of its own.
    #[arg(long, conflicts_with_all = ["ip", "user", "default_user", "client_id", "default_client_id"])]
    default_ip: bool,
}

impl EntityArgs {
    fn entities(&self) -> QuotaFilter {
        // The empty name stands for the default.
        let names = [
            self.user.clone().or(self.default_user.then(String::new)),
            self.client_id.clone().or(self.default_client_id.then(String::new)),
            self.ip.map(|ip| ip.to_string()).or(self.default_ip.then(String::new)),
        ];
        let (types, names) = PARTS.iter().zip(names).filter_map(|((kind, _), name)| Some((*kind, name?))).unzip();
        QuotaFilter { types, names }
    }

    /// Returns the one entity that a change is about.
    fn entity(&self) -> Result<QuotaFilter, Error> {
        let missing = "name the entity with --user, --client-id or --ip, or with one of the --default flags";
        Some(self.entities()).filter(|entity| !entity.types.is_empty()).ok_or_else(|| missing.into())
    }
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &QuotaArgs) -> Result<String, Error> {
    let connect = || args.common.connect(TIMEOUT);
    let (done, rows) = match &args.action {
        Action::List(filter) => {
            let found = Admin::new(&mut connect()?).quotas_of(&filter.entities(), false)?;
            ("", found.iter().map(Quotas::described).collect())
        }
        Action::Set { entity, quotas, dry_run } => {
            let entity = entity.entity()?;
            let set: BTreeMap<_, _> =
                quotas.iter().map(|(key, value)| (key.name().to_owned(), value.to_string())).gather();
            Admin::new(&mut connect()?).set_and_delete_quotas(&entity, &set, &[], dry_run.mode())?;
            let values = quotas.iter().map(|(key, value)| (key.name().to_owned(), *value)).collect();
            (dry_run.words("Set:\n", "Would set:\n"), vec![Quotas::of(&entity, values)])
        }
        Action::Delete { entity, quotas, dry_run } => (
            dry_run.words("Deleted:\n", "Would delete:\n"),
            vec![delete(&mut connect()?, &entity.entity()?, quotas, *dry_run)?],
        ),
    };
    Ok(if args.common.json { to_json(&rows) } else { format!("{done}{}", to_text(&rows)) })
}

fn delete(client: &mut Client, entity: &QuotaFilter, keys: &[QuotaKey], dry_run: DryRun) -> Result<Quotas, Error> {
    let mut values: Vec<_> =
        Admin::new(client).quotas_of(entity, true)?.iter().flat_map(|entry| Quotas::described(entry).values).collect();
    if let Some(key) = keys.iter().find(|key| values.iter().all(|(known, _)| known != key.name())) {
        return Err(failure!(
            "{} for this entity; 'coreline quota list' shows all quotas",
            not_found("quota", key.name())
        ));
    }
    values.retain(|(known, _)| keys.is_empty() || keys.iter().any(|key| key.name() == known));
    if values.is_empty() {
        let names = joined(entity.names.iter().map(|name| if name.is_empty() { "(default)" } else { name }), ", ");
        return Err(failure!("{}; 'coreline quota list' shows all quotas", not_found("quota entity", names)));
    }
    let delete: Vec<String> = values.iter().map(|(key, _)| key.clone()).collect();
    Admin::new(client).set_and_delete_quotas(entity, &BTreeMap::new(), &delete, dry_run.mode())?;
    Ok(Quotas::of(entity, values))
}

/// The quotas of one entity.
struct Quotas {
    /// The name of each of [`PARTS`] that the entity has; empty for the default.
    names: [Option<String>; 3],
    values: Vec<(String, f64)>,
}

impl Quotas {
    fn of(QuotaFilter { types, names }: &QuotaFilter, values: Vec<(String, f64)>) -> Self {
        Self {
            names: PARTS.map(|(kind, _)| Some(names[types.iter().position(|known| *known == kind)?].clone())),
            values,
        }
    }

    fn described(entry: &EntryData) -> Self {
        let name = |(kind, _): (&str, &str)| {
            let found = entry.entity.iter().find(|entity| entity.entity_type.as_str() == kind)?;
            Some(found.entity_name.as_deref().unwrap_or_default().to_owned())
        };
        Self {
            names: PARTS.map(name),
            values: entry.values.iter().map(|quota| (quota.key.to_string(), quota.value)).collect(),
        }
    }
}

/// An entity has only the keys of its parts. `null` stands for the default, as in Kafka's protocol.
fn to_json(all: &[Quotas]) -> String {
    let object = |Quotas { names, values }: &Quotas| {
        let parts = PARTS
            .iter()
            .zip(names)
            .filter_map(|((_, key), name)| Some((*key, json!(Some(name.as_ref()?).filter(|name| !name.is_empty())))));
        json!({ "entity": object_of(parts), "quotas": object_of(values.iter().cloned()) })
    };
    format!("{}\n", all.iter().map(object).collect::<Value>())
}

fn to_text(all: &[Quotas]) -> String {
    let mut rows = Vec::new();
    for Quotas { names, values } in all {
        let names = names.each_ref().map(|name| match name.as_deref() {
            None => "-",
            Some("") => "(default)",
            Some(name) => name,
        });
        rows.extend(values.iter().map(|(key, value)| {
            names.into_iter().map(str::to_owned).chain([key.clone(), value.to_string()]).collect::<Vec<_>>()
        }));
    }
    rows.order();
    table(&["User", "Client id", "IP", "Quota", "Value"], 4.., &rows)
}
