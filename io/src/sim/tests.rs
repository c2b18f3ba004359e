//! Tests of the simulator's rules: every allowed outcome occurs for some seed, and no forbidden outcome occurs for any.

use super::*;
use crate::{BLOCK, File, IoErrorKind, IoResult, ListenOptions, OpenOptions, Runtime, Socket, Stream, TaskGroup};
use bytes::{Bytes, BytesMut};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

const GROUP: TaskGroup = TaskGroup::Requests;
const FILE: &str = "/data/f";
const CREATE: OpenOptions = OpenOptions { create: true, create_new: false, truncate: false, read_only: false };

fn world(seed: u64) -> (SimWorld, SimNode) {
    let world = SimWorld::new(seed, SimOptions::default());
    let node = world.node("a");
    (world, node)
}

#[test]
fn a_power_loss_starts_the_machine_anew() {
    let (world, node) = world(1);
    let mut seen = vec![node.runtime().boot_id()];
    for kind in [CrashKind::Kill, CrashKind::PowerLoss, CrashKind::Kill, CrashKind::PowerLoss] {
        node.crash_by(kind);
        node.restart();
        let id = node.runtime().boot_id();
        assert_eq!(seen.contains(&id), kind == CrashKind::Kill, "{id}");
        seen.push(id);
    }
    assert_ne!(world.node("b").runtime().boot_id(), seen[0]);
}

fn block(byte: u8) -> Bytes {
    vec![byte; BLOCK].into()
}

async fn durable_file(rt: &Runtime, blocks: usize, byte: u8) -> File {
    let file = rt.open(Path::new(FILE), CREATE).await.unwrap();
    rt.sync_dir(Path::new(SimNode::DATA_DIR)).await.unwrap();
    file.write_at(0, &vec![block(byte); blocks]).await.unwrap();
    file.sync_data().await.unwrap();
    file
}

/// Returns the bytes that the file's sectors are filled with. Panics if a sector contains different bytes.
fn sectors(contents: &[u8]) -> BTreeSet<u8> {
    contents
        .chunks(512)
        .map(|s| {
            assert!(s.iter().all(|b| *b == s[0]), "sectors are never torn");
            s[0]
        })
        .collect()
}

/// Returns all results of `outcome` for 200 seeds.
fn outcomes<T: Ord>(outcome: impl Fn(u64) -> T) -> BTreeSet<T> {
    (0..200).map(outcome).collect()
}

fn server_address(node: &SimNode) -> SocketAddr {
    SocketAddr::new(node.ip(), 9092)
}

async fn read_some(stream: &Socket) -> IoResult<Bytes> {
    let mut buf = BytesMut::with_capacity(4096);
    stream.read(&mut buf).await?;
    Ok(buf.freeze())
}

async fn write(stream: &Socket, bytes: &'static [u8]) -> IoResult<()> {
    stream.write_all(&mut [Bytes::from_static(bytes)].into()).await
}

/// Creates a connection from `a` to `b`.
fn connection(world: &SimWorld, a: &SimNode, b: &SimNode) -> (Socket, Socket) {
    let (from, to) = (a.runtime(), b.runtime());
    world.block_on(async {
        let listener = to.listen(server_address(b), ListenOptions::default()).await.unwrap();
        let (client, server) = futures_util::join!(from.connect(server_address(b)), listener.accept());
        (client.unwrap(), server.unwrap())
    })
}

#[test]
fn the_same_seed_runs_the_same_way() {
    let trace = |seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        let order = Rc::new(RefCell::new(Vec::new()));
        for n in 0..20 {
            let (task, order) = (rt.clone(), order.clone());
            rt.spawn(GROUP, "worker", async move {
                let file = task.open(Path::new(&format!("/data/{n}")), CREATE).await.unwrap();
                for i in 0..5 {
                    file.write_at(i * BLOCK as u64, &[block(n)]).await.unwrap();
                    if task.should_yield() {
                        task.sleep(Duration::from_nanos(task.next_u64() % 1000)).await;
                    }
                }
                order.borrow_mut().push(n);
            });
        }
        world.run_for(Duration::from_secs(1));
        node.crash();
        let sizes = node.files();
        (world.trace_hash(), world.steps(), order.take(), sizes)
    };
    for seed in 0..20 {
        assert_eq!(trace(seed), trace(seed), "seed {seed}");
    }
    let orders = outcomes(|seed| trace(seed).2);
    assert!(orders.len() > 150, "{} different orders in 200 seeds", orders.len());
}

