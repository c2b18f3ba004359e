//! Sends without a copy. Over loopback the kernel copies a lent buffer only when the peer has room for it, so a peer that does
//! not read keeps it lent, as a network card would.

use super::{directory, on_executor_with, pattern};
use bytes::{Bytes, BytesMut};
use coreline_io::linux::{LinuxOptions, ZeroCopy};
use coreline_io::{File, LARGE_READ_BYTES, ListenOptions, OpenOptions, Runtime, Socket, Stream};
use futures_util::future::join;
use futures_util::poll;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PART: usize = 256 << 10;
const ALWAYS: ZeroCopy = ZeroCopy { lent_bytes_max: 64 << 20, even_if_copied: true };

/// A cache that overwrites each buffer as soon as nobody refers to it, and keeps the memory.
#[derive(Clone, Default)]
struct Cache(Arc<Mutex<Vec<Vec<u8>>>>);

struct Cached(Vec<u8>, Cache);

impl AsRef<[u8]> for Cached {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Cached {
    fn drop(&mut self) {
        self.0.fill(0xEE);
        self.1.0.lock().expect("no panic").push(std::mem::take(&mut self.0));
    }
}

impl Cache {
    /// Returns parts that together are the first bytes of one pattern.
    fn parts(&self, count: usize) -> VecDeque<Bytes> {
        let whole = pattern(count * PART, 1);
        whole.chunks(PART).map(|part| Bytes::from_owner(Cached(part.to_vec(), self.clone()))).collect()
    }

