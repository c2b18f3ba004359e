//! The choice between a real machine and the simulation.
//!
//! [`Runtime`](crate::Runtime), its files and its sockets each wrap an enum with a variant for each backend that is compiled.
//! A release has only the real one, so the choice costs nothing there: a call returns the backend's own future.

/// Declares the enum `$kind` of the types that the two backends have for the handle `$handle`, and converts them to it.
macro_rules! backends {
    ($(#[$attribute:meta])* $handle:ident($kind:ident): $linux:ident, $sim:ident) => {
        $(#[$attribute])*
        pub(crate) enum $kind {
            #[cfg(feature = "uring")]
            Linux($crate::linux::$linux),
            #[cfg(any(feature = "sim", not(feature = "uring")))]
            Sim($crate::sim::$sim),
        }

        #[cfg(feature = "uring")]
        impl From<$crate::linux::$linux> for $handle {
            fn from(inner: $crate::linux::$linux) -> Self {
                Self($kind::Linux(inner))
            }
        }

        #[cfg(any(feature = "sim", not(feature = "uring")))]
        impl From<$crate::sim::$sim> for $handle {
            fn from(inner: $crate::sim::$sim) -> Self {
                Self($kind::Sim(inner))
            }
        }
    };
}

/// Evaluates an expression with the value of the backend in use.
macro_rules! backend {
    ($kind:ident, $value:expr, $inner:ident => $result:expr) => {
        match $value {
            #[cfg(feature = "uring")]
            $kind::Linux($inner) => $result,
            #[cfg(any(feature = "sim", not(feature = "uring")))]
            $kind::Sim($inner) => $result,
        }
    };
}

/// As [`backend`], for an expression that is a future, whose type differs between the backends.
macro_rules! backend_future {
    ($kind:ident, $value:expr, $inner:ident => $result:expr) => {
        cfg_select! {
            all(feature = "uring", feature = "sim") => match $value {
                $kind::Linux($inner) => futures_util::future::Either::Left($result),
                $kind::Sim($inner) => futures_util::future::Either::Right($result),
            },
            _ => $crate::backend::backend!($kind, $value, $inner => $result),
        }
    };
}

pub(crate) use {backend, backend_future, backends};
