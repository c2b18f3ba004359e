//! Keeps the work for a scrape from holding a core: it is done in short steps, and other tasks may run after each.

use coreline_io::{Monotonic, Runtime};
use std::cell::Cell;
use std::time::Duration;

/// The steps of the work for one scrape on one core.
#[derive(Debug)]
pub struct Steps<'a> {
    runtime: &'a Runtime,
    /// When the current step began.
    began: Cell<Monotonic>,
    /// The longest step of all scrapes, for the metric that shows it.
    longest: &'a Cell<Duration>,
}

impl<'a> Steps<'a> {
    /// Begins the first step. `longest` is raised to the duration of longer steps.
    pub fn begin(runtime: &'a Runtime, longest: &'a Cell<Duration>) -> Self {
        Self { runtime, began: Cell::new(runtime.now()), longest }
    }

    /// Waits for work of other tasks, which is no part of a step.
    pub async fn wait_for(&self, other_work: impl Future<Output = ()>) {
        self.pause().await;
        other_work.await;
        self.began.set(self.runtime.now());
    }

    /// Ends a step. Lets other tasks run if the core was held for its time slice, then begins the next step.
    pub async fn pause(&self) {
        let now = self.runtime.now();
        self.longest.set(self.longest.get().max(now.since(self.began.get())));
        if self.runtime.should_yield() {
            self.runtime.yield_now().await;
            self.began.set(self.runtime.now());
        } else {
            self.began.set(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn the_longest_step_is_remembered() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let longest = Cell::new(Duration::ZERO);
        world.block_on(async {
            let steps = Steps::begin(&runtime, &longest);
            for ms in [2, 5, 1] {
                // The simulator's clock advances only while a task sleeps, which stands for work here.
                runtime.sleep(Duration::from_millis(ms)).await;
                steps.pause().await;
            }
        });
        assert_eq!(longest.get().as_millis(), 5, "{longest:?}");
    }
}
