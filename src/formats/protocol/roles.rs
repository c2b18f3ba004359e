//! DescribeRoles and AlterRoles, APIs of Coreline's own: what `coreline role` sends.
//!
//! ```text
//! DescribeRoles request  v0:  role string, user string
//!               response v0:  error int16, message nullable string, is enabled bool, members [role string, user string]
//! AlterRoles    request  v0:  role string, users [string], are members bool, validate only bool
//!               response v0:  error int16, message nullable string
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// The most users in one [`AlterRolesRequest`].
pub const USERS_MAX: usize = 1000;

/// Asks for the members of roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeRolesRequest {
    /// Unless it is empty, only this role is meant.
    pub role: String,
    /// Unless it is empty, only this user is meant.
    pub user: String,
}

/// The members of roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeRolesResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
    /// True if ACLs for groups and roles have an effect.
    pub is_enabled: bool,
    /// Each role with the name of each of its users, sorted.
    pub members: Vec<(String, String)>,
}

/// Adds users to a role or removes them: all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterRolesRequest {
    /// The role, without `Group:`.
    pub role: String,
    /// The names of the users, without `User:`.
    pub users: Vec<String>,
    /// True to add them.
    pub are_members: bool,
    /// Check the request without carrying it out.
    pub validate_only: bool,
}

/// Whether the change was made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterRolesResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The error in words.
    pub error_message: Option<String>,
}

encoded_as_fields!(DescribeRolesRequest { role, user });
encoded_as_fields!(DescribeRolesResponse { error_code, error_message, is_enabled, members });
own_api!(DescribeRoles: DescribeRolesRequest => DescribeRolesResponse);
encoded_as_fields!(AlterRolesRequest { role, users, are_members, validate_only });
encoded_as_fields!(AlterRolesResponse { error_code, error_message });
own_api!(AlterRoles: AlterRolesRequest => AlterRolesResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::round_trip;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(role in ".{0,9}", users in prop::collection::vec(".{0,9}", 0..4), flags: [bool; 2]) {
            let members = users.iter().map(|user| (role.clone(), user.clone())).collect();
            let described = DescribeRolesResponse { is_enabled: flags[0], members, ..Default::default() };
            prop_assert_eq!(round_trip(&described), described);
            let request = AlterRolesRequest { role, users, are_members: flags[0], validate_only: flags[1] };
            prop_assert_eq!(round_trip(&request), request);
        }
    }
}
