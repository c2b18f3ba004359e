//! `coreline tls`: makes the certificates of a cluster, for people who have no authority of their own.

mod renew;

use crate::dry_run::DryRun;
use crate::json_records::object_of;
use crate::log::data_dir::sync_dir;
use crate::units::{DAY_MS, milliseconds};
use clap::Subcommand;
use coreline_client::repeated;
use coreline_config::Endpoint;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_security::certificate_authority::Authority;
use serde_json::json;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How long the authority is valid. To replace it, all nodes and clients need the new one.
const AUTHORITY_DAYS: u32 = 3650;
/// How long other certificates are valid by default.
pub(crate) const DAYS: u32 = 730;
/// Who may read a key: its owner.
pub(crate) const KEY_MODE: u32 = 0o600;
/// Who may read a certificate: everybody.
pub(crate) const CERTIFICATE_MODE: u32 = 0o644;
/// The port in the printed settings.
const PORT: u16 = 9092;

/// Generate a CA and certificates for TLS and mTLS.
#[derive(Debug, clap::Args)]
pub(crate) struct TlsArgs {
    #[command(subcommand)]
    command: TlsCommand,
}

#[derive(Debug, Subcommand)]
enum TlsCommand {
    /// Create a private CA and a certificate for each node, and print the settings that use them. If the CA already
    /// exists, create only the missing certificates.
    Init(InitArgs),
    /// Replace the keys and certificates that the CA in a directory has issued. Nodes load the new files without a restart.
    Renew(renew::RenewArgs),
}

// The directory comes first: after --host, it would be one more host.
#[derive(Debug, clap::Args)]
#[command(override_usage = "coreline tls init <DIRECTORY> [--host <NAME[,NAME]>...] [--client <NAME>...]")]
struct InitArgs {
    /// The directory for the files. No file is overwritten.
    directory: PathBuf,
    /// A node: all host names and addresses that clients and other nodes use for it, separated by commas.
    #[arg(long = "host", value_name = "NAME[,NAME]", num_args = 1.., required_unless_present = "clients")]
    hosts: Vec<String>,
    /// A client that authenticates with a certificate (mTLS, ssl.client.auth): its principal is User:CN=NAME.
    #[arg(long = "client", value_name = "NAME", num_args = 1..)]
    clients: Vec<String>,
    /// The validity period of the certificates, rounded up to days; days if it has no unit.
    #[arg(long, default_value_t = DAYS, value_name = "DURATION", value_parser = parse_days)]
    days: u32,
    /// Print the paths of the files as JSON, instead of the settings.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) fn parse_days(text: &str) -> Result<u32, Error> {
    let days = u32::try_from(milliseconds(text, DAY_MS)?.saturating_add(DAY_MS - 1) / DAY_MS).ok();
    days.filter(|days| (1..=AUTHORITY_DAYS).contains(days))
        .ok_or_else(|| failure!("expected 1 to {AUTHORITY_DAYS} days"))
}

/// Somebody who gets a certificate.
struct Owner<'a> {
    name: &'a str,
    /// Empty for a client.
    hosts: Vec<String>,
    file: PathBuf,
}

/// Runs `coreline tls`.
///
/// # Errors
/// Says which file is in the way, or cannot be written.
pub(crate) fn run(args: &TlsArgs) -> Result<String, Error> {
    match &args.command {
        TlsCommand::Init(args) => init(args, SystemTime::now()),
        TlsCommand::Renew(args) => renew::renew(args, SystemTime::now()),
    }
}

