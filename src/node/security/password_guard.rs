//! Shares the [limit on wrong passwords](coreline_security::wrong_passwords) among threads, and counts what it does.

use coreline_io::Monotonic;
use coreline_security::wrong_passwords::{Attempt, Charge, WrongPasswords};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What the log says of an attempt that gets no response.
pub const WITHHELD: &str = "too many wrong passwords from this address; the result of the attempt was withheld";

/// Numbers of attempts since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PasswordCounts {
    /// Those with a wrong password or an unknown user, and those by HTTP whose password was left unchecked. All withheld ones
    /// count, or the metric would tell their result.
    pub wrong: u64,
    /// Those whose response has waited, right or wrong.
    pub delayed: u64,
    /// Those whose result was withheld, right or wrong.
    pub withheld: u64,
}

/// See the [module](self). Clones share their state, and must use the same clock.
#[derive(Clone, Debug, Default)]
pub struct PasswordGuard(Arc<Mutex<(WrongPasswords, PasswordCounts)>>);

impl PasswordGuard {
    fn lock(&self) -> MutexGuard<'_, (WrongPasswords, PasswordCounts)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`WrongPasswords::judge`]. With an interval of 0, attempts are only counted.
    pub fn judge(
        &self,
        now: Monotonic,
        interval: Duration,
        address: IpAddr,
        user: &str,
        attempt: Attempt,
    ) -> Option<Duration> {
        let charged = self.charge(now, interval, address, user, attempt);
        if charged.is_some() && attempt != Attempt::Right {
            self.count_wrong();
        }
        charged.map(|(wait, _)| wait)
    }

    /// As [`Self::judge`], for a password that may yet turn out to be right. Then call [`Self::refund`], and otherwise
    /// [`Self::count_wrong`]. A withheld attempt needs neither.
    pub fn charge(
        &self,
        now: Monotonic,
        interval: Duration,
        address: IpAddr,
        user: &str,
        attempt: Attempt,
    ) -> Option<(Duration, Option<Charge>)> {
        if interval.is_zero() {
            return Some((interval, None));
        }
        let (state, counts) = &mut *self.lock();
        let charged = state.charge((now.since_start(), interval), (address, user), attempt);
        counts.delayed += u64::from(charged.as_ref().is_some_and(|(wait, _)| !wait.is_zero()));
        counts.withheld += u64::from(charged.is_none());
        counts.wrong += u64::from(charged.is_none());
        charged
    }

    /// See [`WrongPasswords::refund`].
    pub fn refund(&self, interval: Duration, charge: Charge) {
        self.lock().0.refund(interval, charge);
    }

    /// Counts a wrong password.
    pub fn count_wrong(&self) {
        self.lock().1.wrong += 1;
    }

    /// Returns the numbers of attempts at some guards together.
    pub(super) fn counts<'a>(guards: impl IntoIterator<Item = &'a Self>) -> PasswordCounts {
        guards.into_iter().map(|guard| guard.lock().1).fold(PasswordCounts::default(), |sum, one| PasswordCounts {
            wrong: sum.wrong + one.wrong,
            delayed: sum.delayed + one.delayed,
            withheld: sum.withheld + one.withheld,
        })
    }
}
