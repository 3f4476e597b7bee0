# Chaos jobs for Lockstep's own checkout: copy to .gitlab-ci.yml. For your participant, use lockstep-chaos init.
# A runner needs Go, make and two cores, and database users that may create databases. lockstep-chaos doctor shows what it lacks.
# The nightly set installs Debian packages and needs loop devices, network namespaces, FUSE and the full git history.
# Replace the tag "privileged" with that of your runner for privileged containers.
chaos:
  image: golang:1.26
  timeout: 40 minutes
  services:
    - name: postgres:17
      alias: postgres
      variables: {POSTGRES_USER: chaos, POSTGRES_PASSWORD: chaos}
    - name: mariadb:11
      alias: mariadb
      variables: {MARIADB_ROOT_PASSWORD: chaos}
  variables:
    LOCKSTEP_TEST_POSTGRES_URL: postgres://chaos:chaos@postgres:5432/chaos
    LOCKSTEP_TEST_MYSQL_URL: mysql://root:chaos@mariadb:3306/mysql
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - make build lockstep-chaos
    - bin/lockstep-chaos doctor
    - bin/lockstep-chaos run --out chaos-out --budget 25m --strict --without K1,N1k
  artifacts:
    when: always
    expire_in: 2 weeks
    paths: [chaos-out]
    reports:
      junit: chaos-out/junit.xml

chaos-mutants:
  image: golang:1.26-bookworm
  timeout: 100 minutes
  tags: [privileged]
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make chaos-mutants

chaos-nightly:
  image: golang:1.26-bookworm
  timeout: 75 minutes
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
  image: golang:1.26-bookworm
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
  image: golang:1.26
  timeout: 3 hours
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - make sim SIM_SEEDS=100000
    - make search
