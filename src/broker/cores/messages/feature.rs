//! The messages of features. The mesh does not know their types, so that a feature can be added without changing it.

use futures_util::future::LocalBoxFuture;
use std::any::Any;

/// A message of a feature to itself on another shard. Its type tells which feature that is.
#[derive(Debug)]
pub struct FeatureMessage(Box<dyn Any + Send>);

impl FeatureMessage {
    pub(crate) fn new<T: Send + 'static>(message: T) -> Self {
        Self(Box::new(message))
    }

    pub(crate) fn is<T: 'static>(&self) -> bool {
        self.0.is::<T>()
    }

    pub(crate) fn open<T: 'static>(self) -> T {
        *self.0.downcast().unwrap_or_else(|_| unreachable!("expected {}", std::any::type_name::<T>()))
    }

    /// Passes a request to `serve`, and returns the message with the reply.
    pub(crate) fn answer<C: coreline_host::ShardCall>(
        self,
        serve: impl AsyncFnOnce(C) -> C::Reply + 'static,
    ) -> LocalBoxFuture<'static, Self> {
        Box::pin(async move { Self::new(serve(self.open()).await) })
    }
}
