//! Starts the clients of a seed's optional features, which work beside all others, and later their checks.

use crate::second_cluster::SecondCluster;
use crate::world::World;
use crate::{
    acls, admin, archive, bucket, deleted_keys, governance, queue, racks, side_topic, topic_cores, trash,
    unclean_topic, unclean_transactions,
};
use coreline_io::sim::SimWorld;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What the clients have been told, and must find in the end.
#[derive(Default)]
struct Expected {
    /// By topic and offset, the numbers of the records that must be there.
    records: BTreeMap<&'static str, BTreeMap<i64, u32>>,
    keys: deleted_keys::Keys,
}

pub(crate) struct SideClients {
    world: Rc<World>,
    second: Option<Rc<SecondCluster>>,
    expected: Rc<RefCell<Expected>>,
}

impl SideClients {
    pub(crate) fn new(sim: &SimWorld, world: &Rc<World>) -> Self {
        let second = world.scenario.features.mirrors.then(|| SecondCluster::new(sim, world));
        Self { world: Rc::clone(world), second, expected: Rc::default() }
    }

    /// Starts a client that returns the records which its topic must keep.
    fn start_writer(&self, topic: &'static str, writer: impl Future<Output = BTreeMap<i64, u32>> + 'static) {
        let expected = Rc::clone(&self.expected);
        self.world.start(topic, async move {
            let kept = Box::pin(writer).await;
            expected.borrow_mut().records.insert(topic, kept);
        });
    }

    pub(crate) fn start(&self) {
        let (world, features) = (&self.world, self.world.scenario.features);
        if features.has_extras && world.is_cluster() {
            world.start("upgrade", admin::upgrade(Rc::clone(world)));
        }
        if features.backups {
            world.start("watch of backups", bucket::watch_backups(Rc::clone(world)));
        }
        if features.queue {
            world.start(queue::WHO, queue::run(Rc::clone(world)));
        }
        if world.has_users() {
            world.start(acls::WHO, acls::run(Rc::clone(world)));
        }
        if features.governed {
            world.start(governance::TOPIC, governance::run(Rc::clone(world)));
        }
        if features.limits_cores {
            world.start(topic_cores::WHO, topic_cores::run(Rc::clone(world)));
        }
        if features.archive {
            self.start_writer(archive::TOPIC, archive::run(Rc::clone(world)));
        }
        if features.trash {
            self.start_writer(trash::TOPIC, trash::run(Rc::clone(world)));
        }
        if features.promises_racks {
            self.start_writer(racks::TOPIC, racks::run(Rc::clone(world)));
        }
        if features.unclean {
            self.start_writer(unclean_topic::TOPIC, unclean_topic::run(Rc::clone(world)));
            world.start(unclean_transactions::WHO, unclean_transactions::run(Rc::clone(world)));
        }
        if features.deleted_keys {
            let (own, expected) = (Rc::clone(world), Rc::clone(&self.expected));
            world.start(deleted_keys::TOPIC, async move {
                let keys = deleted_keys::run(&own).await;
                expected.borrow_mut().keys = keys;
            });
        }
        self.second.iter().for_each(SecondCluster::start);
    }

    /// Starts the checks that follow the last write.
    pub(crate) fn check(&self) {
        self.second.iter().for_each(SecondCluster::check);
        self.check_again();
    }

    /// Starts the checks that hold from then on.
    pub(crate) fn check_again(&self) {
        let expected = self.expected.borrow();
        for (topic, records) in expected.records.clone() {
            let world = Rc::clone(&self.world);
            self.world.start(topic, async move {
                if topic == trash::TOPIC {
                    trash::bring_back(&world).await;
                }
                side_topic::check_kept(&world, topic, &records).await;
            });
        }
        if self.world.scenario.features.deleted_keys {
            self.world.start(deleted_keys::TOPIC, deleted_keys::check(Rc::clone(&self.world), expected.keys.clone()));
        }
    }
}
