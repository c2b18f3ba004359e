//! Checks a cluster against the production checklist of the manual, for `coreline status --production` and the console.
//!
//! A point passes only on evidence: a broker that does not tell its settings fails the check.

use super::each_node::{NodeClient, on_each};
use super::findings;
use super::settings::{Extra, Kind};
use super::status::Status;
use super::{Admin, ClusterAccess, check_code, grouped};
use coreline_cluster::controller::object_store::production_of;
use coreline_config::{AUTHORIZER_KEY, Source, backup, keys, racks, tiering, topic_protection_and_trash};
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_security::{certificate_expiry, keyring};
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The number of brokers, voters and replicas with which a cluster survives the loss of one.
const COPIES: usize = 3;
/// The text names this number of problems of a point; JSON has all.
const NAMED_MAX: usize = 10;
const TOPICS_PER_REQUEST: usize = 500;
pub const NOT_CHECKED: &str = "hardware and operating system (`coreline tune` on each machine), clocks, retention, quotas, \
    alert rules, the restore of a backup, and the files of dedicated controllers";

/// A setting, the value to advise, and the test of a value.
type Requirement = (&'static str, &'static str, fn(&str) -> bool);

fn is_at_least(text: &str, least: i64) -> bool {
    text.trim().parse().is_ok_and(|number: i64| number >= least)
}

fn is_false(text: &str) -> bool {
    !text.trim().eq_ignore_ascii_case("true")
}

/// Topics can override these.
const DURABLE: [Requirement; 3] = [
    (keys::MIN_INSYNC_REPLICAS.name, "2", |value| is_at_least(value, 2)),
    (keys::UNCLEAN_LEADER_ELECTION_ENABLE.name, "false", is_false),
    (keys::DURABILITY.name, "durable", |value| value.trim() != "written"),
];
const REPLICATED: Requirement = (keys::DEFAULT_REPLICATION_FACTOR.name, "3", |value| is_at_least(value, 3));
const IN_TWO_RACKS: Requirement = (racks::MIN_RACKS, "2", |value| is_at_least(value, 2));
const REPAIRED: Requirement = (keys::CLUSTER_BALANCE.name, "on", |value| value.trim() == "on");
const TRASH: Requirement = (topic_protection_and_trash::TRASH_MS, "86400000", |value| is_at_least(value, 1));
const BACKED_UP: [Requirement; 2] = [
    (tiering::URL, "s3://BUCKET/PREFIX", |value| !value.trim().is_empty()),
    (backup::INTERVAL, "60000", |value| is_at_least(value, 1)),
];
const OPEN: &str = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name;

/// Something that keeps a point from passing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub problem: String,
    /// A command line that mends it. Words in capitals are to be replaced, and a comment says what else to do.
    pub command: String,
}

fn finding(problem: impl Into<String>, command: impl Into<String>) -> Finding {
    Finding { problem: problem.into(), command: command.into() }
}

/// A point of the checklist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Point {
    pub name: &'static str,
    /// Empty if it passes.
    pub findings: Vec<Finding>,
}

/// The settings of one broker or topic.
#[derive(Clone, Debug, Default)]
struct Settings(Vec<DescribeConfigsResourceResult>);

impl Settings {
    fn find(&self, key: &str) -> Option<&DescribeConfigsResourceResult> {
        self.0.iter().find(|setting| setting.name.as_str() == key)
    }

    fn text(&self, key: &str) -> &str {
        self.find(key).and_then(|setting| setting.value.as_deref()).unwrap_or_default()
    }

    fn is_from(&self, key: &str, source: Source) -> bool {
        self.find(key).is_some_and(|setting| setting.config_source == source.wire())
    }

    /// Returns the name and the security protocol of each listener that a broker opens or connects to.
    fn protocols(&self) -> BTreeMap<String, String> {
        let items =
            |key| self.text(key).split(',').map(|item| item.trim().to_uppercase()).filter(|item| !item.is_empty());
        let protocol = |name: &str| {
            let mapped = items(keys::LISTENER_SECURITY_PROTOCOL_MAP.name)
                .find_map(|item| Some(item.strip_prefix(name)?.trim().strip_prefix(':')?.trim().to_owned()));
            mapped.unwrap_or_else(|| "PLAINTEXT".to_owned())
        };
        let own = items(keys::LISTENERS.name).filter_map(|item| Some(item.split_once("://")?.0.to_owned()));
        own.chain(items(keys::CONTROLLER_LISTENER_NAMES.name)).map(|name| (name.clone(), protocol(&name))).gather()
    }
}

