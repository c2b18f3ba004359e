//! Replicas that move to another shard. The simulation of the whole broker moves them under faults.

use super::harness::*;
use super::replicas::{append, bytes_of, catch_up, crash_all, ends, open_as, replica};
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_io::sim::SimNode;
use futures_util::future::join;
use std::time::Duration;

/// Opens two shards of a node. The first one has the replica.
async fn open_two(node: &SimNode, role: Role, epoch: i32) -> [Store; 2] {
    let (numbers, mut stores) = (CheckpointNumbers::default(), Vec::new());
    for shard in 0..2 {
        let options = StoreOptions { checkpoint_numbers: numbers.clone(), ..dying_options(shard, &Fatals::default()) };
        stores.push(LogStore::open(node.runtime(), options).await.expect("the store opens"));
    }
    stores[0].assign(replica(role, epoch, small_config()));
    stores.iter().for_each(|store| drop(store.assignments_complete()));
    [stores.remove(0), stores.remove(0)]
}

async fn hand_over(store: &Store) -> Result<Handed, StoreError> {
    store.hand_over(store.withdraw(id(0)).expect("it is here")).await
}

/// Moves the replica, which begins leader epoch 2.
async fn move_to([old, new]: &[Store; 2], role: Role) {
    let handed = hand_over(old).await.expect("is handed over");
    assert_eq!(handed.leadership(), (role, LeaderEpoch(1)));
    new.expect(id(0), handed);
    new.assign(replica(role, 2, small_config()));
    new.log(id(0)).load_local_offsets().await.expect("loads");
    [old, new].into_iter().for_each(|store| store.move_is_over(id(0)));
}

#[test]
fn a_leader_takes_its_high_watermark_along() {
    let (world, node) = world(1);
    world.block_on(async {
        let stores = open_two(&node, Role::Leader, 1).await;
        append(&stores[0], 0..5).await;
        stores[0].log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(3));
        let waiting = stores[0].append(id(0), batch_of(&[5], 100), AppendOrigin { acks: Acks::All, ..LOCAL });
        let (waited, ()) = join(waiting, move_to(&stores, Role::Leader)).await;
        assert_eq!(waited.map_err(|error| error.code).err(), Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(ends(&stores[1]), (0, 3, 6), "consumers see neither more nor less");
        node.runtime().sleep(Duration::from_secs(10)).await;
    });
    crash_all(&[&node]);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("opens");
        store.assign(replica(Role::Leader, 3, small_config()));
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends(&store), (0, 3, 6), "the new shard has a checkpoint");
    });
}

#[test]
fn a_follower_continues_on_the_other_shard() {
    let (world, node) = world(2);
    let other = world.node("b");
    world.block_on(async {
        let leader = open_as(&other, &Fatals::default(), Role::Leader, 1).await;
        let stores = open_two(&node, Role::Follower, 1).await;
        append(&leader, 0..20).await;
        catch_up(&leader, &stores[0], 1).await;
        let before = ends(&stores[0]);
        move_to(&stores, Role::Follower).await;
        assert_eq!(ends(&stores[1]), before);
        leader.assign(replica(Role::Leader, 2, small_config()));
        append(&leader, 20..30).await;
        catch_up(&leader, &stores[1], 2).await;
        assert_eq!(bytes_of(&stores[1], 0).await, bytes_of(&leader, 0).await);
    });
}

#[test]
fn a_replica_stays_while_it_is_truncated_or_corrupt() {
    let (world, node) = world(3);
    world.block_on(async {
        let [store, _] = open_two(&node, Role::Leader, 1).await;
        append(&store, 0..5).await;
        let (truncated, handed) = join(store.log(id(0)).truncate(Offset(2)), hand_over(&store)).await;
        assert!(truncated.is_ok() && matches!(handed, Err(StoreError::Unsettled(_))), "{handed:?}");
        store.storage.damage.found_damage(id(0));
        assert!(matches!(hand_over(&store).await, Err(StoreError::Unsettled(_))));
        store.storage.damage.forget(id(0));
        hand_over(&store).await.expect("is handed over");
        // Compaction would remove tombstones that a replica lacks.
        store.set_all_in_sync(id(0), false);
        assert!(store.log(id(0)).take_back());
        assert!(!store.common.partitions.get(id(0)).expect("it is back").spec.borrow().all_in_sync);
    });
}
