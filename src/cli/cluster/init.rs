//! `coreline cluster init`: writes the files of a secure cluster. It connects to nothing.
//!
//! ```text
//! DIRECTORY/admin.properties          for the operator's commands
//!           ca.pem, ca-key.pem        as from `coreline tls init`
//!           metrics-token             for Prometheus
//!           cluster.json              the plan, for nodes that are added later
//!           node-1/server.properties, secrets.properties, node.pem, ca.pem
//!           node-1/new-cluster        lets a voter found the cluster, once
//! ```
//!
//! A folder appears completely or not at all, and only after `cluster.json`. An interrupted call can therefore be repeated,
//! or has left nothing that a node could use. Only the first call writes markers: a later one cannot tell whether the cluster
//! exists, so the voters of a repeated call may need `coreline storage format`, as they say at startup.

use super::plan::{Address, Node, Plan, is_loopback};
use super::properties::{self, ADMINISTRATOR, KEY_STORE, NODE_NAME, NodeFiles, SECRETS, SERVER, TRUST_STORE};
use crate::base64;
use crate::dry_run::DryRun;
use crate::log::data_dir::{names, random_bytes, read_if_there, sync_dir};
use crate::secret_text::SecretText;
use crate::table::table;
use crate::tls::{self, CERTIFICATE_MODE, KEY_MODE, write_new};
use coreline_client::users::{fill_randomly, random_salt};
use coreline_cluster::controller::meta_properties::new_id;
use coreline_config::METRICS_TOKEN;
use coreline_config::founding::MARKER;
use coreline_formats::cold::Gather;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::certificate_authority::Authority;
use coreline_security::protocol::{Mechanism, ScramHash};
use coreline_security::scram::{ITERATIONS, salted_password};
use serde_json::json;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

const PLAN: &str = "cluster.json";
const ADMIN: &str = "admin.properties";
const MARKER_TEXT: &str = "This file allows the node to found its cluster. The node removes it at its first startup.\n";
const TOKEN: &str = "metrics-token";
const STORES: [&str; 4] = ["s3://", "gs://", "az://", "file:///"];

#[derive(Debug, clap::Args)]
pub(super) struct InitArgs {
    /// A new directory for the files, or the one of an earlier call to add nodes. No node's folder is overwritten.
    directory: PathBuf,
    /// The nodes, separated by commas; at least 3 for a new cluster. HOST uses the ports 9092 to 9094 and 9644. HOST:PORT
    /// serves clients at PORT, and uses the next 3 ports that no other node of that host has.
    #[arg(long, required = true, value_name = "HOST[:PORT]", value_delimiter = ',', value_parser = Address::parse)]
    nodes: Vec<Address>,
    /// The rack or availability zone of each of these nodes, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    racks: Vec<String>,
    /// Back the cluster up each minute to s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or
    /// file:///directory. Without credentials in --set, nodes use those of their instance or environment.
    #[arg(long, value_name = "URL")]
    backup: Option<String>,
    /// The absolute path of the data directory on each machine, such as /var/lib/coreline for the packaged service. By
    /// default, a node keeps its data in its folder.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<String>,
    /// A further setting for all nodes, such as the region of the bucket; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<SecretText>,
    /// The validity period of the nodes' certificates, rounded up to days; days if it has no unit.
    #[arg(long, default_value_t = tls::DAYS, value_name = "DURATION", value_parser = tls::parse_days)]
    days: u32,
    #[command(flatten)]
    dry_run: DryRun,
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    move |cause| failure!("{}: {cause}", path.display())
}

/// Runs the command. Returns its output.
pub(super) fn run(args: &InitArgs, as_json: bool) -> Result<String, Error> {
    let directory = std::path::absolute(&args.directory).map_err(failed(&args.directory))?;
    let (known, password) = (read_plan(&directory)?, random_text()?);
    let is_new = known.is_none();
    let mut plan = known.map_or_else(|| new_plan(args, &password), |plan| check_same(args, &plan).map(|()| plan))?;
    let mut nodes = plan.add(&args.nodes, &args.racks)?;
    nodes.retain(|node| !directory.join(node.folder()).exists());
    let files = nodes.iter().map(|node| NodeFiles::new(&plan, node)).collect::<Result<Vec<_>, _>>()?;
    let now = SystemTime::now();
    let authority = (!is_new && !nodes.is_empty()).then(|| tls::existing_authority(&directory, now)).transpose()?;
    if !args.dry_run.is_on && !nodes.is_empty() {
        let authority = authority.map_or_else(|| begin(&directory, &plan, &password, now), Ok)?;
        let text = serde_json::to_string_pretty(&plan).map_err(|error| error.to_string())?;
        tls::replace(&directory.join(PLAN), &format!("{text}\n"))?;
        for (node, files) in nodes.iter().zip(&files) {
            let key = authority.issue(NODE_NAME, vec![node.host.clone()], tls::valid(now, args.days))?;
            write_folder(&directory, node, files, &key, authority.certificate(), is_new)?;
        }
    }
    Ok(if as_json {
        to_json(&directory, &plan, &nodes)
    } else {
        to_text(&directory, &plan, &nodes, is_new, args.dry_run)
    })
}

