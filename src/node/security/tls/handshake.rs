//! Completes handshakes. Their signatures take long, so each step runs on a helper thread, and the core only reads and
//! writes.

use super::session::TlsSession;
use super::stream::TlsStream;
use coreline_io::{IoError, Runtime, Socket, Stream};
use coreline_shards::Blocking;
use coreline_shards::blocking::BlockingFailed;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// How long a handshake may take, and how long a client may take to begin it.
const TIME_MAX: Duration = Duration::from_secs(10);
/// How long a client waits to hear whether its certificate is accepted. A server without tickets does not say it.
const VERDICT_WITHIN: Duration = Duration::from_millis(500);
/// The most bytes that the peer may send for it. rustls takes messages of up to 64 KiB.
const BYTES_MAX: usize = 128 << 10;
/// The plain text for which one read has room, at least.
const READ_BYTES: usize = 16 << 10;
/// The most handshakes of clients that are under way at a time.
const UNDER_WAY_MAX: usize = 1000;
/// How long to wait before the next look for a free place.
const PLACE_RETRY: Duration = Duration::from_millis(50);

/// Why a handshake has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    /// The peer has closed the connection.
    #[error("the peer closed the connection")]
    Closed,
    /// The network has failed.
    #[error("{0}")]
    Io(#[from] IoError),
    /// The peer does not use TLS.
    #[error("the peer sent plain text")]
    PlainText,
    /// The peer is too slow.
    #[error("it took longer than {} seconds", TIME_MAX.as_secs())]
    TooLong,
    /// The peer sends too much.
    #[error("the peer sent more than {} bytes", BYTES_MAX)]
    TooLarge,
    /// The two sides do not agree.
    #[error("{0}")]
    Tls(#[from] rustls::Error),
    /// A step has panicked.
    #[error("{0}")]
    Helper(#[from] BlockingFailed),
}

/// Waits until a client has sent something. Good ones may do that late: some consumers go on with their connections only
/// when they ask for records.
pub(super) async fn wait_for_client(runtime: &Runtime, stream: &Socket) -> Result<(), HandshakeError> {
    match select(pin!(stream.buffered(1)), pin!(runtime.sleep(TIME_MAX))).await {
        Either::Left((has_begun, _)) => has_begun?.then_some(()).ok_or(HandshakeError::Closed),
        Either::Right(_) => Err(HandshakeError::TooLong),
    }
}

/// Completes a handshake on a new connection. If it fails, the connection is closed, and the peer knows why.
pub(super) async fn complete(
    runtime: &Runtime,
    helpers: &Blocking,
    stream: Socket,
    session: TlsSession,
) -> Result<TlsStream<Socket>, HandshakeError> {
    let result = {
        let handshake = pin!(take_steps(helpers, &stream, Box::new(session)));
        match select(handshake, pin!(runtime.sleep(TIME_MAX))).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(HandshakeError::TooLong),
        }
    };
    let result = match result {
        Ok(session) if session.awaits_verdict() => await_verdict(runtime, &stream, session).await,
        result => result,
    };
    match result {
        Ok(session) => Ok(TlsStream::from_parts(stream, session)),
        Err(error) => {
            stream.shutdown();
            Err(error)
        }
    }
}

/// Waits until the server has accepted this client, or has not said anything for a moment. Otherwise the first request
/// would be lost, and nobody would know why.
async fn await_verdict(
    runtime: &Runtime,
    stream: &Socket,
    mut session: Box<TlsSession>,
) -> Result<Box<TlsSession>, HandshakeError> {
    let heard = {
        let verdict = pin!(hear_verdict(stream, &mut session));
        let too_long = pin!(runtime.sleep(VERDICT_WITHIN));
        match select(verdict, too_long).await {
            Either::Left((heard, _)) => heard,
            Either::Right(_) => Ok(()),
        }
    };
    heard.map(|()| session)
}

async fn hear_verdict<S: Stream>(stream: &S, session: &mut TlsSession) -> Result<(), HandshakeError> {
    while session.awaits_verdict() {
        receive(stream, session, false).await?;
        session.handshake()?;
    }
    Ok(())
}

async fn take_steps<S: Stream>(
    helpers: &Blocking,
    stream: &S,
    mut session: Box<TlsSession>,
) -> Result<Box<TlsSession>, HandshakeError> {
    let mut received = 0;
    let mut has_turn = session.begins();
    loop {
        if !has_turn {
            received += receive(stream, &mut session, received == 0).await?;
            if received > BYTES_MAX {
                return Err(HandshakeError::TooLarge);
            }
        }
        has_turn = false;
        let (moved, step) = helpers
            .run(move || {
                let step = session.handshake();
                (session, step)
            })
            .await?;
        session = moved;
        let mut answer = session.take_unsent();
        if !answer.is_empty() {
            let sent = stream.write_all(&mut answer).await;
            // After an error, only that counts.
            if step.is_ok() {
                sent?;
            }
        }
        if step? {
            return Ok(session);
        }
    }
}

/// Receives until there is a whole record. Returns the number of bytes.
async fn receive<S: Stream>(stream: &S, session: &mut TlsSession, is_first: bool) -> Result<usize, HandshakeError> {
    let mut received = 0;
    loop {
        // A client that sends nothing needs no buffer.
        stream.readable(session.missing(0)).await?;
        let mut bytes = session.room(READ_BYTES);
        let read = stream.read(&mut bytes).await?;
        if read == 0 {
            return Err(HandshakeError::Closed);
        }
        session.add(bytes);
        received += read;
        if is_first && !session.begins_as_tls() {
            return Err(HandshakeError::PlainText);
        }
        if session.has_record() {
            return Ok(received);
        }
    }
}

/// Counts the handshakes of clients that are under way, on all shards of a node.
#[derive(Debug, Default)]
pub(in crate::security) struct HandshakePlaces(AtomicUsize);

/// The place of one handshake; dropping it frees the place.
#[derive(Debug)]
pub(in crate::security) struct HandshakePlace<'a>(&'a AtomicUsize);

impl HandshakePlaces {
    /// Returns true if no further handshake may begin.
    pub(in crate::security) fn are_taken(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= UNDER_WAY_MAX
    }

    /// Takes a place; waits while there is none. Shards that take one at the same moment may exceed the limit by one
    /// each.
    pub(in crate::security) async fn take(&self, clock: &Runtime) -> HandshakePlace<'_> {
        while self.are_taken() {
            clock.sleep(PLACE_RETRY).await;
        }
        self.0.fetch_add(1, Ordering::Relaxed);
        HandshakePlace(&self.0)
    }
}

impl Drop for HandshakePlace<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
