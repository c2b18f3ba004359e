//! `coreline user`: lists, creates and deletes the users who authenticate by SCRAM, and changes their passwords. It
//! also closes the connections of any user.

use super::table::{joined, table};
use super::{CommonArgs, terminal};
use crate::client_config::options_of_file;
use crate::dry_run::DryRun;
use coreline_client::each_node::{brokers, on_each};
use coreline_client::in_words::{counted, not_found, printable};
use coreline_client::quorum::Quorum;
use coreline_client::users::{Credentials, PASSWORD_BYTES_MAX, chosen};
use coreline_client::{Admin, check_code};
use coreline_connection::Client;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::ITERATIONS;
use serde_json::{Value, json};
use std::io::{IsTerminal, Read};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// List, create and delete SCRAM users, change their passwords, and close a user's connections.
#[derive(Debug, clap::Args)]
pub(crate) struct UserArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the users, with their mechanisms.
    List,
    /// Create a user. The password is read from the terminal, from standard input or from --password-file.
    Create(PasswordArgs),
    /// Change the password of a user. Connections that have already authenticated stay open.
    SetPassword {
        #[command(flatten)]
        password: PasswordArgs,
        /// Create the user if it does not exist.
        #[arg(long)]
        create: bool,
    },
    /// Delete the credentials of a user, which ends the connections that have used them. Its ACLs, roles and quotas remain.
    Delete {
        /// The name of the user, without User:.
        name: String,
        /// Delete only the credential for this mechanism; may be repeated.
        #[arg(long, value_parser = parse_mechanism)]
        mechanism: Vec<ScramHash>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Close the connections, console sessions and HTTP streams of a user on all nodes, however it has authenticated. With valid
    /// credentials, it can reconnect.
    Disconnect(DisconnectArgs),
}

#[derive(Debug, clap::Args)]
struct DisconnectArgs {
    /// The name of the user, as in ACLs, with or without User:.
    name: String,
    /// Client settings for dedicated controllers, if their listener needs other ones than --command-config.
    #[arg(long, value_name = "FILE")]
    controller_config: Option<PathBuf>,
    /// Leave out dedicated controllers, if the user cannot reach them.
    #[arg(long, conflicts_with = "controller_config")]
    brokers_only: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, clap::Args)]
