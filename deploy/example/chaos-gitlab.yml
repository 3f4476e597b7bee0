# Chaos jobs for Lockstep's own checkout: copy to .gitlab-ci.yml. For your participant, use lockstep-chaos init.
# A runner needs Go, make and two cores. make installs PostgreSQL and Apache Kafka.
# The nightly set installs Debian packages and needs loop devices, network namespaces, FUSE and the full git history.
# Replace the tag "privileged" with that of your runner for privileged containers.
chaos:
  image: golang:1.27-bookworm
  timeout: 40 minutes
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - make chaos
  artifacts:
    when: always
    expire_in: 2 weeks
    paths: [chaos-out]
    reports:
      junit: chaos-out/junit.xml

chaos-mutants:
  image: golang:1.27-bookworm
  timeout: 100 minutes
  tags: [privileged]
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make chaos-mutants

chaos-nightly:
  image: golang:1.27-bookworm
  timeout: 180 minutes
  tags: [privileged]
  variables:
    GIT_DEPTH: "0"
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make chaos-nightly
  artifacts:
    when: always
    expire_in: 2 weeks
    paths: [chaos-out]
    reports:
      junit: chaos-out/junit.xml

chaos-recall:
  image: golang:1.27-bookworm
  timeout: 4 hours
  tags: [privileged]
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make chaos-recall
  artifacts:
    when: always
    expire_in: 2 weeks
    paths: [chaos-out]
    reports:
      junit: chaos-out/junit.xml

simulated:
  image: golang:1.27
  timeout: 3 hours
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make sim SIM_SEEDS=100000
    - make search
