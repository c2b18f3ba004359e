//! What no node decides without the others: who belongs to the cluster, and what its metadata say.

use super::*;
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::voters::{Voters, voter_id};

/// Its disk may have failed. It would begin another cluster at the address that clients know.
#[test]
fn a_member_of_a_cluster_does_not_format_its_directory() {
    let cluster = Cluster::stopped(1, 3, 0, 0);
    let Machine { node, config, .. } = &cluster.machines[0];
    let config = Arc::clone(config);
    let refused = on_node(&cluster.world, node, async move |rt| {
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        opened.map(drop).expect_err("an empty directory").to_string()
    });
    assert!(refused.contains("is not formatted"), "{refused}");
    assert!(node.files().is_empty(), "a file was made: {:?}", node.files());
}

/// Its directory began as a single node, so it has no number in Raft. With metadata from a backup it could vote twice.
#[test]
fn the_first_node_of_a_cluster_joins_anew_without_its_log() {
    let cluster = Cluster::stopped(1, 3, 0, 0);
    let Machine { node, config, .. } = &cluster.machines[0];
    node.put_file(META_PROPERTIES, format!("version=1\nnode.id=1\ncluster.id={CLUSTER}\n").as_bytes());
    let config = Arc::clone(config);
    let refused = on_node(&cluster.world, node, async move |rt| {
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        opened.map(drop).expect_err("its log is missing").to_string()
    });
    let words = ["has lost the record of its votes", "coreline storage format"];
    assert!(words.iter().all(|word| refused.contains(word)), "{refused}");
}

/// The last node still has the metadata. A new cluster would have no topics.
#[test]
fn nobody_begins_anew_while_one_node_has_the_metadata() {
    let cluster = Cluster::new(1, 3, 0, 0);
    cluster.agreed();
    cluster.create(0, "t");
    (0..3).for_each(|at| cluster.crash(at, CrashKind::PowerLoss));
    for (at, Machine { node, config, .. }) in cluster.machines[..2].iter().enumerate() {
        assert!(node.remove_path(SimNode::DATA_DIR));
        format_directory(node, config.node_id, CLUSTER, at as u128 + 100);
    }
    (0..3).for_each(|at| cluster.restart(at));
    cluster.world.run_for(Duration::from_secs(10));
    assert!((0..3).all(|at| cluster.image(at).is_none()), "a broker has registered");
}

/// A container formats an empty disk with the flags of the first time, also if another one was lost.
#[test]
fn a_node_begins_no_cluster_beside_one_with_the_same_id() {
    let cluster = Cluster::new(1, 3, 0, 0);
    cluster.agreed();
    cluster.crash(0, CrashKind::PowerLoss);
    let Machine { node, config, .. } = &cluster.machines[0];
    assert!(node.remove_path(SimNode::DATA_DIR));
    let (directory, host) = (Uuid::from_u128(100), "10.0.0.1".to_owned());
    let me = Voter { id: voter_id(directory), node: BrokerId(1), directory, host, port: PORT };
    let new = NewDirectory { node: me.node, cluster_id: CLUSTER.to_owned(), directory };
    let files = new.first_voter(&Voters::from([(me.id, me)]), &FeatureLevels::default());
    files.iter().for_each(|(path, file)| node.put_file(format!("{}/{path}", SimNode::DATA_DIR), file));
    node.restart();
    let config = Arc::clone(config);
    let refused = on_node(&cluster.world, node, async move |rt| {
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is formatted");
        controller.start().await.map(drop).expect_err("there is a cluster").to_string()
    });
    assert!(refused.contains("already has metadata of that cluster"), "{refused}");
}

/// With an empty disk, it would format it, and begin another cluster.
#[test]
fn a_node_that_names_no_other_gives_no_votes() {
    let world = SimWorld::new(1, SimOptions::default());
    on_node(&world, &world.node("n"), async |rt| {
        let (controller, _) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        let (node, directory, host) = (BrokerId(2), Uuid::nil(), "10.0.0.2".to_owned());
        let voter = Voter { id: 9, node, directory, host, port: PORT };
        let refused = controller.quorum.change_voters(vec![voter], Vec::new()).await.expect_err("it votes alone");
        let NotDone::Refused(error) = &refused else { panic!("{refused:?}") };
        assert!(error.message.contains("list no other controller"), "{error}");
    });
}

#[test]
fn a_node_that_names_no_other_gives_no_votes_to_those_that_ask() {
    let mut cluster = Cluster::stopped(1, 3, 0, 0);
    for (at, machine) in cluster.machines.iter_mut().enumerate() {
        let mut config = BrokerConfig::clone(&machine.config);
        let quorum = &mut config.quorum;
        // The first one names itself, and the others only the first.
        quorum.servers = vec![quorum.voters.remove(0).address];
        quorum.voters.clear();
        (quorum.names_others, quorum.joins) = (at > 0, at > 0);
        machine.config = Arc::new(config);
    }
    cluster.start(0);
    cluster.until("the first node runs", 10, || cluster.image(0).is_some());
    let cluster_id = cluster.image(0).expect("it runs").cluster_id.clone();
    format_directory(&cluster.machines[1].node, 2, &cluster_id, 2);
    format_directory(&cluster.machines[2].node, 3, &cluster_id, 3);
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("the other nodes run", 30, || (1..3).all(|at| cluster.image(at).is_some()));
    cluster.world.run_for(Duration::from_secs(5));
    assert_eq!(cluster.image(0).map(|image| image.voters.len()), Some(1));
}

