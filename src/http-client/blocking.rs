//! The client for a thread that has no runtime and may block.

use crate::{Client, HttpError, RequestBuilder, Via};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Response;
use std::io;
use tokio::runtime::Runtime;
use tokio::task::yield_now;

/// A [`Client`] with a runtime of its own, which runs only during a request.
#[derive(Debug)]
pub struct BlockingClient {
    client: Client,
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl BlockingClient {
    /// Creates the runtime, which needs file descriptors but no thread.
    pub fn new(client: Client) -> io::Result<Self> {
        Ok(Self { client, runtime: Some(tokio::runtime::Builder::new_current_thread().enable_all().build()?) })
    }

    /// Does what [`Client::send`] does, and waits for it.
    pub fn send(&self, request: RequestBuilder, body: Bytes, via: Via<'_>) -> Result<Response<Bytes>, HttpError> {
        let request = request.body(Full::new(body).map_err(Into::into).boxed());
        let request = request.map_err(|error| HttpError::Invalid(error.into()))?;
        self.runtime.as_ref().expect("it is not dropped yet").block_on(async {
            // The server may have closed an idle connection since the last request. In its first turn the runtime polls the
            // sockets, and in the second one the task of that connection ends.
            yield_now().await;
            yield_now().await;
            self.client.send(request, via).await
        })
    }
}

impl Drop for BlockingClient {
    fn drop(&mut self) {
        // Otherwise the runtime would wait for a name lookup that has timed out.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Limits, Request};
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    fn client(response_within: Duration) -> BlockingClient {
        let limits = Limits { connect_within: Duration::from_secs(60), response_within, response_bytes: 9 };
        BlockingClient::new(Client::new(None, limits)).expect("a runtime")
    }

    fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        (listener, url)
    }

    #[test]
    fn a_connection_is_reused_until_the_server_closes_it() {
        let ((listener, url), (give, sockets)) = (listen(), channel());
        // Each connection serves 2 requests, and responds with its number. Then the test closes it.
        std::thread::spawn(move || {
            for (number, socket) in listener.incoming().flatten().take(2).enumerate() {
                for _ in 0..2 {
                    BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty);
                    write!(&socket, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{number}").expect("written");
                }
                give.send(socket).expect("the test waits");
            }
        });
        let client = client(Duration::from_secs(60));
        let get = || client.send(Request::get(&url), Bytes::new(), Via::Direct).expect("a response").into_body();
        for number in ["0", "1"] {
            assert_eq!([get(), get()], [number; 2]);
            drop(sockets.recv().expect("the server is done with it"));
        }
    }

    #[test]
    fn a_length_above_the_limit_is_refused_before_the_body_comes() {
        let (listener, url) = listen();
        // The result keeps the connection open.
        let server = std::thread::spawn(move || {
            let (socket, _) = listener.accept().expect("the client connects");
            BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty);
            write!(&socket, "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n").expect("written");
            socket
        });
        let sent = client(Duration::from_secs(60)).send(Request::get(url), Bytes::new(), Via::Direct);
        assert!(matches!(sent, Err(HttpError::TooLarge(9))), "{sent:?}");
        drop(server.join().expect("it has responded"));
    }

    #[test]
    fn a_server_that_does_not_respond_is_not_waited_for() {
        // The system accepts connections for it.
        let (_mute, url) = listen();
        let sent = client(Duration::from_millis(1)).send(Request::get(url), Bytes::new(), Via::Direct);
        assert!(matches!(sent, Err(HttpError::Timeout)), "{sent:?}");
    }
}
