name: Archives and packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag against Cargo.toml
        if: github.ref_type == 'tag'
        run: |
          source tools/release/lib.sh
          version=$(version_in Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || fail "the tag must be v$version, as in Cargo.toml"
      - uses: dtolnay/rust-toolchain@stable
        with:
          components: llvm-tools
          targets: wasm32-unknown-unknown
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Build one binary for the archive and the packages
        run: |
          source tools/release/lib.sh
          PGO=yes find_or_build_binary
          echo "HIGHWATER_BINARY=$binary" >>"$GITHUB_ENV"
      - run: tools/release/test
      - run: tools/release/packages
      - run: tools/release/test-packages
      - uses: actions/upload-artifact@v4
        with:
          name: archive-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v5
        with:
          path: platforms
      - run: mkdir -p target/dist && find platforms -maxdepth 2 -type f -exec cp {} target/dist ';'
      - name: Pack the npm client again, so that it depends on every platform's package
        run: |
          tar -xzf target/dist/highwater-testkit-linux-x64-*.tgz
          HIGHWATER_BINARY=package/bin/highwater tools/release/packages node
          tools/release/test-packages node
      - name: Attach the files to a draft release; nothing goes to a package registry
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" target/dist/* --draft --generate-notes --repo "$GITHUB_REPOSITORY"
