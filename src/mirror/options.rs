//! What an AlterMirror request asks for beyond the fields of the first release. It is appended to the request as JSON.

use coreline_cluster::controller::mirrors::LinkChange;
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, Appended};
use coreline_formats::{Error, failure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most bytes of the options of one request.
const BYTES_MAX: usize = 256 << 10;

/// See the [module](self). A broker refuses a field that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// For a promotion: the groups, users, client ids and transactional ids that the operator has named.
    pub named: Application,
    /// For a new mirror, and for a change of one.
    pub change: LinkChange,
    /// For a change: topics, groups and users whose applications follow the source again.
    pub forget: Application,
    /// For the last copy of offsets before a move.
    pub last_copy: LastCopy,
}

/// Limits the last copy of offsets to the groups that move, and to the offsets of other groups in the topics that move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LastCopy {
    /// The topics that move. They are sent as those of the request, which the first release knows, too.
    #[serde(skip)]
    pub topics: BTreeSet<String>,
    /// The groups that move.
    pub groups: BTreeSet<String>,
    /// Those of them that the command refuses if they were used here. The others then keep their offsets.
    pub required: BTreeSet<String>,
    /// True to only find those that were used here.
    pub is_dry_run: bool,
}

impl Options {
    /// Reads the options of a request.
    ///
    /// # Errors
    /// They are too large, or invalid.
    pub fn of(request: &AlterMirrorRequest) -> Result<Self, Error> {
        match &request.options.0[..] {
            [] => Ok(Self::default()),
            bytes if bytes.len() > BYTES_MAX => {
                Err(failure!("The names and patterns of one command may have at most {} KiB.", BYTES_MAX >> 10))
            }
            bytes => serde_json::from_slice(bytes).map_err(|error| failure!("cannot read the options: {error}")),
        }
    }

    /// Returns a request for an action with these options, which a broker that would ignore them refuses.
    pub fn request(&self, action: Action, request: AlterMirrorRequest) -> AlterMirrorRequest {
        if *self == Self::default() {
            return AlterMirrorRequest { action: action as i8, ..request };
        }
        let options = Appended(serde_json::to_vec(self).expect("it has no maps").into());
        AlterMirrorRequest { action: action as i8 | Action::WITH_OPTIONS, options, ..request }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use kafka_protocol::protocol::{Decodable, Encodable};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn options_survive_a_request_that_older_brokers_refuse(groups in prop::collection::btree_set(".{0,9}", 0..3), noise: Vec<u8>) {
            let options = Options { named: Application { groups, ..Application::default() }, ..Options::default() };
            let mut bytes = BytesMut::new();
            options.request(Action::Promote, AlterMirrorRequest::default()).encode(&mut bytes, 0).expect("valid");
            let request = AlterMirrorRequest::decode(&mut bytes.freeze(), 0).expect("valid");
            prop_assert_eq!(Action::from_wire(request.action), Some(Action::Promote));
            prop_assert_eq!(request.action == Action::Promote as i8, options.named.groups.is_empty());
            prop_assert_eq!(Options::of(&request), Ok(options));
            let with = |bytes: Vec<u8>| Options::of(&AlterMirrorRequest { options: Appended(bytes.into()), ..request.clone() });
            let _ = with(noise);
            let unknown = with(br#"{"change":{"of_tomorrow":1}}"#.to_vec());
            prop_assert!(unknown.is_err());
        }
    }
}
