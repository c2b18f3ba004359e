//! An object store, such as an S3 bucket: named, immutable byte strings with conditional replacement.
//!
//! The real backends are in `coreline-buckets`, and do their work on threads of their own. `sim::SimObjects` is the simulated one.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use std::ops::Range;
use std::sync::Arc;

/// Identifies the contents of an object for a conditional write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// The entity tag.
    pub tag: Option<String>,
    /// The generation, which Google Cloud Storage compares instead.
    pub generation: Option<String>,
}

/// When a write takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Always. Only for names that are never used twice: a failed write may leave a partial object.
    Unique,
    /// Atomically, if there is no such object.
    Absent,
    /// Atomically, if the object still has this version.
    Matches(Version),
}

/// Why a request failed. After any error, a write or deletion may have taken effect, or may still do so later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The [`Condition`] was not met.
    #[error("the object was changed by another writer")]
    Conflict,
    /// The store refuses the request, and will do so until its configuration or that of this node changes.
    #[error("{0}")]
    Refused(String),
    /// The store did not respond, or is overloaded.
    #[error("{0}")]
    Unavailable(String),
}

/// The response to a request. The request may not start before this is polled.
pub type Response<T> = LocalBoxFuture<'static, Result<T, ObjectError>>;

/// An object store. Keys are paths with `/`. A successful write is durable, and visible to all later requests.
pub trait ObjectStore {
    /// Reads an object or a range of it; `None` if it does not exist. The version is meaningful only without a range.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>>;
    /// Writes an object that consists of `parts`. The version is meaningless for [`Condition::Unique`].
    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version>;
    /// Returns the names of the objects and folders directly in a folder, in any order.
    fn list(&self, folder: &str) -> Response<Vec<String>>;
    /// Deletes an object. It is not an error if it does not exist.
    fn delete(&self, key: &str) -> Response<()>;
}

/// A store that all shards of a node use.
pub type SharedObjectStore = Arc<dyn ObjectStore + Send + Sync>;

impl ObjectStore for SharedObjectStore {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        (**self).get(key, range)
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        (**self).put(key, parts, condition)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        (**self).list(folder)
    }

    fn delete(&self, key: &str) -> Response<()> {
        (**self).delete(key)
    }
}
