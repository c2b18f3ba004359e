# shellcheck shell=bash disable=SC2154
# For the scripts that run real nodes. They set `top` to the root of the repository, and source this file.
export PYTHONPATH=$top/src/testing
# The program that starts and stops nodes in CORELINE_HOME. They end at the latest with this script.
export NODES=$top/src/testing/nodes/control.py NODES_OWNER=$$

find_binary() { # exports CORELINE_BIN; by default it is a release build
  if [ -z "${CORELINE_BIN:-}" ]; then
    (cd "$top" && cargo build --release --bin coreline)
    CORELINE_BIN=${CARGO_TARGET_DIR:-$top/target}/release/coreline
  fi
  export CORELINE_BIN
}

# reserve_ports COUNT [DISTANCE]: prints the first of so many ports in a row, which no other test takes until this script has ended.
# For scripts/cluster, whose controllers listen 1000 higher, that is the distance.
reserve_ports() { python3 -I -B "$top/src/testing/nodes/ports.py" $$ "$@"; }

python_clients() { # puts confluent-kafka with its Avro and Protobuf serializers, and requests, on PYTHONPATH
  local packages=$top/target/case-python
  [ -d "$packages/google/protobuf" ] || PIP_ROOT_USER_ACTION=ignore python3 -m pip install -q --disable-pip-version-check \
    --no-compile --target "$packages" 'confluent-kafka[avro,protobuf]==2.16.1' requests
  PYTHONPATH=$PYTHONPATH:$packages
}

find_nginx() { # unpacks Debian's package, because installing it would start a server
  local work=$top/target/case-nginx
  NGINX=${NGINX:-$(command -v nginx || echo "$work/usr/sbin/nginx")}
  export NGINX
  [ ! -x "$NGINX" ] || return 0
  mkdir -p "$work"
  (cd "$work" && apt-get download -qq nginx && dpkg-deb -x nginx_*.deb .) >&2
}
