//! Reads a file, and finds everything that is wrong with it without asking a cluster. Each entry is checked by itself, so one
//! run names the problems of all.

use crate::state::{
    File, Item, Members, Prefixes, Problem, Quotas, Settings, Topic, is_internal, is_secret, is_transient,
};
use crate::yaml::{self, Entry, Node, Value};
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::protocol::topic_name;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::acl_hosts::{address, check_host};
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::roles::check_membership;
use coreline_security::{Acl, Principal};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The key of each kind of resource in an ACL. With [`PREFIX`] after it, the name is a prefix.
pub(crate) const RESOURCES: [(&str, ResourceKind); 6] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("cluster", ResourceKind::Cluster),
    ("transactional-id", ResourceKind::TransactionalId),
    ("delegation-token", ResourceKind::DelegationToken),
    ("user", ResourceKind::User),
];
pub(crate) const PREFIX: &str = "-prefix";
const SECTIONS: [&str; 6] = ["prefixes", "settings", "topics", "roles", "acls", "quotas"];
/// The longest string of Kafka's protocol.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Converts values with units, as the command line does. Each function takes a key and its value.
#[derive(Clone, Copy, Debug)]
pub struct Units {
    /// For the settings of topics and brokers.
    pub setting: fn(&str, &str) -> Result<String, Error>,
    /// For quotas.
    pub quota: fn(&str, &str) -> Result<f64, Error>,
}

struct Reader {
    units: Units,
    lines: BTreeMap<Item, usize>,
    problems: Vec<Problem>,
}

/// Reads a file.
///
/// # Errors
/// All of its problems, by line.
pub fn read(text: &str, units: Units) -> Result<File, Vec<Problem>> {
    let root = yaml::parse(text).map_err(|problem| vec![problem])?;
    let Value::Map(sections) = &root.value else {
        return Err(vec![Problem::at(root.line, format!("expected the sections {}", SECTIONS.join(", ")))]);
    };
    let (mut file, mut reader) = (File::default(), Reader { units, lines: BTreeMap::new(), problems: Vec::new() });
    reader.each(sections, |reader, section| reader.section(section, &mut file));
    reader.problems.order();
    reader.problems.dedup();
    if reader.problems.is_empty() { Ok(File { lines: reader.lines, ..file }) } else { Err(reader.problems) }
}

impl Entry {
    fn wrong(&self, expected: impl std::fmt::Display) -> Problem {
        Problem::at(self.line, format!("{}: {expected}", topic_name::beginning(&self.key)))
    }

    fn unknown(&self, expected: &str) -> Problem {
        self.wrong(format_args!("unknown key; expected {expected}"))
    }

    fn text(&self) -> Result<&str, Problem> {
        text(&self.node).map_err(|problem| self.wrong(problem.message))
    }

    /// One value stands for a list of one.
    fn texts(&self) -> Result<Vec<&str>, Problem> {
        match &self.node.value {
            Value::List(items) => items.iter().map(|item| text(item)).collect(),
            _ => Ok(vec![self.text()?]),
        }
    }

    fn map(&self) -> Result<&[Entry], Problem> {
        match &self.node.value {
            Value::Map(entries) => Ok(entries),
            Value::Null => Ok(&[]),
            _ => Err(self.wrong("expected indented lines of the form NAME: VALUE, with a space after the colon")),
        }
    }

    fn list(&self) -> Result<&[Rc<Node>], Problem> {
        let Value::List(items) = &self.node.value else {
            return Err(self.wrong("expected a list: begin each entry with -"));
        };
        Ok(items)
    }

    fn positive<T: std::str::FromStr + PartialOrd + Default>(&self) -> Result<T, Problem> {
        let text = self.text()?;
        let number = text.parse().ok().filter(|number| *number > T::default());
        number.ok_or_else(|| self.wrong(format_args!("expected a whole number above 0, but found {text:?}")))
    }
}

fn text(node: &Node) -> Result<&str, Problem> {
    match &node.value {
        Value::Text { text, .. } if text.len() <= TEXT_BYTES_MAX => Ok(text),
        Value::Text { .. } => Err(Problem::at(node.line, format!("expected at most {TEXT_BYTES_MAX} bytes"))),
        Value::Null => Err(Problem::at(node.line, "expected a value; write \"\" for an empty one")),
        _ => Err(Problem::at(node.line, "expected one value; put text with a colon and a space in quotes")),
    }
}

/// Returns the entries of an item of a list, and its first line.
fn fields(node: &Node) -> Result<(&[Entry], usize), Problem> {
    let Value::Map(entries) = &node.value else {
        return Err(Problem::at(node.line, "expected lines of the form NAME: VALUE"));
    };
    Ok((entries, entries.first().map_or(node.line, |first| first.line)))
}

/// Fills a place that only one key of an entry may fill.
fn once<T>(place: &mut Option<T>, value: T, entry: &Entry, what: &str) -> Result<(), Problem> {
    match place.replace(value) {
        Some(_) => Err(entry.wrong(format_args!("expected one {what} in each entry: begin another with -"))),
        None => Ok(()),
    }
}

