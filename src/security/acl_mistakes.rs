//! Finds ACLs that match no client or no resource, which Coreline's own tools refuse. The broker accepts them, as Kafka does.

use crate::acl_binding::{PatternKind, ResourceKind, WILDCARD};
use crate::acl_hosts::Hosts;
use crate::{Acl, Principal};
use coreline_formats::protocol::topic_name::{self, TopicNameError};
use coreline_formats::{Error, failure};

/// Begins the names by which ACLs for topics stand for subjects of the schema registry.
const SUBJECT_PREFIX: &str = "_schemas:";

/// Checks that an ACL can match a request.
///
/// # Errors
/// Says why it cannot, and what to write instead.
pub fn check(acl: &Acl) -> Result<(), Error> {
    let is_no_address = Hosts::parse(&acl.host) == Hosts::One(None);
    let of_host = || "host names are not resolved; write an IP address, a range such as 10.0.0.0/8, or *".to_owned();
    let Some(why) = of_principal(&acl.principal).or_else(|| of_name(acl)).or_else(|| is_no_address.then(of_host))
    else {
        return Ok(());
    };
    let (resource, rule) = acl.in_words();
    Err(failure!("'{rule} on {resource}' matches nothing: {why}"))
}

fn of_principal(principal: &Principal) -> Option<String> {
    let Principal { kind, name } = principal;
    Some(if !principal.is_user() && !principal.is_group() {
        let right = if ["group", "role"].contains(&kind.trim().to_lowercase().as_str()) { "Group" } else { "User" };
        format!("no client has the type {kind:?}; write {right}:{}", name.trim())
    } else if name.trim().is_empty() {
        format!("the principal has no name; write {kind}:NAME, or {kind}:* for all")
    } else if name != name.trim() {
        format!("spaces are part of a name; write {kind}:{}", name.trim())
    // `CN=*.example.org` is the subject of a wildcard certificate.
    } else if name.replace("=*.", "").contains('*') && name != WILDCARD {
        format!("* in a principal is not a pattern; name each user, put them into a role, or write {kind}:*")
    } else {
        return None;
    })
}

fn of_name(Acl { resource, pattern, name, .. }: &Acl) -> Option<String> {
    if *pattern == PatternKind::Literal && name == WILDCARD {
        return None;
    }
    // With a letter before it, because `.` is a valid prefix.
    let has_wrong_characters = matches!(topic_name::check(&format!("a{name}")), Err(TopicNameError::Characters(_)));
    Some(match name.split_once('*') {
        Some(("", _)) => {
            "* stands for all names only by itself, and not as a prefix; write the literal name *".to_owned()
        }
        Some((prefix, _)) => format!(
            "* in a name is not a pattern; write the prefix {prefix}, with --resource-pattern-type prefixed or, in a file, \
             under a key that ends in -prefix"
        ),
        None if name != name.trim() => format!("spaces are part of a name; write {}", name.trim()),
        None if *resource == ResourceKind::Topic && has_wrong_characters && !name.starts_with(SUBJECT_PREFIX) => {
            "no topic can have this name; name one topic in each ACL".to_owned()
        }
        None => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl_binding::{Operation, Permission};

    #[test]
    fn an_acl_that_matches_nothing_gets_its_right_form() {
        use PatternKind::{Literal, Prefixed};
        for (principal, pattern, name, host, expected) in [
            ("User:bob", Literal, "pii-*", "*", "the prefix pii-,"),
            ("User:bob", Prefixed, "*", "*", "the literal name *"),
            ("User:bob", Literal, "a,b", "*", "one topic"),
            ("User:bob", Literal, "t ", "*", "spaces are part of a name; write t"),
            ("user:bob", Literal, "t", "*", "write User:bob"),
            ("role:staff", Literal, "t", "*", "write Group:staff"),
            ("User:bob ", Literal, "t", "*", "write User:bob"),
            ("User:", Literal, "t", "*", "no name"),
            ("User:app-*", Literal, "t", "*", "name each user"),
            ("User:CN=*", Literal, "t", "*", "name each user"),
            ("User:bob", Literal, "t", "laptop", "IP address"),
            ("User:*", Literal, "*", "10.0.0.0/8", ""),
            ("User:CN=*.example.org", Prefixed, ".", "::1", ""),
            ("Group:staff", Prefixed, "_schemas:google/type/", "*", ""),
        ] {
            for permission in [Permission::Allow, Permission::Deny] {
                let acl = Acl {
                    resource: ResourceKind::Topic,
                    pattern,
                    name: name.to_owned(),
                    principal: Principal::parse(principal).expect("it has a type"),
                    host: host.to_owned(),
                    operation: Operation::Read,
                    permission,
                };
                let why = check(&acl).err().map(Error::into_message).unwrap_or_default();
                assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{acl:?}: {why}");
            }
        }
    }
}
