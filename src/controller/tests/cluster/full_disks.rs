//! Disks without a free block: the nodes follow the metadata, start again, and accept the changes that make room, for
//! as long as it takes.

use super::*;
use coreline_io::sim::seeds;

impl Cluster {
    /// Starts three new controllers whose logs may have this size.
    fn with_logs(seed: u64, log_bytes: u64) -> Self {
        let cluster = Self::stopped(seed, 3, 0, 0);
        cluster.work.log_bytes.set(log_bytes);
        cluster.begin();
        cluster.agreed();
        cluster
    }

    /// Leaves no free block on a disk.
    pub(super) fn fill_disk(&self, at: usize) {
        let node = &self.machines[at].node;
        let used: u64 = node.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
        node.set_disk_capacity(Some(used));
    }

    /// Sends this command until it is refused ten times in a row. In between, the leader may change.
    pub(super) fn until_refused(&self, command: &Command) {
        let (mut accepted, mut refused) = (0, 0);
        while refused < 10 {
            match self.submit(refused % 3, command.clone()) {
                Ok(_) => (accepted, refused) = (accepted + 1, 0),
                Err(error) => {
                    assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
                    refused += 1;
                    self.world.run_for(Duration::from_millis(100));
                }
            }
            assert!(accepted < 1000, "the disks are not full");
        }
    }
}

fn delete(topic: &str) -> Command {
    Command::DeleteTopics { topics: vec![TopicRef::Name(topic.to_owned())] }
}

/// Returns a change with a record of 32 KiB that is accepted on full disks, too. A few of them use up the reserve of a log.
fn large_change(ms: usize) -> Command {
    let operations = vec![("consumer.session.timeout.ms".to_owned(), AlterOperation::Set, Some(ms.to_string()))];
    let changes = vec![ConfigChange { resource: ResourceRef::Group("g".repeat(32 << 10)), operations, replace: false }];
    Command::AlterConfigs { changes, validate_only: false }
}

/// The others have room, and do not ask whether this node has some. Small logs are replaced by a snapshot before the
/// reserve is used, large ones because of it.
#[test]
fn a_node_with_a_full_disk_follows_the_others() {
    for (seed, log_bytes) in [(1, LOG_BYTES), (2, LOG_BYTES_MAX)] {
        let cluster = Cluster::with_logs(seed, log_bytes);
        cluster.create(0, "old");
        let full = (cluster.agreed() + 1) % 3;
        cluster.fill_disk(full);
        for round in 0..4 {
            // More than may be used before a snapshot has to replace the log.
            for n in 1..=20 {
                let changed = cluster.submit((full + 1) % 3, large_change(100 * round + n));
                assert_eq!(changed, Ok(Outcome::Configs(vec![Ok(())])), "seed {seed}, round {round}, change {n}");
            }
            let allocated = cluster.submit((full + 1) % 3, Command::AllocateProducerIds);
            assert!(allocated.is_ok(), "seed {seed}, round {round}: {allocated:?}");
            cluster.agreed();
            cluster.crash(full, CrashKind::PowerLoss);
            cluster.restart(full);
            cluster.agreed();
        }
        only(cluster.submit(full, delete("old"))).expect("deleted");
        assert!(cluster.image(full).is_some_and(|image| image.topic("old").is_none()));
    }
}

#[test]
fn a_cluster_whose_disks_are_all_full_makes_room() {
    for (seed, log_bytes) in [(3, LOG_BYTES), (4, LOG_BYTES_MAX)] {
        let cluster = Cluster::with_logs(seed, log_bytes);
        cluster.create(0, "old");
        let records = vec![1; 4 << 20];
        cluster.machines.iter().for_each(|machine| machine.node.put_file("/data/old-0/0.log", &records));
        cluster.agreed();
        (0..3).for_each(|at| cluster.fill_disk(at));
        let has_full_disk = |at: usize| cluster.controller(at).status().disk_is_full;
        assert!(!(0..3).any(has_full_disk), "seed {seed}: nobody has needed more room yet");
        cluster.until_refused(&Command::AllocateProducerIds);
        assert!((0..3).any(has_full_disk), "seed {seed}: the metrics do not show it");
        let term = || cluster.image(0).map(|image| image.term);
        let before = term();
        (0..3).for_each(|_| cluster.until_refused(&Command::AllocateProducerIds));
        assert_eq!(term(), before, "seed {seed}: no other leader could do more");
        // Twice as much as may be used before a snapshot has to replace the log.
        for n in 1..=32 {
            for change in [large_change(n), lower_retention("old", n as u32)] {
                let changed = cluster.submit(n % 3, change);
                assert_eq!(changed, Ok(Outcome::Configs(vec![Ok(())])), "seed {seed}, change {n}");
            }
        }
        for at in (0..3).cycle().take(9) {
            cluster.crash(at, CrashKind::PowerLoss);
            cluster.restart(at);
            cluster.agreed();
        }
        only(cluster.submit(0, delete("old"))).expect("deleted");
        cluster.agreed();
        for (at, machine) in cluster.machines.iter().enumerate() {
            assert!(cluster.image(at).is_some_and(|image| image.topic("old").is_none()), "seed {seed}, node {at}");
            // The cores of the node do that when they get this image.
            assert!(machine.node.remove_path("/data/old-0"));
        }
        cluster.create(1, "new");
    }
}

#[test]
fn a_controller_with_room_takes_over_from_full_ones() {
    // Two of five worlds, others on the next run.
    for seed in seeds(2).take(5).map(|seed| 5 + seed % 5) {
        let cluster = Cluster::with_logs(seed, LOG_BYTES_MAX);
        let leader = cluster.agreed();
        [leader, (leader + 1) % 3].into_iter().for_each(|at| cluster.fill_disk(at));
        let mut refused = 0;
        for n in 1..=40 {
            let changed = cluster.submit(n % 3, large_change(n));
            assert_eq!(changed, Ok(Outcome::Configs(vec![Ok(())])), "seed {seed}, change {n}");
            if let Err(error) = cluster.submit(n % 3, Command::AllocateProducerIds) {
                assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
                refused += 1;
                cluster.world.run_for(Duration::from_millis(100));
            }
        }
        assert!((1..=3).contains(&refused), "seed {seed}: {refused} changes were refused");
        assert_eq!(cluster.agreed(), (leader + 2) % 3, "seed {seed}");
    }
}
