name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  advisories:
    uses: ./.github/workflows/advisories.yml
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        markers: [alone, computing, not alone and not computing]
    steps:
      # Some tests need earlier releases from the history.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo modprobe sch_netem || scripts/apt-install "linux-modules-extra-$(uname -r)"
      - env:
          WORD: ${{ matrix.markers }}
        run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" scripts/test --long --minutes 300 "$WORD"
