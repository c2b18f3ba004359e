//! Starts tasks and blocking work with their types erased, because tokio compiles a whole task harness for each type that it
//! is given.

use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The one type of work that the blocking threads run.
pub(crate) type BlockingWork = Box<dyn FnOnce() + Send>;

/// Starts a task on this thread. Tasks with the same output share one harness.
pub(crate) fn spawn_local<T: 'static>(task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let task: LocalBoxFuture<'static, T> = Box::pin(task);
    tokio::task::spawn_local(task)
}

/// Starts work on a blocking thread. It goes on if the receiver is dropped. The receiver gets an error if the work panics, or
/// if the runtime shuts down first.
pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (sender, result) = oneshot::channel();
    let work: BlockingWork = Box::new(move || {
        let _ = sender.send(work());
    });
    tokio::task::spawn_blocking(work);
    result
}