/// Returns `None` for a directory that is missing or empty.
fn read_plan(directory: &Path) -> Result<Option<Plan>, Error> {
    let file = directory.join(PLAN);
    if let Some(bytes) = read_if_there(&file).map_err(failed(&file))? {
        let text = decode(&bytes).map_err(|why| failure!("{}: {why}", file.display()))?;
        let corrupt = |error| failure!("{}: {error}; restore the file from a copy", file.display());
        return serde_json::from_str(&text).map(Some).map_err(corrupt);
    }
    match names(directory).map_err(failed(directory))?.iter().min() {
        None => Ok(None),
        Some(name) => Err(failure!(
            "{}: expected an empty directory or one with {PLAN}, found {name}; choose a new directory",
            directory.display()
        )),
    }
}

/// Returns 256 random bits as text that needs no quotes anywhere.
fn random_text() -> Result<String, Error> {
    let mut bytes = [0; 32];
    fill_randomly(&mut bytes)?;
    Ok(hex::encode(bytes))
}

fn settings_of(args: &InitArgs) -> Result<BTreeMap<String, String>, Error> {
    let read = |text: &SecretText| crate::units::setting(&text.0).map(|(key, value)| (key.to_owned(), value));
    args.settings.iter().map(read).try_gather()
}

fn new_plan(args: &InitArgs, password: &str) -> Result<Plan, Error> {
    let has_place = |url: &str| STORES.iter().any(|store| url.strip_prefix(store).is_some_and(|rest| !rest.is_empty()));
    if let Some(url) = args.backup.as_ref().filter(|url| !has_place(url)) {
        return Err(failure!(
            "--backup: expected s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory, got {url}"
        ));
    }
    if let Some(path) = args.data_dir.as_ref().filter(|path| !path.starts_with('/') || path.contains(',')) {
        return Err(failure!("--data-dir: expected one absolute path, got {path}"));
    }
    let iterations = NonZeroU32::new(*ITERATIONS.start()).expect("Kafka's minimum is 4096");
    let credential = |hash| {
        let salt = random_salt()?;
        let salted = base64::encode(salted_password(hash, &Secret::new(password), &salt, iterations).expose());
        let (mechanism, salt) = (Mechanism::Scram(hash).name(), base64::encode(&salt));
        Ok::<_, Error>(format!("{mechanism}=[name={ADMINISTRATOR},salt={salt},saltedpassword={salted}]"))
    };
    Ok(Plan {
        cluster_id: new_id(random_bytes),
        nodes: Vec::new(),
        backup: args.backup.clone(),
        data_dir: args.data_dir.clone(),
        settings: [(METRICS_TOKEN.to_owned(), random_text()?)].into_iter().chain(settings_of(args)?).gather(),
        encryption_key: random_text()?,
        users: format!("{};{}", credential(ScramHash::Sha256)?, credential(ScramHash::Sha512)?),
    })
}

/// Refuses flags that would make new nodes differ from the others.
fn check_same(args: &InitArgs, plan: &Plan) -> Result<(), Error> {
    let differing = [
        ("--backup", args.backup.is_some() && args.backup != plan.backup),
        ("--data-dir", args.data_dir.is_some() && args.data_dir != plan.data_dir),
        ("--set", settings_of(args)?.iter().any(|(key, value)| plan.settings.get(key) != Some(value))),
    ];
    differing.iter().find(|(_, differs)| *differs).map_or(Ok(()), |(flag, _)| {
        Err(failure!(
            "{flag} differs from the call that created this cluster: omit it. To change the cluster, use `coreline setting \
             set`, or edit the {SERVER} of all nodes"
        ))
    })
}

/// Writes what a new cluster has once. Returns its CA.
fn begin(directory: &Path, plan: &Plan, password: &str, now: SystemTime) -> Result<Authority, Error> {
    // Only here is this machine known to be that of the nodes. Elsewhere, a missing directory is a missing mount.
    if let Some(store) = store_directory(plan).filter(|_| is_local(plan)) {
        fs::create_dir_all(store).map_err(failed(store))?;
    }
    fs::create_dir_all(directory).map_err(failed(directory))?;
    let authority = tls::create_authority(&tls::authority_files(directory), now)?;
    write_new(
        &directory.join(ADMIN),
        &properties::of_administrator(plan, password, authority.certificate()),
        KEY_MODE,
    )?;
    if let Some(token) = plan.settings.get(METRICS_TOKEN).filter(|token| !token.contains("${")) {
        write_new(&directory.join(TOKEN), token, KEY_MODE)?;
    }
    Ok(authority)
}

