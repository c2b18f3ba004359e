//! The mechanism OAUTHBEARER (RFC 7628): clients log in with access tokens of an identity provider.
//!
//! | file | job |
//! | --- | --- |
//! | `message` | the messages of client and server |
//! | `exchange` | the server's side |
//! | `signed_token` | the parts of a JSON Web Token |
//! | `key_set` | the keys of an identity provider, which check signatures |
//! | `claims` | what a token must say |
//! | `key_refresh` | when to fetch the keys again |
//! | `token_request` | how a client asks for a token |
//! | `unsecured_login` | tokens that a client makes itself, for tests |
//! | `test_provider` | an identity provider for tests |

pub mod claims;
pub(super) mod exchange;
pub mod key_refresh;
pub mod key_set;
pub(super) mod message;
mod signed_token;
#[doc(hidden)] // For the tests of other crates.
pub mod test_provider;
pub mod token_request;
pub(crate) mod unsecured_login;

pub use claims::{AccessToken, TokenRefusal};
pub use key_set::KeySet;
pub use signed_token::expiry_ms;
