//! Requests of Kafka's clients that a node sends in its own name. Inside Forward, they need no permission but ClusterAction.

use super::Peers;
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::client_frame::{decode_answer, encode_request};
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::forward::ForwardRequest;
use coreline_formats::protocol::frame::SIZE_LEN;
use coreline_formats::{Error, failure};
use kafka_protocol::protocol::Request;
use std::time::Duration;

/// Turns the error fields of a response into a clause for a message.
pub fn check_error(code: i16, message: Option<&str>) -> Result<(), Error> {
    match ErrorCode::from(code) {
        ErrorCode::None => Ok(()),
        code => Err(message.unwrap_or(code.text()).trim_end_matches('.').into()),
    }
}

impl Peers {
    /// Sends a request as [`call_alone`](Self::call_alone) does. The error says why there is no response.
    pub async fn call_as_node<Q: Request>(
        &self,
        to: &Endpoint,
        client_id: &str,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, Error> {
        let request = encode_request(&text(client_id), 0, version, request).map_err(|error| error.to_string())?;
        let forward = ForwardRequest { request, ..ForwardRequest::default() };
        let forwarded = self.call_alone(to, 0, &forward, timeout).await.map_err(|error| error.to_string())?;
        check_error(forwarded.error_code, forwarded.error_message.as_deref())?;
        let mut frame = forwarded.response.slice(SIZE_LEN.min(forwarded.response.len())..);
        decode_answer(&mut frame, version).map_err(|error| failure!("{error}"))
    }
}
