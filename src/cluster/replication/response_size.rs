//! Divides the memory that a core has for replication among its connections.
//!
//! A core has a connection for each other broker, or several, so `replica.fetch.response.max.bytes` alone would allow memory
//! in proportion to cores times brokers.

/// Smaller responses would cost more in requests than they save in memory.
const RESPONSE_BYTES_MIN: usize = 64 << 10;

/// Returns the size of the responses that a follower asks for. It holds up to 3 for each connection: 1 whose records are
/// being committed, and 2 that it has requested.
pub fn of_follower(memory: usize, connections: usize, wanted: usize) -> usize {
    share(memory / 3, connections, wanted)
}

/// Returns the size of the responses that a leader sends. It reads the next one while one is being sent.
pub fn of_leader(memory: usize, connections: usize, wanted: usize) -> usize {
    share(memory / 2, connections, wanted)
}

fn share(memory: usize, connections: usize, wanted: usize) -> usize {
    (memory / connections.max(1)).max(RESPONSE_BYTES_MIN).min(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_shrink_only_when_they_would_exceed_the_memory() {
        let (memory, wanted) = (64 << 20, 10 << 20);
        assert_eq!([0, 1, 2].map(|connections| of_follower(memory, connections, wanted)), [wanted; 3]);
        for connections in 1..=341 {
            assert!(3 * connections * of_follower(memory, connections, wanted) <= memory, "{connections}");
            assert!(2 * connections * of_leader(memory, connections, wanted) <= memory, "{connections}");
        }
        assert_eq!((of_follower(memory, 5000, wanted), of_leader(memory, 5000, 100)), (RESPONSE_BYTES_MIN, 100));
    }
}
