//! Decides what a new data directory is for, by the settings of its node and the flags of the command. The rules and
//! most messages are Kafka's (KIP-853).

use coreline_cluster::controller::automatic_voters::VOTERS_MAX;
use coreline_cluster::controller::voters::{Voter, Voters, parse_directory_id, voter_id};
use coreline_config::{BrokerConfig, Endpoint, NamedController, QuorumConfig};
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use uuid::Uuid;

/// What a new data directory is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The node begins a cluster of its own, as its first start would.
    Alone,
    /// The node gets the metadata from others. If it is one of `controller.quorum.voters`, they begin a cluster
    /// together.
    Joins,
    /// The directory has this id, and is one of the first voters of a new cluster.
    FirstVoter(Uuid, Voters),
}

/// The flags that decide it. At most one is given.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(multiple = false)]
pub(super) struct Flags {
    /// Format the node as the only voter of a new dynamic quorum, which other controllers can join.
    #[arg(short, long)]
    standalone: bool,
    /// Format the node to join an existing quorum.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// The initial voters of a dynamic quorum, the same list on each: id@host:port:directory-id, separated by commas.
    /// `random-uuid` prints directory ids.
    #[arg(short = 'I', long, value_name = "LIST")]
    initial_controllers: Option<String>,
}

impl Flags {
    /// Returns Kafka's name for this kind of directory.
    pub(super) fn kind_of(&self, purpose: &Purpose) -> &'static str {
        match purpose {
            Purpose::FirstVoter(..) => "dynamic metadata voter directory",
            Purpose::Alone if self.standalone => "dynamic metadata voter directory",
            Purpose::Joins if self.initial_controllers.is_some() => "dynamic metadata directory",
            Purpose::Alone | Purpose::Joins => "metadata directory",
        }
    }
}

/// Returns what the directory is for. `new_directory` is the id that it gets if no flag has one for it.
pub(super) fn purpose(flags: &Flags, config: &BrokerConfig, new_directory: Uuid) -> Result<Purpose, Error> {
    let (quorum, node) = (&config.quorum, BrokerId(config.node_id));
    let is_own_cluster = quorum.is_broker && quorum.is_controller && !quorum.names_others;
    let is_static = !quorum.voters.is_empty();
    if is_static && (flags.initial_controllers.is_some() || (flags.standalone && !is_own_cluster)) {
        let both = "You cannot specify controller.quorum.voters and format the node with --initial-controllers or \
                    --standalone. If you want to use dynamic quorum, please remove controller.quorum.voters and \
                    specify controller.quorum.bootstrap.servers instead.";
        return Err(both.into());
    }
    if let Some(list) = &flags.initial_controllers {
        let voters = parse(list)?;
        if is_own_cluster && voters.len() > 1 {
            return Err(others_are_missing(&voters));
        }
        let me = voters.values().find(|voter| voter.node == node).map(|me| me.directory);
        return Ok(me.map_or(Purpose::Joins, |directory| Purpose::FirstVoter(directory, voters)));
    }
    if is_own_cluster {
        if flags.no_initial_controllers {
            let alone = "--no-initial-controllers joins a cluster, but the configuration file names no other controller, so \
                         this node would found a new one. Set controller.quorum.bootstrap.servers, or omit the flag.";
            return Err(alone.into());
        }
        return Ok(Purpose::Alone);
    }
    if flags.standalone {
        let Endpoint { host, port } = controller_address(config, quorum)?;
        let me = Voter { id: voter_id(new_directory), node, directory: new_directory, host, port };
        return Ok(Purpose::FirstVoter(new_directory, Voters::from([(me.id, me)])));
    }
    if quorum.is_controller && !is_static && !flags.no_initial_controllers {
        let neither = "Because controller.quorum.voters is not set on this controller, you must specify one of the \
                       following: --standalone, --initial-controllers, or --no-initial-controllers.";
        return Err(neither.into());
    }
    Ok(Purpose::Joins)
}

/// Returns where others reach this node as a controller. It tells them itself if that changes later.
fn controller_address(config: &BrokerConfig, quorum: &QuorumConfig) -> Result<Endpoint, Error> {
    if !quorum.is_controller {
        return Err("You can only use --standalone on a controller.".into());
    }
    let listener = quorum.listener.as_ref().ok_or("No controller listeners found.")?;
    Ok(config.advertised_at(listener, listener.address.port))
}