#[test]
fn a_power_loss_tears_only_unsynced_writes() {
    let all = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 4, 1).await;
            file.write_at(0, &[block(2), block(2)]).await.unwrap();
        });
        node.crash();
        let contents = node.file_contents(FILE).unwrap();
        assert_eq!(contents.len(), 4 * BLOCK);
        assert_eq!(sectors(&contents[2 * BLOCK..]), [1].into(), "seed {seed}: synced and not overwritten");
        sectors(&contents[..2 * BLOCK])
    });
    assert_eq!(all, [[1].into(), [2].into(), [1, 2].into()].into(), "writes can be lost, kept and torn");
}

#[test]
fn any_subset_of_the_sectors_of_a_page_may_be_kept() {
    let kept = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 1, 1).await;
            file.write_at(0, &[block(2)]).await.unwrap();
        });
        node.crash();
        node.file_contents(FILE).unwrap().chunks(512).map(|sector| sector[0]).collect::<Vec<_>>()
    });
    assert!(kept.len() > 30, "{} subsets in 200 seeds", kept.len());
    let is_prefix = |sectors: &Vec<u8>| sectors.is_sorted_by(|a, b| a >= b);
    assert!(kept.iter().filter(|s| is_prefix(s)).count() > 4 && !kept.iter().all(is_prefix), "{kept:?}");
}

#[test]
fn a_crash_cancels_the_operations_of_the_process() {
    for seed in 0..50 {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(durable_file(&rt, 1, 1));
        rt.clone().spawn(GROUP, "renamer", async move {
            let rename = rt.rename(Path::new(FILE), Path::new("/data/g"));
            let _ = futures_util::join!(rename, rt.remove_file(Path::new("/data/g")));
        });
        world.run_for(Duration::ZERO);
        node.crash();
        node.restart();
        let before = node.files();
        world.run_for(Duration::from_secs(1));
        assert_eq!(node.files(), before, "seed {seed}");
    }
}

#[test]
fn ready_tasks_run_in_random_order() {
    let orders = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        let order = Rc::new(RefCell::new(Vec::new()));
        let tasks = [0, 1, 2].map(|n| {
            let order = order.clone();
            rt.spawn(GROUP, "member", async move { order.borrow_mut().push(n) })
        });
        world.block_on(futures_util::future::join_all(tasks));
        order.take()
    });
    assert_eq!(orders.len(), 6, "{orders:?}");
}

#[test]
fn a_power_loss_keeps_synced_writes() {
    for seed in 0..200 {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 2, 1).await;
            file.write_at(BLOCK as u64, &[block(2)]).await.unwrap();
            file.write_at(BLOCK as u64, &[block(3)]).await.unwrap();
            file.write_at(2 * BLOCK as u64, &[block(4)]).await.unwrap();
            file.sync_data().await.unwrap();
        });
        node.crash();
        let contents = node.file_contents(FILE).unwrap();
        assert_eq!(contents, [block(1), block(3), block(4)].concat(), "seed {seed}");
    }
}

#[test]
fn a_power_loss_keeps_what_a_sync_of_the_file_system_covered() {
    let after = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            rt.write_new_files(vec![("/data/d/e/new".into(), vec![7; 100])]).await.unwrap();
            let file = rt.open(Path::new("/data/d/log"), CREATE).await.unwrap();
            file.write_at(0, &[block(2)]).await.unwrap();
            rt.sync_file_system(Path::new("/data/d/e/new")).await.unwrap();
            file.write_at(BLOCK as u64, &[block(3)]).await.unwrap();
        });
        node.crash();
        assert_eq!(node.file_contents(Path::new("/data/d/e/new")).unwrap(), [7; 100], "seed {seed}");
        let log = node.file_contents(Path::new("/data/d/log")).unwrap();
        assert_eq!(log[..BLOCK], block(2), "seed {seed}");
        log.len() / BLOCK
    });
    assert_eq!(after, [1, 2].into(), "writes after the sync may be lost");
}

#[test]
fn writes_in_flight_at_a_crash_are_torn_too() {
    for kind in [CrashKind::PowerLoss, CrashKind::Kill] {
        let all = outcomes(|seed| {
            let (world, node) = world(seed);
            let rt = node.runtime();
            let file = Rc::new(world.block_on(durable_file(&rt, 4, 1)));
            rt.spawn(GROUP, "writer", async move { file.write_at(0, &[block(2), block(2)]).await });
            world.run_for(Duration::from_micros(10));
            node.crash_by(kind);
            sectors(&node.file_contents(FILE).unwrap())
        });
        assert!(all.contains(&[1].into()) || kind == CrashKind::Kill, "{kind:?}: {all:?}");
        assert!(all.contains(&[1, 2].into()), "{kind:?}: {all:?}");
    }
}