fn init(args: &InitArgs, now: SystemTime) -> Result<String, Error> {
    let directory = std::path::absolute(&args.directory).map_err(|e| failure!("{}: {e}", args.directory.display()))?;
    let nodes = args.hosts.iter().map(|names| owner(&directory, names, true)).collect::<Result<Vec<_>, _>>()?;
    let clients = args.clients.iter().map(|name| owner(&directory, name, false)).collect::<Result<Vec<_>, _>>()?;
    let owners = || nodes.iter().chain(&clients);
    // Before anything is written.
    if let Some(Owner { name, file, .. }) = owners().find(|owner| owner.file.exists()) {
        return Err(failure!(
            "{}: {name} already has a certificate; to create a new one, run `coreline tls renew`, or remove the file",
            file.display()
        ));
    }
    if let Some(file) = repeated(owners().map(|owner| owner.file.display().to_string())).first() {
        return Err(failure!("{file}: two of the names would have this file"));
    }
    let files = authority_files(&directory);
    let existing = read_authority(&files)?;
    if args.dry_run.is_on {
        let new = files.iter().filter(|_| existing.is_none()).chain(owners().map(|owner| &owner.file));
        let text = new.map(|file| format!("would write {}\n", file.display())).collect();
        return Ok(if args.json { files_json(&files[0], &nodes, &clients) } else { text });
    }
    fs::create_dir_all(&directory).map_err(|cause| failure!("{}: {cause}", directory.display()))?;
    let authority = existing.map_or_else(|| create_authority(&files, now), Ok)?;
    for Owner { name, hosts, file } in owners() {
        write_new(file, &authority.issue(name, hosts.clone(), valid(now, args.days))?, KEY_MODE)?;
    }
    let describe = if args.json { files_json } else { settings };
    Ok(describe(&files[0], &nodes, &clients))
}

/// Returns the time for which a certificate is valid. It begins an hour ago, because clocks differ.
pub(crate) fn valid(now: SystemTime, days: u32) -> Range<SystemTime> {
    now - DAY / 24..now + DAY * days
}

/// Reads what the command line says of one owner: the names of a node, or that of a client.
fn owner<'a>(directory: &Path, text: &'a str, is_node: bool) -> Result<Owner<'a>, Error> {
    let names: Vec<&str> = if is_node { text.split(',').map(str::trim).collect() } else { vec![text.trim()] };
    let name = names[0];
    let is_impossible = |name: &&str| name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']);
    if names.iter().any(is_impossible) || ["ca", "ca-key"].contains(&name) {
        return Err(failure!("{text:?}: expected a host name or client name that is also valid as a file name"));
    }
    let hosts = if is_node { names.iter().map(|name| (*name).to_owned()).collect() } else { Vec::new() };
    Ok(Owner { name, hosts, file: directory.join(format!("{}.pem", name.replace('*', "_"))) })
}

/// Returns the files with the certificate and the key of a directory's authority.
pub(crate) fn authority_files(directory: &Path) -> [PathBuf; 2] {
    ["ca.pem", "ca-key.pem"].map(|name| directory.join(name))
}

/// Reads the authority of a directory, which must still be valid.
pub(crate) fn existing_authority(directory: &Path, now: SystemTime) -> Result<Authority, Error> {
    let shown = directory.display();
    let authority = read_authority(&authority_files(directory))?.ok_or_else(|| {
        failure!(
            "{shown}: expected ca.pem and ca-key.pem, as `coreline cluster init` or `coreline tls init` wrote them"
        )
    })?;
    let end = authority.not_after().map(|seconds| Duration::from_secs(seconds.try_into().unwrap_or(0)));
    if end.is_some_and(|end| SystemTime::UNIX_EPOCH + end < now) {
        return Err(failure!(
            "{shown}: the CA has expired; create a new one with `coreline tls init` in a new directory"
        ));
    }
    Ok(authority)
}

/// Reads the certificate and the key of an authority; `None` if neither is there.
fn read_authority(files @ [certificate_file, key_file]: &[PathBuf; 2]) -> Result<Option<Authority>, Error> {
    let unread = |file: &Path, cause| {
        failure!("{}: {cause}; expected both the certificate and the key of the CA, or neither", file.display())
    };
    match files.each_ref().map(fs::read) {
        [Ok(certificate), Ok(key)] => {
            let certificate = decode(&certificate).map_err(|why| failure!("{}: {why}", certificate_file.display()))?;
            let key = decode(&key).map_err(|why| failure!("{}: {why}", key_file.display()))?;
            Authority::read(&certificate, &key)
                .map(Some)
                .map_err(|why| why.about(format_args!("{} and {}", certificate_file.display(), key_file.display())))
        }
        [Err(first), Err(second)] if [&first, &second].iter().all(|cause| cause.kind() == io::ErrorKind::NotFound) => {
            Ok(None)
        }
        [Err(cause), _] => Err(unread(certificate_file, cause)),
        [_, Err(cause)] => Err(unread(key_file, cause)),
    }
}

pub(crate) fn create_authority(
    [certificate_file, key_file]: &[PathBuf; 2],
    now: SystemTime,
) -> Result<Authority, Error> {
    let (authority, key) = Authority::create("Coreline private authority", valid(now, AUTHORITY_DAYS))?;
    write_new(key_file, &key, KEY_MODE)?;
    write_new(certificate_file, authority.certificate(), CERTIFICATE_MODE)?;
    Ok(authority)
}

