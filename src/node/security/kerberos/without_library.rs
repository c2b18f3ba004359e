//! Stands in for the Kerberos library in builds without the feature `gssapi`. Their settings cannot name the mechanism,
//! so nobody sees these errors.

use super::Acceptor;
use coreline_formats::Error;
use coreline_security::gssapi::GssContext;

const WHY: &str = "this build of Coreline does not support Kerberos";

pub(super) fn default_realm() -> String {
    String::new()
}

pub(super) fn accept(_principal: &str) -> Result<Box<dyn Acceptor>, Error> {
    Err(WHY.into())
}

pub(super) fn initiate(_principal: Option<&str>, _service: &str) -> Result<Box<dyn GssContext>, Error> {
    Err(WHY.into())
}