#[test]
fn a_kill_keeps_unsynced_writes_and_a_later_power_loss_may_lose_them() {
    let all = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 1, 1).await;
            file.write_at(0, &[block(2)]).await.unwrap();
            rt.open(Path::new("/data/new"), CREATE).await.unwrap();
        });
        node.crash_by(CrashKind::Kill);
        assert_eq!(node.file_contents(FILE).unwrap(), block(2));
        assert_eq!(node.files().len(), 2);
        node.restart();
        node.crash_by(CrashKind::PowerLoss);
        (node.file_contents(FILE).unwrap() == block(2), node.files().len())
    });
    assert_eq!(all, [(false, 1), (false, 2), (true, 1), (true, 2)].into());
}

#[test]
fn a_power_loss_keeps_changes_of_the_size_in_order() {
    let sizes = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 1, 1).await;
            file.write_at(BLOCK as u64, &[block(2)]).await.unwrap();
            file.truncate(100).await.unwrap();
            file.write_at(2 * BLOCK as u64, &[block(3)]).await.unwrap();
        });
        node.crash();
        let contents = node.file_contents(FILE).unwrap();
        assert_eq!(contents[..100], [1; 100]);
        if contents.len() > 2 * BLOCK {
            assert!(contents[100..2 * BLOCK].iter().all(|b| *b == 0), "seed {seed}: truncated, then a hole");
        }
        contents.len()
    });
    assert_eq!(sizes, [100, BLOCK, 2 * BLOCK, 3 * BLOCK].into());
}

#[test]
fn a_power_loss_keeps_synced_names_and_later_changes_in_order() {
    let all = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        let dir = Path::new(SimNode::DATA_DIR);
        world.block_on(async {
            rt.open(&dir.join("synced"), CREATE).await.unwrap();
            rt.sync_dir(dir).await.unwrap();
            rt.open(&dir.join("one"), CREATE).await.unwrap();
            rt.rename(&dir.join("one"), &dir.join("two")).await.unwrap();
            rt.remove_file(&dir.join("synced")).await.unwrap();
        });
        node.crash();
        node.files().into_iter().map(|(p, _)| p.file_name().unwrap().to_str().unwrap().to_owned()).collect::<Vec<_>>()
    });
    let expected = [vec!["one", "synced"], vec!["synced"], vec!["synced", "two"], vec!["two"]];
    assert_eq!(all, expected.map(|v| v.into_iter().map(str::to_owned).collect()).into());
}

#[test]
fn a_sync_covers_only_names_that_changed_before_it() {
    for covers_all in [false, true] {
        let kept = outcomes(|seed| {
            let (world, node) = world(seed);
            let rt = node.runtime();
            world.block_on(rt.open(Path::new(FILE), CREATE)).unwrap();
            node.disk_faults(|f| f.stuck(DiskOp::Sync, ""));
            let syncing = rt.clone();
            let synced = rt.spawn(GROUP, "sync", async move {
                match covers_all {
                    true => syncing.sync_file_system(Path::new(FILE)).await,
                    false => syncing.sync_dir(Path::new(SimNode::DATA_DIR)).await,
                }
            });
            world.run_for(Duration::from_secs(1));
            world.block_on(rt.open(Path::new("/data/late"), CREATE)).unwrap();
            node.disk_faults(|f| f.clear());
            world.block_on(synced).unwrap();
            node.crash();
            assert!(node.file_contents(FILE).is_some(), "seed {seed}");
            node.files().len()
        });
        assert_eq!(kept, [1, 2].into(), "the whole file system: {covers_all}");
    }
}

#[test]
fn a_crash_during_an_atomic_replace_leaves_the_old_or_the_new_contents() {
    let all = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        let path = Path::new("/data/meta");
        world.block_on(rt.write_file_atomic(path, b"old")).unwrap();
        let done = Rc::new(Cell::new(false));
        let set = done.clone();
        rt.clone().spawn(GROUP, "replace", async move {
            rt.write_file_atomic(path, &[7; 5000]).await.unwrap();
            set.set(true);
        });
        world.run_for(Duration::from_micros(seed * 5));
        node.crash();
        let contents = node.file_contents(path).expect("the file always exists");
        assert!(contents == b"old" || contents == [7; 5000], "seed {seed}: {} bytes", contents.len());
        assert!(!done.get() || contents != b"old", "seed {seed}: done and not durable");
        contents.len()
    });
    assert_eq!(all, [3, 5000].into());
}