/// What the checks need besides the status.
#[derive(Debug, Default)]
struct Facts {
    brokers: BTreeMap<i32, Settings>,
    /// The topics with a partition that has too few replicas.
    few_replicas: Vec<String>,
    /// Without the internal ones.
    topics: BTreeMap<String, Settings>,
    /// What could not be found out.
    failures: Vec<String>,
}

fn describe(client: &mut Client, kind: Kind, names: &[String]) -> Result<Vec<(String, Settings)>, Error> {
    let durable = DURABLE.map(|(key, ..)| key);
    let keys = (kind == Kind::Topic).then_some(&durable[..]);
    let results = Admin::new(client).describe_configs(kind, names, keys, Extra::Nothing)?;
    let read = |result: DescribeConfigsResult| {
        let name = result.resource_name.to_string();
        check_code(result.error_code, result.error_message.as_ref()).map_err(|why| why.about(&name))?;
        Ok((name, Settings(result.configs)))
    };
    results.into_iter().map(read).collect()
}

impl Facts {
    fn gather(status: &Status, access: &ClusterAccess) -> Self {
        let mut facts = Self::default();
        let (serving, silent): (Vec<_>, Vec<_>) = status.brokers.iter().partition(|broker| broker.responds);
        facts.failures.extend(silent.iter().map(|broker| format!("broker {} does not respond", broker.id)));
        let mut nodes: Vec<_> = serving
            .iter()
            .map(|broker| NodeClient::new(broker.id, broker.address.clone(), access.options.clone()))
            .collect();
        let responses = on_each(&mut nodes, |node| {
            let name = [node.id.to_string()];
            describe(node.client()?, Kind::Broker, &name)?.pop().ok_or_else(|| "the response is empty".into())
        });
        for (node, response) in nodes.iter().zip(responses) {
            match response {
                Ok((_, settings)) => drop(facts.brokers.insert(node.id, settings)),
                Err(why) => facts.failures.push(format!("the settings of broker {} are unknown: {why}", node.id)),
            }
        }
        if let Err(why) = facts.gather_topics(access) {
            facts.failures.push(format!("the settings of topics are unknown: {why}"));
        }
        facts
    }

    fn gather_topics(&mut self, access: &ClusterAccess) -> Result<(), Error> {
        let mut client = access.connect()?;
        let topics = client.metadata(None)?.topics;
        let few = topics.iter().filter(|(_, topic)| topic.replicas.iter().any(|replicas| replicas.len() < COPIES));
        self.few_replicas = few.map(|(name, _)| name.clone()).collect();
        let names: Vec<String> =
            topics.into_iter().filter(|(_, topic)| !topic.internal).map(|(name, _)| name).collect();
        for some in names.chunks(TOPICS_PER_REQUEST) {
            self.topics.extend(describe(&mut client, Kind::Topic, some)?);
        }
        Ok(())
    }

    /// Returns a finding for each problem that `check` sees, with all brokers that have it.
    fn on_brokers(&self, check: impl Fn(i32, &Settings) -> Option<Finding>) -> Vec<Finding> {
        let found = self.brokers.iter().filter_map(|(id, settings)| Some((check(*id, settings)?, id.to_string())));
        let alike = grouped(found.map(|(Finding { problem, command }, id)| ((problem, command), id)));
        let named = |((problem, command), ids): ((String, String), Vec<String>)| {
            finding(format!("broker{} {}: {problem}", if ids.len() > 1 { "s" } else { "" }, ids.join(", ")), command)
        };
        alike.into_iter().map(named).collect()
    }

    fn require(&self, requirements: &[Requirement]) -> Vec<Finding> {
        let unmet = |(key, advised, is_met): &Requirement| {
            self.on_brokers(|id, settings| {
                let value = settings.text(key);
                let command = if settings.is_from(key, Source::DynamicBroker) {
                    format!("coreline setting set {key}={advised} --broker {id}")
                } else if settings.find(key).is_some_and(|setting| !setting.read_only) {
                    format!("coreline setting set {key}={advised}")
                } else {
                    in_file(&format!("'{key}={advised}'"))
                };
                let problem = format!("{key} is {}", if value.is_empty() { "not set" } else { value });
                (!is_met(value)).then_some(Finding { problem, command })
            })
        };
        requirements.iter().flat_map(unmet).collect()
    }

    fn replicas(&self) -> Vec<Finding> {
        let of_topic = |topic: &String| {
            let command = format!("coreline topic alter {topic} --replication-factor {COPIES}");
            finding(format!("topic {topic} has fewer than {COPIES} replicas"), command)
        };
        self.require(&[REPLICATED]).into_iter().chain(self.few_replicas.iter().map(of_topic)).collect()
    }

