//! How uneven a cluster may be before an automatic run starts, and when a run ends.

/// How far a broker may be from its share, in percent of that share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tolerance {
    /// For bytes and counts.
    pub stored_percent: i64,
    /// For rates, which vary from one measurement to the next.
    pub rate_percent: i64,
}

impl Tolerance {
    /// A balancing run ends within this tolerance.
    pub(crate) const TARGET: Self = Self { stored_percent: 2, rate_percent: 15 };
    /// An automatic run starts only beyond this one. The gap between the two prevents oscillation.
    pub(crate) const TRIGGER: Self = Self { stored_percent: 15, rate_percent: 40 };
}
