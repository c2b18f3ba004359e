//! The seeds that a test runs.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

const ONE: &str = "CORELINE_SEED";
const FIRST: &str = "CORELINE_FIRST_SEED";
const COUNT: &str = "CORELINE_SEEDS";

/// Returns the seeds for a test: `usual` many from 0 on, unless environment variables choose others. `CORELINE_SEEDS` is
/// their number, `CORELINE_FIRST_SEED` the first one, and `CORELINE_SEED` a single one.
///
/// # Panics
/// If such a variable is not a number.
pub fn seeds(usual: u64) -> Range<u64> {
    chosen(usual, |name| {
        let text = std::env::var(name).ok()?;
        Some(text.parse().unwrap_or_else(|_| panic!("{name}={text}: expected a number")))
    })
}

fn chosen(usual: u64, variable: impl Fn(&str) -> Option<u64>) -> Range<u64> {
    let (first, count) = match variable(ONE) {
        Some(one) => (one, 1),
        None => (variable(FIRST).unwrap_or(0), variable(COUNT).unwrap_or(usual)),
    };
    first..first + count
}

/// Runs a test once with each of its [`seeds`], and returns the results. Names the seed that fails.
///
/// # Panics
/// As the test does.
pub fn run_seeds<T>(usual: u64, mut run: impl FnMut(u64) -> T) -> Vec<T> {
    let run_one = |seed| {
        catch_unwind(AssertUnwindSafe(|| run(seed))).unwrap_or_else(|panic| {
            eprintln!("the seed {seed} fails; {ONE}={seed} runs only this one");
            resume_unwind(panic)
        })
    };
    seeds(usual).map(run_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_choose_the_seeds() {
        let with = |set: &[(&str, u64)]| {
            chosen(20, |name| set.iter().find(|(variable, _)| *variable == name).map(|(_, number)| *number))
        };
        assert_eq!(with(&[]), 0..20);
        assert_eq!(with(&[(COUNT, 5)]), 0..5);
        assert_eq!(with(&[(FIRST, 100)]), 100..120);
        assert_eq!(with(&[(FIRST, 100), (COUNT, 5)]), 100..105);
        assert_eq!(with(&[(FIRST, 100), (COUNT, 5), (ONE, 7)]), 7..8);
    }
}
