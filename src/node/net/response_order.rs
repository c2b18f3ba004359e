//! Sends the responses of one connection in the order of their requests. A response that waits for a group commit does
//! not keep the next request from being read.

use super::request_memory::Reservation;
use super::service::{Close, PendingResponse, TimedResponse};
use crate::metrics::RequestInfo;
use bytes::Bytes;
use coreline_io::sync::Notify;
use coreline_io::{IoResult, Monotonic, Stream};
use coreline_monitoring::latency::{Stage, Timeline};
use futures_util::FutureExt;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

/// The maximum number of responses of one connection that may be pending.
pub(crate) const PIPELINE_MAX: usize = 256;
/// Bytes of ready responses that one write gathers.
const WRITE_GATHER: usize = 1 << 20;

/// A response that was written.
#[derive(Debug)]
pub(crate) struct Sent {
    /// The request.
    pub info: RequestInfo,
    /// All latency stages.
    pub timeline: Box<Timeline>,
    /// The size of the response on the wire.
    pub bytes: usize,
}

struct Pending {
    response: PendingResponse,
    info: RequestInfo,
    /// The request's memory, held until the response is ready. The log holds that of records which wait for other
    /// replicas.
    memory: Reservation,
}

/// The pending responses of one connection. One task pushes, one task writes.
#[derive(Default)]
pub(crate) struct Pipeline {
    queue: RefCell<VecDeque<Pending>>,
    /// Responses in the queue, and those that the writer has taken off it and not written yet.
    unfinished: Cell<usize>,
    closed: Cell<bool>,
    /// The task that writes, while it waits for the next response in the queue.
    writer: Cell<Option<Waker>>,
    /// The same task, if it has waited for a response to become ready.
    waits_for_response: Cell<Option<Waker>>,
    finished: Notify,
}

impl std::fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipeline").field("unfinished", &self.unfinished).field("closed", &self.closed).finish()
    }
}

impl Pipeline {
    /// Queues a response. Waits first while the pipeline is full. Returns false if the connection is closed.
    pub(crate) async fn push(&self, response: PendingResponse, info: RequestInfo, memory: Reservation) -> bool {
        while self.unfinished.get() >= PIPELINE_MAX && !self.closed.get() {
            self.finished.notified().await;
        }
        if self.closed.get() {
            return false;
        }
        self.unfinished.set(self.unfinished.get() + 1);
        let response = self.begin(response);
        self.queue.borrow_mut().push_back(Pending { response, info, memory });
        assert!(self.queue.borrow().len() <= self.unfinished.get(), "each response in the queue is unfinished");
        true
    }

    /// Polls a response for the writer, if that waits for one: then it need not run before the response is ready.
    fn begin(&self, mut response: PendingResponse) -> PendingResponse {
        let Some(writer) = self.writer.take() else { return response };
        match response.as_mut().poll(&mut Context::from_waker(&writer)) {
            Poll::Pending => {
                self.waits_for_response.set(Some(writer));
                response
            }
            Poll::Ready(result) => {
                writer.wake();
                Box::pin(std::future::ready(result))
            }
        }
    }

    /// Waits until every response is written. Returns false if the connection is closed.
    pub(crate) async fn drained(&self) -> bool {
        while self.unfinished.get() > 0 && !self.closed.get() {
            self.finished.notified().await;
        }
        !self.closed.get()
    }

    /// Waits until the connection is closed.
    pub(crate) async fn closed(&self) {
        while !self.closed.get() {
            self.finished.notified().await;
        }
    }

    /// Returns the number of responses that are not written yet.
    pub(crate) fn unfinished(&self) -> usize {
        self.unfinished.get()
    }