    fn durability(&self) -> Vec<Finding> {
        let mut found = self.require(&DURABLE);
        for (topic, settings) in &self.topics {
            for (key, advised, is_met) in DURABLE {
                let value = settings.text(key);
                if settings.is_from(key, Source::Topic) && !is_met(value) {
                    let command = format!("coreline topic alter {topic} --config {key}={advised}");
                    found.push(finding(format!("topic {topic} has {key}={value}"), command));
                }
            }
        }
        found
    }

    /// Names the listeners whose protocol `is_wrong`.
    fn listeners(&self, lacks: &str, command: &str, is_wrong: impl Fn(&str, &Settings) -> bool) -> Vec<Finding> {
        self.on_brokers(|_, settings| {
            let wrong = settings.protocols().into_iter().filter(|(_, protocol)| is_wrong(protocol, settings));
            let names: Vec<String> = wrong.map(|(name, _)| name).collect();
            (!names.is_empty()).then(|| finding(format!("no {lacks} on listener {}", names.join(", ")), command))
        })
    }

    fn tls(&self) -> Vec<Finding> {
        let command = "coreline tls init DIR --host HOST  # then see security.md#enable-security-on-a-running-cluster";
        self.listeners("TLS", command, |protocol, _| !protocol.ends_with("SSL"))
    }

    fn authentication(&self) -> Vec<Finding> {
        let command = "coreline user create admin  # then see security.md#enable-security-on-a-running-cluster";
        let mut found = self.listeners("authentication", command, |protocol, _| protocol == "PLAINTEXT");
        found.extend(self.listeners(
            "client certificate required",
            &in_file("ssl.client.auth=required"),
            |protocol, settings| {
                protocol == "SSL" && !settings.text(keys::SSL_CLIENT_AUTH.name).trim().eq_ignore_ascii_case("required")
            },
        ));
        found
    }

    /// Prints no line to add: which principals the nodes have is not known here, and without them among the super users, an
    /// authorizer locks the nodes out.
    fn authorization(&self) -> Vec<Finding> {
        const COMMAND: &str = "# follow security.md#enable-security-on-a-running-cluster: in another order, the nodes lock each other out";
        self.on_brokers(|_, settings| {
            let is_anonymous = |user: &str| user.trim() == "User:ANONYMOUS";
            let problems = [
                (settings.text(AUTHORIZER_KEY).trim().is_empty(), format!("{AUTHORIZER_KEY} is not set")),
                (!is_false(settings.text(OPEN)), format!("{OPEN} is true")),
                (
                    settings.text(keys::SUPER_USERS.name).split(';').any(is_anonymous),
                    "super.users has User:ANONYMOUS".to_owned(),
                ),
            ];
            problems.into_iter().find_map(|(applies, problem)| applies.then(|| finding(problem, COMMAND)))
        })
    }

    fn credentials(&self) -> Vec<Finding> {
        let key = keyring::KEY;
        let command = in_file(&format!("{key}=KEY")) + "; all need the same KEY, from `openssl rand -base64 32`";
        self.on_brokers(|_, settings| {
            (!settings.is_from(key, Source::StaticBroker)).then(|| finding(format!("{key} is not set"), &command))
        })
    }

    fn metrics(&self) -> Vec<Finding> {
        self.on_brokers(|_, settings| {
            let is_off =
                [keys::METRICS_LISTENER.name, keys::HTTP_LISTENER.name].iter().all(|key| settings.text(key).is_empty());
            is_off.then(|| {
                finding("no metrics and health checks are served", in_file("coreline.metrics.listener=0.0.0.0:9644"))
            })
        })
    }
}

/// Returns the command that adds a line to the files of brokers. The last value of a key applies.
fn in_file(line: &str) -> String {
    format!("echo {line} >> server.properties  # on each, then restart them one at a time")
}

fn health(status: &Status, facts: &Facts) -> Vec<Finding> {
    let mut found: Vec<Finding> = facts
        .failures
        .iter()
        .map(|why| finding(why, "coreline status --production  # as an administrator, when all brokers run"))
        .collect();
    // `coreline status` reports the placement in racks apart from the checklist.
    if findings::of(status).iter().any(|one| one.is_failure() && one.kind != findings::Kind::TooFewRacks) {
        found.push(finding("the cluster is not healthy", "coreline status  # names the cause and the next step"));
    }
    found
}

