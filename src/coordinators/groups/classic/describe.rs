//! DescribeGroups for classic groups.

use super::{ClassicGroup, State};
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::protocol::StrBytes;

impl ClassicGroup {
    /// Describes the group; the caller adds the group's id. Like Kafka, it shows the members' metadata only while the
    /// group is stable.
    pub fn describe(&self) -> DescribedGroup {
        let protocol = self.protocol.as_deref().filter(|_| self.state == State::Stable).unwrap_or_default();
        let members = self.members.values().map(|member| {
            let metadata = if self.state == State::Stable { member.metadata(protocol) } else { Default::default() };
            DescribedGroupMember::default()
                .with_member_id(text(&member.id))
                .with_group_instance_id(member.instance_id.as_deref().map(text))
                .with_client_id(text(&member.client_id))
                .with_client_host(text(&member.client_host))
                .with_member_metadata(metadata)
                .with_member_assignment(member.assignment.clone())
        });
        DescribedGroup::default()
            .with_group_state(StrBytes::from_static_str(self.state.name()))
            .with_protocol_type(text(self.protocol_type().unwrap_or_default()))
            .with_protocol_data(text(protocol))
            .with_members(members.collect())
    }
}
