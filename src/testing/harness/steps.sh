# shellcheck shell=bash
# The steps of scripts/test. A step that fails does not keep the next one from running: `finish` exits if any has failed.
failed=() beside_name='' beside_group='' scratch=$(mktemp -d)
trap '[ -z "$beside_group" ] || { kill -- "-$beside_group" && wait; } 2> /dev/null || true; rm -rf "$scratch"' EXIT
# Otherwise Ctrl-C would only fail a step that handles the signal.
trap 'exit 130' INT
export CORELINE_SKIPPED=$scratch/skipped
touch "$CORELINE_SKIPPED"

step() { # step NAME COMMAND…
  printf '\n== %s (at %s s)\n' "$1" "$SECONDS"
  "${@:2}" || failed+=("$1")
}

beside() { # beside NAME COMMAND…: a step in the background, which gets the processors while the others wait
  beside_name=$1
  set -m # a process group, so that an interrupted run leaves nothing behind
  (
    set +m
    renice -n 19 -p "$BASHPID" > /dev/null
    "${@:2}" && echo "(ended at $SECONDS s)"
  ) < /dev/null > "$scratch/beside" 2>&1 &
  beside_group=$!
  set +m
}

await_beside() {
  [ -n "$beside_group" ] || return 0
  step "$beside_name" wait "$beside_group"
  beside_group=
  cat "$scratch/beside"
}

# A file, because a step in the background cannot set a variable.
note_tested() { touch "$scratch/tested"; }
has_tested() { [ -e "$scratch/tested" ]; }

finish() {
  await_beside
  [ ${#failed[@]} = 0 ] || { printf '== FAILED: %s\n' "${failed[@]}" >&2; exit 1; }
}

# Building the tests of all crates, only to ask for their names, would take minutes after an edit.
packages_with() { # packages_with WORD: prints Cargo's flags for the packages that have it in the name of a test or a module
  local name=${1%::} file
  name=${name##*::}
  [[ $name =~ ^[[:alnum:]_]+$ ]] || return 0
  {
    git ls-files -co --exclude-standard '*.rs' | xargs grep -slPz "(#\[test\]\s+(#.*\s+)*fn|\bmod) \w*$name" || true
    # A macro makes tests of these functions, for each backend.
    grep -rsl "fn \w*$name" io/tests || true
  } | while read -r file; do
    # The fuzz targets have a workspace of their own, but the root package runs their tests.
    until file=$(dirname "$file") && grep -qs '^version.workspace' "$file/Cargo.toml"; do :; done
    sed -n '/^\[package\]/{n;s/name = "\(.*\)"/--package=\1/p}' "$file/Cargo.toml"
  done | sort -u
}

rust_selection() { # rust_selection WORD: prints the arguments of `cargo test`, or nothing
  local packages
  if git grep -qF "name = \"coreline-$1\"" Cargo.lock 2> /dev/null; then
    printf '%s\n' "--package=coreline-$1" --tests --
  elif grep -sA 1 '^\[\[test' Cargo.toml | grep -qxF "name = \"$1\""; then
    printf '%s\n' "--test=$1" --
  elif packages=$(packages_with "$1") && [ -n "$packages" ]; then
    printf '%s\n' "$packages" --tests -- "$1"
  fi
}
