# Chaos jobs for Lockstep's own checkout: copy to .github/workflows/chaos.yml. For your participant, use lockstep-chaos init.
# A runner needs Go, make and two cores. make installs PostgreSQL and Apache Kafka.
# The nightly set installs Debian packages and needs loop devices, network namespaces, FUSE and the full git history.
name: chaos
on:
  pull_request:
  schedule:
    - cron: "17 2 * * 6"
permissions:
  contents: read
jobs:
  suite:
    runs-on: ubuntu-latest
    container: {image: "golang:1.27-bookworm"}
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make chaos
      - if: always()
        uses: actions/upload-artifact@v4
        with: {name: chaos-out, path: chaos-out, retention-days: 14}
  mutants:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: {image: "golang:1.27-bookworm", options: --privileged}
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make chaos-mutants
  nightly:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: {image: "golang:1.27-bookworm", options: --privileged}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make chaos-nightly
      - if: always()
        uses: actions/upload-artifact@v4
        with: {name: chaos-nightly, path: chaos-out, retention-days: 14}
  recall:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: {image: "golang:1.27-bookworm", options: --privileged}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make chaos-recall
      - if: always()
        uses: actions/upload-artifact@v4
        with: {name: chaos-recall, path: chaos-out, retention-days: 14}
  simulated:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod}
      - run: make sim SIM_SEEDS=100000
      - run: make search