/// Writes a file that must not exist.
pub(crate) fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    let opened = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = opened.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|cause| failure!("{}: {cause}", path.display()))
}

/// Writes a file that an interrupted call may have left.
pub(crate) fn write_again(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    // If the file stays, the next step says so.
    let _ = fs::remove_file(path);
    write_new(path, text, mode)
}

/// Writes a secret file in one step, because a node may read it at any time. It keeps its owner and its mode.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), Error> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let next = path.with_extension("tmp");
    write_again(&next, text, KEY_MODE)?;
    let finish = || {
        if let Ok(old) = fs::metadata(path) {
            chown(&next, Some(old.uid()), Some(old.gid()))?;
            fs::set_permissions(&next, old.permissions())?;
        }
        fs::rename(&next, path)?;
        path.parent().map_or(Ok(()), sync_dir)
    };
    finish().map_err(|cause: io::Error| failure!("{}: {cause}", path.display()))
}

/// Returns the paths of the files in JSON, by the names of their owners.
fn files_json(authority: &Path, nodes: &[Owner<'_>], clients: &[Owner<'_>]) -> String {
    let files = |owners: &[Owner<'_>]| object_of(owners.iter().map(|one| (one.name, one.file.to_string_lossy())));
    format!(
        "{}\n",
        json!({ "authority": authority.to_string_lossy(), "nodes": files(nodes), "clients": files(clients) })
    )
}

/// Returns the settings that use the files.
fn settings(authority: &Path, nodes: &[Owner<'_>], clients: &[Owner<'_>]) -> String {
    let store = |kind: &str, file: &Path| format!("ssl.{kind}.type=PEM\nssl.{kind}.location={}\n", file.display());
    let trusted = store("truststore", authority);
    let mut text = String::new();
    for Owner { name, file, .. } in nodes {
        // One certificate may be for several nodes: *.kafka.example.org.
        let host = if name.contains('*') { "HOST" } else { name };
        let address = Endpoint { host: host.to_owned(), port: PORT };
        text += &format!(
            "# server.properties of {name}\nlisteners=SSL://:{PORT}\nadvertised.listeners=SSL://{address}\n{}{trusted}",
            store("keystore", file)
        );
        text += if clients.is_empty() { "\n" } else { "ssl.client.auth=required\n\n" };
    }
    for Owner { name, file, .. } in clients {
        text += &format!("# client {name}\nsecurity.protocol=SSL\n{}{trusted}\n", store("keystore", file));
    }
    if clients.is_empty() {
        text += &format!("# clients\nsecurity.protocol=SSL\n{trusted}\n");
    }
    text + &format!("# librdkafka clients need ssl.ca.location={} instead\n", authority.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use coreline_config::BrokerConfig;
    use coreline_security::settings::{ClientAuth, TlsSettings};
    use coreline_security::tls_config::{StoreFiles, client_config, server_config};
    use std::collections::BTreeMap;
    use std::os::unix::fs::PermissionsExt;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: InitArgs,
    }

    fn run_init(directory: &Path, args: &str) -> Result<String, Error> {
        let directory = directory.to_str().expect("a readable path");
        let words = ["init", directory].into_iter().chain(args.split_whitespace());
        init(&Line::try_parse_from(words).map_err(|error| error.to_string())?.args, SystemTime::now())
    }

    /// Returns the settings below a heading of the output.
    fn below<'a>(output: &'a str, heading: &str) -> BTreeMap<&'a str, &'a str> {
        let (_, rest) = output.split_once(heading).unwrap_or_else(|| panic!("{heading} in {output}"));
        rest.lines().skip(1).map_while(|line| line.split_once('=')).collect()
    }

    /// Reads the settings and their files, as a node or a client does.
    fn load(settings: &BTreeMap<&str, &str>) -> (TlsSettings, StoreFiles) {
        let found =
            TlsSettings::read(&|key| settings.get(key).map(|value| (*value).to_owned())).expect("valid settings");
        let read = |key: &str| settings.get(key).map(|file| fs::read(file).expect("the file is there"));
        let files =
            StoreFiles { key_store: read("ssl.keystore.location"), trust_store: read("ssl.truststore.location") };
        (found, files)
    }

    #[test]
    fn the_printed_settings_work_and_keys_are_private() {
        let parent = tempfile::tempdir().expect("a directory");
        let directory = parent.path().join("new/tls");
        let output = run_init(&directory, "--host a.example.org,10.0.0.1 b.example.org").expect("made");
        for node in ["a.example.org", "b.example.org"] {
            let settings = below(&output, &format!("# server.properties of {node}"));
            let pairs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            let config = BrokerConfig::from_settings(pairs).expect("valid settings");
            assert_eq!(config.listeners[0].advertised.as_ref().map(|address| address.host.as_str()), Some(node));
            let (settings, files) = load(&settings);
            assert!(server_config(&settings, &files).is_ok(), "{node}");
        }
        let (settings, files) = load(&below(&output, "# clients"));
        assert!(client_config(&settings, &files).is_ok() && settings.key_store.is_none());
        let mode = |file: &str| fs::metadata(directory.join(file)).expect(file).permissions().mode() & 0o777;
        let modes = ["ca.pem", "ca-key.pem", "a.example.org.pem", "b.example.org.pem"].map(mode);
        assert_eq!(modes, [CERTIFICATE_MODE, KEY_MODE, KEY_MODE, KEY_MODE]);
    }

    #[test]
    fn files_stay_and_later_certificates_come_from_the_same_authority() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        run_init(directory, "--host a").expect("made");
        let before = ["ca.pem", "ca-key.pem", "a.pem"].map(|file| fs::read(directory.join(file)).expect(file));
        let refused = run_init(directory, "--host b a").expect_err("a has one");
        assert!(
            refused.message().contains("a.pem: a already has a certificate") && !directory.join("b.pem").exists(),
            "{refused}"
        );
        let output = run_init(directory, "--host b --client alice").expect("made");
        let (node, _) = load(&below(&output, "# server.properties of b"));
        let (client, files) = load(&below(&output, "# client alice"));
        assert!(node.client_auth == ClientAuth::Required && client_config(&client, &files).is_ok());
        let after = ["ca.pem", "ca-key.pem", "a.pem"].map(|file| fs::read(directory.join(file)).expect(file));
        assert!(before == after);
        fs::remove_file(directory.join("ca-key.pem")).expect("removed");
        let refused = run_init(directory, "--host c").expect_err("half an authority");
        assert!(
            refused.message().contains("ca-key.pem: ")
                && refused.message().contains("expected both the certificate and the key"),
            "{refused}"
        );
    }

    #[test]
    fn files_that_an_editor_has_saved_again_are_read_and_renewed() {
        #[derive(Debug, Parser)]
        struct Renew {
            #[command(flatten)]
            args: renew::RenewArgs,
        }
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        run_init(directory, "--host a").expect("made");
        for file in ["ca.pem", "ca-key.pem", "a.pem"].map(|name| directory.join(name)) {
            let text = format!("\u{feff}{}", fs::read_to_string(&file).expect("a file").replace('\n', "\r\n"));
            fs::write(&file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).expect("written");
        }
        let line = Renew::try_parse_from(["renew", directory.to_str().expect("a readable path")]).expect("valid");
        let output = renew::renew(&line.args, SystemTime::now()).expect("renewed");
        assert!(output.contains("/a.pem\n"), "{output}");
        fs::write(directory.join("ca-key.pem"), b"-\0-\0").expect("written");
        let refused = run_init(directory, "--host b").expect_err("no byte order mark");
        assert!(refused.message().contains("ca-key.pem: line 1: the text has a NUL character"), "{refused}");
    }

    #[test]
    fn json_names_the_files() {
        let directory = tempfile::tempdir().expect("a directory");
        let output = run_init(directory.path(), "--json --host a,10.0.0.1 --client alice").expect("made");
        let file = |name: &str| Some(directory.path().join(name)).filter(|file| file.exists());
        let expected = json!({ "authority": file("ca.pem"), "nodes": { "a": file("a.pem") }, "clients": { "alice": file("alice.pem") } });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&output).expect("JSON"), expected);
    }

    #[test]
    fn impossible_arguments_are_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        for wrong in ["", "--host ../a", "--host a,", "--host ca", "--client .", "--host a --days 0"] {
            assert!(run_init(directory.path(), wrong).is_err(), "{wrong}");
        }
        assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 0);
    }
}
