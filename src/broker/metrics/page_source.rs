//! Lets request handlers read the page of metrics, which only the endpoint on the first core can make.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use std::cell::OnceCell;
use std::fmt;
use std::rc::Rc;

type ReadPage = Box<dyn Fn() -> LocalBoxFuture<'static, Option<Bytes>>>;

/// The page of metrics, once the endpoint has shared it. Clones have the same source.
#[derive(Clone, Default)]
pub(crate) struct PageSource(Rc<OnceCell<ReadPage>>);

impl fmt::Debug for PageSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PageSource").finish_non_exhaustive()
    }
}

impl PageSource {
    pub(super) fn set(&self, read: ReadPage) {
        assert!(self.0.set(read).is_ok(), "a node has one endpoint");
    }

    /// Returns the page in Prometheus's text format; `None` while the node starts or stops.
    pub(crate) async fn read(&self) -> Option<Bytes> {
        self.0.get()?().await
    }
}
