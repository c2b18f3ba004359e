//! The messages of features. The mesh does not know their types, so that a feature can be added without changing it.

use futures_util::future::LocalBoxFuture;
use std::any::Any;

/// A message of a feature to itself on another shard. Its type tells which feature that is.
#[derive(Debug)]
pub struct FeatureMessage(Box<dyn Any + Send>);

impl FeatureMessage {
    /// Hides the type of a message, by which the receiving feature recognizes it.
    pub fn new<T: Send + 'static>(message: T) -> Self {
        Self(Box::new(message))
    }

    /// Returns true if the message is a `T`.
    pub fn is<T: 'static>(&self) -> bool {
        self.0.is::<T>()
    }

    /// Returns the message. Panics unless it [is](Self::is) a `T`.
    pub fn open<T: 'static>(self) -> T {
        *self.0.downcast().unwrap_or_else(|_| unreachable!("expected {}", std::any::type_name::<T>()))
    }

    /// Passes a request to `serve`, and returns the message with the reply.
    pub fn answer<C: ShardCall>(
        self,
        serve: impl AsyncFnOnce(C) -> C::Reply + 'static,
    ) -> LocalBoxFuture<'static, Self> {
        Box::pin(async move { Self::new(serve(self.open()).await) })
    }
}

/// A request of a feature to itself on another shard.
pub trait ShardCall: Send + 'static {
    /// Its response.
    type Reply: Send + 'static;

    /// Returns true if the response may take long, so that the request must not hold up short ones.
    fn is_long(&self) -> bool;
}
