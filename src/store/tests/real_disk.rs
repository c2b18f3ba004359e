//! Tests of the store on a real disk, with io_uring and without.

use super::harness::*;
use crate::*;
use coreline_formats::ids::Offset;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::Runtime;
use coreline_io::linux::Backend;
use coreline_shards::threads::{ShardsOptions, run};
use coreline_shards::{CoreSelection, MeshProtocol};
use std::path::PathBuf;
use std::rc::Rc;

struct Silence;

impl MeshProtocol for Silence {
    type Request = ();
    type Reply = ();
    type Event = ();
}

/// Runs `test` on one shard.
fn on_shard<Fut: Future<Output = ()> + 'static>(
    backend: Backend,
    test: impl Fn(Runtime) -> Fut + Send + Clone + 'static,
) {
    let options = ShardsOptions { cores: CoreSelection::Count(1), backend, ..ShardsOptions::default() };
    let done = run::<Silence, _, _, String>(options, move |ctx| {
        let test = test(ctx.runtime.clone());
        async move {
            test.await;
            Ok(())
        }
    });
    done.expect("the shard runs");
}

fn directory() -> tempfile::TempDir {
    let root = std::env::var_os("CORELINE_TEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../target"), PathBuf::from);
    std::fs::create_dir_all(&root).expect("test directory");
    tempfile::tempdir_in(root).expect("test directory")
}

async fn open_in(rt: Runtime, dir: PathBuf) -> Rc<LogStore> {
    let mut options = StoreOptions::new(dir, 0, Rc::new(|reason, message| panic!("{reason:?}: {message}")));
    options.cache_bytes_max = 1 << 20;
    options.journal_file_bytes = 8 << 20;
    let store = LogStore::open(rt, options).await.expect("opens");
    for n in 0..4 {
        let config = LogConfig { segment_bytes: 4 << 20, ..LogConfig::default() };
        store.assign(spec(n, 3, config));
    }
    store.assignments_complete();
    store
}

#[test]
fn appends_reads_and_restarts_with_io_uring() {
    appends_reads_and_restarts(Backend::Uring);
}

#[test]
fn appends_reads_and_restarts_with_epoll() {
    appends_reads_and_restarts(Backend::Epoll);
}

fn appends_reads_and_restarts(backend: Backend) {
    let dir = directory();
    let path = dir.path().to_path_buf();
    on_shard(backend, move |rt| {
        let path = path.clone();
        async move {
            let store = open_in(rt.clone(), path.clone()).await;
            let mut answers = Vec::new();
            for n in 0..2000_u64 {
                let size = [100, 1000, 20_000][n as usize % 3];
                answers.push(store.append(id(n as u32 % 4), batch_of(&[n], size), LOCAL));
                if answers.len() == 50 {
                    for answer in answers.drain(..) {
                        answer.await.expect("acked");
                    }
                }
            }
            store.shutdown().await.expect("closes");
            let again = open_in(rt.clone(), path.clone()).await;
            for n in 0..4 {
                let found = read_all(&again, id(n), 0, 300_000).await;
                let expected: Vec<_> = (0..500).map(|i| (i as i64, i * 4 + u64::from(n))).collect();
                assert!(found == expected, "partition {n}: {} records", found.len());
            }
            assert!(again.stats().cold_bytes > 0);
            again.shutdown().await.expect("closes");
            let last = open_in(rt, path).await;
            let appended = last.append(id(0), batch_of(&[9], 10), LOCAL).await.expect("acked");
            assert_eq!(appended.base_offset, Offset(500));
            assert_eq!(read_all(&last, id(0), 0, 100_000).await.len(), 501);
            last.shutdown().await.expect("closes");
        }
    });
    if std::env::var_os("CORELINE_KEEP").is_some() {
        println!("kept: {}", dir.keep().display());
    }
}

