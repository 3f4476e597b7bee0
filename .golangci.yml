# `make lint` applies this configuration to Go files added after the baseline commit (docs/testing.md).
version: "2"
run:
  allow-parallel-runners: true
linters:
  default: standard
issues:
  # Findings in older files are dropped afterwards, so a limit could hide those in new files.
  max-issues-per-linter: 0
  max-same-issues: 0