fn store_directory(plan: &Plan) -> Option<&Path> {
    plan.backup.as_ref()?.strip_prefix("file://").map(Path::new)
}

fn is_local(plan: &Plan) -> bool {
    plan.nodes.iter().all(|node| is_loopback(&node.host))
}

fn write_folder(
    directory: &Path,
    node: &Node,
    files: &NodeFiles,
    key: &str,
    authority: &str,
    is_new: bool,
) -> Result<(), Error> {
    let (folder, unfinished) = (directory.join(node.folder()), directory.join(format!(".{}.tmp", node.folder())));
    fs::create_dir_all(&unfinished).map_err(failed(&unfinished))?;
    for (name, text, mode) in [
        (SERVER, files.server.as_str(), CERTIFICATE_MODE),
        (SECRETS, files.secrets.as_str(), KEY_MODE),
        (KEY_STORE, key, KEY_MODE),
        (TRUST_STORE, authority, CERTIFICATE_MODE),
    ] {
        tls::write_again(&unfinished.join(name), text, mode)?;
    }
    if is_new && node.is_voter {
        tls::write_again(&unfinished.join(MARKER), MARKER_TEXT, CERTIFICATE_MODE)?;
    }
    let renamed = sync_dir(&unfinished).and_then(|()| fs::rename(&unfinished, &folder));
    renamed.and_then(|()| sync_dir(directory)).map_err(failed(&folder))
}

fn to_json(directory: &Path, plan: &Plan, written: &[Node]) -> String {
    let describe = |node: &Node| {
        json!({ "id": node.id, "folder": directory.join(node.folder()).to_string_lossy(),
            "address": node.at(node.ports.clients).to_string(), "ports": node.ports, "rack": node.rack,
            "voter": node.is_voter, "written": written.contains(node) })
    };
    let nodes: Vec<_> = plan.nodes.iter().map(describe).collect();
    let admin = directory.join(ADMIN);
    format!("{}\n", json!({ "cluster_id": plan.cluster_id, "command_config": admin.to_string_lossy(), "nodes": nodes }))
}

fn to_text(directory: &Path, plan: &Plan, written: &[Node], is_new: bool, dry_run: DryRun) -> String {
    let shown = directory.display();
    if written.is_empty() {
        return format!("All these nodes already have a folder in {shown}. Nothing was changed.\n");
    }
    let row = |node: &Node| {
        let ports = node.ports;
        let of_nodes =
            if node.is_voter { format!("{}, {}", ports.controllers, ports.brokers) } else { ports.brokers.to_string() };
        let roles = if node.is_voter { "broker, controller" } else { "broker" };
        vec![node.folder(), node.at(ports.clients).to_string(), of_nodes, ports.metrics.to_string(), roles.to_owned()]
    };
    let rows: Vec<_> = written.iter().map(row).collect();
    let mut text = format!(
        "{} to {shown}, for cluster {}:\n\n{}\nCopy each folder to its machine, and start the node there:\n\n  coreline start \
         --config FOLDER/{SERVER}\n\n",
        dry_run.words("Wrote these folders", "Would write these folders"),
        plan.cluster_id,
        table(&["Folder", "Clients", "Node ports", "Metrics", "Roles"], 0..0, &rows)
    );
    if is_new {
        text += &format!(
            "If a controller cannot write to its folder, as with the packaged service, first run this as its user:\n\n  \
             coreline storage format --config FOLDER/{SERVER} --cluster-id={}\n\n",
            plan.cluster_id
        );
    }
    text += if is_new {
        "The cluster forms when all 3 controllers are running. Then check it:"
    } else {
        "Then check the cluster:"
    };
    text += &format!("\n\n  export CORELINE_COMMAND_CONFIG={shown}/{ADMIN}\n  coreline status --production\n\n");
    if is_new {
        text += &format!("Prometheus needs {shown}/{TOKEN} as its authorization.credentials_file.\n");
    }
    if let Some(store) = store_directory(plan).filter(|_| !is_local(plan)) {
        text += &format!("{} must exist on each machine, as one directory that all nodes share.\n", store.display());
    } else if properties::uses_instance_credentials(plan) {
        text += "The nodes get the credentials of the object store from their instance or environment.\n";
    } else if is_new && plan.backup.is_none() {
        text += "Without --backup, the cluster has no backups, and the check reports that.\n";
    }
    text + &format!(
        "Keep {shown} secret, and outside the cluster: it has the CA's key, the administrator's password, and the key of \
         the credentials in backups.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_with_a_byte_order_mark_is_read() {
        let directory = tempfile::tempdir().expect("a directory");
        let plan = serde_json::to_string(&Plan { cluster_id: "c".to_owned(), ..Plan::default() }).expect("JSON");
        std::fs::write(directory.path().join(PLAN), format!("\u{feff}{plan}\r\n")).expect("written");
        assert!(read_plan(directory.path()).is_ok_and(|plan| plan.is_some_and(|plan| plan.cluster_id == "c")));
    }
}
