//! Limits the bytes of each system call on a socket. The kernel may not preempt a thread during such a call, and a copy of
//! hyper's 400 KiB into fresh pages takes more than 1 ms.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const COPY_BYTES_MAX: usize = 64 << 10;

pub(crate) struct SmallCopies<S> {
    pub(crate) socket: S,
    /// Is called with the length of each copy.
    pub(crate) on_copy: fn(usize),
}

impl<S: AsyncRead + Unpin> AsyncRead for SmallCopies<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(COPY_BYTES_MAX)));
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut part))?;
        let len = part.filled().len();
        buffer.advance(len);
        (self.on_copy)(len);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SmallCopies<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut room = COPY_BYTES_MAX;
        let mut fitting = Vec::with_capacity(parts.len());
        for part in parts {
            let len = part.len().min(room);
            fitting.push(io::IoSlice::new(&part[..len]));
            room -= len;
        }
        let len = ready!(Pin::new(&mut self.socket).poll_write_vectored(cx, &fitting))?;
        (self.on_copy)(len);
        Poll::Ready(Ok(len))
    }

    /// Otherwise hyper would first copy a body into a buffer of its own.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::task::Waker;

    thread_local! {
        static COPIED: Cell<usize> = const { Cell::new(0) };
    }

    #[test]
    fn a_call_copies_only_the_first_bytes_and_reports_them() {
        let data: Vec<u8> = (0..3 * COPY_BYTES_MAX).map(|at| (at % 251) as u8).collect();
        let (cx, on_copy) = (&mut Context::from_waker(Waker::noop()), |len| COPIED.set(len));

        let mut writer = SmallCopies { socket: Vec::new(), on_copy };
        let parts = [&data[..5], &data[5..2 * COPY_BYTES_MAX], &data[2 * COPY_BYTES_MAX..]].map(io::IoSlice::new);
        assert!(matches!(Pin::new(&mut writer).poll_write_vectored(cx, &parts), Poll::Ready(Ok(COPY_BYTES_MAX))));
        assert!(writer.socket == data[..COPY_BYTES_MAX] && COPIED.take() == COPY_BYTES_MAX);

        let (mut reader, mut memory) = (SmallCopies { socket: &data[..], on_copy }, vec![0; data.len()]);
        let mut buffer = ReadBuf::new(&mut memory);
        for calls in 1..=3 {
            assert!(matches!(Pin::new(&mut reader).poll_read(cx, &mut buffer), Poll::Ready(Ok(()))));
            assert!(buffer.filled() == &data[..calls * COPY_BYTES_MAX] && COPIED.take() == COPY_BYTES_MAX);
        }
    }
}
