//! `coreline debug-bundle`: collects the state of all nodes in one archive. The nodes leave out secrets themselves, and no
//! request here reads records.

use super::{CommonArgs, latency, status, top};
use crate::client_config::options_of_file;
use crate::json_records::object_of;
use bytes::Bytes;
use coreline_broker::diagnostics::without_url_credentials;
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::in_words::{bytes, counted, printable};
use coreline_client::quorum::Quorum;
use coreline_client::settings::{Extra, Kind};
use coreline_client::status::Status;
use coreline_client::traffic::{Order, Traffic, View};
use coreline_client::{Admin, ClusterAccess, error_reason};
use coreline_config::Source;
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;

/// Longer than a stalled node needs to give up on its parts.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A node that does not complete a new connection within this time is paused or unreachable. No later step waits for it.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// The slowest requests of each broker.
const SLOWEST: i32 = 50;
/// The settings of this many topics are collected, [`TOPICS_PER_REQUEST`] at a time.
const TOPIC_SETTINGS_MAX: usize = 10_000;
const TOPICS_PER_REQUEST: usize = 200;

/// Collect settings, status, metrics, slow requests, recent log lines and host facts of all nodes in one archive.
///
/// The archive contains no passwords, keys or records. It does contain the names of hosts, users, clients, topics and
/// groups. The Alter and DescribeConfigs permissions on the cluster are required.
///
/// What cannot be collected, for example from a node that is down, is listed in the output and in the archive.
#[derive(Debug, clap::Args)]
pub(crate) struct DebugBundleArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// The file to create; by default coreline-bundle-TIME.tar.gz. An existing file is not overwritten.
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Client settings for dedicated controllers, if their listener needs other ones than --command-config.
    #[arg(long, value_name = "FILE")]
    controller_config: Option<PathBuf>,
}

/// Files by their relative paths, and what is missing.
#[derive(Debug, Default)]
struct Bundle {
    files: Vec<(String, Bytes)>,
    missing: Vec<String>,
}

impl Bundle {
    fn add_json(&mut self, name: &str, value: Result<Value, Error>) {
        match value {
            Ok(value) => self.files.push((name.to_owned(), format!("{value:#}\n").into())),
            Err(why) => self.missing.push(format!("{name}: {why}")),
        }
    }

    fn add_node(&mut self, id: i32, collected: Result<Self, Error>) {
        let Self { files, missing } =
            collected.unwrap_or_else(|why| Self { files: Vec::new(), missing: vec![why.into_message()] });
        for (name, contents) in files {
            if is_plain_path(&name) {
                self.files.push((format!("node-{id}/{name}"), contents));
            } else {
                self.missing.push(format!("node {id}: it sent a file with the invalid name {name:?}"));
            }
        }
        self.missing.extend(missing.iter().map(|why| format!("node {id}: {why}")));
    }

