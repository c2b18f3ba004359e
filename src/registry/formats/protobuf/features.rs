//! Editions and their features. `proto2` and `proto3` are treated as editions with fixed features, as `protoc` does.

use super::model::Target;
use coreline_formats::protobuf_wire;

/// With its number in descriptors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edition {
    #[default]
    Proto2 = 998,
    Proto3 = 999,
    Of2023 = 1000,
    Of2024 = 1001,
}

impl Edition {
    pub(super) const ALL: [Self; 4] = [Self::Proto2, Self::Proto3, Self::Of2023, Self::Of2024];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Proto2 => "proto2",
            Self::Proto3 => "proto3",
            Self::Of2023 => "2023",
            Self::Of2024 => "2024",
        }
    }

    /// Returns true if files begin with `edition`, not with `syntax`.
    pub(super) fn has_features(self) -> bool {
        self >= Self::Of2023
    }

    /// Returns the keyword of the first statement of a file.
    pub(super) fn keyword(self) -> &'static str {
        if self.has_features() { "edition" } else { "syntax" }
    }
}

/// The value of a feature: its field number in `FeatureSet`, and the number of the value.
pub(super) type Setting = (usize, u8);

pub(super) const IMPLICIT_PRESENCE: Setting = (1, 2);
pub(super) const LEGACY_REQUIRED: Setting = (1, 3);
pub(super) const OPEN_ENUM: Setting = (2, 1);
pub(super) const PACKED: Setting = (3, 1);
pub(super) const VERIFY_UTF8: Setting = (4, 2);
pub(super) const DELIMITED: Setting = (5, 2);
pub(super) const BEST_EFFORT_JSON: Setting = (6, 2);
pub(super) const STYLE_2024: Setting = (7, 1);
pub(super) const EXPORT_ALL: Setting = (8, 1);
pub(super) const EXPORT_TOP_LEVEL: Setting = (8, 2);
pub(super) const STRICT_VISIBILITY: Setting = (8, 4);

/// The values of the features that do not depend on a language, by field number minus 1. A feature that is not set has 0.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Features([u8; 8]);

impl Features {
    pub(super) const fn defaults(edition: Edition) -> Self {
        Self(match edition {
            Edition::Proto2 => [1, 2, 2, 3, 1, 2, 2, 1],
            Edition::Proto3 => [2, 1, 1, 2, 1, 1, 2, 1],
            Edition::Of2023 => [1, 1, 1, 2, 1, 1, 2, 1],
            Edition::Of2024 => [1, 1, 1, 2, 1, 1, 1, 2],
        })
    }

    /// Returns the features of a declaration that inherits these, and has the encoded `options`.
    pub(super) fn merged(mut self, target: Target, options: &[u8]) -> Self {
        for features in protobuf_wire::all_bytes(options, features_field(target)) {
            for (number, value) in (1..).zip(&mut self.0) {
                *value = protobuf_wire::last_varint(features, number).map_or(*value, |set| set as u8);
            }
        }
        self
    }

    pub(super) const fn has(self, (feature, value): Setting) -> bool {
        self.0[feature - 1] == value
    }

    /// Returns true if the feature of a setting has any value.
    pub(super) const fn sets(self, (feature, _): Setting) -> bool {
        self.0[feature - 1] != 0
    }
}

/// Returns the number of the field `features` in the options of a declaration.
pub(super) const fn features_field(target: Target) -> i32 {
    match target {
        Target::File | Target::ExtensionRange => 50,
        Target::Message => 12,
        Target::Field => 21,
        Target::Oneof => 1,
        Target::Enum => 7,
        Target::EnumValue => 2,
        Target::Service => 34,
        Target::Method => 35,
    }
}
