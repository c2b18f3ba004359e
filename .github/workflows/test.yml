name: Test
on:
  pull_request:
  workflow_call:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      # Beforehand, because the steps that need them run at the same time, and apt runs only once at a time.
      - run: scripts/apt-install shellcheck=shellcheck kcat=kcat openssl=openssl
      # As root, which the tests with file systems of their own need.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" scripts/test