    fn write(&self, file: File, directory: &str, now: Timestamp) -> io::Result<u64> {
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (name, contents) in &self.files {
            // Nodes have done this for their logs and settings, but a client id can get a URL into other files, too.
            let contents = without_url_credentials(&String::from_utf8_lossy(contents));
            let mut header = tar::Header::new_gnu();
            header.set_size(contents.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(now.as_second().unsigned_abs());
            archive.append_data(&mut header, format!("{directory}/{name}"), contents.as_bytes())?;
        }
        Ok(archive.into_inner()?.finish()?.metadata()?.len())
    }
}

/// Returns true for a path that stays in its directory when the archive is unpacked.
fn is_plain_path(path: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    path.split('/').all(|part| !part.is_empty() && !part.starts_with('.') && part.chars().all(is_plain))
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if no broker can be reached, or if the archive cannot be written.
pub(crate) fn run(args: &DebugBundleArgs) -> Result<String, Error> {
    let (access, now) = (args.common.access(TIMEOUT)?, Timestamp::now());
    let controller_options = args.controller_config.as_deref().map(|file| options_of_file(Some(file), TIMEOUT.into()));
    let controller_options = controller_options.transpose()?.unwrap_or_else(|| access.options.clone());
    let mut nodes = brokers(&access, &[])?;
    let name = now.strftime("coreline-bundle-%Y%m%dT%H%M%SZ").to_string();
    let path = args.output.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    // Before the work, so that a wrong path is reported at once.
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    let file =
        file.map_err(|cause| failure!("cannot create {}: {cause}; choose another file with --output", path.display()))?;

    let mut bundle = Bundle::default();
    let mut silent = silent_nodes(&mut nodes, &access.options);
    // The measurement of the traffic does not wait for fenced brokers.
    nodes.iter_mut().for_each(|node| node.is_fenced |= silent.contains_key(&node.id));
    // The status asks each broker several times.
    let for_status = if silent.is_empty() { access.options.clone() } else { impatient(&access.options) };
    let quorum = collect_cluster(&mut bundle, (&access, &for_status), &mut nodes);
    let broker_ids: Vec<i32> = nodes.iter().map(|node| node.id).collect();
    nodes.extend(quorum.dedicated_controllers(&nodes, &controller_options));
    silent.extend(silent_nodes(&mut nodes[broker_ids.len()..], &controller_options));
    let collected = on_each(&mut nodes, |node| match silent.get(&node.id) {
        Some(why) => Err(why.clone()),
        None => collect_node(node, broker_ids.contains(&node.id)),
    });
    nodes.iter().zip(collected).for_each(|(node, collected)| bundle.add_node(node.id, collected));
    let ids: Vec<i32> = nodes.iter().map(|node| node.id).collect();
    let mut manifest = json!({ "created": now.to_string(), "version": env!("CARGO_PKG_VERSION"), "nodes": ids,
        "complete": bundle.missing.is_empty(), "missing": bundle.missing });
    bundle.add_json("manifest.json", Ok(manifest.clone()));

    let size = bundle.write(file, &name, now).map_err(|cause| {
        // A truncated archive is of no use. The first error is the one to report.
        let _ = std::fs::remove_file(&path);
        format!("cannot write {}: {cause}", path.display())
    })?;
    (manifest["file"], manifest["bytes"]) = (json!(path.display().to_string()), json!(size));
    let mut out = format!("Wrote {} ({}) for {}.\n", path.display(), bytes(size), counted(ids.len(), "node"));
    bundle.missing.iter().for_each(|missing| _ = writeln!(out, "Missing: {}", printable(missing)));
    Ok(crate::json_or_text(args.common.json, manifest, out))
}

fn impatient(options: &ConnectOptions) -> ConnectOptions {
    ConnectOptions { connect_timeout: GREETING_TIMEOUT, response_timeout: GREETING_TIMEOUT, ..options.clone() }
}

/// Returns the nodes that do not complete a connection, each with the reason. A node with one stalled core gets a second
/// chance, because another core may accept that.
fn silent_nodes(nodes: &mut [NodeClient], options: &ConnectOptions) -> BTreeMap<i32, Error> {
    let connect = |node: &NodeClient| Client::connect(&node.address, impatient(options)).map(drop);
    let greeted = on_each(nodes, |node| Ok(connect(node).or_else(|_| connect(node))?));
    nodes.iter().zip(greeted).filter_map(|(node, greeted)| Some((node.id, greeted.err()?))).gather()
}

/// Adds the files about the whole cluster. Returns its controllers, as far as they are known.
fn collect_cluster(
    bundle: &mut Bundle,
    (access, for_status): (&ClusterAccess, &ConnectOptions),
    brokers: &mut [NodeClient],
) -> Quorum {
    // First, because the other requests are a load themselves.
    let traffic = Traffic::measure(brokers, true, Duration::from_secs(1));
    bundle.add_json("top.json", Ok(top::to_json(&traffic, &View::ALL, Order::Load, usize::MAX)));
    let status = Status::gather(&access.servers, for_status, None, true, |_| true, &mut |_| Ok(()));
    bundle.add_json("status.json", status.as_ref().map(status::to_json).map_err(Error::clone));
    bundle.add_json("topics.json", topics(access));
    let unknown = || Err(failure!("the status is not known"));
    status.ok().and_then(|status| status.controllers).unwrap_or_else(unknown).unwrap_or_else(|why| {
        bundle.missing.push(format!("dedicated controllers, if there are any: {why}"));
        Quorum::default()
    })
}

/// Returns the replicas of all topics, and the settings that were made on them.
fn topics(access: &ClusterAccess) -> Result<Value, Error> {
    let mut client = access.connect()?;
    let mut all = Map::new();
    for (name, topic) in client.metadata(None)?.topics {
        all.insert(name, json!({ "leaders": topic.leaders, "replicas": topic.replicas, "in_sync": topic.in_sync }));
    }
    let names: Vec<String> = all.keys().take(TOPIC_SETTINGS_MAX).cloned().collect();
    for some in names.chunks(TOPICS_PER_REQUEST) {
        for result in Admin::new(&mut client).describe_configs(Kind::Topic, some, None, Extra::Nothing)? {
            let own = result.configs.iter().filter(|config| config.config_source == Source::Topic.wire());
            if let Some(topic) = all.get_mut(result.resource_name.as_str()).filter(|_| result.error_code == 0) {
                topic["configs"] = object_of(own.map(|config| (config.name.as_str(), config.value.as_deref())));
            }
        }
    }
    Ok(all.into())
}

fn collect_node(node: &mut NodeClient, is_broker: bool) -> Result<Bundle, Error> {
    let mut bundle = Bundle::default();
    match node.ask(|admin| admin.describe_diagnostics()) {
        Ok(response) if response.error_code == 0 => (bundle.files, bundle.missing) = (response.files, response.errors),
        Ok(response) => {
            let why = "the Alter and DescribeConfigs permissions on the cluster are required";
            bundle.missing.push(error_reason(response.error_code, Some(why)));
        }
        // A broker that is too busy for this may still report its latencies.
        Err(why) if is_broker && node.client().is_ok() => {
            bundle.missing.push(format!("settings, metrics and log: {why}"))
        }
        Err(why) => return Err(why),
    }
    if is_broker {
        let latencies = node.ask(|admin| admin.describe_latency(false, true, SLOWEST));
        bundle.add_json("latency.json", latencies.map(|found| latency::to_json(&found)));
    }
    Ok(bundle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_cannot_name_files_outside_its_directory() {
        let names = ["host/meminfo", "../status.json", "/etc/passwd", "a//b", "", "a\nb"];
        let files = names.map(|name| (name.to_owned(), Bytes::new())).to_vec();
        let mut bundle = Bundle::default();
        bundle.add_node(7, Ok(Bundle { files, missing: Vec::new() }));
        assert_eq!((bundle.files, bundle.missing.len()), (vec![("node-7/host/meminfo".to_owned(), Bytes::new())], 5));
    }
}
