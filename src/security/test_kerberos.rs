//! Kerberos for tests, without a server and without the system's library.

use super::gssapi::{GssContext, GssError};

/// Stands for the Kerberos library. Whoever knows the key is believed.
#[derive(Debug)]
pub struct FakeContext {
    key: &'static [u8],
    /// Whether the server proves who it is, too.
    is_mutual: bool,
    is_client: bool,
    steps: usize,
}

impl FakeContext {
    /// Returns the context of a client.
    pub fn of_client(key: &'static [u8], is_mutual: bool) -> Box<dyn GssContext> {
        Box::new(Self { key, is_mutual, is_client: true, steps: 0 })
    }

    /// Returns the context of a server.
    pub fn of_server(key: &'static [u8], is_mutual: bool) -> Box<dyn GssContext> {
        Box::new(Self { key, is_mutual, is_client: false, steps: 0 })
    }
}

impl GssContext for FakeContext {
    fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        self.steps += 1;
        if self.is_client && self.steps == 1 {
            return self.sign(b"ticket");
        }
        let expected: &[u8] = if self.is_client { b"proof" } else { b"ticket" };
        if self.verify(token)? != expected {
            return Err(GssError { why: "another token was expected".to_owned(), is_transient: false });
        }
        if self.is_mutual && !self.is_client { self.sign(b"proof") } else { Ok(Vec::new()) }
    }

    fn is_established(&self) -> bool {
        self.steps > usize::from(self.is_client && self.is_mutual)
    }

    fn client(&self) -> Result<String, GssError> {
        Ok("alice/laptop@HERE".to_owned())
    }

    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        Ok([message, self.key].concat())
    }

    fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let wrong = || GssError { why: "the key is wrong".to_owned(), is_transient: message == b"later" };
        message.strip_suffix(self.key).map(<[u8]>::to_vec).ok_or_else(wrong)
    }
}
