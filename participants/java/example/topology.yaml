# For lockstep-chaos run --topology FILE --db URL, after mvn package. See docs/java.md.
participant:
  command:
    - /usr/bin/env
    - java
    - -XX:TieredStopAtLevel=1
    - -XX:+UseSerialGC
    - -jar
    - "{topology_dir}/target/account-service.jar"
    - --server.address={host}
    - --server.port={port}
    - --spring.datasource.url={jdbc_url}
    - --lockstep.participant.schema={barrier_schema}
    - --lockstep.participant.insecure=true
  placement: shared
  ready: /lockstep/probe
  pay: {try: /debit/try, confirm: /debit/confirm, cancel: /debit/cancel}
  receive: {try: /credit/try, confirm: /credit/confirm, cancel: /credit/cancel}
  payload: '{"account":"{account}","amount":{amount}}'
  account_field: account
  open_path: /accounts
  open: '{"account":"{account}","amount":{amount}}'
  balances: /balances
