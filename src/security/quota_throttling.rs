//! How much of a quota a client may use at once, and how long it is held back after more.
//!
//! Kafka adds up what a client uses in windows: `quota.window.num` of them, each `quota.window.size.seconds` long. Here
//! a client has an account instead, which its quota pays for second by second. The account has room for as much as
//! Kafka's complete windows, so bursts and waits are the same; but who uses more all the time gets exactly its quota,
//! and no new burst whenever a window is forgotten. An account forgets only what would keep its clients waiting for more
//! than ten minutes.
//!
//! ```text
//! 1 MB a second, 11 windows of a second     10 MB may come at once
//! 25 MB come at once                        15 MB too many: the client waits for 15 s
//! ```

use super::quota::{QuotaKey, QuotaLimit};
use std::time::Duration;

const NANOS: u64 = 1_000_000_000;
/// How long a client may have to wait for what was used before its request. A connection that waits longer is usually
/// closed as idle (`connections.max.idle.ms`): only clients that obey by themselves would wait, for those that do not.
/// If it were forgotten as soon as in Kafka, many clients that do wait would together use more than their quota.
const OWED_NANOS_MAX: u64 = 600 * NANOS;
/// Accounts count in fractions of a nanosecond: with a high quota, a small request uses only a few nanoseconds.
const TICKS_PER_NANO: u64 = 16;

fn ticks(nanos: u64) -> u64 {
    nanos.saturating_mul(TICKS_PER_NANO)
}

/// The windows of a kind of quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    /// Their number, with the one that is not complete yet.
    pub number: u32,
    /// The length of each in seconds.
    pub seconds: u32,
}

impl Default for Windows {
    fn default() -> Self {
        Self { number: 11, seconds: 1 }
    }
}

impl Windows {
    /// Returns the length of some of the windows in nanoseconds.
    fn nanos(self, number: u32) -> u64 {
        (u64::from(number) * u64::from(self.seconds)).saturating_mul(NANOS)
    }
}