#[test]
fn a_later_sync_does_not_make_up_for_a_failed_one() {
    let all = outcomes(|seed| {
        let (world, node) = world(seed);
        let rt = node.runtime();
        world.block_on(async {
            let file = durable_file(&rt, 2, 1).await;
            file.write_at(0, &[block(2)]).await.unwrap();
            node.disk_faults(|f| f.fail_next(DiskOp::Sync, "f"));
            assert_eq!(file.sync_data().await.unwrap_err().kind, IoErrorKind::Device);
            file.write_at(BLOCK as u64, &[block(3)]).await.unwrap();
            file.sync_data().await.unwrap();
        });
        node.crash();
        let contents = node.file_contents(FILE).unwrap();
        assert_eq!(contents[BLOCK..], block(3));
        sectors(&contents[..BLOCK])
    });
    assert_eq!(all.len(), 3, "the write can be lost, kept and torn: {all:?}");
}

#[test]
#[should_panic(expected = "after a failed sync")]
fn a_write_after_a_failed_sync_panics_if_the_options_say_so() {
    let options = SimOptions { assert_no_write_after_failed_sync: true, ..SimOptions::default() };
    let world = SimWorld::new(1, options);
    let node = world.node("a");
    let rt = node.runtime();
    world.block_on(async {
        let file = durable_file(&rt, 1, 1).await;
        node.disk_faults(|f| f.fail_next(DiskOp::Sync, ""));
        file.sync_data().await.unwrap_err();
        let _ = file.write_at(0, &[block(2)]).await;
    });
}

#[test]
#[should_panic(expected = "not a multiple of 4096")]
fn unaligned_writes_panic() {
    let (world, node) = world(1);
    let rt = node.runtime();
    world.block_on(async {
        let file = durable_file(&rt, 1, 1).await;
        let _ = file.write_at(512, &[block(2)]).await;
    });
}

#[test]
fn faults_apply_only_to_matching_operations() {
    let (world, node) = world(3);
    let rt = node.runtime();
    world.block_on(async {
        let file = durable_file(&rt, 1, 1).await;
        node.disk_faults(|f| {
            f.fail_every(DiskOp::Write, "other");
            f.fail_after(DiskOp::Write, "/f", 1);
            f.slow(DiskOp::Read, "/f", Duration::from_secs(1));
        });
        file.write_at(0, &[block(2)]).await.unwrap();
        let failed = file.write_at(0, &[block(3)]).await.unwrap_err();
        assert_eq!((failed.kind, failed.offset), (IoErrorKind::Device, Some(0)), "{failed}");
        file.write_at(0, &[block(4)]).await.unwrap();
        let before = rt.now();
        assert_eq!(file.read_at(0, BLOCK).await.unwrap(), block(4));
        assert!(rt.now().since(before) >= Duration::from_secs(1));
        assert_eq!(node.disk_faults(|f| f.hits()), 2);
    });
}

#[test]
fn bad_sectors_stay_with_a_file_that_gets_another_name() {
    let (world, node) = world(4);
    let rt = node.runtime();
    let [old, aside] = ["/data/old/f", "/data/aside/f"].map(Path::new);
    node.put_file(old, b"1");
    node.spoil_files("/old/");
    world.block_on(async {
        assert_eq!(rt.read_file(old).await.unwrap_err().kind, IoErrorKind::Device);
        rt.rename(Path::new("/data/old"), Path::new("/data/aside")).await.unwrap();
        node.put_file(old, b"2");
        assert_eq!(rt.read_file(old).await.unwrap(), b"2");
        let file = rt.open(aside, OpenOptions::default()).await.unwrap();
        assert_eq!(file.read_at(0, BLOCK).await.unwrap_err().kind, IoErrorKind::Device);
        node.repair_files();
        assert_eq!(rt.read_file(aside).await.unwrap(), b"1");
    });
}

#[test]
fn a_stuck_operation_continues_when_the_fault_is_cleared() {
    let (world, node) = world(4);
    let rt = node.runtime();
    let file = world.block_on(durable_file(&rt, 1, 1));
    node.disk_faults(|f| f.stuck(DiskOp::Sync, ""));
    let synced = rt.spawn(GROUP, "sync", async move { file.sync_data().await });
    world.run_for(Duration::from_secs(60));
    node.disk_faults(|f| f.clear());
    world.block_on(synced).unwrap();
}

#[test]
fn a_full_disk_refuses_growth_until_there_is_space() {
    let (world, node) = world(5);
    let rt = node.runtime();
    world.block_on(async {
        let file = durable_file(&rt, 2, 1).await;
        let root = Path::new(SimNode::DATA_DIR);
        node.set_disk_capacity(Some(3 * BLOCK as u64));
        assert_eq!(rt.free_bytes(root).await.unwrap(), BLOCK as u64);
        let full = file.write_at(BLOCK as u64, &vec![block(2); 4]).await.unwrap_err();
        assert_eq!(full.kind, IoErrorKind::StorageFull, "{full}");
        file.write_at(0, &[block(3)]).await.expect("overwriting needs no space");
        let full = rt.write_file_atomic(Path::new("/data/meta"), &[1; 10_000]).await.unwrap_err();
        assert_eq!(full.kind, IoErrorKind::StorageFull, "{full}");
        assert_eq!(rt.list_dir(root).await.unwrap().len(), 1, "the temporary file is gone");
        rt.remove_file(Path::new(FILE)).await.unwrap();
        rt.write_file_atomic(Path::new("/data/meta"), &[1; 10_000]).await.expect("there is space again");
    });
}

