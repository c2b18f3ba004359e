//! Closes the connections of a user whose SCRAM credential is deleted. A new password closes none.

use super::Connection;
use crate::net::service::Service;
use crate::net::session::Session;
use crate::security::sasl_gate::LoggedIn;
use coreline_io::Stream;
use coreline_security::Mechanism;
use std::sync::Arc;

impl<S: Stream> Connection<S> {
    /// Closes the connection if the SCRAM credential with which its client has authenticated is deleted, and returns true then.
    /// While the users do not change, this only compares two addresses.
    pub(in crate::net) fn close_if_deleted(&self, service: &impl Service) -> bool {
        let Session { login, identity, peer, .. } = &*self.session.borrow();
        let Some(LoggedIn { mechanism: Mechanism::Scram(hash), .. }) = *login else { return false };
        let is_deleted = !identity.by_token
            && service.look(|image| {
                let users = &image.security.scram;
                if std::ptr::eq(self.found_in.borrow().as_ptr(), Arc::as_ptr(users)) {
                    return false;
                }
                let exists = users.contains_key(&(identity.principal.name.clone(), hash));
                if exists {
                    self.found_in.replace(Arc::downgrade(users));
                }
                !exists
            });
        if is_deleted && !self.closing.get() {
            tracing::info!(%peer, user = identity.principal.name.as_str(), "connection closed: the user's credential was deleted");
        }
        if is_deleted {
            self.close_now();
        }
        is_deleted
    }
}
