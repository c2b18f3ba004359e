//! Who may do what: the decisions behind TLS, SASL, ACLs and quotas, without I/O. `node/security` connects them to
//! sockets, files and clocks.
//!
//! | file | job |
//! | --- | --- |
//! | `secret` | bytes that are never shown |
//! | `keyring` | encrypts the credentials in the metadata |
//! | `principal` | the name of a client, and what is known of it |
//! | `protocol` | Kafka's security protocols and SASL mechanisms |
//! | `settings` | Kafka's settings about TLS and SASL, for listeners and for clients |
//! | `tls_errors` | errors of TLS in words |
//! | `jaas` | reads `sasl.jaas.config` |
//! | `server_login`, `plain`, `scram_server` | the server's side of SASL: which message may follow which, and the mechanisms |
//! | `wrong_passwords` | how fast one source may try passwords |
//! | `oauth` | logins with access tokens of an identity provider |
//! | `client_login` | the client's side of SASL |
//! | `gssapi`, `kerberos_rules` | both sides of a login by Kerberos; the names of its clients |
//! | `tls_config` | makes the configurations of rustls |
//! | `own_certificates` | which certificate is presented to a peer |
//! | `tls_warnings` | warnings about certificates and cipher suites |
//! | `key_store`, `certificate_checks` | reads key stores and trust stores; decides who is trusted |
//! | `adapted_certificate` | lets webpki verify certificates that only Java would accept, such as X.509 version 1 |
//! | `distinguished_name`, `principal_mapping` | the name of a client that has a certificate |
//! | `java_regex` | the regular expressions in rules for names |
//! | `certificate_authority` | makes certificates |
//! | `certificate_expiry` | when the certificates of a listener expire |
//! | `scram`, `scram_message` | credentials of SCRAM, and the texts of its messages |
//! | `delegation_token` | delegation tokens |
//! | `acl_binding`, `acl_matching` | one ACL; all of them, with an index |
//! | `roles` | the groups of a user, from a token's claim and from roles |
//! | `acl_hosts` | the addresses and ranges in ACLs |
//! | `acl_mistakes` | finds ACLs that match nothing |
//! | `authorizer` | decides what the client of a request may do |
//! | `required_rights` | what each API asks for |
//! | `quota` | quotas, and whom they are for |
//! | `quota_throttling` | how much of a quota may be used at once, and how long a client is held back after more |
//! | `time_quota` | counts for how long requests hold cores, for other cores, too |
//! | `fuzz` | entry points for fuzzing |
//! | `test_kerberos` | stands for the Kerberos library in tests |

pub mod acl_binding;
pub mod acl_hosts;
pub mod acl_matching;
pub mod acl_mistakes;
mod adapted_certificate;
pub mod authorizer;
pub mod certificate_authority;
mod certificate_checks;
pub mod certificate_expiry;
pub mod client_login;
mod coded;
pub mod delegation_token;
pub mod distinguished_name;
pub mod fuzz;
pub mod gssapi;
pub mod jaas;
mod java_regex;
pub mod kerberos_rules;
mod key_store;
pub mod keyring;
pub mod oauth;
mod own_certificates;
mod plain;
mod principal;
pub mod principal_mapping;
pub mod protocol;
pub mod quota;
pub mod quota_throttling;
pub mod required_rights;
pub mod roles;
pub mod scram;
mod scram_message;
mod scram_server;
mod secret;
pub mod server_login;
pub mod settings;
#[doc(hidden)] // For the tests of other crates.
pub mod test_kerberos;
pub mod time_quota;
pub mod tls_config;
pub mod tls_errors;
mod tls_warnings;
pub mod wrong_passwords;

pub use acl_binding::{Acl, AclFilter};
pub use acl_matching::Acls;
pub use authorizer::{Resource, Rights};
pub use principal::{Identity, Principal};
pub use protocol::{Mechanism, SecurityProtocol};
pub use roles::Groups;
pub use secret::Secret;