#[test]
fn a_write_without_room_for_metadata_leaves_its_bytes() {
    let (world, node) = world(5);
    let rt = node.runtime();
    world.block_on(async {
        let file = durable_file(&rt, 1, 1).await;
        node.disk_faults(|f| f.no_room_for_metadata("/f"));
        let written = file.write_at(BLOCK as u64, &[block(2)]).await.unwrap_err();
        let truncated = file.truncate(BLOCK as u64).await.unwrap_err();
        assert_eq!([written.kind, truncated.kind], [IoErrorKind::StorageFull; 2]);
        assert_eq!(file.read_at(BLOCK as u64, 2 * BLOCK).await.unwrap(), block(2));
    });
}

#[test]
fn flip_bit_changes_one_stored_bit() {
    let (world, node) = world(6);
    let rt = node.runtime();
    let file = world.block_on(durable_file(&rt, 3, 0));
    assert!(node.flip_bit(FILE, BLOCK as u64..2 * BLOCK as u64));
    assert!(!node.flip_bit(FILE, 1 << 30..1 << 31) && !node.flip_bit("/data/no", 0..1));
    let read = world.block_on(file.read_at(0, 3 * BLOCK)).unwrap();
    assert_eq!(read.iter().map(|b| b.count_ones()).sum::<u32>(), 1);
    assert!(read[BLOCK..2 * BLOCK].iter().any(|b| *b != 0));
    node.crash();
    assert_eq!(node.file_contents(FILE).unwrap(), read);
}

#[test]
fn a_crash_releases_locks() {
    let (world, node) = world(7);
    let (rt, path) = (node.runtime(), Path::new("/data/lock"));
    let old = rt.try_lock(path).unwrap();
    node.crash_by(CrashKind::Kill);
    assert!(rt.try_lock(path).is_err(), "a crashed process cannot lock");
    node.restart();
    let _new = node.runtime().try_lock(path).unwrap();
    drop(old);
    let held = node.runtime().try_lock(path).unwrap_err();
    assert_eq!(held.kind, IoErrorKind::Locked, "dropping the old lock must not release the new one");
    drop(world);
}

#[test]
fn a_crash_resets_connections_and_refuses_new_ones() {
    let (world, a) = world(8);
    let b = world.node("b");
    let (client, server) = connection(&world, &a, &b);
    let rt = a.runtime();
    world.block_on(async {
        write(&server, b"hello").await.unwrap();
        rt.sleep(Duration::from_millis(10)).await;
        b.crash();
        rt.sleep(Duration::from_millis(10)).await;
        assert_eq!(read_some(&client).await.unwrap(), "hello", "bytes that arrived before the reset");
        assert_eq!(read_some(&client).await.unwrap_err().kind, IoErrorKind::Disconnected);
        assert_eq!(write(&client, b"x").await.unwrap_err().kind, IoErrorKind::Disconnected);
        assert_eq!(rt.connect(server_address(&b)).await.unwrap_err().kind, IoErrorKind::Disconnected);
        assert!(read_some(&server).await.is_err(), "the stream's process has crashed");
    });
    b.restart();
    drop(server);
    connection(&world, &a, &b);
}

#[test]
fn a_partition_holds_bytes_back_until_it_heals() {
    for seed in 0..50 {
        let (world, a) = world(seed);
        let b = world.node("b");
        let (client, server) = connection(&world, &a, &b);
        let rt = a.runtime();
        world.partition(&a, &b);
        world.block_on(async {
            write(&client, b"held ").await.unwrap();
            write(&client, b"back").await.unwrap();
            let silence = Box::pin(read_some(&server));
            let timeout = Box::pin(rt.sleep(Duration::from_secs(60)));
            let first = futures_util::future::select(silence, timeout).await;
            assert!(matches!(first, futures_util::future::Either::Right(_)), "seed {seed}: bytes passed the partition");
            let refused = rt.connect(server_address(&b)).await.unwrap_err();
            assert_eq!(refused.cause.kind(), std::io::ErrorKind::TimedOut);
            world.heal(&a, &b);
            let mut received = BytesMut::with_capacity(64);
            while received.len() < 9 {
                assert_ne!(server.read(&mut received).await.unwrap(), 0);
            }
            assert_eq!(received, "held back");
        });
    }
}

