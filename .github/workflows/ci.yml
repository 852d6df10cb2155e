name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      # The tests of power cuts and full disks mount file systems on loop devices.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs
          path: bin/test-logs

  # A job of its own, because it needs Go's database of vulnerabilities, and .ci/run must work without it.
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container:
      image: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
        env:
          GOFLAGS: -buildvcs=false