/// The windows of all quotas of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaWindows {
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub clients: Windows,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`.
    pub controller: Windows,
}

impl QuotaWindows {
    /// Returns how fast a quota may be used. The amounts are bytes, nanoseconds on a core, partitions and connections.
    pub fn rate(&self, key: QuotaKey, limit: QuotaLimit) -> Rate {
        let Self { clients, controller } = *self;
        let complete = clients.nanos(clients.number.saturating_sub(1));
        match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate | QuotaKey::ConnectionCreationRate => {
                Rate::new(limit.get(), complete, u64::MAX)
            }
            // As in Kafka, a client never waits longer than a window because of its requests' time.
            QuotaKey::RequestPercentage => Rate::new(limit.get() / 100.0 * NANOS as f64, complete, clients.nanos(1)),
            // Kafka counts changes of the metadata in a token bucket, which holds all windows.
            QuotaKey::ControllerMutationRate => Rate::new(limit.get(), controller.nanos(controller.number), u64::MAX),
        }
    }
}

/// What somebody has used of a quota: the time at which the quota has paid for all of it. The default has used nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// In ticks.
    paid_at: u64,
}

impl Account {
    /// Returns true if everything is paid for: the account is as good as a new one.
    pub fn is_settled(self, now_nanos: u64) -> bool {
        self.paid_at <= ticks(now_nanos)
    }
}

/// How fast a quota may be used.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    /// How long it takes to pay for one.
    ticks_each: f64,
    /// What may be unpaid without a wait.
    room: u64,
    /// The longest wait. What would take longer is forgotten.
    wait_max: u64,
}

impl Rate {
    /// Creates a rate with room for what is paid for in `room_nanos`.
    pub fn new(per_second: f64, room_nanos: u64, wait_max_nanos: u64) -> Self {
        let ticks_each = ticks(NANOS) as f64 / per_second;
        Self { ticks_each, room: ticks(room_nanos), wait_max: ticks(wait_max_nanos) }
    }

    /// Returns how much may be used at once after a pause.
    pub fn at_once(&self) -> f64 {
        self.room as f64 / self.ticks_each
    }

    /// Returns how long it takes to pay for an amount.
    fn price(&self, amount: f64) -> u64 {
        (amount * self.ticks_each).round() as u64
    }

    /// Counts what was used. Returns how long the client must wait before it uses more.
    pub fn spend(&self, account: &mut Account, now_nanos: u64, amount: f64) -> Duration {
        let now = ticks(now_nanos);
        // A client that opens a connection for each request never waits. Others who share the quota must not pay for
        // hours of that, also when it is over.
        let owed_until = now.saturating_add(self.room).saturating_add(ticks(OWED_NANOS_MAX));
        let paid_at = account.paid_at.clamp(now, owed_until).saturating_add(self.price(amount));
        account.paid_at = paid_at.min(now.saturating_add(self.room).saturating_add(self.wait_max));
        duration(account.paid_at.saturating_sub(self.room).saturating_sub(now))
    }

    /// Counts `amount` if there is room for `needed`. What is larger than the room needs an account that is settled:
    /// otherwise it could never be used.
    ///
    /// # Errors
    /// The time until there is room. Nothing was counted.
    pub fn try_spend(&self, account: &mut Account, now_nanos: u64, amount: f64, needed: f64) -> Result<(), Duration> {
        let free_at = account.paid_at.saturating_sub(self.room.saturating_sub(self.price(needed)));
        let wait = free_at.saturating_sub(ticks(now_nanos));
        if wait > 0 {
            return Err(duration(wait));
        }
        self.spend(account, now_nanos, amount);
        Ok(())
    }
}

/// Converts ticks to a time that is not shorter.
fn duration(ticks: u64) -> Duration {
    Duration::from_nanos(ticks.div_ceil(TICKS_PER_NANO))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn rate(key: QuotaKey, limit: f64) -> Rate {
        QuotaWindows::default().rate(key, QuotaLimit::new(limit).expect("a limit"))
    }

    #[test]
    fn bursts_and_waits_are_those_of_kafka() {
        let rate = rate(QuotaKey::ProducerByteRate, 1e6);
        assert_eq!(rate.at_once(), 1e7);
        // Kafka's formula for the first use: (observed - quota) / quota * window, with a window of 10 s.
        for megabytes in [1, 10, 11, 25, 1000] {
            let observed = f64::from(megabytes) * 1e6 / 10.0;
            let expected = ((observed - 1e6) / 1e6 * 10.0).max(0.0);
            let waited = rate.spend(&mut Account::default(), 5 * NANOS, f64::from(megabytes) * 1e6);
            assert_eq!(waited, Duration::from_secs_f64(expected), "{megabytes} MB");
        }
        let mut account = Account::default();
        assert_eq!(rate.spend(&mut account, 0, 25e6), 15 * SECOND);
        assert_eq!(rate.spend(&mut account, 15 * NANOS, 0.0), Duration::ZERO, "it has waited");
        assert_eq!(rate.spend(&mut account, 15 * NANOS, 1e6), SECOND, "what is paid for makes no room for a burst");
        assert!(!account.is_settled(25 * NANOS) && account.is_settled(26 * NANOS));
    }

    #[test]
    fn what_does_not_fit_waits_and_is_not_counted() {
        let rate = rate(QuotaKey::ConsumerByteRate, 1000.0);
        let mut account = Account::default();
        assert_eq!(rate.try_spend(&mut account, 0, 9000.0, 9000.0), Ok(()));
        let before = account;
        assert_eq!(rate.try_spend(&mut account, 0, 3000.0, 3000.0), Err(2 * SECOND));
        assert_eq!(account, before);
        assert_eq!(rate.try_spend(&mut account, 2 * NANOS, 3000.0, 3000.0), Ok(()));
        // More than ever fits: once everything else is paid for.
        assert_eq!(rate.try_spend(&mut account, 2 * NANOS, 50_000.0, 50_000.0), Err(10 * SECOND));
        assert_eq!(rate.try_spend(&mut account, 12 * NANOS, 50_000.0, 50_000.0), Ok(()));
        assert_eq!(rate.spend(&mut account, 12 * NANOS, 0.0), 40 * SECOND);
    }

    #[test]
    fn changes_of_the_metadata_are_let_in_while_the_bucket_is_not_below_zero() {
        let rate = rate(QuotaKey::ControllerMutationRate, 2.0);
        let mut account = Account::default();
        // The bucket holds 22. A change may take more than is left.
        for (now, partitions, expected) in [
            (0, 22.0, Ok(())),
            (0, 10.0, Ok(())),
            (0, 1.0, Err(5 * SECOND)),
            (4, 1.0, Err(SECOND)),
            (5, 1.0, Ok(())),
            (5, 1.0, Err(SECOND / 2)),
        ] {
            assert_eq!(rate.try_spend(&mut account, now * NANOS, partitions, 0.0), expected, "at {now} s");
        }
    }

    #[test]
    fn a_wait_for_the_time_of_requests_is_at_most_a_window() {
        let rate = rate(QuotaKey::RequestPercentage, 50.0);
        let mut account = Account::default();
        assert_eq!(rate.spend(&mut account, 0, 5e9), Duration::ZERO, "10 s of half a core");
        assert_eq!(rate.spend(&mut account, 0, 1e8), SECOND / 5);
        assert_eq!(rate.spend(&mut account, 0, 1e12), SECOND);
        assert_eq!(rate.spend(&mut account, NANOS, 0.0), Duration::ZERO, "the rest is forgotten");
    }

    #[test]
    fn what_others_have_used_is_forgotten_in_minutes() {
        let rate = rate(QuotaKey::ProducerByteRate, 1000.0);
        let mut account = Account::default();
        // Ten hours with twice the quota, by clients that do not wait.
        let end = 36_000;
        for second in 0..end {
            rate.spend(&mut account, second * NANOS, 2000.0);
        }
        let wait = |mut account: Account, second: u64| rate.spend(&mut account, second * NANOS, 1000.0);
        let waits = [end, end + 600, end + 602].map(|second| wait(account, second));
        assert_eq!(waits, [601 * SECOND, 2 * SECOND, Duration::ZERO]);
        // What a single request uses counts in any case.
        assert_eq!(rate.spend(&mut Account::default(), 0, 1e7), 9990 * SECOND);
    }

    #[test]
    fn many_clients_that_wait_get_exactly_their_quota() {
        let rate = rate(QuotaKey::ProducerByteRate, 1000.0);
        let (mut account, mut now, mut clients) = (Account::default(), 0_u64, [0; 100]);
        // Each client sends 1000 bytes as soon as it may, 100 times.
        for _ in 0..100 {
            for free_at in &mut clients {
                now = now.max(*free_at);
                *free_at = now + rate.spend(&mut account, now, 1000.0).as_nanos() as u64;
            }
        }
        // 10,000 requests take a second each, but 10 may come at once, and each client's last one is not waited for.
        assert_eq!(now, (10_000 - 10 - 100) * NANOS);
    }

    #[test]
    fn clocks_may_jump() {
        let rate = rate(QuotaKey::ProducerByteRate, 1000.0);
        let mut account = Account::default();
        assert_eq!(rate.spend(&mut account, 100 * NANOS, 10_000.0), Duration::ZERO);
        // Another core has read its clock a moment earlier.
        assert_eq!(rate.spend(&mut account, 99 * NANOS, 0.0), SECOND);
        // However long nothing was used, there is one burst.
        assert_eq!(rate.spend(&mut account, 1_000_000 * NANOS, 10_000.0), Duration::ZERO);
        assert_eq!(rate.spend(&mut account, 1_000_000 * NANOS, 1000.0), SECOND);
        assert_eq!(rate.spend(&mut account, u64::MAX, f64::MAX), Duration::ZERO, "the end of time");
    }

    proptest! {
        /// A client that sends requests of any size as fast as it may gets its quota, whatever the windows are.
        #[test]
        fn long_runs_get_exactly_the_quota(
            limit in 1.0..1e10f64,
            sizes in prop::collection::vec(0.0001..3.0f64, 1..9),
            (number, seconds) in (1u32..20, 1u32..5),
        ) {
            let windows = QuotaWindows { clients: Windows { number, seconds }, ..QuotaWindows::default() };
            let rate = windows.rate(QuotaKey::ProducerByteRate, QuotaLimit::new(limit).expect("a limit"));
            let (mut account, mut now, mut sent) = (Account::default(), 7 * NANOS, 0.0);
            // Without the burst at the beginning.
            now += rate.spend(&mut account, now, rate.at_once()).as_nanos() as u64;
            let begun = now;
            for size in sizes.iter().cycle().take(5000) {
                let size = (size * limit).max(40.0);
                now += rate.spend(&mut account, now, size).as_nanos() as u64;
                sent += size;
            }
            let per_second = sent / ((now - begun) as f64 / NANOS as f64);
            prop_assert!((per_second / limit - 1.0).abs() < 0.01, "{per_second} of {limit} a second");
        }

        #[test]
        fn whatever_is_refused_fits_after_the_wait(
            limit in 0.1..1e9,
            amounts in prop::collection::vec((0.0..1e10, 0u64..20), 1..50),
        ) {
            let rate = rate(QuotaKey::ConsumerByteRate, limit);
            let (mut account, mut now) = (Account::default(), 0);
            for (amount, pause) in amounts {
                now += pause * NANOS;
                if let Err(wait) = rate.try_spend(&mut account, now, amount, amount) {
                    now += wait.as_nanos() as u64;
                    prop_assert_eq!(rate.try_spend(&mut account, now, amount, amount), Ok(()));
                }
            }
        }
    }
}
