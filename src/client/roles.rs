//! Lists and changes the members of roles. Only Coreline has roles. An error with a code is the broker's refusal.

use super::topic_changes::Mode;
use super::{Admin, call_coreline, check_with_reason};
use coreline_formats::Error;
use coreline_formats::protocol::roles::{AlterRolesRequest, DescribeRolesRequest, DescribeRolesResponse};

impl Admin<'_> {
    /// Lists the members of a role, or the roles of a user. An empty name stands for all.
    pub fn describe_roles(&mut self, role: &str, user: &str) -> Result<DescribeRolesResponse, Error> {
        let request = DescribeRolesRequest { role: role.to_owned(), user: user.to_owned() };
        let response = call_coreline(self.client, &request)?;
        check_with_reason(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// Adds users to a role, or removes them.
    pub fn alter_role(&mut self, role: &str, users: &[String], are_members: bool, mode: Mode) -> Result<(), Error> {
        let validate_only = mode == Mode::ValidateOnly;
        let request = AlterRolesRequest { role: role.to_owned(), users: users.to_vec(), are_members, validate_only };
        let response = call_coreline(self.client, &request)?;
        check_with_reason(response.error_code, response.error_message.as_deref())
    }
}
