//! Runs the common suite on the simulated backend, each case with many seeds.

#[macro_use]
mod suite;

use coreline_io::sim::{SimNode, SimOptions, SimWorld, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use std::path::PathBuf;
use suite::Env;

/// Runs a case twice for each seed and checks that both runs were the same.
fn run<F: Future<Output = ()> + 'static>(case: impl Fn(Runtime, Env) -> F) {
    run_seeds(10, |seed| {
        let trace = |_| {
            let world = SimWorld::new(seed, SimOptions::default());
            let node = world.node("a");
            let (rt, dir) = (node.runtime(), PathBuf::from(SimNode::DATA_DIR).join("case"));
            world.block_on(async {
                rt.create_dir_all(&dir).await.expect("the data directory exists");
                let env = Env { dir: dir.clone(), ip: if seed % 2 == 0 { node.ip() } else { [127, 0, 0, 1].into() } };
                rt.spawn(TaskGroup::Requests, "case", case(rt.clone(), env)).await;
            });
            world.trace_hash()
        };
        let [first, second] = [0, 1].map(trace);
        assert_eq!(first, second, "two runs of seed {seed} differ");
    });
}

macro_rules! tests {
    ($($module:ident: [$($case:ident),* $(,)?])*) => {
        $(mod $module {
            $(#[test]
            fn $case() {
                super::run(super::suite::$module::$case);
            })*
        })*
    };
}

for_each_case!(tests);
