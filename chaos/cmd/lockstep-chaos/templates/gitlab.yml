lockstep-chaos:
  image: golang:1.27
  timeout: 60 minutes
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - go install github.com/lockstep-tx/lockstep/coordinator/cmd/lockstep@{{version}}
    - go install github.com/lockstep-tx/lockstep/participants/cmd/lockstep-participants@{{version}}
    - go install github.com/lockstep-tx/lockstep/chaos/cmd/lockstep-chaos@{{version}}
    - {{json .Build}}
    - lockstep-chaos ci --out chaos-out --budget 50m
  artifacts:
    when: always
    expire_in: 2 weeks
    paths: [chaos-out]
    reports:
      junit: chaos-out/junit.xml
