//! `coreline schema`: lists, registers and checks schemas. It works on the topic `_schemas` as a schema registry does, so no address of
//! one is needed.

use super::CommonArgs;
use super::table::{lines, tabbed};
use super::terminal::with_clock;
use super::text_input::with_line_feeds;
use crate::dry_run::DryRun;
use coreline_client::ClusterAccess;
use coreline_client::in_words::{not_found, printable};
use coreline_connection::ConnectOptions;
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use coreline_registry::rest::{RestMethod, RestRequest};
use coreline_registry::{Compatibility, Reference, SchemaType};
use coreline_web::registry::SharedRegistry;
use coreline_web::{self, User};
use serde_json::{Value, json};
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of schemas in one request. The size of an answer is limited, and each schema may have a megabyte.
const LISTED: &str = "50";
/// Error codes of the REST interface.
const SUBJECT_NOT_FOUND: u32 = 40401;
const VERSION_NOT_FOUND: u32 = 40402;

/// List, print, register, check and delete schemas.
#[derive(Debug, clap::Args)]
pub(crate) struct SchemaArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the subjects, each with its latest schema.
    List,
    /// Print a schema.
    #[command(disable_version_flag = true)]
    Show {
        /// The subject.
        subject: String,
        /// The version; the latest by default.
        #[arg(long, value_name = "N")]
        version: Option<i32>,
    },
    /// Register a schema as the next version of its subject. If it is already registered there, nothing changes.
    Register {
        #[command(flatten)]
        schema: NewSchema,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Check whether a schema is valid and compatible with the versions of its subject. If not, print the reasons and
    /// exit with code 1.
    Check(NewSchema),
    /// Soft-delete a subject or one of its versions. Records that use a soft-deleted schema can still be decoded.
    #[command(disable_version_flag = true)]
    Delete {
        /// The subject.
        subject: String,
        /// The version; all by default.
        #[arg(long, value_name = "N")]
        version: Option<i32>,
        /// Permanently delete a schema that is already soft-deleted. Records that use it can no longer be decoded.
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Discard the records of a subject that cannot be decoded. Their schema ids are not assigned again.
    Discard {
        /// The subject that `coreline status` names. Without it, the records that belong to no subject.
        subject: Option<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Print or set the compatibility level of a subject. Without a subject, print or set the global default.
    Level {
        /// The subject.
        subject: Option<String>,
        /// BACKWARD, FORWARD, FULL, the same with _TRANSITIVE, or NONE.
        #[arg(value_parser = parse_level)]
        level: Option<Compatibility>,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// A schema, and where it belongs.
#[derive(Debug, clap::Args)]
struct NewSchema {
    /// The subject: TOPIC-key or TOPIC-value for the records of a topic.
    subject: String,
    /// The file with the schema, or - for standard input.
    file: PathBuf,
    /// AVRO, JSON or PROTOBUF. By default PROTOBUF for files that end with .proto, and AVRO for all others.
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    kind: Option<SchemaType>,
    /// A schema reference: the name used in this schema, and the subject and version that it refers to; may be
    /// repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = parse_reference)]
    references: Vec<Reference>,
}

fn parse_type(text: &str) -> Result<SchemaType, Error> {
    SchemaType::parse(text).ok_or_else(|| "expected AVRO, JSON or PROTOBUF".into())
}

fn parse_level(text: &str) -> Result<Compatibility, Error> {
    let names = || Compatibility::ALL.iter().map(|level| level.name()).collect::<Vec<_>>().join(", ");
    Compatibility::parse(text).ok_or_else(|| failure!("expected one of {}", names()))
}

fn parse_reference(text: &str) -> Result<Reference, Error> {
    // The name may be an address, with any signs in it.
    let parts = text.rsplit_once(':').and_then(|(rest, version)| Some((rest.rsplit_once('=')?, version.parse().ok()?)));
    let ((name, subject), version) = parts.ok_or("expected NAME=SUBJECT:VERSION, for example Address=address:1")?;
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}

impl NewSchema {
    /// Returns the body of a request.
    fn body(&self) -> Result<Value, Error> {
        let text = read(&self.file).map_err(|cause| failure!("{}: {cause}", self.file.display()))?;
        let is_protobuf = self.file.extension().is_some_and(|extension| extension == "proto");
        let kind = self.kind.unwrap_or(if is_protobuf { SchemaType::Protobuf } else { SchemaType::Avro });
        Ok(json!({ "schema": text, "schemaType": kind.name(), "references": self.references }))
    }
}

/// Reads a schema as an editor has saved it.
fn read(file: &Path) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if file == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)?;
    } else {
        bytes = std::fs::read(file)?;
    }
    let text = decode(&bytes).map_err(std::io::Error::other)?;
    Ok(with_line_feeds(text.into_owned()))
}

/// A registry that lives as long as the command.
pub(super) struct Registry {
    runtime: Runtime,
    shared: SharedRegistry,
}

impl Registry {
    pub(super) fn open(servers: &str, options: ConnectOptions) -> Result<Self, Error> {
        let access = ClusterAccess { servers: servers.to_owned(), options };
        let runtime = coreline_web::runtime().map_err(|cause| failure!("cannot start a thread: {cause}"))?;
        let shared = SharedRegistry::new(access, KnownSchemas::default());
        shared.catch_up()?;
        Ok(Self { runtime, shared })
    }

    fn ask(
        &self,
        method: RestMethod,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Value, Error> {
        let named = |part: &str| path.iter().skip_while(|before| **before != part).nth(1).copied().unwrap_or_default();
        let path = path.iter().map(|part| (*part).to_owned()).collect();
        let query = query.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let (has_body, body) = (body.is_some(), body.map(Value::to_string).unwrap_or_default().into());
        // The brokers know who this is, and refuse what is not allowed.
        let user = User::anybody(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let answer = self.runtime.block_on(self.shared.ask(&user, RestRequest { method, path, query, body }));
        match answer.body["message"].as_str() {
            // A schema in the body may refer to another subject, which the message then names.
            Some(_) if !has_body && answer.body["error_code"] == SUBJECT_NOT_FOUND => {
                Err(not_found("subject", named("subjects")).into())
            }
            Some(_) if !has_body && answer.body["error_code"] == VERSION_NOT_FOUND => {
                Err(not_found("version", named("versions")).into())
            }
            Some(why) if answer.status >= 400 => Err(printable(why).into()),
            None if answer.status >= 400 => Err(answer.body.to_string().into()),
            _ => Ok(answer.body),
        }
    }

    fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, Error> {
        self.ask(RestMethod::Get, path, query, None)
    }

    /// Returns the latest schema of each subject, in all contexts.
    fn latest(&self) -> Result<Value, Error> {
        let mut all = Vec::new();
        loop {
            let offset = all.len().to_string();
            let query = [("subjectPrefix", ":*:"), ("latestOnly", "true"), ("offset", &offset), ("limit", LISTED)];
            match self.get(&["schemas"], &query)? {
                Value::Array(more) if !more.is_empty() => all.extend(more),
                _ => return Ok(all.into()),
            }
        }
    }

    /// Returns whether a schema is compatible with the versions of a subject, and if not, why.
    fn check(&self, subject: &str, schema: &Value) -> Result<Value, Error> {
        self.ask(
            RestMethod::Post,
            &["compatibility", "subjects", subject, "versions"],
            &[("verbose", "true")],
            Some(schema),
        )
    }

    /// Registers a schema. `schema` has the fields of the REST interface. Returns the subject's version and the id.
    pub(super) fn register(&self, subject: &str, schema: &Value) -> Result<Value, Error> {
        self.ask(RestMethod::Post, &["subjects", subject, "versions"], &[], Some(schema))?;
        let mut found = self.ask(RestMethod::Post, &["subjects", subject], &[], Some(schema))?;
        if let Some(fields) = found.as_object_mut() {
            fields.remove("schema");
        }
        Ok(found)
    }
}

/// Runs the command. Returns the output, and false if a schema does not fit.
pub(crate) fn run(args: &SchemaArgs) -> Result<(String, bool), Error> {
    let options = args.common.options(TIMEOUT)?;
    // It reads all schemas first.
    let mut registry = with_clock(None, || Registry::open(&args.common.bootstrap_server, options))?;
    if let Action::Register { dry_run, .. }
    | Action::Delete { dry_run, .. }
    | Action::Discard { dry_run, .. }
    | Action::Level { dry_run, .. } = args.action
        && dry_run.is_on
    {
        registry.shared = registry.shared.without_changes();
    }
    let as_json = args.common.json;
    let show = |body: &Value, text: String| (if as_json { format!("{body}\n") } else { text }, true);
    // A subject may have any character.
    let line = |body: &Value, text: String| show(body, lines([text]));
    match &args.action {
        Action::List => {
            let found = registry.latest()?;
            Ok(show(&found, list(&found)))
        }
        Action::Show { subject, version } => {
            let version = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
            let found = registry.get(&["subjects", subject, "versions", &version], &[])?;
            let text = found["schema"].as_str().unwrap_or_default();
            if !as_json {
                super::terminal::print_document(&format!("{}\n", text.trim_end()))?;
            }
            Ok(show(&found, String::new()))
        }
        Action::Register { schema, dry_run } if dry_run.is_on => {
            let (subject, body) = (&schema.subject, schema.body()?);
            registry.ask(RestMethod::Post, &["subjects", subject, "versions"], &[], Some(&body))?;
            if let Ok(found) = registry.ask(RestMethod::Post, &["subjects", subject], &[], Some(&body)) {
                return Ok(line(&found, format!("already in {subject} as version {}", found["version"])));
            }

            Ok(line(&json!({ "subject": subject }), format!("would register a new version in {subject}")))
        }
        Action::Register { schema, .. } => {
            let found = registry.register(&schema.subject, &schema.body()?)?;
            let text =
                format!("registered in {} as version {}, with id {}", schema.subject, found["version"], found["id"]);
            Ok(line(&found, text))
        }
        Action::Check(schema) => {
            let found = registry.check(&schema.subject, &schema.body()?)?;
            let (text, _) = show(&found, problems(&found));
            Ok((text, found["is_compatible"] == true))
        }
        Action::Delete { subject, version, permanent, dry_run } => {
            let version = version.map(|version| version.to_string());
            let path: Vec<&str> = match &version {
                Some(version) => vec!["subjects", subject, "versions", version],
                None => vec!["subjects", subject],
            };
            let query: &[(&str, &str)] = if *permanent { &[("permanent", "true")] } else { &[] };
            let deleted = registry.ask(RestMethod::Delete, &path, query, None)?;
            Ok(line(&deleted, format!("{} from {subject}: {deleted}", dry_run.words("deleted", "would delete"))))
        }
        Action::Discard { subject, dry_run } => {
            let path: Vec<&str> = std::iter::once("unreadable").chain(subject.as_deref()).collect();
            let found = registry.ask(RestMethod::Delete, &path, &[], None)?;
            let records = found.as_array().into_iter().flatten().filter_map(Value::as_str);
            let verb = dry_run.words("discarded", "would discard");
            Ok(show(&found, lines(records.map(|record| format!("{verb} {record}")))))
        }
        Action::Level { subject, level, dry_run } => {
            let (subject, level) = subject_and_level(subject.as_deref(), *level);
            let path: Vec<&str> = std::iter::once("config").chain(subject).collect();
            if let Some(level) = level {
                registry.ask(RestMethod::Put, &path, &[], Some(&json!({ "compatibility": level.name() })))?;
            }
            let found = registry.get(&path, &[("defaultToGlobal", "true")])?;
            let text = found["compatibilityLevel"].as_str().unwrap_or_default().to_owned();
            Ok(match level.filter(|_| dry_run.is_on).map(Compatibility::name) {
                Some(new) => show(&json!({ "compatibilityLevel": new }), format!("would change {text} to {new}\n")),
                None => show(&found, text + "\n"),
            })
        }
    }
}

/// Reads a single argument that names a level as the one for all subjects.
fn subject_and_level(subject: Option<&str>, level: Option<Compatibility>) -> (Option<&str>, Option<Compatibility>) {
    match (subject.and_then(Compatibility::parse), level) {
        (Some(for_all), None) => (None, Some(for_all)),
        _ => (subject, level),
    }
}

fn list(found: &Value) -> String {
    let row = |schema: &Value| {
        let kind = schema["schemaType"].as_str().unwrap_or(SchemaType::Avro.name());
        let subject = schema["subject"].as_str().unwrap_or_default();
        [subject.to_owned(), schema["version"].to_string(), schema["id"].to_string(), kind.to_owned()]
    };
    let rows: Vec<_> = found.as_array().into_iter().flatten().map(row).collect();
    tabbed(&["Subject", "Version", "Id", "Type"], &rows)
}

/// Returns why a schema does not fit, one reason a line.
fn problems(found: &Value) -> String {
    if found["is_compatible"] == true {
        return "compatible\n".to_owned();
    }
    let messages: Vec<&str> = found["messages"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if messages.is_empty() {
        return "not compatible\n".to_owned();
    }
    messages.iter().map(|message| message.replace('\n', " ") + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_a_name_a_subject_and_a_version() {
        let reference = |name: &str, subject: &str, version| {
            Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
        };
        assert_eq!(parse_reference("com.a.Address=address:2"), reference("com.a.Address", "address", 2));
        assert_eq!(parse_reference("http://a/b?c=d=s-value:1"), reference("http://a/b?c=d", "s-value", 1));
        for wrong in ["", "a", "a=b", "a=b:c", "a:1"] {
            assert!(parse_reference(wrong).is_err_and(|why| why.message().contains("NAME=SUBJECT:VERSION")), "{wrong}");
        }
    }

    #[test]
    fn a_schema_is_read_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let path = file.path().to_owned();
        let schema = NewSchema { subject: "a".to_owned(), file: path, kind: None, references: Vec::new() };
        let utf16: Vec<u8> = "\u{feff}\"ä\"".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [&b"\"\xc3\xa4\""[..], b"\xef\xbb\xbf\"\xc3\xa4\"", &utf16[..]] {
            std::fs::write(file.path(), bytes).expect("written");
            assert_eq!(schema.body().expect("a text")["schema"], "\"ä\"", "{bytes:?}");
        }
        std::fs::write(file.path(), b"\"\xe4\"").expect("written");
        assert!(schema.body().is_err_and(|why| why.message().contains("line 1: the text is not valid UTF-8")));
    }

    #[test]
    fn a_level_alone_is_for_all_subjects() {
        let full = Some(Compatibility::Full);
        assert_eq!(subject_and_level(Some("full"), None), (None, full));
        assert_eq!(subject_and_level(Some("orders-value"), None), (Some("orders-value"), None));
        assert_eq!(subject_and_level(Some("none"), full), (Some("none"), full), "a subject may have such a name");
        assert_eq!(subject_and_level(None, None), (None, None));
    }

    #[test]
    fn each_problem_has_a_line() {
        assert_eq!(problems(&json!({ "is_compatible": true, "messages": [] })), "compatible\n");
        assert_eq!(problems(&json!({ "is_compatible": false, "messages": ["a\nb", "c"] })), "a b\nc\n");
        assert_eq!(problems(&json!({ "is_compatible": false })), "not compatible\n");
    }

    #[test]
    fn the_list_has_a_line_for_each_subject() {
        let found = json!([{ "subject": "a-value", "version": 3, "id": 7, "schema": "{}" },
            { "subject": "b", "version": 1, "id": 8, "schemaType": "JSON", "schema": "{}" }]);
        assert_eq!(list(&found).lines().nth(1), Some("a-value\t3      \t7 \tAVRO\t"));
        assert_eq!(list(&found).lines().count(), 3);
    }
}
