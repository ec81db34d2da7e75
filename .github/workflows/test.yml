name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04]
        # `here` is the container's own PostgreSQL 15, and includes the linters and sanitizers.
        postgres: [here, "16", "17", "18", "19"]
        include:
          - {runner: ubuntu-24.04-arm, postgres: here}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      image: debian:bookworm
      # The other versions run in chroots, which mount /proc.
      options: --init --privileged
    steps:
      - run: apt-get update && apt-get install -y ca-certificates git
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the upgrade tests build the previous release
          persist-credentials: false
      # For Python, and for PostgreSQL 16.
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: dev/test --full --on "$POSTGRES"
        env:
          POSTGRES: ${{ matrix.postgres }}
