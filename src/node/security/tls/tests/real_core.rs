//! A handshake on a real core. In a simulation there are no other threads that could do a part of it.

use crate::security::tls::handshake::{self, HandshakeError};
use crate::security::tls::{TlsSession, fuzz};
use coreline_io::linux::Backend;
use coreline_io::{ListenOptions, Runtime};
use coreline_shards::threads::{ShardsOptions, run};
use coreline_shards::{Blocking, CoreSelection, MeshProtocol};
use futures_util::future::join;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::thread;

/// The name of the helper thread begins with it.
const HELPER: &str = "handshakes";

struct Silence;

impl MeshProtocol for Silence {
    type Request = ();
    type Reply = ();
    type Event = ();
}

/// Chooses the certificate as `inner` does, and notes the name of the thread, which then signs with its key.
#[derive(Debug)]
struct Watched {
    inner: Arc<dyn ResolvesServerCert>,
    thread: Mutex<String>,
}

impl ResolvesServerCert for Watched {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = thread::current().name().unwrap_or_default().to_owned();
        *self.thread.lock().expect("no thread has panicked") = name;
        self.inner.resolve(hello)
    }
}

/// Connects a client to a server, both on this core.
async fn connect(runtime: &Runtime, server: Arc<ServerConfig>) -> Result<(), HandshakeError> {
    let helpers = Blocking::named(HELPER, 1).expect("a thread");
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = runtime.listen(address, ListenOptions::default()).await?;
    let name = ServerName::try_from(fuzz::HOST).expect("a name");
    let (server, client) = (TlsSession::server(server)?, TlsSession::client(Arc::clone(&fuzz::CONFIGS.1), name)?);
    let accepting = async { handshake::complete(runtime, &helpers, listener.accept().await?, server).await };
    let connecting = async {
        let stream = runtime.connect(listener.local_addr()).await?;
        handshake::complete(runtime, &helpers, stream, client).await
    };
    let (accepted, connected) = join(accepting, connecting).await;
    accepted.and(connected).map(drop)
}

/// Watches `take_steps` (`node/security/tls/handshake.rs`): a signature there would hold up all clients of the core.
#[test]
fn no_core_signs_for_a_handshake() {
    let mut config = ServerConfig::clone(&fuzz::CONFIGS.0);
    let watched = Arc::new(Watched { inner: Arc::clone(&config.cert_resolver), thread: Mutex::default() });
    config.cert_resolver = watched.clone();
    let config = Arc::new(config);
    let options = ShardsOptions { cores: CoreSelection::Count(1), backend: Backend::Epoll, ..ShardsOptions::default() };
    let done = run::<Silence, _, _, String>(options, move |ctx| {
        let (runtime, config) = (ctx.runtime.clone(), Arc::clone(&config));
        async move { connect(&runtime, config).await.map_err(|error| error.to_string()) }
    });
    done.expect("both sides agree");
    let thread = watched.thread.lock().expect("no thread has panicked");
    assert!(thread.starts_with(HELPER), "{thread:?} has signed");
}