/// Refuses a file that names no other controller: with an empty disk, the node would begin another cluster at the
/// address that clients know.
fn others_are_missing(voters: &Voters) -> Error {
    let address = |voter: &Voter| Endpoint { host: voter.host.clone(), port: voter.port }.to_string();
    let all: Vec<String> = voters.values().map(address).collect();
    failure!(
        "--initial-controllers has several controllers, and the configuration file names only this one. Set \
         controller.quorum.bootstrap.servers={} there: otherwise the node would bootstrap a new cluster if it lost \
         its disk",
        all.join(",")
    )
}

/// Parses the list of the first controllers.
fn parse(list: &str) -> Result<Voters, Error> {
    let refuse = |what: String| Err(failure!("--initial-controllers: {what}"));
    let mut voters = Voters::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let Some(voter) = parse_voter(item) else {
            return refuse(format!(
                "expected id@host:port:directory-id, such as 1@kafka-1:9093:JEXY6aqzQY-32P5TStzaFg, with the host name \
                 or address of one machine, got {item}"
            ));
        };
        if voters.values().any(|other| other.node == voter.node) {
            return refuse(format!("Node id {} was specified more than once.", voter.node));
        }
        if let Some(other) = voters.insert(voter.id, voter) {
            return refuse(format!("node {} has the same directory id as another node", other.node));
        }
    }
    match voters.len() {
        0 => refuse("No voters given.".to_owned()),
        1..=VOTERS_MAX => Ok(voters),
        count => refuse(format!(
            "{count} controllers, expected at most {VOTERS_MAX}: omit the others, and format them with \
             --no-initial-controllers"
        )),
    }
}