impl Reader {
    /// Reads all items, and notes the problem of each.
    fn each<T>(&mut self, items: &[T], mut read: impl FnMut(&mut Self, &T) -> Result<(), Problem>) {
        for item in items {
            let problem = read(self, item).err();
            self.problems.extend(problem);
        }
    }

    fn section(&mut self, section: &Entry, file: &mut File) -> Result<(), Problem> {
        let name = SECTIONS.into_iter().find(|name| *name == section.key);
        let name = name.ok_or_else(|| section.unknown(&SECTIONS.join(", ")))?;
        self.lines.insert(Item::Section(name), section.line);
        let state = &mut file.state;
        match name {
            // A file that was cut off after a heading must not declare that there is nothing.
            _ if matches!(section.node.value, Value::Null) => {}
            "prefixes" => {
                let checked: Result<BTreeSet<String>, _> =
                    section.texts()?.into_iter().map(Prefixes::check).try_gather();
                file.prefixes = Prefixes(checked.map_err(|why| section.wrong(why))?);
            }
            "settings" => state.settings = Some(self.settings(section.map()?, None)),
            "topics" => {
                let topics = state.topics.insert(BTreeMap::new());
                self.each(section.map()?, |reader, entry| {
                    topics.insert(entry.key.clone(), reader.topic(entry)?);
                    Ok(())
                });
            }
            "roles" => {
                let roles = state.roles.insert(Members::new());
                self.each(section.map()?, |reader, entry| reader.role(entry, roles));
            }
            "acls" => {
                let acls = state.acls.insert(BTreeSet::new());
                self.each(section.list()?, |reader, node| reader.acl(node, acls));
            }
            _ => {
                let quotas = state.quotas.insert(Quotas::new());
                self.each(section.list()?, |reader, node| reader.quota(node, quotas));
            }
        }
        Ok(())
    }

    /// Reads the settings of a topic, or else of the cluster. Only the brokers know which keys and values are valid.
    fn settings(&mut self, entries: &[Entry], topic: Option<&str>) -> Settings {
        let mut settings = Settings::new();
        self.each(entries, |reader, entry| {
            let key = &entry.key;
            if key.is_empty() || key.len() > 512 || key.contains(|c: char| c == '=' || !c.is_ascii_graphic()) {
                // It may have a password in it, so it is not repeated.
                return Err(Problem::at(entry.line, "expected a setting of the form KEY: VALUE"));
            }
            let value = entry.texts()?.join(",");
            if is_secret(key, &value) {
                return Err(entry.wrong("a secret does not belong in this file: use 'coreline setting set'"));
            }
            if is_transient(key) {
                return Err(entry.wrong("only a reassignment or a restore sets this: remove the line"));
            }
            if value.len() > TEXT_BYTES_MAX {
                return Err(entry.wrong(format_args!("expected at most {TEXT_BYTES_MAX} bytes")));
            }
            settings.insert(key.clone(), (reader.units.setting)(key, &value).map_err(|why| entry.wrong(why))?);
            let item =
                topic.map_or(Item::Setting(key.clone()), |name| Item::TopicSetting(name.to_owned(), key.clone()));
            reader.lines.insert(item, entry.line);
            Ok(())
        });
        settings
    }

    fn topic(&mut self, entry: &Entry) -> Result<Topic, Problem> {
        let (name, mut topic) = (&entry.key, Topic::default());
        topic_name::check(name).map_err(|why| Problem::at(entry.line, format!("invalid topic name: {why}")))?;
        if is_internal(name) {
            return Err(entry.wrong("it is an internal topic: remove it from the file"));
        }
        self.lines.insert(Item::Topic(name.clone()), entry.line);
        self.each(entry.map()?, |reader, field| {
            match field.key.as_str() {
                "partitions" => topic.partitions = Some(field.positive()?),
                "replication-factor" => topic.replication_factor = Some(field.positive()?),
                "config" => topic.config = reader.settings(field.map()?, Some(name)),
                _ => return Err(field.unknown("partitions, replication-factor or config")),
            }
            Ok(())
        });
        Ok(topic)
    }

    fn role(&mut self, entry: &Entry, roles: &mut Members) -> Result<(), Problem> {
        if entry.key.starts_with("Group:") {
            return Err(entry.wrong("write the name of the role without Group:"));
        }
        // A role without members has a name to check, too.
        check_membership(&entry.key, "user").map_err(|why| entry.wrong(why))?;
        let members = roles.entry(entry.key.clone()).or_default();
        for user in entry.list()? {
            let name = text(user)?.trim_start_matches("User:");
            check_membership(&entry.key, name).map_err(|why| Problem::at(user.line, why.into_message()))?;
            members.insert(name.to_owned());
        }
        self.lines.insert(Item::Role(entry.key.clone()), entry.line);
        Ok(())
    }

