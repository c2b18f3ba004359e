//! Keeps the schemas that requests parse within the memory plan. A request reserves what its body may become at worst.

use super::stopping;
use coreline_config::SMALL_SCHEMAS_BYTES;
use coreline_registry::RestError;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A parsed schema may take this many times the size of its text, as a JSON Schema of empty objects does.
const GROWTH: usize = 300;
/// A request with a larger body waits for other such requests, and holds up no smaller one.
pub(super) const SMALL_BODY_BYTES_MAX: usize = 64 << 10;
/// Longer schemas are refused before they are parsed.
const PARSED_BYTES_MAX: usize = 1_000_000;

const _: () = assert!(SMALL_BODY_BYTES_MAX * GROWTH <= SMALL_SCHEMAS_BYTES);

/// The memory for parsing. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct ParsingMemory {
    /// One permit for each byte.
    small: Arc<Semaphore>,
    /// One permit.
    large: Arc<Semaphore>,
    large_bytes: usize,
}

impl ParsingMemory {
    /// Creates the memory of a registry that has `large_bytes` for one large schema; `None` if that has no limit.
    pub(super) fn new(large_bytes: Option<usize>) -> Self {
        let [small, large] = [SMALL_SCHEMAS_BYTES, 1].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { small, large, large_bytes: large_bytes.unwrap_or(usize::MAX) }
    }

    /// Waits until there is memory for a body of this size.
    ///
    /// # Errors
    /// Status 413 if there never will be.
    pub(super) async fn reserve(&self, body_bytes: usize) -> Result<OwnedSemaphorePermit, RestError> {
        let needed = body_bytes.min(PARSED_BYTES_MAX) * GROWTH;
        let reserved = if body_bytes <= SMALL_BODY_BYTES_MAX {
            Arc::clone(&self.small).acquire_many_owned(needed as u32).await
        } else if needed <= self.large_bytes {
            Arc::clone(&self.large).acquire_owned().await
        } else {
            let most = (self.large_bytes / GROWTH).max(SMALL_BODY_BYTES_MAX);
            let why = format!(
                "the request has {body_bytes} bytes, but the memory of this node allows at most {most}; a node with \
                 1 GiB accepts the largest schemas"
            );
            return Err(RestError::new(413, why));
        };
        reserved.map_err(|_| stopping())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::MemoryPlan;
    use coreline_registry::rest::RestAnswer;
    use futures_util::FutureExt;

    fn of_node(usable_mib: u64) -> ParsingMemory {
        ParsingMemory::new(Some(MemoryPlan::new(usable_mib << 20, 1).large_schema as usize))
    }

    #[test]
    fn a_small_node_refuses_a_schema_that_may_exhaust_its_memory() {
        let status = |usable_mib, body_bytes| {
            let reserved = of_node(usable_mib).reserve(body_bytes).now_or_never().expect("nothing to wait for");
            reserved.map_or_else(|error| RestAnswer::from(error).status, |_| 200)
        };
        assert_eq!([status(256, 290_000), status(256, 300_000), status(1024, 8 << 20)], [200, 413, 200]);
    }

    #[test]
    fn small_bodies_share_their_memory_by_size() {
        let memory = of_node(1024);
        let reserve = |bytes| memory.reserve(bytes).now_or_never();
        let held = [reserve(SMALL_BODY_BYTES_MAX), reserve(1 << 20), reserve(2000)];
        assert!(held.iter().all(Option::is_some));
        assert!(reserve(SMALL_BODY_BYTES_MAX).is_none() && reserve(1 << 20).is_none() && reserve(0).is_some());
    }
}