#[test]
fn bytes_of_an_aborted_connection_do_not_arrive_after_a_partition() {
    for (aborts, expected) in [(false, "late"), (true, "")] {
        let (world, a) = world(1);
        let b = world.node("b");
        let (client, server) = connection(&world, &a, &b);
        world.partition(&a, &b);
        world.block_on(write(&client, b"late")).unwrap();
        if aborts {
            client.abort();
        } else {
            client.shutdown();
        }
        drop(client);
        world.heal(&a, &b);
        let mut received = BytesMut::with_capacity(64);
        world.block_on(async { while server.read(&mut received).await.unwrap() > 0 {} });
        assert_eq!(received, expected);
    }
}

#[test]
fn a_crash_behind_a_partition_leaves_the_peer_half_open() {
    let (world, a) = world(9);
    let b = world.node("b");
    let (client, _server) = connection(&world, &a, &b);
    let rt = a.runtime();
    world.partition(&a, &b);
    b.crash();
    b.restart();
    world.heal(&a, &b);
    world.block_on(async {
        {
            let silence = Box::pin(read_some(&client));
            let timeout = Box::pin(rt.sleep(Duration::from_secs(60)));
            let first = futures_util::future::select(silence, timeout).await;
            assert!(matches!(first, futures_util::future::Either::Right(_)), "the partition has lost the reset");
        }
        write(&client, b"anybody?").await.unwrap();
        assert_eq!(read_some(&client).await.unwrap_err().kind, IoErrorKind::Disconnected);
    });
}

#[test]
fn a_full_buffer_makes_the_sender_wait() {
    let (world, a) = world(10);
    let b = world.node("b");
    let (client, server) = connection(&world, &a, &b);
    let rt = a.runtime();
    let buffer = SimOptions::default().socket_buffer_bytes;
    world.block_on(async {
        let mut parts = [Bytes::from(vec![1; 3 * buffer])].into();
        {
            let flood = Box::pin(client.write_all(&mut parts));
            let timeout = Box::pin(rt.sleep(Duration::from_secs(1)));
            let first = futures_util::future::select(flood, timeout).await;
            assert!(matches!(first, futures_util::future::Either::Right(_)), "nobody reads");
        }
        assert_eq!(parts.iter().map(Bytes::len).sum::<usize>(), 2 * buffer);
        let mut received = BytesMut::with_capacity(3 * buffer);
        let (sent, ()) = futures_util::join!(client.write_all(&mut parts), async {
            while received.len() < 3 * buffer {
                server.read(&mut received).await.unwrap();
            }
        });
        sent.unwrap();
    });
}

#[test]
fn connections_are_spread_over_the_listeners_of_one_port() {
    let (world, node) = world(11);
    let rt = node.runtime();
    let accepted: Rc<[Cell<u32>; 3]> = Rc::default();
    world.block_on(async {
        for shard in 0..3 {
            let accepted = accepted.clone();
            let listener = rt.listen(server_address(&node), ListenOptions::default()).await.unwrap();
            rt.spawn(GROUP, "accept", async move {
                while listener.accept().await.is_ok() {
                    accepted[shard].set(accepted[shard].get() + 1);
                }
            });
        }
        for _ in 0..60 {
            rt.connect(server_address(&node)).await.unwrap();
        }
        rt.sleep(Duration::from_secs(1)).await;
    });
    assert_eq!(accepted.iter().map(Cell::get).sum::<u32>(), 60);
    assert!(accepted.iter().all(|n| n.get() > 5), "{accepted:?}");
}

/// A value whose destructor uses the runtime in all ways that real code might.
struct BusyDrop {
    rt: Runtime,
    node: SimNode,
    dropped: Rc<Cell<u32>>,
}

impl Drop for BusyDrop {
    fn drop(&mut self) {
        let (rt, dropped) = (self.rt.clone(), self.dropped.clone());
        self.rt.spawn(GROUP, "spawned in drop", async move {
            rt.sleep(Duration::from_secs(1)).await;
            dropped.set(1000);
        });
        drop(self.rt.try_lock(Path::new("/data/lock")));
        drop(self.rt.sleep(Duration::from_secs(1)));
        self.node.crash();
        self.dropped.set(self.dropped.get() + 1);
    }
}