fn nodes(status: &Status) -> Vec<Finding> {
    let too_few = |what: &str, count: usize, command: &str| {
        (count < COPIES).then(|| finding(format!("expected at least {COPIES} {what}, found {count}"), command))
    };
    let add_broker = "coreline cluster init DIR --nodes HOST  # or see cluster.md#add-a-broker";
    let add_voter =
        "coreline quorum add --config server.properties  # see cluster.md#expand-a-single-node-to-a-cluster";
    let voters = match &status.controllers {
        Some(Ok(quorum)) => too_few("voters", quorum.voters.len(), add_voter),
        _ => Some(finding("the voters are unknown", "coreline quorum describe")),
    };
    too_few("brokers", status.brokers.len(), add_broker).into_iter().chain(voters).collect()
}

fn backups(status: &Status, facts: &Facts) -> Vec<Finding> {
    if production_of(&status.cluster_id).is_some() {
        return vec![finding(
            "a rehearsal takes no backups",
            "coreline restore --config server.properties  # without --rehearse",
        )];
    }
    facts.require(&BACKED_UP)
}

fn certificates(status: &Status) -> Vec<Finding> {
    let all = status.brokers.iter().flat_map(|broker| broker.warnings.iter().map(move |warning| (broker.id, warning)));
    let expiring = all.filter(|(_, (kind, _))| kind == certificate_expiry::WARNING_KIND);
    expiring.map(|(id, (_, message))| finding(format!("broker {id}: {message}"), "coreline tls renew DIR")).collect()
}

/// The result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checklist {
    pub points: Vec<Point>,
}

impl Checklist {
    /// Asks all brokers for their settings, and one for those of the topics.
    pub fn gather(status: &Status, access: &ClusterAccess) -> Self {
        Self::check(status, &Facts::gather(status, access))
    }

    fn check(status: &Status, facts: &Facts) -> Self {
        let mut points = vec![("health", health(status, facts)), ("nodes", nodes(status))];
        // With 2 racks, the operator must choose between writes and records for the time when one is lost.
        if status.brokers.iter().filter_map(|broker| broker.rack.as_deref()).gather::<BTreeSet<&str>>().len() >= COPIES
        {
            points.push(("racks", facts.require(&[IN_TWO_RACKS])));
        }
        // Without the settings of any broker, these would all pass.
        if !facts.brokers.is_empty() {
            points.extend([
                ("replicas", facts.replicas()),
                ("durability", facts.durability()),
                ("repair", facts.require(&[REPAIRED])),
                ("trash", facts.require(&[TRASH])),
                ("backups", backups(status, facts)),
                ("tls", facts.tls()),
                ("certificates", certificates(status)),
                ("authentication", facts.authentication()),
                ("authorization", facts.authorization()),
                ("credentials", facts.credentials()),
                ("metrics", facts.metrics()),
            ]);
        }
        Self { points: points.into_iter().map(|(name, findings)| Point { name, findings }).collect() }
    }

    /// Returns true if all points pass.
    pub fn passes(&self) -> bool {
        self.points.iter().all(|point| point.findings.is_empty())
    }

    /// Returns the lines for `coreline status`.
    pub fn lines(&self) -> Vec<String> {
        let (passed, failed): (Vec<_>, Vec<_>) = self.points.iter().partition(|point| point.findings.is_empty());
        let names: Vec<&str> = passed.iter().map(|point| point.name).collect();
        let summary = format!("{} of {} points pass: {}", passed.len(), self.points.len(), names.join(", "));
        let mut lines = vec![summary.trim_end_matches([':', ' ']).to_owned()];
        for Point { name, findings } in failed {
            for Finding { problem, command } in findings.iter().take(NAMED_MAX) {
                lines.extend([format!("{name}: {problem}"), format!("  {command}")]);
            }
            lines.extend(
                (findings.len() > NAMED_MAX).then(|| format!("{name}: and {} more", findings.len() - NAMED_MAX)),
            );
        }
        lines.push(format!("not checked: {NOT_CHECKED}"));
        lines
    }

    /// Returns the object for `coreline status --json`.
    pub fn to_json(&self) -> Value {
        let point = |Point { name, findings }: &Point| {
            let all: Vec<Value> =
                findings.iter().map(|one| json!({ "problem": one.problem, "command": one.command })).collect();
            json!({ "name": name, "passed": findings.is_empty(), "findings": all })
        };
        json!({ "passed": self.passes(), "points": self.points.iter().map(point).collect::<Vec<_>>(), "not_checked": NOT_CHECKED })
    }
}