fn parse_voter(item: &str) -> Option<Voter> {
    let (controller, directory) = item.rsplit_once(':')?;
    let NamedController { node, address } = NamedController::parse(controller)?;
    let Endpoint { host, port } = Some(address).filter(Endpoint::is_of_one_machine)?;
    let directory = parse_directory_id(directory).filter(|id| !id.is_nil())?;
    Some(Voter { id: voter_id(directory), node: BrokerId(node), directory, host, port })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use coreline_config::Listener;
    use proptest::prelude::*;

    const IDS: [&str; 3] = ["JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A", "07R5amHmR32VDA6jHkGbTA"];

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    /// Returns the settings of node 1 with these roles. `voters` and `servers` name other nodes.
    fn config(roles: &str, (voters, servers): (bool, bool)) -> BrokerConfig {
        let address = |host: &str| Endpoint { host: host.to_owned(), port: 9093 };
        let named = |node| NamedController { node, address: address("h") };
        let listener = Listener {
            name: "CONTROLLER".to_owned(),
            address: address("c1"),
            advertised: None,
            security: Default::default(),
        };
        let is_controller = roles.contains("controller");
        let mut config = BrokerConfig::from_settings([]).expect("the defaults are valid");
        config.quorum = QuorumConfig {
            is_broker: roles.contains("broker"),
            is_controller,
            listener: is_controller.then_some(listener),
            voters: if voters { vec![named(1), named(2)] } else { Vec::new() },
            servers: if servers { vec![address("c2")] } else { Vec::new() },
            names_others: voters || servers,
            ..QuorumConfig::default()
        };
        config
    }

    #[test]
    fn settings_and_flags_decide_as_in_kafka() {
        let two = format!("-I 1@c1:9093:{},2@c2:9093:{}", IDS[0], IDS[1]);
        let other = format!("-I 2@c2:9093:{}", IDS[1]);
        let (two, other) = (two.as_str(), other.as_str());
        let (both, alone, fixed, dynamic) = ("broker,controller", (false, false), (true, false), (false, true));
        let must = "Because controller.quorum.voters is not set on this controller, you must specify one of";
        let cannot = "You cannot specify controller.quorum.voters and format the node with";
        for (roles, names, flags, expected) in [
            (both, alone, "", Ok("alone")),
            (both, alone, "--standalone", Ok("alone")),
            (both, alone, two, Err("--initial-controllers has several controllers, and")),
            (both, alone, "-N", Err("--no-initial-controllers joins a cluster")),
            (both, fixed, "", Ok("joins")),
            (both, fixed, "-N", Ok("joins")),
            (both, fixed, "-s", Err(cannot)),
            (both, fixed, two, Err(cannot)),
            (both, dynamic, "", Err(must)),
            (both, dynamic, "-N", Ok("joins")),
            (both, dynamic, "-s", Ok("first of 1")),
            (both, dynamic, two, Ok("first of 2")),
            (both, dynamic, other, Ok("joins")),
            ("controller", dynamic, "", Err(must)),
            ("controller", dynamic, "-s", Ok("first of 1")),
            ("controller", alone, "-s", Ok("first of 1")),
            ("broker", fixed, "", Ok("joins")),
            ("broker", dynamic, "", Ok("joins")),
            ("broker", dynamic, "-s", Err("You can only use --standalone on a controller.")),
        ] {
            let words = ["storage"].into_iter().chain(flags.split(' ').filter(|word| !word.is_empty()));
            let flags = Line::try_parse_from(words).unwrap_or_else(|e| panic!("{e}")).flags;
            let found = purpose(&flags, &config(roles, names), Uuid::from_u128(7));
            let found = found.map(|purpose| match purpose {
                Purpose::Alone => "alone".to_owned(),
                Purpose::Joins => "joins".to_owned(),
                Purpose::FirstVoter(directory, voters) => {
                    let me = &voters[&voter_id(directory)];
                    assert_eq!((me.node, me.host.as_str(), me.port), (BrokerId(1), "c1", 9093));
                    format!("first of {}", voters.len())
                }
            });
            match expected {
                Ok(expected) => assert_eq!(found.as_deref(), Ok(expected), "{roles} {names:?} {flags:?}"),
                Err(expected) => {
                    let refused = found.expect_err(expected);
                    assert!(refused.message().starts_with(expected), "{roles} {names:?} {flags:?}: {refused}");
                }
            }
        }
        assert!(Line::try_parse_from(["storage", "-s", "-N"]).is_err(), "one flag at most");
    }

    #[test]
    fn wrong_lists_are_refused_by_name() {
        let [a, b, c] = IDS;
        for (list, expected) in [
            (String::new(), "No voters given."),
            (" , ".to_owned(), "No voters given."),
            (format!("c1:9093:{a}"), "expected id@host:port:directory-id"),
            (format!("-1@c1:9093:{a}"), "expected id@"),
            (format!("1@:9093:{a}"), "expected id@"),
            (format!("1@c1:{a}"), "expected id@"),
            (format!("1@c1:0:{a}"), "expected id@"),
            (format!("1@[::1:9093:{a}"), "expected id@"),
            (format!("1@::1]:9093:{a}"), "expected id@"),
            (format!("1@0.0.0.0:9093:{a}"), "address of one machine"),
            (format!("1@[::]:9093:{a}"), "address of one machine"),
            ("1@c1:9093:short".to_owned(), "expected id@"),
            ("1@c1:9093:AAAAAAAAAAAAAAAAAAAAAA".to_owned(), "expected id@"),
            (format!("1@c1:9093:{a},1@c2:9093:{b}"), "Node id 1 was specified more than once."),
            (format!("1@c1:9093:{a},2@c2:9093:{a}"), "has the same directory id as another node"),
        ] {
            let refused = parse(&list).expect_err(expected);
            assert!(refused.message().contains(expected), "{list}: {refused}");
        }
        let voters = parse(&format!(" 1@c1:9093:{a}, 2@[::1]:9094:{b},3@10.0.0.3:1:{c},")).expect("valid");
        let mut found: Vec<_> = voters.values().map(|v| (v.node.0, v.host.as_str(), v.port)).collect();
        found.sort_unstable();
        assert_eq!(found, [(1, "c1", 9093), (2, "::1", 9094), (3, "10.0.0.3", 1)]);
        let six: Vec<String> = (1..=6).map(|n| format!("{n}@c:1:{n}{}", &a[1..])).collect();
        assert!(parse(&six.join(",")).is_err_and(|e| e.message().contains("6 controllers, expected at most 5")));
    }

    proptest! {
        #[test]
        fn arbitrary_lists_do_not_panic(
            list in ".{0,60}",
            likely in "[0-9]{0,3}@[a-z:\\[\\]]{0,9}:[0-9]{0,6}:[A-Za-z0-9_-]{20,23}",
        ) {
            let _ = parse(&list);
            let _ = parse(&likely);
        }
    }
}