/// Lets the first machine begin a cluster of its own, and stops it. Returns the id of the cluster.
fn begin_alone(cluster: &Cluster) -> String {
    let node = &cluster.machines[0].node;
    let cluster_id = on_node(&cluster.world, node, async |rt| {
        let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        controller.shutdown().await;
        handle.image().cluster_id.clone()
    });
    node.crash_by(CrashKind::Kill);
    cluster_id
}

/// It would lead at once, and answer commands beside the cluster of which it has become a part.
#[test]
fn a_directory_from_the_time_before_others_had_votes_is_refused() {
    let cluster = Cluster::stopped(1, 3, 0, 0);
    let cluster_id = begin_alone(&cluster);
    let Machine { node, config, .. } = &cluster.machines[0];
    let backup: Vec<_> = node.files().into_iter().map(|(path, _)| (node.file_contents(&path), path)).collect();
    cluster.restart(0);
    for at in 1..3 {
        format_directory(&cluster.machines[at].node, at as i32 + 1, &cluster_id, at as u128 + 1);
        cluster.start(at);
    }
    let voters = |at: usize| cluster.image(at).map_or(0, |image| image.voters.len());
    cluster.until("all three vote", 30, || (0..3).all(|at| voters(at) == 3));
    cluster.crash(0, CrashKind::PowerLoss);
    assert!(node.remove_path(SimNode::DATA_DIR));
    backup.iter().for_each(|(file, path)| node.put_file(path, file.as_deref().expect("it was there")));
    node.restart();
    let config = Arc::clone(config);
    let refused = on_node(&cluster.world, node, async move |rt| {
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is whole");
        controller.start().await.map(drop).expect_err("there is a cluster").to_string()
    });
    assert!(refused.contains("restored from a backup, but the controller at"), "{refused}");
}

/// Its number in Raft follows from the id of the node. Operators name the directory, whose id gives another number.
#[test]
fn a_directory_that_began_as_a_single_node_gets_its_vote_back() {
    let mut cluster = Cluster::stopped(1, 2, 0, 0);
    let cluster_id = begin_alone(&cluster);
    for machine in &mut cluster.machines {
        // Nobody votes without being told to.
        let mut config = BrokerConfig::clone(&machine.config);
        config.quorum.servers = config.quorum.voters.drain(..).map(|named| named.address).collect();
        machine.config = Arc::new(config);
    }
    cluster.restart(0);
    format_directory(&cluster.machines[1].node, 2, &cluster_id, 2);
    cluster.start(1);
    cluster.agreed();
    let named = |at: usize| {
        let voter = cluster.controller(at).node.as_voter().expect("it has a listener");
        vec![Voter { id: voter_id(voter.directory), ..voter }]
    };
    for (leader, add, remove) in
        [(0, named(1), Vec::new()), (0, Vec::new(), vec![cluster.controller(0).node.id]), (1, named(0), Vec::new())]
    {
        let controller = cluster.controller(leader);
        let changed = on_node(&cluster.world, &cluster.machines[leader].node, async move |_| {
            controller.quorum.change_voters(add, remove).await.map(drop)
        });
        assert_eq!(changed, Ok(()), "node {leader} leads");
    }
    cluster.until("both vote", 10, || cluster.image(1).is_some_and(|image| image.voters.len() == 2));
}

/// Another node may lead by now, and have deleted the topic.
#[test]
fn a_leader_that_is_cut_off_does_not_say_what_exists() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    cluster.create(leader, "t");
    cluster.cut_off(leader, true);
    let answered = cluster.send(leader, create("t"));
    cluster.world.run_for(Duration::from_millis(300));
    assert!(cluster.leads(leader), "it does not know yet that nobody follows");
    assert!(answered.borrow().is_none(), "{:?}", answered.borrow());
    cluster.cut_off(leader, false);
    cluster.until("the command is answered", 30, || answered.borrow().is_some());
    let refused = answered.take().expect("it is there").expect_err("the topic exists");
    assert_eq!(refused.code, ErrorCode::TopicAlreadyExists);
}

/// Its sender has seen another leader since, and may have sent it to that one, too.
#[test]
fn a_command_for_an_earlier_leader_is_not_carried_out() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = cluster.agreed();
    let controller = cluster.controller(leader);
    let term = controller.node.image().term;
    for (id, term, is_carried_out) in [(1, term - 1, false), (2, term, true)] {
        let (cluster_id, command, ticket) = (CLUSTER.to_owned(), create("t"), Ticket { id, term });
        let submit = node_messages::encode(
            &NodeRequest::Submit { cluster_id, command, ticket, defaults: Default::default() },
            &[],
        );
        let asked = Rc::clone(&controller);
        let answer = on_node(&cluster.world, &cluster.machines[leader].node, async move |_| {
            asked.answer(submit).await.expect("an answer")
        });
        let (answer, _) = node_messages::decode::<NodeResponse>(answer).expect("ours");
        match is_carried_out {
            false => assert!(matches!(answer, NodeResponse::NotLeader(_)), "{answer:?}"),
            true => assert!(matches!(answer, NodeResponse::Submitted { .. }), "{answer:?}"),
        }
        assert_eq!(controller.node.image().topic("t").is_some(), is_carried_out);
    }
}