#[test]
fn a_crash_drops_tasks_whose_destructors_use_the_runtime() {
    for seed in 0..50 {
        let (world, node) = world(seed);
        let (other, dropped) = (world.node("b"), Rc::new(Cell::new(0)));
        let rt = node.runtime();
        let semaphore = crate::sync::Semaphore::new(1);
        for _ in 0..8 {
            let busy_drop = BusyDrop { rt: rt.clone(), node: node.clone(), dropped: dropped.clone() };
            let (rt, semaphore, address) = (rt.clone(), semaphore.clone(), server_address(&node));
            rt.clone().spawn(GROUP, "holder", async move {
                let _busy_drop = busy_drop;
                let listener = rt.listen(address, ListenOptions::default()).await.unwrap();
                let (stream, accepted) = futures_util::join!(rt.connect(address), listener.accept());
                let file = rt.open(Path::new(FILE), CREATE).await.unwrap();
                let _parcel = rt.pack(accepted.unwrap());
                let parts = [block(1)];
                let _held = futures_util::join!(file.write_at(0, &parts), semaphore.acquire(1));
                read_some(&stream.unwrap()).await.unwrap();
            });
        }
        other.runtime().spawn(GROUP, "survivor", async {});
        world.run_for(Duration::from_micros(seed * 20));
        node.crash();
        assert_eq!(dropped.get(), 8, "seed {seed}");
        world.run_for(Duration::from_secs(5));
        assert_eq!(dropped.get(), 8, "seed {seed}: a task of a crashed process ran");
        node.restart();
        world.block_on(node.runtime().spawn(GROUP, "after", async {}));
    }
}

#[test]
fn a_task_may_crash_its_own_node() {
    let (world, node) = world(12);
    let (rt, killer, reached) = (node.runtime(), node.clone(), Rc::new(Cell::new(false)));
    let set = reached.clone();
    rt.clone().spawn(GROUP, "crashes its node", async move {
        killer.crash();
        rt.yield_now().await;
        set.set(true);
    });
    world.run_for(Duration::from_secs(1));
    assert!(!node.is_up() && !reached.get());
}

#[test]
fn the_exit_of_a_process_crashes_its_node_and_is_reported() {
    let (world, node) = world(13);
    let rt = node.runtime();
    rt.spawn(GROUP, "fatal", async { exit_node(74, "fdatasync failed") });
    world.run_for(Duration::from_secs(1));
    assert!(!node.is_up());
    assert_eq!(node.exited(), Some(NodeExit { code: 74, message: "fdatasync failed".to_owned() }));
    node.restart();
    assert_eq!(node.exited(), None);
}

fn panic_message(run: impl FnOnce()) -> String {
    let payload = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).expect_err("a panic");
    *payload.downcast::<String>().expect("a formatted message")
}