/// With io_uring, the core would sleep and wake at a higher cost meanwhile.
#[test]
fn a_thread_of_the_shard_writes_and_syncs_large_batches() {
    let dir = directory();
    let path = dir.path().to_path_buf();
    on_shard(Backend::Uring, move |rt| {
        let path = path.clone();
        async move {
            let store = open_in(rt.clone(), path).await;
            // The first one creates the segment, and syncs the directory.
            store.append(id(0), batch_of(&[0], 500_000), LOCAL).await.expect("acked");
            for number in 1..4 {
                let before = rt.counters();
                store.append(id(0), batch_of(&[number], 500_000), LOCAL).await.expect("acked");
                let now = rt.counters();
                assert_eq!((now.durable_writes - before.durable_writes, now.syncs - before.syncs), (1, 1));
            }
            // Those that a producer has under way at the same time go together.
            store.append(id(1), batch_of(&[0], 500_000), LOCAL).await.expect("acked");
            let before = rt.counters();
            let append = |number: u64| store.append(id(1), batch_of(&[number], 850_000), LOCAL);
            for answer in (1..5).map(append).collect::<Vec<_>>() {
                answer.await.expect("acked");
            }
            let now = rt.counters();
            assert_eq!((now.durable_writes - before.durable_writes, now.syncs - before.syncs), (1, 1));
            store.shutdown().await.expect("closes");
        }
    });
}

#[test]
fn preallocate_takes_a_segments_room_and_gives_back_what_is_left() {
    [Backend::Uring, Backend::Epoll].into_iter().for_each(preallocate);
}

fn preallocate(backend: Backend) {
    let dir = directory();
    let path = dir.path().to_path_buf();
    on_shard(backend, move |rt| {
        let path = path.clone();
        async move {
            let store = open_in(rt, path.clone()).await;
            let config = LogConfig { segment_bytes: 8 << 20, preallocate: true, ..LogConfig::default() };
            store.reconfigure(id(0), std::sync::Arc::new(config));
            // A batch of this size bypasses the journal: it is in the segment when it is acknowledged.
            store.append(id(0), batch_of(&[1], 500_000), LOCAL).await.expect("acked");
            let segment = path.join("topic0-0/00000000000000000000.log");
            let on_disk = || {
                use std::os::unix::fs::MetadataExt;
                let found = std::fs::metadata(&segment).expect("the segment");
                (found.len(), found.blocks() * 512)
            };
            let (len, reserved) = on_disk();
            assert!(len < 1 << 20, "its length is what is in it, not {len}");
            assert!(reserved >= 8 << 20, "{reserved} bytes are reserved");
            store.shutdown().await.expect("closes");
            let (len, reserved) = on_disk();
            assert!(reserved < len + (64 << 10), "{reserved} bytes are still reserved for {len}");
        }
    });
}

/// `syncfs` misses a failed write that another program has been told of, unless its descriptor is older than the write. There is one
/// for each file system and process, so it may be that of another test's directory.
#[test]
fn a_descriptor_for_syncfs_is_open_before_the_first_write() {
    use std::os::unix::fs::MetadataExt;
    let dir = directory();
    let path = dir.path().to_path_buf();
    on_shard(Backend::Epoll, move |rt| {
        let path = path.clone();
        async move {
            let device = std::fs::metadata(&path).expect("the directory").dev();
            let store = open_in(rt, path).await;
            let descriptors = std::fs::read_dir("/proc/self/fd").expect("the descriptors").flatten();
            let mut open = descriptors.filter_map(|entry| std::fs::metadata(entry.path()).ok());
            assert!(open.any(|file| file.is_dir() && file.dev() == device));
            store.shutdown().await.expect("closes");
        }
    });
}

#[test]
fn a_removal_leaves_a_hard_link_whole() {
    for backend in [Backend::Uring, Backend::Epoll] {
        let dir = directory();
        let path = dir.path().to_path_buf();
        on_shard(backend, move |rt| {
            let path = path.clone();
            async move {
                let store = open_in(rt, path.clone()).await;
                // A batch of this size creates the directory.
                store.append(id(0), batch_of(&[1], 500_000), LOCAL).await.expect("acked");
                let (deleted, link) = (path.join("topic0-0/old.log.deleted"), path.join("copy"));
                std::fs::write(&deleted, vec![1; 64 << 10]).expect("written");
                std::fs::hard_link(&deleted, &link).expect("linked");
                let partition = store.common.partitions.get_active(id(0)).expect("assigned");
                let file = store.storage.files.dir(&partition).join("old.log.deleted");
                store.storage.files.remove_deleted(&file).await.expect("removed");
                assert!(!deleted.exists());
                assert_eq!(std::fs::metadata(&link).expect("the link").len(), 64 << 10, "{backend:?}");
                store.shutdown().await.expect("closes");
            }
        });
    }
}
