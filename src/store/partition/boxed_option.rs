//! An optional value in a box, for what few partitions have at a time. It costs the others eight bytes, and there
//! may be a million of them.

use std::cell::Cell;
use std::fmt;

pub(crate) struct BoxedOption<T>(Cell<Option<Box<T>>>);

impl<T> BoxedOption<T> {
    /// Runs `f` on the value. `f` must not use this again.
    #[inline]
    pub(super) fn with<R>(&self, f: impl FnOnce(&mut Option<Box<T>>) -> R) -> R {
        let mut value = self.0.take();
        let result = f(&mut value);
        self.0.set(value);
        result
    }

    pub(crate) fn is_some(&self) -> bool {
        self.with(|value| value.is_some())
    }

    pub(crate) fn get(&self) -> Option<T>
    where
        T: Clone,
    {
        self.with(|value| value.as_deref().cloned())
    }

    /// Sets the value, and returns the earlier one.
    pub(crate) fn replace(&self, value: Option<T>) -> Option<T> {
        self.0.replace(value.map(Box::new)).map(|earlier| *earlier)
    }
}

impl<T> Default for BoxedOption<T> {
    fn default() -> Self {
        Self(Cell::new(None))
    }
}

impl<T: fmt::Debug> fmt::Debug for BoxedOption<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(|value| value.fmt(f))
    }
}
