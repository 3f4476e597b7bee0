# Chaos jobs for Lockstep's own checkout: copy to .github/workflows/chaos.yml. For your participant, use lockstep-chaos init.
# A runner needs Go, make and two cores, and database users that may create databases. lockstep-chaos doctor shows what it lacks.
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
    timeout-minutes: 40
    services:
      postgres:
        image: postgres:17
        env: {POSTGRES_USER: chaos, POSTGRES_PASSWORD: chaos}
        ports: ["5432:5432"]
        options: --health-cmd pg_isready --health-interval 2s --health-retries 30
      mariadb:
        image: mariadb:11
        env: {MARIADB_ROOT_PASSWORD: chaos}
        ports: ["3306:3306"]
        options: --health-cmd "healthcheck.sh --connect --innodb_initialized" --health-interval 2s --health-retries 30
    env:
      LOCKSTEP_TEST_POSTGRES_URL: postgres://chaos:chaos@127.0.0.1:5432/chaos
      LOCKSTEP_TEST_MYSQL_URL: mysql://root:chaos@127.0.0.1:3306/mysql
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod}
      - run: make build lockstep-chaos
      - run: bin/lockstep-chaos doctor
      - run: bin/lockstep-chaos run --out chaos-out --budget 25m --strict --without K1,N1k
      - if: always()
        uses: actions/upload-artifact@v4
        with: {name: chaos-out, path: chaos-out, retention-days: 14}
  mutants:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: {image: "golang:1.26-bookworm", options: --privileged}
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make chaos-mutants
  nightly:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: {image: "golang:1.26-bookworm", options: --privileged}
    timeout-minutes: 75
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
    container: {image: "golang:1.26-bookworm", options: --privileged}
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
