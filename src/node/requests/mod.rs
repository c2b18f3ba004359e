//! What the handlers of all APIs share.

pub mod client_view;
pub mod codec;
pub mod current_leaders;
pub(crate) mod slow_decoding;
