# Two regions with the payment service on one machine, for evaluation. See docs/install.md.
# Everything listens on the host's loopback address, without authentication.
name: lockstep

x-lockstep: &lockstep
  image: ${LOCKSTEP_IMAGE:-localhost/lockstep:dev}
  network_mode: host
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: on-failure

x-regions: &regions ./regions.yaml:/etc/lockstep/regions.yaml:ro

services:
  east-arbiter:
    <<: *lockstep
    command: >-
      arbiter --survive region --name east --data-dir /data --client 127.0.0.1:36780 --peer 127.0.0.1:36781
      --cluster east=127.0.0.1:36781,west=127.0.0.1:37781,witness=127.0.0.1:36785
    volumes: ["east-arbiter:/data"]
  west-arbiter:
    <<: *lockstep
    command: >-
      arbiter --survive region --name west --data-dir /data --client 127.0.0.1:37780 --peer 127.0.0.1:37781
      --cluster east=127.0.0.1:36781,west=127.0.0.1:37781,witness=127.0.0.1:36785
    volumes: ["west-arbiter:/data"]
  witness-arbiter:
    <<: *lockstep
    command: >-
      arbiter --survive region --name witness --data-dir /data --client 127.0.0.1:36784 --peer 127.0.0.1:36785
      --cluster east=127.0.0.1:36781,west=127.0.0.1:37781,witness=127.0.0.1:36785
    volumes: ["witness-arbiter:/data"]
  init:
    <<: *lockstep
    command: region init --context /etc/lockstep/regions.yaml
    volumes: [*regions]
    depends_on: [east-arbiter, west-arbiter, witness-arbiter]
  # Both regions sign their messages with this key.
  init-key:
    <<: *lockstep
    entrypoint: /usr/bin/lockstep-participants
    command: signing-key /data/signing.pem
    volumes: ["keys:/data"]

  east-broker:
    <<: *lockstep
    command: broker --data-dir /data --listen 127.0.0.1:36792
    volumes: ["east-broker:/data"]
  east:
    <<: *lockstep
    command: >-
      serve --embedded --data-dir /data --survive region --region east --regions-file /etc/lockstep/regions.yaml
      --admin-addr 127.0.0.1:36788 --http-addr 127.0.0.1:36789 --grpc-addr 127.0.0.1:36790
    volumes: [*regions, "east:/data"]
    depends_on:
      init: {condition: service_completed_successfully}
      east-broker: {condition: service_started}
  east-payments:
    <<: *lockstep
    entrypoint: /usr/bin/lockstep-participants
    command: >-
      payments --db sqlite:/data --listen 127.0.0.1:36800 --gateway-listen 127.0.0.1:36810 --coordinator 127.0.0.1:36790
      --signing-key /keys/signing.pem --region east --regions-file /etc/lockstep/regions.yaml --create-topics
    volumes: [*regions, "east-payments:/data", "keys:/keys:ro"]
    depends_on:
      init-key: {condition: service_completed_successfully}
      east: {condition: service_started}

  west-broker:
    <<: *lockstep
    command: broker --data-dir /data --listen 127.0.0.1:37792
    volumes: ["west-broker:/data"]
  west:
    <<: *lockstep
    command: >-
      serve --embedded --data-dir /data --survive region --region west --regions-file /etc/lockstep/regions.yaml
      --admin-addr 127.0.0.1:37788 --http-addr 127.0.0.1:37789 --grpc-addr 127.0.0.1:37790
    volumes: [*regions, "west:/data"]
    depends_on:
      init: {condition: service_completed_successfully}
      west-broker: {condition: service_started}
  west-payments:
    <<: *lockstep
    entrypoint: /usr/bin/lockstep-participants
    command: >-
      payments --db sqlite:/data --listen 127.0.0.1:37800 --gateway-listen 127.0.0.1:37810 --coordinator 127.0.0.1:37790
      --signing-key /keys/signing.pem --region west --regions-file /etc/lockstep/regions.yaml --create-topics
    volumes: [*regions, "west-payments:/data", "keys:/keys:ro"]
    depends_on:
      init-key: {condition: service_completed_successfully}
      west: {condition: service_started}

  register:
    <<: *lockstep
    command: >-
      participant set payments --context /etc/lockstep/regions.yaml --placement replicated --account-field account
      --endpoint east=http://127.0.0.1:36800,west=http://127.0.0.1:37800
    volumes: [*regions]
    depends_on: [east-payments, west-payments]
  register-gateway:
    <<: *lockstep
    command: >-
      participant set gateway --context /etc/lockstep/regions.yaml --placement replicated --account-field account
      --endpoint east=http://127.0.0.1:36810,west=http://127.0.0.1:37810
    volumes: [*regions]
    depends_on: [east-payments, west-payments]

volumes:
  east:
  east-arbiter:
  east-broker:
  east-payments:
  keys:
  west:
  west-arbiter:
  west-broker:
  west-payments:
  witness-arbiter:
