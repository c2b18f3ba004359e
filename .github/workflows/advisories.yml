# Checks the dependencies against the RustSec database, each night and for a release. It does not run for each change, because a
# new advisory would fail unrelated ones.
name: Advisories
on:
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Not `scripts/lint`, which passes if the database cannot be fetched.
      - run: |
          micromamba create -q -y -p "$RUNNER_TEMP/deny" -c conda-forge cargo-deny=0.19.0
          "$RUNNER_TEMP/deny/bin/cargo-deny" check --config .cargo/deny.toml advisories bans sources
