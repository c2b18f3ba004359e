//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]

use crate::answer::Refusal;
use hyper::StatusCode;

impl Refusal {
    #[deprecated(note = "use `Refusal::from` with the error itself, or `Refusal::new`")]
    pub fn of_broker(why: impl Into<String>) -> Self {
        let why = why.into();
        let is_forbidden = why.contains("_AUTHORIZATION_FAILED");
        Self::new(if is_forbidden { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY }, why)
    }
}
