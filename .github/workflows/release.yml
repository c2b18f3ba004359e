# Makes a draft of a release, which a maintainer publishes: see src/docs/contributing.md.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/test.yml
  advisories:
    uses: ./.github/workflows/advisories.yml
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    # Debian 12, whose glibc is the oldest that a release supports, and whose package sources have ARM.
    container:
      image: rust:1.100.1-bookworm
      # For buildah, and for io_uring in the runs that train the PGO build.
      options: --privileged --ulimit memlock=-1
    env:
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          : "${DEBFULLNAME:?set this Actions variable}" "${DEBEMAIL:?set this Actions variable}"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Debian 12 has older versions of these.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          environment-name: release
          create-args: python=3.15 pip openjdk=25 maven
      - run: micromamba run -n release scripts/package release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/package/${{ github.ref_name }}
          if-no-files-found: error
  draft:
    needs: [test, advisories, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Coreline ${GITHUB_REF_NAME#v}" --notes-file CHANGES.md ./*
