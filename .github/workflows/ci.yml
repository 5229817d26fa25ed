name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      # Commits get the short check; weekly and manual runs get every stage.
      SCRIPT: ${{ contains(fromJSON('["push", "pull_request"]'), github.event_name) && '.ci/run' || '.ci/full' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@stable
        with:
          components: clippy, llvm-tools, rustfmt
      - uses: Swatinem/rust-cache@v2
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
      - name: Run the checks as root, which network namespaces need
        run: sudo --preserve-env env "PATH=$PATH" "$SCRIPT"
      - name: Make the build readable for the cache
        if: always()
        run: sudo chown -R "$(id -u):$(id -g)" . ~/.cargo
