//! Decodes a request, encodes its response, and records how long both took. The codec cannot pause, so large messages go to a
//! helper thread.

use super::slow_decoding::HUGE_BYTES;
use crate::Shard;
use crate::net::Close;
use crate::net::timeline::RequestTimeline;
use bytes::Bytes;
use coreline_formats::protocol::wire::DecodeError;
use coreline_formats::protocol::{Request, ResponseFrame, codec};
use coreline_monitoring::latency::Stage;
use kafka_protocol::protocol::{Encodable, Request as CodecRequest};
use std::cell::Cell;

/// What a handler has made.
pub enum Response {
    /// Ready to be sent.
    Encoded(ResponseFrame),
    /// Encodes a large response, and frees it.
    Large(Box<dyn FnOnce() -> ResponseFrame + Send>),
}

/// The codec of one request.
pub struct Codec<'a> {
    shard: &'a Shard,
    request: &'a Request,
    /// The body of the request. Decoding empties it, because the handler may then wait for a long time.
    body: Cell<Bytes>,
    is_huge: bool,
    timeline: &'a RequestTimeline,
}

impl<'a> Codec<'a> {
    /// Keeps `body` until the handler decodes it, which it can do once.
    pub fn new(shard: &'a Shard, request: &'a Request, body: Bytes, timeline: &'a RequestTimeline) -> Self {
        Self { shard, request, is_huge: body.len() >= HUGE_BYTES, body: Cell::new(body), timeline }
    }

    fn mark(&self, stage: Stage) {
        self.timeline.mark(stage, || self.shard.runtime.now());
    }

    /// Takes the body, for a handler that decodes it itself.
    pub fn take_body(&self) -> Bytes {
        self.body.take()
    }

    /// Decodes the request, on a helper thread if it is huge. A malformed one closes the connection.
    pub async fn decode<T: CodecRequest + Send + 'static>(&self) -> Result<T, Close> {
        let decoded = self.decode_untimed().await?;
        self.mark(Stage::Parse);
        Ok(decoded)
    }

    /// Decodes a request for a handler that records its stages itself.
    pub(crate) async fn decode_untimed<T: CodecRequest + Send + 'static>(&self) -> Result<T, Close> {
        let decoded = if self.is_huge {
            let request = self.request.clone();
            let body = self.body.take();
            Box::pin(self.shard.off_core(move || codec::decode(&request, body))).await
        } else {
            codec::decode(self.request, self.body.take())
        };
        decoded.map_err(Close::because)
    }

    /// Reads a request that the codec does not know.
    pub fn parse<T>(&self, parser: impl FnOnce(&Request, &[u8]) -> Result<T, DecodeError>) -> Result<T, Close> {
        let parsed = parser(self.request, &self.body.take()).map_err(Close::because)?;
        self.mark(Stage::Parse);
        Ok(parsed)
    }

    /// Records the end of the work on a response that is encoded already.
    pub fn handled(&self, response: ResponseFrame) -> Response {
        self.mark(self.timeline.work);
        Response::Encoded(response)
    }

    /// Encodes a response. A large one is left to [`Self::finish`], so that it does not hold the core.
    pub fn respond<T: Encodable + Send + 'static>(&self, response: T) -> Result<Response, Close> {
        if self.timeline.work == Stage::Wait {
            self.mark(Stage::Wait);
        }
        if !self.is_huge
            && let Some(frame) = codec::encode_below(self.request, &response, HUGE_BYTES)
        {
            return Ok(Response::Encoded(self.encoded(frame)));
        }
        let request = self.request.clone();
        Ok(Response::Large(Box::new(move || codec::encode(&request, &response))))
    }

    /// Returns the frame of a response.
    pub async fn finish(&self, response: Response) -> ResponseFrame {
        match response {
            Response::Encoded(frame) => frame,
            Response::Large(encode) => self.encoded(self.shard.off_core(encode).await),
        }
    }

    /// Encoding counts as the handler's work, but not as the time that the handler has waited.
    fn encoded(&self, frame: ResponseFrame) -> ResponseFrame {
        self.mark(if self.timeline.work == Stage::Wait { Stage::Ready } else { self.timeline.work });
        frame
    }
}