struct PasswordArgs {
    /// The name of the user, without User:.
    name: String,
    /// A file whose only line is the password.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// SCRAM-SHA-256 or SCRAM-SHA-512; may be repeated. By default, both for a new user, and otherwise those that the
    /// user has.
    #[arg(long, value_parser = parse_mechanism)]
    mechanism: Vec<ScramHash>,
    /// The iterations of the password hash, from 4096 to 16384. By default, as before, or 4096 for a new credential.
    #[arg(long, value_parser = parse_iterations)]
    iterations: Option<NonZeroU32>,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_mechanism(text: &str) -> Result<ScramHash, Error> {
    let found = ScramHash::ALL.iter().copied().find(|hash| hash.name().eq_ignore_ascii_case(text));
    found.ok_or_else(|| "expected SCRAM-SHA-256 or SCRAM-SHA-512".into())
}

fn parse_iterations(text: &str) -> Result<NonZeroU32, Error> {
    let valid = text.parse().ok().filter(|iterations: &NonZeroU32| ITERATIONS.contains(&iterations.get()));
    valid.ok_or_else(|| failure!("expected a number from {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &UserArgs) -> Result<String, Error> {
    let mut client = args.common.connect(TIMEOUT)?;
    let (name, done, mechanisms) = match &args.action {
        Action::List => return Ok(listed(&Admin::new(&mut client).users(&[])?, args.common.json)),
        Action::Disconnect(asked) => return disconnect(&args.common, &mut client, asked),
        Action::Create(password) => (
            &password.name,
            password.dry_run.words("Created", "Would create"),
            set_password(&mut client, password, true)?,
        ),
        Action::SetPassword { password, create } => {
            let is_new = *create && Admin::new(&mut client).credentials(&password.name)?.is_none();
            let done = if is_new {
                password.dry_run.words("Created", "Would create")
            } else {
                password.dry_run.words("Changed the password of", "Would change the password of")
            };
            (&password.name, done, set_password(&mut client, password, is_new)?)
        }
        Action::Delete { name, mechanism, dry_run } => {
            let known = Admin::new(&mut client).credentials(name)?.ok_or_else(|| unknown(name))?;
            let deleted = chosen(mechanism, &known);
            if let Some(hash) = deleted.iter().find(|hash| known.iter().all(|(known, _)| *known != Some(**hash))) {
                return Err(failure!("{} for user {}", not_found("credential", hash.name()), printable(name)));
            }
            dry_run.or_else(|| Admin::new(&mut client).delete_credentials(name, &deleted))?;
            (name, dry_run.words("Deleted", "Would delete"), deleted)
        }
    };
    let mechanisms: Vec<&str> = mechanisms.into_iter().map(ScramHash::name).collect();
    let text = format!("{done} user {} for {}.\n", printable(name), mechanisms.join(" and "));
    Ok(crate::json_or_text(args.common.json, json!({ "name": name, "mechanisms": mechanisms }), text))
}

/// Fails if a node cannot be asked, even a fenced one: it may still serve the user.
fn disconnect(common: &CommonArgs, client: &mut Client, args: &DisconnectArgs) -> Result<String, Error> {
    const ADVICE: &str = "give the settings of the controller listener in --controller-config, or add --brokers-only";
    let (name, dry_run) = (args.name.strip_prefix("User:").unwrap_or(&args.name), args.dry_run);
    let access = common.access(TIMEOUT)?;
    let mut nodes = brokers(&access, &[])?;
    let (broker_count, mut failures) = (nodes.len(), Vec::new());
    if !args.brokers_only {
        let own = args.controller_config.as_deref().map(|file| options_of_file(Some(file), TIMEOUT.into()));
        let options = own.transpose()?.unwrap_or(access.options);
        match Quorum::describe_patiently(client).map(|quorum| quorum.dedicated_controllers(&nodes, &options)) {
            Ok(controllers) => nodes.extend(controllers),
            Err(why) => failures.push(format!("the controllers are unknown: {why}")),
        }
    }
    let results = on_each(&mut nodes, |node| {
        let response = Admin::new(node.client()?).close_connections(name, dry_run.mode());
        let response = response.map_err(|why| failure!("{why} (it may run an older version)"))?;
        check_code(response.error_code, None).map(|()| response.connections)
    });
    let count: i64 = results.iter().flatten().sum();
    let done = format!(
        "{} {} of user {}",
        dry_run.words("Closed", "Would close"),
        counted(count, "connection"),
        printable(name)
    );
    for (index, (node, result)) in nodes.iter().zip(&results).enumerate() {
        match result {
            Err(why) if index < broker_count => failures.push(format!("broker {}: {why}", node.id)),
            Err(why) => failures.push(format!("controller {}: {why}: {ADVICE}", node.id)),
            Ok(_) => {}
        }
    }
    let kind = if nodes.len() == broker_count { "broker" } else { "node" };
    match joined(failures, "; ") {
        failed if !failed.is_empty() => Err(failure!("{failed}. {done} on the other {kind}s")),
        _ if common.json => Ok(format!("{}\n", json!({ "name": name, "connections": count }))),
        _ => Ok(format!("{done} on {}.\n", counted(nodes.len(), kind))),
    }
}

fn unknown(name: &str) -> Error {
    failure!("{}; 'coreline user list' shows all users", not_found("user", name))
}

/// Returns the mechanisms that have the new password.
fn set_password(client: &mut Client, args: &PasswordArgs, is_new: bool) -> Result<Vec<ScramHash>, Error> {
    let name = &args.name;
    if is_new && name.starts_with("User:") {
        return Err(failure!("{name:?} is a principal: give the name of the user without User:"));
    }
    let known = match (Admin::new(client).credentials(name)?, is_new) {
        (Some(_), true) => return Err(failure!("user {name:?} already exists; use 'coreline user set-password'")),
        (None, false) => return Err(unknown(name)),
        (known, _) => known.unwrap_or_default(),
    };
    let mechanisms = chosen(&args.mechanism, &known);
    // A dry run checks a file, but does not ask for a password.
    if !args.dry_run.is_on || args.password_file.is_some() {
        let password = read_password(args)?;
        args.dry_run
            .or_else(|| Admin::new(client).set_password(name, &known, (&mechanisms, args.iterations), &password))?;
    }
    Ok(mechanisms)
}

/// There is no flag for the password itself: other users of the machine, and the history of the shell, would see it.
fn read_password(args: &PasswordArgs) -> Result<Secret, Error> {
    let read = |input: &mut dyn Read| {
        let mut bytes = Vec::new();
        input.take(PASSWORD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|cause| cause.to_string())?;
        password_in(&bytes)
    };
    match &args.password_file {
        Some(path) => std::fs::File::open(path)
            .map_err(|cause| failure!("{cause}"))
            .and_then(|mut file| read(&mut file))
            .map_err(|why| why.about(path.display())),
        None if std::io::stdin().is_terminal() => {
            let typed = terminal::read_hidden("Password: ")?;
            if typed != terminal::read_hidden("Password again: ")? {
                return Err("the two passwords differ".into());
            }
            password_in(typed.as_bytes())
        }
        None => read(&mut std::io::stdin()).map_err(|why| why.about("standard input")),
    }
}

fn password_in(bytes: &[u8]) -> Result<Secret, Error> {
    if bytes.len() > PASSWORD_BYTES_MAX {
        return Err(failure!("expected a password of at most {PASSWORD_BYTES_MAX} bytes"));
    }
    let text = decode(bytes).map_err(|error| error.to_string())?;
    match text.split(['\r', '\n']).filter(|line| !line.trim().is_empty()).collect::<Vec<_>>()[..] {
        [] => Err("expected a password, but found nothing".into()),
        // Nobody sees such a space in an editor, and the user could then not authenticate.
        [line] if line != line.trim() => Err("the password begins or ends with white space: remove it".into()),
        [line] => Ok(Secret::new(line)),
        _ => Err("expected one line of text with the password".into()),
    }
}

fn listed(users: &[(String, Credentials)], as_json: bool) -> String {
    let mechanism = |hash: &Option<ScramHash>| hash.map_or("UNKNOWN", ScramHash::name);
    if as_json {
        let user = |(name, all): &(String, Credentials)| {
            let all =
                all.iter().map(|(hash, iterations)| json!({ "mechanism": mechanism(hash), "iterations": iterations }));
            json!({ "name": name, "credentials": all.collect::<Value>() })
        };
        return format!("{}\n", users.iter().map(user).collect::<Value>());
    }
    let rows = users.iter().flat_map(|(name, all)| {
        all.iter().map(move |(hash, iterations)| vec![name.clone(), mechanism(hash).to_owned(), iterations.to_string()])
    });
    table(&["User", "Mechanism", "Iterations"], 2.., &rows.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line_however_it_was_saved() {
        for saved in [
            &b"p\xc3\xa4 ss"[..],
            b"p\xc3\xa4 ss\r\n \r\n",
            b"\xef\xbb\xbfp\xc3\xa4 ss\n",
            b"\xff\xfep\0\xe4\0 \0s\0s\0\n\0",
        ] {
            assert!(password_in(saved).is_ok_and(|password| password.is("pä ss".as_bytes())), "{saved:?}");
        }
        for wrong in ["", "\n", "hunter2\nhunter3\n", "hunter2 \n", "hunter2\0", &"hunter2".repeat(1000)] {
            assert!(password_in(wrong.as_bytes()).is_err_and(|why| !why.message().contains("hunter")), "{wrong:?}");
        }
    }
}
