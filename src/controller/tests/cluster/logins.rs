//! Nodes that log in to each other.

use super::*;
use coreline_cluster::controller::commands::{ScramAlteration, SecurityCommand};
use coreline_cluster::controller::format::first_records_file;
use coreline_cluster::controller::security::SecurityChange;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::{ScramCredential, salted_password};
use coreline_security::settings::{ClientSecurity, ListenerSecurity};
use coreline_security::{Secret, SecurityProtocol};
use std::num::NonZeroU32;

/// Returns the settings of a node that logs in to controllers as the user `node`. With PLAIN, its own listener lets
/// that user in with the password `right`.
fn with_login(config: &BrokerConfig, mechanism: &str, password: &str) -> Arc<BrokerConfig> {
    let find = |key: &str| match key {
        "sasl.enabled.mechanisms" | "sasl.mechanism.controller.protocol" => Some(mechanism.to_owned()),
        "sasl.jaas.config" => {
            Some(format!("M required username=\"node\" password=\"{password}\" user_node=\"right\";"))
        }
        _ => None,
    };
    let (protocol, mut config) = (SecurityProtocol::SaslPlaintext, BrokerConfig::clone(config));
    if let Some(listener) = &mut config.quorum.listener {
        listener.security = ListenerSecurity::read(protocol, &find).expect("valid settings");
    }
    let to_controllers = ClientSecurity::read(protocol, "sasl.mechanism.controller.protocol", &find);
    config.to_controllers = to_controllers.expect("valid settings");
    Arc::new(config)
}

#[test]
fn a_broker_joins_only_with_the_right_password() {
    let mut cluster = Cluster::stopped(1, 3, 1, 0);
    for (at, machine) in cluster.machines.iter_mut().enumerate() {
        machine.config = with_login(&machine.config, "PLAIN", if at < 3 { "right" } else { "wrong" });
    }
    cluster.begin();
    let brokers = |at: usize| cluster.image(at).map_or(0, |image| image.brokers.len());
    cluster.until("the controllers know each other", 30, || (0..3).all(|at| brokers(at) == 3));
    cluster.world.run_for(Duration::from_secs(10));
    assert_eq!([0, 3].map(brokers), [3, 0], "the fourth node waits, and is no member");
    cluster.create(1, "t");
    cluster.crash(3, CrashKind::Kill);
    cluster.machines[3].config = with_login(&cluster.machines[3].config, "PLAIN", "right");
    cluster.restart(3);
    cluster.agreed();
    assert!(cluster.image(3).is_some_and(|image| image.brokers.len() == 4 && image.topic("t").is_some()));
    assert_eq!(cluster.work.overdue.get(), 0, "controllers that watch a broker leave before its listener closes them");
}

/// Their credentials are in the metadata, and there are none before the nodes have logged in to each other.
#[test]
fn the_first_users_let_controllers_begin() {
    let (hash, salt, iterations) = (ScramHash::Sha256, b"salt".to_vec(), NonZeroU32::new(4096).expect("not 0"));
    let salted = salted_password(hash, &Secret::new("right"), &salt, iterations);
    let credential = Some(ScramCredential::from_salted(hash, &salted, salt, iterations.get()));
    let (path, file) = first_records_file(&[MetadataRecord::Security(SecurityChange::Scram {
        user: "node".to_owned(),
        hash,
        credential,
    })]);
    let mut cluster = Cluster::stopped(1, 3, 0, 0);
    for machine in &mut cluster.machines {
        machine.config = with_login(&machine.config, "SCRAM-SHA-256", "right");
        machine.node.put_file(format!("{}/{path}", SimNode::DATA_DIR), &file);
    }
    cluster.begin();
    let users = |at: usize| cluster.image(at).map_or(0, |image| image.security.scram.len());
    cluster.agreed();
    assert_eq!([0, 1, 2].map(users), [1; 3]);
    // From here on, the metadata have them.
    (0..3).for_each(|at| cluster.crash(at, CrashKind::PowerLoss));
    (0..3).for_each(|at| cluster.restart(at));
    cluster.agreed();
    assert_eq!([0, 1, 2].map(users), [1; 3]);
}

/// While a node opens its logs, its shards keep the metadata with which they began.
#[test]
fn a_node_that_opens_its_logs_knows_who_may_log_in_now() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let alter = |credential: Option<ScramCredential>| {
        let alteration = ScramAlteration { user: "node".to_owned(), hash: ScramHash::Sha256, credential };
        let command = Command::Security(SecurityCommand::AlterScram(vec![alteration]));
        cluster.submit(leader, command).expect("it is changed");
    };
    alter(Some(ScramCredential::from_random_password(ScramHash::Sha256, &Secret::new("old"), b"salt".to_vec())));
    cluster.agreed();
    let opening = cluster.controller((leader + 1) % 3);
    assert_eq!(opening.hold_images().security.scram.len(), 1);
    alter(None);
    let users = || opening.look_at_users(|image| image.security.scram.len());
    cluster.until("the user is removed", 10, || users() == 0);
}