    fn released(&self) -> usize {
        self.0.lock().expect("no panic").len()
    }
}

fn with_pair(zero_copy: ZeroCopy, test: impl AsyncFnOnce(&Runtime, Socket, Socket)) {
    if zero_copy.lent_bytes_max > SPLICES.lent_bytes_max && !coreline_test_features::may_lock_memory() {
        return;
    }
    on_executor_with(LinuxOptions { zero_copy, ..LinuxOptions::default() }, async |runtime| {
        let anywhere = "127.0.0.1:0".parse().expect("address");
        let listener = runtime.listen(anywhere, ListenOptions::default()).await.expect("listen");
        let client = runtime.connect(listener.local_addr()).await.expect("connect");
        test(&runtime, listener.accept().await.expect("accept"), client).await;
    });
}

/// Sends until the socket is full, and drops the rest. Returns the number of parts, and the bytes that the kernel has taken.
async fn send_until_stalled(runtime: &Runtime, server: &Socket, cache: &Cache) -> (usize, usize) {
    const PARTS: usize = 128;
    let mut parts = cache.parts(PARTS);
    {
        let mut sending = pin!(server.lend_all(&mut parts));
        for _ in 0..PARTS {
            assert!(poll!(sending.as_mut()).is_pending(), "the socket's buffers hold less");
        }
    }
    let sent = PARTS * PART - parts.iter().map(Bytes::len).sum::<usize>();
    drop(parts);
    assert!(runtime.counters().lent_bytes > 0, "the peer has no room for the last bytes");
    (PARTS, sent)
}

/// Reads until the stream ends or `most` bytes have come, and checks them.
async fn read_and_check(client: &Socket, most: usize) -> usize {
    let mut all = BytesMut::with_capacity(most);
    while all.len() < most && client.read(&mut all).await.is_ok_and(|read| read > 0) {}
    assert!(all[..] == pattern(all.len(), 1)[..], "the peer got bytes of a buffer that was used again");
    all.len()
}

async fn until_released(runtime: &Runtime, cache: &Cache, parts: usize) {
    let began = runtime.now();
    while cache.released() < parts {
        assert!(runtime.now().since(began) < Duration::from_secs(60), "{} of {parts} are released", cache.released());
        runtime.sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(runtime.counters().lent_bytes, 0);
}

#[test]
fn a_stalled_peer_gets_the_right_bytes_also_after_a_close_or_a_move() {
    for (is_moved, is_closed) in [(false, false), (true, false), (false, true), (true, true)] {
        with_pair(ALWAYS, async |runtime, mut server, client| {
            let cache = Cache::default();
            let (parts, sent) = send_until_stalled(runtime, &server, &cache).await;
            if is_moved {
                server = runtime.unpack(runtime.pack(server)).expect("attached");
            }
            let _open = (!is_closed).then_some(server);
            assert_eq!(read_and_check(&client, sent + usize::from(is_closed)).await, sent);
            until_released(runtime, &cache, parts).await;
        });
    }
}

#[test]
fn a_reset_from_either_end_releases_the_buffers() {
    for server_resets in [false, true] {
        with_pair(ALWAYS, async |runtime, server, client| {
            let cache = Cache::default();
            let (parts, sent) = send_until_stalled(runtime, &server, &cache).await;
            if server_resets {
                server.abort();
                drop(server);
                until_released(runtime, &cache, parts).await;
                assert!(read_and_check(&client, sent).await < sent);
            } else {
                client.abort();
                drop(client);
                assert!(server.lend_all(&mut Cache::default().parts(64)).await.is_err());
                until_released(runtime, &cache, parts).await;
            }
        });
    }
}

#[test]
fn requests_are_read_while_completions_arrive() {
    with_pair(ALWAYS, async |runtime, server, client| {
        let cache = Cache::default();
        let serve = async {
            for _ in 0..20 {
                // Pipelined: the client sends the next request before it has read anything.
                assert!(server.buffered(1).await.expect("open"), "a completion is no hang-up");
                server.read(&mut BytesMut::with_capacity(1)).await.expect("a request");
                server.lend_all(&mut cache.parts(8)).await.expect("sent");
            }
        };
        let ask = async {
            for requests in [1, 4, 1, 10, 1, 3] {
                client.write_all(&mut VecDeque::from([Bytes::from(vec![0; requests])])).await.expect("sent");
                for _ in 0..requests {
                    assert_eq!(read_and_check(&client, 8 * PART).await, 8 * PART);
                }
            }
        };
        join(serve, ask).await;
        until_released(runtime, &cache, 160).await;
        assert!(runtime.counters().lent_copied_bytes > 100 * PART as u64);
    });
}

#[test]
fn a_connection_stops_lending_once_the_kernel_has_copied() {
    with_pair(ZeroCopy { even_if_copied: false, ..ALWAYS }, async |runtime, server, client| {
        let (cache, mut copied) = (Cache::default(), Vec::new());
        for round in 1..=2 {
            let (sent, _) = join(server.lend_all(&mut cache.parts(4)), read_and_check(&client, 4 * PART)).await;
            sent.expect("sent");
            until_released(runtime, &cache, 4 * round).await;
            copied.push(runtime.counters().lent_copied_bytes);
        }
        assert!(copied[0] > 0 && copied[1] == copied[0], "{copied:?}");
    });
}

#[test]
fn a_shard_lends_no_more_than_its_limit() {
    with_pair(ZeroCopy { lent_bytes_max: 1 << 20, ..ALWAYS }, async |runtime, server, client| {
        let cache = Cache::default();
        let (_, sent) = send_until_stalled(runtime, &server, &cache).await;
        assert!(sent > 1 << 20 && runtime.counters().lent_bytes <= 1 << 20, "{sent}: {:?}", runtime.counters());
        assert_eq!(read_and_check(&client, sent).await, sent);
    });
}

/// Too little for `MSG_ZEROCOPY`.
const SPLICES: ZeroCopy = ZeroCopy { lent_bytes_max: 1, even_if_copied: false };

async fn file_with(runtime: &Runtime, contents: &[u8]) -> File {
    let dir = directory();
    std::fs::write(dir.path().join("f"), contents).expect("written");
    runtime.open(&dir.path().join("f"), OpenOptions::default()).await.expect("opened")
}

#[test]
fn large_reads_need_no_alignment_and_stop_at_the_end() {
    on_executor_with(LinuxOptions::default(), async |runtime| {
        let all = pattern(3_000_001, 1);
        let file = file_with(&runtime, &all).await;
        for (offset, len) in [(0, LARGE_READ_BYTES), (4097, 1_000_000), (2_999_000, 70_000), (3_000_002, 5), (7, 0)] {
            for step in [100_000, LARGE_READ_BYTES] {
                let read = file.read_large_at(offset as u64, len, step).await.expect("read");
                assert!(read == all[offset.min(all.len())..all.len().min(offset + len)], "{len} bytes at {offset}");
            }
        }
    });
}

#[test]
fn spliced_bytes_do_not_change_when_their_page_is_freed() {
    with_pair(SPLICES, async |runtime, server, client| {
        let (first, other) = (file_with(runtime, &pattern(PART, 1)).await, file_with(runtime, &pattern(PART, 3)).await);
        let mut parts = VecDeque::from([first.read_large_at(0, PART, PART).await.expect("read")]);
        let _sent_or_stalled = poll!(pin!(server.lend_all(&mut parts)));
        drop(parts);
        let sent = runtime.counters().spliced_bytes as usize;
        other.read_large_at(0, PART, PART).await.expect("read");
        assert!(sent > 0 && read_and_check(&client, sent).await == sent, "{sent} bytes");
    });
}

#[test]
fn a_full_socket_gets_spliced_and_copied_parts_in_order() {
    with_pair(SPLICES, async |runtime, server, client| {
        let all = Bytes::from(pattern(16 << 20, 1));
        let (file, mut parts) = (file_with(runtime, &all).await, VecDeque::new());
        for at in (0..all.len()).step_by(1 << 20) {
            parts.push_back(all.slice(at..at + 30));
            parts.push_back(file.read_large_at(at as u64 + 30, (1 << 20) - 30, PART).await.expect("read"));
        }
        let mut sending = pin!(server.lend_all(&mut parts));
        for _ in 0..128 {
            assert!(poll!(sending.as_mut()).is_pending(), "the socket's buffers hold less");
        }
        let (sent, read) = join(sending, read_and_check(&client, all.len())).await;
        assert!(sent.is_ok() && read == all.len() && runtime.counters().spliced_bytes > 15 << 20);
    });
}
