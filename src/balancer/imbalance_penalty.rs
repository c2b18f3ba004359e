//! How far each of some holders, brokers or disks, is from its share of one amount.
//!
//! The penalty of a holder is the square of its distance from the tolerated range. A move is made only if it lowers the sum
//! of the penalties for one amount, and raises that for no more important amount. So every plan ends, and a plan for its
//! result is empty.

/// The amount of one replica in a count. Shares are fractions of a replica.
pub(super) const ONE: i64 = 1000;
/// Differences below these bytes, and these bytes per second, are not worth a move.
pub(super) const BYTES_FLOOR: i64 = 8 << 20;
pub(super) const RATE_FLOOR: i64 = 2 << 20;

#[derive(Clone, Debug)]
pub(super) struct Tally {
    /// What each holder has beyond its share.
    surplus: Vec<i64>,
    tolerance: Vec<i64>,
    /// A typical share, which makes amounts of different kinds comparable.
    scale: f64,
}

impl Tally {
    /// Creates a tally of holders that have nothing yet. Each tolerates `percent` of its share, and at least `floor`.
    pub(super) fn new(shares: &[i64], percent: i64, floor: i64) -> Self {
        let tolerance: Vec<i64> = shares.iter().map(|share| (share / 100 * percent).max(floor)).collect();
        let scale = shares.iter().copied().max().unwrap_or(0).max(floor * 10).max(1) as f64;
        Self { surplus: shares.iter().map(|share| -share).collect(), tolerance, scale }
    }

    pub(super) fn add(&mut self, holder: usize, amount: i64) {
        self.surplus[holder] += amount;
    }

    pub(super) fn shift(&mut self, from: usize, to: usize, amount: i64) {
        self.add(from, -amount);
        self.add(to, amount);
    }

    pub(super) fn surplus(&self, holder: usize) -> i64 {
        self.surplus[holder]
    }

    pub(super) fn tolerance(&self, holder: usize) -> i64 {
        self.tolerance[holder]
    }

    /// Returns true if one holder has more than its share and the other less, and one of them beyond the tolerance.
    pub(super) fn is_uneven(&self, from: usize, to: usize) -> bool {
        let (surplus, deficit) = (self.surplus[from], -self.surplus[to]);
        surplus > 0 && deficit > 0 && (surplus > self.tolerance[from] || deficit > self.tolerance[to])
    }

    fn penalty_change(&self, from: usize, to: usize, amount: i64) -> i128 {
        let penalty = |holder: usize, more: i64| {
            i128::from(((self.surplus[holder] + more).abs() - self.tolerance[holder]).max(0)).pow(2)
        };
        penalty(from, -amount) + penalty(to, amount) - penalty(from, 0) - penalty(to, 0)
    }

    /// Returns true if a move is an improvement, and does not merely exchange the positions of the two holders.
    pub(super) fn gains(&self, from: usize, to: usize, amount: i64) -> bool {
        amount <= (self.surplus[from] - self.surplus[to]) / 5 * 4 && self.penalty_change(from, to, amount) < 0
    }

    /// Returns true if a move does no harm.
    pub(super) fn tolerates(&self, from: usize, to: usize, amount: i64) -> bool {
        self.penalty_change(from, to, amount) <= 0
    }

    /// Returns true if a move takes one of the holders so far past its share that it would need another one.
    pub(super) fn overshoots(&self, from: usize, to: usize, amount: i64) -> bool {
        amount > self.surplus[from] + self.tolerance[from] || amount > self.tolerance[to] - self.surplus[to]
    }

    /// Returns the part of a move that takes one of the two holders past its share.
    pub(super) fn excess(&self, from: usize, to: usize, amount: i64) -> i64 {
        amount - self.surplus[from].min(-self.surplus[to]).clamp(0, amount.max(0))
    }

    /// Returns how much an amount that has to go somewhere disturbs the balance at a holder.
    pub(super) fn cost(&self, to: usize, amount: i64) -> f64 {
        (self.surplus[to] + amount / 2) as f64 * amount as f64 / (self.scale * self.scale)
    }
}
