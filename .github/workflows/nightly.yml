name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      parts:
        description: Names that `scripts/test --long --list` prints, with spaces between them. By default all
permissions:
  contents: read
jobs:
  advisories:
    uses: ./.github/workflows/advisories.yml
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        env:
          PARTS: ${{ inputs.parts }}
        run: |
          names=${PARTS:-$(scripts/test --long --list)}
          echo "parts=$(jq -cn --arg names "$names" '[$names | scan("\\S+")]')" >> "$GITHUB_OUTPUT"
  part:
    needs: list
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      # Some parts need earlier releases from the history.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install what the parts expect
        run: |
          scripts/apt-install iproute2 nftables e2fsprogs xfsprogs fuse3 libfuse3-dev kcat
          micromamba create -q -y -p "$RUNNER_TEMP/seaweedfs" -c conda-forge seaweedfs=4.18
      - if: matrix.part == 'cluster'
        run: sudo modprobe sch_netem || scripts/apt-install "linux-modules-extra-$(uname -r)"
      - env:
          PART: ${{ matrix.part }}
        run: sudo env "PATH=$PATH:$RUNNER_TEMP/seaweedfs/bin" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" scripts/test --long "$PART"