#[test]
fn the_message_of_a_deadlock_names_the_seed_and_the_tasks() {
    let message = panic_message(|| {
        let (world, node) = world(14);
        let semaphore = crate::sync::Semaphore::new(0);
        node.runtime().spawn(GROUP, "group commit", std::future::pending::<()>());
        world.spawn("driver", std::future::pending::<()>());
        assert_eq!(world.block_on(crate::sync::oneshot::<()>().1), None);
        world.block_on(async { drop(semaphore.acquire(0).await) });
        world.block_on(std::future::pending::<()>());
    });
    for part in ["seed 14", "deadlock", "group commit on node a", "driver on node -"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn a_run_with_too_many_steps_fails() {
    let message = panic_message(|| {
        let world = SimWorld::new(15, SimOptions { steps_max: Some(1000), ..SimOptions::default() });
        let rt = world.node("a").runtime();
        world.block_on(async {
            loop {
                rt.sleep(Duration::from_millis(1)).await;
            }
        });
    });
    assert!(message.contains("seed 15: not done after 1000 steps"), "{message}");
}

#[test]
fn a_task_can_spin_until_a_time() {
    let (world, node) = world(16);
    let rt = node.runtime();
    world.block_on(async {
        let until = rt.now().plus(Duration::from_micros(50));
        while rt.now() < until {
            rt.yield_now().await;
        }
    });
}

#[test]
fn only_wall_clocks_jump() {
    let (world, a) = world(17);
    let b = world.node("b");
    world.run_for(Duration::from_secs(2));
    let (start, now) = (SimOptions::default().wall_ms_start, world.now());
    a.set_clock_offset_ms(-500);
    b.jump_clock_ms(100);
    b.jump_clock_ms(100);
    assert_eq!(a.runtime().wall_ms(), start + 1500);
    assert_eq!(b.runtime().wall_ms(), start + 2200);
    assert_eq!(a.runtime().now(), now);
}

#[test]
fn a_clock_can_be_faster_or_slower() {
    for (speed, shown_ms) in [(900, 900), (1000, 1000), (1200, 1200)] {
        let (world, node) = world(20);
        let (rt, other) = (node.runtime(), world.node("b").runtime());
        let start = SimOptions::default().wall_ms_start;
        world.run_for(Duration::from_secs(2));
        node.set_clock_speed(speed);
        world.run_for(Duration::from_secs(1));
        assert_eq!(rt.now().since(Monotonic::default()), Duration::from_millis(2000 + shown_ms), "speed {speed}");
        assert_eq!((rt.wall_ms() - start, other.wall_ms() - start), (2000 + shown_ms as i64, 3000), "speed {speed}");
        let (before, begun) = (rt.now(), world.now());
        world.block_on(rt.sleep(Duration::from_millis(shown_ms)));
        assert!(rt.now().since(before) >= Duration::from_millis(shown_ms), "speed {speed}: a timer waits long enough");
        let took = world.now().since(begun);
        assert!((1000..1001).contains(&took.as_millis()), "speed {speed}: the timer took {took:?}");
        node.set_clock_speed(1000);
        let ahead = rt.now().nanos.abs_diff(world.now().nanos);
        world.run_for(Duration::from_secs(1));
        assert_eq!(rt.now().nanos.abs_diff(world.now().nanos), ahead, "speed {speed}: it stays as far off");
    }
}

#[test]
fn a_paused_process_stands_still_and_keeps_its_connections() {
    for seed in 0..50 {
        let (world, a) = world(seed);
        let b = world.node("b");
        let (client, server) = connection(&world, &a, &b);
        let (rt, rounds) = (b.runtime(), Rc::new(Cell::new(0)));
        let (echoes, counted) = (rt.clone(), Rc::clone(&rounds));
        drop(rt.spawn(GROUP, "echo", async move {
            while let Ok(bytes) = read_some(&server).await {
                echoes.sleep(Duration::from_millis(1)).await;
                counted.set(counted.get() + 1);
                server.write_all(&mut [bytes].into()).await.unwrap();
            }
        }));
        b.pause();
        world.block_on(async {
            write(&client, b"one").await.unwrap();
            a.runtime().sleep(Duration::from_secs(60)).await;
            assert_eq!(rounds.get(), 0, "seed {seed}: it ran");
            b.resume();
            let mut answer = BytesMut::with_capacity(64);
            while answer.len() < 3 {
                assert_ne!(client.read(&mut answer).await.unwrap(), 0, "seed {seed}: the connection was closed");
            }
            assert_eq!(answer, "one");
            b.pause();
            b.crash();
            b.restart();
            let started = b.runtime();
            let works = started.spawn(GROUP, "next process", async {});
            works.await;
        });
    }
}

#[test]
fn a_link_can_be_slow() {
    let (world, a) = world(21);
    let b = world.node("b");
    let (client, server) = connection(&world, &a, &b);
    let took = |bytes: &'static [u8]| {
        let begun = world.now();
        world.block_on(async {
            write(&client, bytes).await.unwrap();
            let mut received = BytesMut::with_capacity(64);
            while received.len() < bytes.len() {
                server.read(&mut received).await.unwrap();
            }
            assert_eq!(received, bytes);
        });
        world.now().since(begun)
    };
    let extra = Duration::from_millis(500);
    assert!(took(b"quick") < extra);
    world.handle().slow_down(&a, &b, extra);
    assert!(took(b"slow") >= extra);
    world.handle().slow_down(&a, &b, Duration::ZERO);
    assert!(took(b"quick") < extra);
}

#[test]
fn a_task_can_tell_its_node_and_the_time() {
    let (world, _) = world(22);
    let rt = world.node("b").runtime();
    world.run_for(Duration::from_millis(5));
    let told = world.block_on(rt.spawn(GROUP, "teller", async { polled_node() }));
    assert_eq!(told.map(|(node, at)| (node, at.nanos / 1_000_000)), Some((1, 5)));
    assert_eq!(world.block_on(async { polled_node() }), None);
}

#[test]
fn a_dropped_world_frees_its_tasks() {
    let held = Rc::new(());
    {
        let (world, node) = world(18);
        let rt = node.runtime();
        node.disk_faults(|f| f.stuck(DiskOp::Read, ""));
        for _ in 0..3 {
            let (held, rt) = (held.clone(), rt.clone());
            rt.clone().spawn(GROUP, "holder", async move {
                let _held = held;
                let _ = rt.read_file(Path::new(FILE)).await;
            });
        }
        world.run_for(Duration::from_millis(1));
        assert_eq!(Rc::strong_count(&held), 4);
    }
    assert_eq!(Rc::strong_count(&held), 1);
}

#[test]
fn a_test_can_put_and_remove_files() {
    let (world, node) = world(19);
    node.put_file("/data/x/y/f", b"contents");
    node.crash();
    assert_eq!(node.file_contents("/data/x/y/f").unwrap(), b"contents");
    assert!(node.remove_path("/data/x") && !node.remove_path("/data/x"));
    assert_eq!(node.files(), []);
    drop(world);
}
