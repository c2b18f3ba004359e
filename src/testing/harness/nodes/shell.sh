# shellcheck shell=bash disable=SC2154
# For the benchmarks and the training load. They set `top` to the root of the repository, and source this file.
export PYTHONPATH=$top/src/testing:$top
# The program that starts and stops nodes in CORELINE_HOME. They end at the latest with this script.
export NODES=$top/src/testing/harness/nodes/control.py NODES_OWNER=$$

find_binary() { # exports CORELINE_BIN; by default it is a release build
  if [ -z "${CORELINE_BIN:-}" ]; then
    (cd "$top" && cargo build --release --bin coreline)
    CORELINE_BIN=${CARGO_TARGET_DIR:-$top/target}/release/coreline
  fi
  export CORELINE_BIN
}

# reserve_ports COUNT [DISTANCE]: prints the first of so many ports in a row, which no other test takes until this script has ended.
# For scripts/cluster, whose controllers listen 1000 higher, that is the distance.
reserve_ports() { python3 -I -B "$top/src/testing/harness/nodes/ports.py" $$ "$@"; }

# Installs the packages now, because a benchmark may need them in a namespace without a network, or while it measures.
install_python() { "$top/scripts/python" -c ''; }