    /// Accepts no more responses and ends the writer.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        [&self.writer, &self.waits_for_response].into_iter().filter_map(Cell::take).for_each(Waker::wake);
        self.finished.notify_all();
    }

    /// Writes responses until the pipeline is closed or a response says that the connection must be closed. The
    /// responses before that one are written first. `on_written` gets each response after its write. The rest is for
    /// [`Pipeline::abandon`].
    ///
    /// # Errors
    /// The stream has failed. The inner error is that of a response which says that the connection must be closed.
    pub(crate) async fn write<S: Stream>(
        &self,
        stream: &S,
        now: impl Fn() -> Monotonic,
        on_written: impl Fn(Monotonic, Sent),
    ) -> IoResult<Result<(), Close>> {
        while let Some(mut first) = self.next().await {
            let Some(response) = self.ready(&mut first.response).await else {
                self.queue.borrow_mut().push_front(first);
                break;
            };
            let mut ready = Ready::default();
            let result = match response {
                Ok(response) => {
                    drop(first.memory);
                    ready.push(response, first.info).and_then(|()| self.gather(&mut ready))
                }
                Err(close) => Err(close),
            };
            let count = ready.sent.len();
            if count > 0 {
                let mut at = now();
                ready.mark(Stage::Ready, at);
                if !ready.parts.is_empty() {
                    stream.lend_all(&mut ready.parts).await?;
                    at = now();
                    ready.mark(Stage::Send, at);
                }
                ready.sent.into_iter().for_each(|sent| on_written(at, sent));
            }
            self.unfinished.set(self.unfinished.get() - count);
            self.finished.notify_all();
            if result.is_err() {
                return Ok(result);
            }
        }
        Ok(Ok(()))
    }

    /// Takes the responses that nobody will write. The future does not need the connection. It waits until they are
    /// ready: until then the records of their requests may be in memory, and must count.
    pub(crate) fn abandon(&self) -> impl Future<Output = ()> + use<> {
        let unwritten = self.queue.take();
        async move {
            for Pending { response, memory, .. } in unwritten {
                drop(response.await);
                drop(memory);
            }
        }
    }

    /// Takes the next response off the queue, which may not be ready. Returns `None` once the pipeline is closed.
    async fn next(&self) -> Option<Pending> {
        poll_fn(|cx| {
            if self.closed.get() {
                return Poll::Ready(None);
            }
            let next = self.queue.borrow_mut().pop_front();
            if next.is_none() {
                self.writer.set(Some(cx.waker().clone()));
                return Poll::Pending;
            }
            Poll::Ready(next)
        })
        .await
    }

    /// Waits until a response is ready. Returns `None` if the connection is closed before.
    async fn ready(&self, response: &mut PendingResponse) -> Option<Result<TimedResponse, Close>> {
        poll_fn(|cx| match response.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Some(response)),
            Poll::Pending if self.closed.get() => Poll::Ready(None),
            Poll::Pending => {
                self.waits_for_response.set(Some(cx.waker().clone()));
                Poll::Pending
            }
        })
        .await
    }

    /// Takes responses off the queue up to the first that is not ready.
    fn gather(&self, ready: &mut Ready) -> Result<(), Close> {
        while ready.bytes < WRITE_GATHER {
            let Some(mut next) = self.queue.borrow_mut().pop_front() else { break };
            match (&mut next.response).now_or_never() {
                Some(Ok(response)) => ready.push(response, next.info)?,
                Some(Err(close)) => return Err(close),
                None => {
                    self.queue.borrow_mut().push_front(next);
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Responses that are sent with one write.
#[derive(Default)]
struct Ready {
    parts: VecDeque<Bytes>,
    bytes: usize,
    sent: SmallVec<Sent, 1>,
}

impl Ready {
    fn push(&mut self, response: TimedResponse, info: RequestInfo) -> Result<(), Close> {
        let bytes = response.checked_len(&info)?;
        self.bytes += bytes;
        let TimedResponse { frame, timeline } = response;
        if self.parts.is_empty() {
            // The usual case. This takes over the memory of the list.
            self.parts = VecDeque::from(frame.parts);
        } else {
            self.parts.extend(frame.parts);
        }
        self.sent.push(Sent { info, timeline, bytes });
        Ok(())
    }

    fn mark(&mut self, stage: Stage, now: Monotonic) {
        self.sent.iter_mut().for_each(|sent| sent.timeline.mark(stage, now.nanos));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::request_memory::RequestMemory;
    use coreline_formats::protocol::{ApiKey, ResponseFrame};
    use coreline_io::sync::oneshot;
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn closing_wakes_the_writer_beside_a_response_that_it_has_not_seen() {
        let (pipeline, memory, count) = (Pipeline::default(), RequestMemory::new(1000), Arc::new(Count::default()));
        let waker = Waker::from(Arc::clone(&count));
        assert!(pin!(pipeline.next()).poll(&mut Context::from_waker(&waker)).is_pending());
        let info = RequestInfo { key: ApiKey::Produce, version: 7, correlation_id: 1, client_id: None, bytes: 10 };
        let pushed = pipeline.push(Box::pin(std::future::pending()), info, memory.reserve_small(10));
        assert_eq!(pushed.now_or_never(), Some(true));
        pipeline.close();
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn the_writer_is_woken_once_for_a_response() {
        let (pipeline, memory, count) = (Pipeline::default(), RequestMemory::new(1000), Arc::new(Count::default()));
        let waker = Waker::from(Arc::clone(&count));
        let (mut cx, woken) = (Context::from_waker(&waker), || count.0.load(Ordering::Relaxed));
        let push = |response: PendingResponse| {
            let info = RequestInfo { key: ApiKey::Produce, version: 7, correlation_id: 1, client_id: None, bytes: 10 };
            assert_eq!(pipeline.push(response, info, memory.reserve_small(10)).now_or_never(), Some(true));
        };
        let answer = || -> Result<TimedResponse, Close> {
            Ok(TimedResponse { frame: ResponseFrame::default(), timeline: Box::new(Timeline::unstamped()) })
        };

        let mut next = pin!(pipeline.next());
        assert!(next.as_mut().poll(&mut cx).is_pending());
        let (commit, committed) = oneshot();
        push(Box::pin(async move {
            committed.await;
            answer()
        }));
        assert_eq!(woken(), 0, "there is nothing to write yet");
        commit.send(());
        assert_eq!(woken(), 1);
        let Poll::Ready(Some(first)) = next.as_mut().poll(&mut cx) else { panic!("it was woken for a response") };
        assert!(first.response.now_or_never().is_some());

        let mut next = pin!(pipeline.next());
        assert!(next.as_mut().poll(&mut cx).is_pending());
        push(Box::pin(std::future::ready(answer())));
        assert_eq!(woken(), 2, "this one is ready at once");
        assert!(next.as_mut().poll(&mut cx).is_ready());
    }
}
