name: Tools
description: Installs the languages that the tests need. The scripts install the rest themselves.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-go@v5
      with:
        go-version: "1.27"
        cache: false
    # A newer clippy has new warnings, which are errors here.
    - run: rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt && rustup default 1.100.1
      shell: bash
    # The builds and the data of the tests need more than the 14 GB that a runner has free.
    - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      shell: bash
