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
      # The number of commits chooses the share of the rotating tests.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # As root, which the tests with file systems of their own need.
      - run: sudo env CI=true "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" scripts/test
