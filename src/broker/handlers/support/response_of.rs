//! Unwraps coordinators' answers.

/// Takes the response of one API out of a coordinator's result: `response_of!(result, groups::JoinGroup)`.
macro_rules! response_of {
    ($result:expr, $coordinator:ident::$kind:ident) => {
        match $result {
            Ok(coreline_coordinators::$coordinator::Response::$kind(response)) => Ok(response),
            Ok(other) => unreachable!("expected the response {}, got {other:?}", stringify!($kind)),
            Err(code) => Err(code),
        }
    };
}
pub(in crate::handlers) use response_of;