    fn acl(&mut self, node: &Node, acls: &mut BTreeSet<Acl>) -> Result<(), Problem> {
        let (fields, line) = fields(node)?;
        let (mut who, mut what, mut operations, mut host) = (None, None, Vec::new(), WILDCARD);
        for field in fields {
            match field.key.as_str() {
                "allow" => once(&mut who, (Permission::Allow, principal(field)?), field, "principal")?,
                "deny" => once(&mut who, (Permission::Deny, principal(field)?), field, "principal")?,
                "operations" => {
                    operations =
                        field.texts()?.into_iter().map(|name| operation(name, field)).collect::<Result<_, _>>()?;
                }
                "host" => {
                    host = field.text()?;
                    check_host(host).map_err(|why| field.wrong(why))?;
                }
                _ => once(&mut what, resource(field)?, field, "resource")?,
            }
        }
        let lacks = |what: &str| Problem::at(line, format!("the ACL needs {what}"));
        let (permission, principal) = who.ok_or_else(|| lacks("allow or deny, as in allow: User:alice"))?;
        let (resource, pattern, name) = what.ok_or_else(|| lacks("a resource, as in topic: orders"))?;
        if operations.is_empty() {
            return Err(lacks("operations, as in operations: [Read, Describe]"));
        }
        for operation in operations {
            let (name, principal, host) = (name.to_owned(), principal.clone(), host.to_owned());
            let acl = Acl { resource, pattern, name, principal, host, operation, permission };
            self.lines.insert(Item::Acl(acl.clone()), line);
            acls.insert(acl);
        }
        Ok(())
    }

    fn quota(&mut self, node: &Node, quotas: &mut Quotas) -> Result<(), Problem> {
        let (fields, line) = fields(node)?;
        let (mut entity, mut limits) = (QuotaEntity::default(), BTreeMap::new());
        for field in fields {
            let place = match field.key.strip_prefix("default-").unwrap_or(&field.key) {
                "user" => &mut entity.user,
                "client-id" => &mut entity.client_id,
                "ip" => &mut entity.ip,
                _ => {
                    let expected = || format!("user, client-id, ip, {}", QuotaKey::ALL.map(QuotaKey::name).join(", "));
                    let key = QuotaKey::parse(&field.key).ok_or_else(|| field.unknown(&expected()))?;
                    let value = (self.units.quota)(&field.key, field.text()?).map_err(|why| field.wrong(why))?;
                    limits.insert(key, QuotaLimit::new(value).ok_or_else(|| field.wrong("expected a number above 0"))?);
                    continue;
                }
            };
            once(place, entity_part(field)?, field, "name of each kind")?;
        }
        if entity == QuotaEntity::default() {
            return Err(Problem::at(line, "the quota needs user, client-id or ip, or one such as default-user: true"));
        }
        match self.lines.insert(Item::Quota(entity.clone()), line) {
            Some(first) => {
                Err(Problem::at(line, format!("{entity} has quotas in line {first}, too: merge the entries")))
            }
            None => {
                quotas.insert(entity, limits);
                Ok(())
            }
        }
    }
}

fn principal(field: &Entry) -> Result<Principal, Problem> {
    let text = field.text()?;
    Principal::parse(text).ok_or_else(|| field.wrong(format_args!("expected a principal such as User:{text}")))
}

/// Takes the spellings of `kafka-acls` and of `coreline acl list`.
fn operation(name: &str, field: &Entry) -> Result<Operation, Problem> {
    let is_named = |known: &Operation| known.name().replace('_', "").eq_ignore_ascii_case(&name.replace('_', ""));
    let unknown = || field.wrong(format_args!("expected some of {:?}, but found {name:?}", Operation::ALL));
    Operation::ALL.iter().copied().find(is_named).ok_or_else(unknown)
}

fn resource(field: &Entry) -> Result<(ResourceKind, PatternKind, &str), Problem> {
    let (key, pattern) = match field.key.strip_suffix(PREFIX) {
        Some(key) => (key, PatternKind::Prefixed),
        None => (field.key.as_str(), PatternKind::Literal),
    };
    let Some((_, kind)) = RESOURCES.into_iter().find(|(known, _)| *known == key) else {
        let kinds = RESOURCES.map(|(key, _)| key).join(", ");
        return Err(
            field.unknown(&format!("allow, deny, operations, host, or one of {kinds}, with or without {PREFIX}"))
        );
    };
    match (kind, field.text()?) {
        (ResourceKind::Cluster, "true" | "True" | "TRUE" | CLUSTER_NAME) => Ok((kind, pattern, CLUSTER_NAME)),
        (ResourceKind::Cluster, _) => Err(field.wrong("expected true")),
        (_, "") => Err(field.wrong("expected a name; the name \"*\" stands for all")),
        (_, name) => Ok((kind, pattern, name)),
    }
}

fn entity_part(field: &Entry) -> Result<EntityPart, Problem> {
    match (field.key.as_str(), field.text()?) {
        (key, "true" | "True" | "TRUE") if key.starts_with("default-") => Ok(EntityPart::Default),
        (key, _) if key.starts_with("default-") => Err(field.wrong("expected true")),
        (key, "") => Err(field.wrong(format_args!("expected a name, or default-{key}: true"))),
        ("ip", text) if address(text).is_none() => Err(field.wrong(format_args!("{text:?} is not an IP address"))),
        (_, name) => Ok(EntityPart::Named(name.to_owned())),
    }
}
