//! Another way to brokers than the network. A program that has a broker inside reaches it without a socket.

use bytes::{Buf, Bytes};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Another way to brokers than the network. All connections of a client use it, so one object serves several threads.
pub trait Route: fmt::Debug + Send + Sync {
    /// Sends a request to the broker at `address` and waits for the response, `within` at most. Both are whole frames
    /// with their sizes. A request that has no response gets an empty one.
    ///
    /// # Errors
    /// `PermissionDenied` if the broker refuses the request for good; any other kind if it may answer later.
    fn ask(&self, address: &str, request: &[u8], within: Duration) -> io::Result<Bytes>;
}

/// A connection by a [`Route`]: it keeps what was received until it is read.
pub struct RoutedSocket {
    route: Arc<dyn Route>,
    address: String,
    within: Duration,
    received: Mutex<Bytes>,
}

impl fmt::Debug for RoutedSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RoutedSocket").field("address", &self.address).finish_non_exhaustive()
    }
}

impl RoutedSocket {
    pub(super) fn new(route: Arc<dyn Route>, address: &str, within: Duration) -> Self {
        Self { route, address: address.to_owned(), within, received: Mutex::default() }
    }

    /// Takes a whole request: the client writes each with one call. Waits for the response.
    pub(super) fn write(&self, request: &[u8]) -> io::Result<usize> {
        let response = self.route.ask(&self.address, request, self.within)?;
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        *received = if received.is_empty() { response } else { [&received[..], &response[..]].concat().into() };
        Ok(request.len())
    }

    /// Takes a response without its size. It is not copied: it may be a large one with records.
    pub(super) fn take_frame(&self) -> io::Result<Bytes> {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let size = received.first_chunk::<4>().map(|size| u32::from_be_bytes(*size) as usize);
        let size = size.filter(|size| *size <= received.len() - 4).ok_or(io::ErrorKind::UnexpectedEof)?;
        received.advance(4);
        Ok(received.split_to(size))
    }

    pub(super) fn read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let count = received.len().min(buf.len());
        received.copy_to_slice(&mut buf[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Client, ConnectOptions};
    use super::*;

    /// Answers ApiVersions 3 without any API, and refuses everything else.
    #[derive(Debug, Default)]
    struct Inside(Mutex<Vec<(String, i16)>>);

    impl Route for Inside {
        fn ask(&self, address: &str, request: &[u8], _within: Duration) -> io::Result<Bytes> {
            let api = i16::from_be_bytes([request[4], request[5]]);
            self.0.lock().expect("no panic").push((address.to_owned(), api));
            if api != 18 {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "only versions are told"));
            }
            // The size, the id of the request, no error, no APIs, no throttling, no tagged fields.
            let body = [0, 0, 1, 0, 0, 0, 0, 0];
            Ok([&[0, 0, 0, 12][..], &request[8..12], &body].concat().into())
        }
    }

    /// Answers each request with the same frame.
    #[derive(Debug)]
    struct Same(Bytes);

    impl Route for Same {
        fn ask(&self, _address: &str, _request: &[u8], _within: Duration) -> io::Result<Bytes> {
            Ok(self.0.clone())
        }
    }

    #[test]
    fn a_response_is_taken_as_it_is() {
        let frame = Bytes::from(vec![0, 0, 0, 2, 7, 8]);
        let socket = RoutedSocket::new(Arc::new(Same(frame.clone())), "here", Duration::ZERO);
        assert_eq!(socket.write(b"ask").expect("answered"), 3);
        let taken = socket.take_frame().expect("a whole frame");
        assert_eq!((&taken[..], taken.as_ptr()), (&[7, 8][..], frame[4..].as_ptr()), "it is not copied");
        assert!(socket.take_frame().is_err(), "there is no other one");
    }

    #[test]
    fn a_client_uses_a_route_in_place_of_the_network() {
        let inside = Arc::new(Inside::default());
        let route: Arc<dyn Route> = inside.clone();
        let options = ConnectOptions { route: Some(route), ..Duration::from_secs(60).into() };
        let mut client = Client::connect("here", options).expect("the route answers");
        let error = client.init_producer().expect_err("it is not supported").to_string();
        assert!(error.starts_with("here does not support InitProducerId"), "{error}");
        let request = kafka_protocol::messages::ListGroupsRequest::default();
        let error = client.call_version(&request, 0).expect_err("it is refused");
        assert!(!error.is_disconnect() && error.to_string().ends_with("only versions are told"), "{error}");
        assert_eq!(*inside.0.lock().expect("no panic"), [("here".to_owned(), 18), ("here".to_owned(), 16)]);
    }
}
