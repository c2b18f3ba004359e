//! The state machines of the group and transaction coordinators. They take time and random numbers as arguments, and return
//! the records to write and the responses to send. The broker drives them.

pub mod coordinator;
pub mod groups;
pub mod share_state;
pub mod transactions;
pub mod unreadable;
