# Run with promtool test rules. Each input is healthy for 30 minutes and then fails.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'lockstep_incident{region="east"}', values: 0+0x30 stale}
      - {series: 'lockstep_incident{region="east",component="journal in west",cause="the disk is full",runbook="runbooks/alerts.md#store-down"}', values: _x31 0.75+0x30}
      - {series: 'lockstep_incident{region="west",component="journal in west",cause="the disk is full",runbook="runbooks/alerts.md#store-down"}', values: _x31 0.7+0x30}
    alert_rule_test:
      - {alertname: LockstepIncident, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepIncident
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, component: journal in west, runbook: "runbooks/alerts.md#store-down"}
            exp_annotations:
              summary: The first problem of lockstep region status is critical.
              description: the disk is full. 75% of the requests fail. Follow docs/runbooks/alerts.md#store-down.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#incident
  - interval: 1m
    input_series:
      - {series: 'up{job="lockstep"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepCoordinatorDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepCoordinatorDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: A coordinator cannot be scraped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#coordinator-down
  - interval: 1m
    input_series:
      - {series: 'up{job="lockstep"}', values: 1+0x30 _x30}
    alert_rule_test:
      - {alertname: LockstepNotScraped, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepNotScraped
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep}
            exp_annotations:
              summary: Prometheus has no target in the job lockstep.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#coordinator-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_dependency_up{dependency="etcd"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepStoreDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepStoreDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, dependency: etcd}
            exp_annotations:
              summary: etcd or the journal does not accept writes.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#store-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_dependency_up{dependency="kafka"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepKafkaDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepKafkaDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The region's Kafka does not accept writes.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#kafka-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_replication_heard_seconds{origin="west"}', values: 15+0x30 99+0x30}
    alert_rule_test:
      - {alertname: LockstepRegionUnreachable, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepRegionUnreachable
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, origin: west}
            exp_annotations:
              summary: No heartbeat arrives from another region.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/link-down.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_replication_lag_seconds{origin="west"}', values: 60+0x30 61+0x30}
    alert_rule_test:
      - {alertname: LockstepReplicationLagging, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepReplicationLagging
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, origin: west}
            exp_annotations:
              summary: The journal is more than a minute behind another region.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/link-down.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_replica_lag_events', values: 10000+0x30 10001+0x30}
    alert_rule_test:
      - {alertname: LockstepReplicaLagging, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepReplicaLagging
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The account replicas are far behind the journal.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#replicas-behind
  - interval: 1m
    input_series:
      - {series: 'lockstep_replica_failing_accounts', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepReplicaFailing, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepReplicaFailing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Replication of some accounts keeps failing.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#replicas-behind
  - interval: 1m
    input_series:
      - {series: 'lockstep_replication_stopped_slots{origin="west"}', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepSlotsStopped, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepSlotsStopped
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, origin: west}
            exp_annotations:
              summary: Replication of some slots has stopped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/slot-stopped.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_replication_unpublishable_slots', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepSlotsUnpublishable, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepSlotsUnpublishable
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Some of the region's slots cannot be published.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/slot-stopped.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_arbiter_heard_seconds', values: 30+0x30 31+0x30}
    alert_rule_test:
      - {alertname: LockstepArbiterUnreachable, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepArbiterUnreachable
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: A coordinator cannot reach the arbiter.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/arbiter-lost.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_store_used_bytes', values: 60+0x30 51+0x30}
      - {series: 'lockstep_store_quota_bytes', values: 0+0x30 100+0x30}
    alert_rule_test:
      - {alertname: LockstepEtcdFilling, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepEtcdFilling
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: etcd is more than half full. New transactions are refused from 60%.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/etcd-full.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_arbiter_used_bytes', values: 50+0x30 51+0x30}
      - {series: 'lockstep_arbiter_quota_bytes', values: 100+0x30 100+0x30}
    alert_rule_test:
      - {alertname: LockstepArbiterFilling, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepArbiterFilling
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The arbiter is more than half full. Global transactions are refused from 60%.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/arbiter-full.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_transactions_stuck', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepTransactionsStuck, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepTransactionsStuck
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Branch calls keep failing.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#transactions-stuck
  - interval: 1m
    input_series:
      - {series: 'lockstep_transactions_in_doubt', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepTransactionsInDoubt, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepTransactionsInDoubt
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The outcome of some transactions is unknown after a failover.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/in-doubt.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_participant_up{participant="wallet"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepParticipantDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepParticipantDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, participant: wallet}
            exp_annotations:
              summary: A participant does not answer, or cannot write to its database.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#participant-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_accounts_blocked{participant="wallet"}', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepAccountsBlocked, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepAccountsBlocked
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, participant: wallet}
            exp_annotations:
              summary: Blocked accounts cannot be debited.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/handover-stuck.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_slots_unadopted', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepSlotsUnadopted, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepSlotsUnadopted
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Slots have moved without their accounts, so their payments wait.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/handover-stuck.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_drift_findings{status="open"}', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepDriftFound, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepDriftFound
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Drift has been found and is not repaired.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-found
  - interval: 1m
    input_series:
      - {series: 'lockstep_drift_findings{status="quarantined"}', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepDriftQuarantined, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepDriftQuarantined
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Drift needs manual review.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/drift-quarantined.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_drift_scan_finished_timestamp_seconds', values: 3600+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepDriftScanStale, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepDriftScanStale
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: No drift scan has finished recently.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-scan-stale
  - interval: 1m
    input_series:
      - {series: 'lockstep_drift_verified_timestamp_seconds', values: 0+60x10 600+0x10}
      - {series: 'lockstep_drift_loop_seconds{over="balances of payments"}', values: 60+0x4 1000+0x16}
      - {series: 'lockstep_drift_loop_seconds{over="older transactions"}', values: 1000+0x20}
      - {series: 'lockstep_path_failing{region="west", kind="calls", home="east", participant="payments"}', values: 0+0x10 1+0x10}
      - {series: 'lockstep_participant_certificate_expiry_timestamp_seconds{region="east", participant="payments"}', values: 1300000+0x10 1200000+0x10}
    alert_rule_test:
      - {alertname: LockstepUnverified, eval_time: 10m, exp_alerts: []}
      - {alertname: LockstepPathFailing, eval_time: 10m, exp_alerts: []}
      - {alertname: LockstepParticipantCertificateExpiring, eval_time: 10m, exp_alerts: []}
      - alertname: LockstepUnverified
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Recent transactions have not been verified.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-scan-stale
      - {alertname: LockstepDriftLoopSlow, eval_time: 10m, exp_alerts: []}
      - alertname: LockstepDriftLoopSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, over: balances of payments}
            exp_annotations:
              summary: A background check of old data is too slow, or has stopped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-loop-slow
      - alertname: LockstepPathFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, region: west, kind: calls, home: east, participant: payments}
            exp_annotations:
              summary: Work on this path fails or stalls.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#path-failing
      - alertname: LockstepParticipantCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, region: east, participant: payments}
            exp_annotations:
              summary: A participant's certificate expires within 14 days.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
  - interval: 1m
    input_series:
      - {series: 'lockstep_certificate_expiry_timestamp_seconds{setting="tls-cert"}', values: 1300000+0x30 1200000+0x30}
    alert_rule_test:
      - {alertname: LockstepCertificateExpiring, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepCertificateExpiring
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, setting: tls-cert}
            exp_annotations:
              summary: A certificate expires within 14 days, or cannot be read.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
  - interval: 1m
    input_series:
      - {series: 'up{job="lockstep", region="east"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepRegionDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepRegionDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, region: east}
            exp_annotations:
              summary: No coordinator of a region can be scraped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/region-lost.md
  - interval: 1m
    input_series:
      - {series: 'lockstep_ready', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepRegionUnready, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepRegionUnready
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No coordinator of a region is ready.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#requests-failing
  - interval: 1m
    input_series:
      - {series: 'lockstep_requests_total{protocol="grpc", status="Unavailable"}', values: 0+0x30 60+60x30}
    alert_rule_test:
      - {alertname: LockstepRequestsFailing, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepRequestsFailing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: More than a quarter of the requests fail.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#requests-failing
  - interval: 1m
    input_series:
      - {series: 'lockstep_etcd_cluster_up{etcd_cluster="1"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepEtcdClusterDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepEtcdClusterDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, etcd_cluster: "1"}
            exp_annotations:
              summary: One of a region's etcd clusters is unavailable.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#store-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_arbiter_member_up{member="witness"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepArbiterMemberDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepArbiterMemberDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, member: witness}
            exp_annotations:
              summary: No coordinator can use an arbiter member.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#arbiter-member-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_arbiter_certificate_expiry_timestamp_seconds{member="witness"}', values: 9000000+0x30 90000+0x30}
    alert_rule_test:
      - {alertname: LockstepArbiterCertificateExpiring, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepArbiterCertificateExpiring
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, member: witness}
            exp_annotations:
              summary: An arbiter member's certificate expires within 14 days, or cannot be read.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
  - interval: 1m
    input_series:
      - {series: 'lockstep_slots_at_risk{policy="block"}', values: 0+0x30 512+0x30}
    alert_rule_test:
      - {alertname: LockstepSpendingBlocked, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepSpendingBlocked
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The at-risk policy refuses debits of failed-over accounts.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/region-lost.md#the-at-risk-policy
  # West's targets leave discovery. North has no payment service.
  - interval: 1m
    input_series:
      - {series: 'lockstep_participant_up{participant="payments",region="east"}', values: 1+0x61}
      - {series: 'lockstep_participant_up{participant="payments",region="west"}', values: 1+0x30 0+0x30}
      - {series: 'lockstep_participant_up{participant="points",region="north"}', values: 1+0x61}
      - {series: 'up{job="lockstep-payments",region="east"}', values: 1+0x61}
      - {series: 'up{job="lockstep-payments",region="west"}', values: 1+0x30 stale}
    alert_rule_test:
      - {alertname: LockstepPaymentServiceNotScraped, eval_time: 30m, exp_alerts: []}
      - {alertname: LockstepPaymentServiceDown, eval_time: 50m, exp_alerts: []}
      - alertname: LockstepPaymentServiceNotScraped
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, region: west}
            exp_annotations:
              summary: A region has the payment service, but Prometheus has no target for it.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
  - interval: 1m
    input_series:
      - {series: 'up{job="lockstep-payments"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepPaymentServiceDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepPaymentServiceDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep-payments}
            exp_annotations:
              summary: A process of the payment service cannot be scraped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_requests_total{method="card",outcome="succeeded"}', values: 0+100x61}
      - {series: 'lockstep_payment_requests_total{method="card",outcome="unavailable"}', values: 0+0x30 20+20x30}
    alert_rule_test:
      - {alertname: LockstepPaymentsFailing, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepPaymentsFailing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, method: card}
            exp_annotations:
              summary: More than a tenth of the payments and refunds of a method get no answer.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payments-failing
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_state_unknown{part="books"}', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepPaymentStateUnknown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepPaymentStateUnknown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, part: books}
            exp_annotations:
              summary: The payment service cannot read its own state, so its other alerts may be silent.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_failing_rules', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepPaymentRuleFailing, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepPaymentRuleFailing
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: A risk rule or route cannot be evaluated, so the payments that reach it get 503.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#rule-failing
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_unbooked_age_seconds', values: 10+0x30 400+60x30}
    alert_rule_test:
      - {alertname: LockstepBookingBehind, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepBookingBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: A payment has waited for its book for more than five minutes.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#booking-behind
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_undelivered_messages{state="retrying"}', values: 0+0x30 3+0x30}
    alert_rule_test:
      - {alertname: LockstepMessagesFailing, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepMessagesFailing
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Messages to a subscriber or a merchant keep failing.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#messages-undelivered
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_undelivered_messages{state="abandoned"}', values: 0+0x30 3+0x30}
    alert_rule_test:
      - {alertname: LockstepMessagesAbandoned, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepMessagesAbandoned
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Messages were given up after their last retry.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#messages-undelivered
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_channel_up{channel="card"}', values: 1+0x30 0+0x30}
    alert_rule_test:
      - {alertname: LockstepChannelDown, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepChannelDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, channel: card}
            exp_annotations:
              summary: A payment channel does not answer.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#channel-down
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_overdue_cycles', values: 0+0x30 1+0x1200}
    alert_rule_test:
      - {alertname: LockstepDayEndOverdue, eval_time: 17h, exp_alerts: []}
      - alertname: LockstepDayEndOverdue
        eval_time: 19h
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: A business day has not ended, so its merchants are not settled.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#day-end-overdue
  - interval: 1m
    input_series:
      - {series: 'lockstep_payment_open_cases', values: 0+0x30 2+0x30}
    alert_rule_test:
      - {alertname: LockstepReconciliationCasesOpen, eval_time: 30m, exp_alerts: []}
      - alertname: LockstepReconciliationCasesOpen
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Reconciliation cases wait for an operator.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#day-end-overdue
  - interval: 1m
    input_series:
      - {series: 'lockstep_survives_region', values: 1+0x30 0+0x30}
      - {series: 'lockstep_survival_enabled', values: 1+0x60}
    alert_rule_test:
      - {alertname: LockstepWouldNotSurviveRegion, eval_time: 31m, exp_alerts: []}
      - alertname: LockstepWouldNotSurviveRegion
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The deployment would not survive the loss of a region.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#would-not-survive-a-region
  - interval: 1m
    input_series:
      - {series: 'lockstep_no_current_region', values: 0+0x30 1+0x30}
    alert_rule_test:
      - {alertname: LockstepNoCurrentRegion, eval_time: 31m, exp_alerts: []}
      - alertname: LockstepNoCurrentRegion
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No working region is known to have every commit, so payments have stopped.
              runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#no-current-region
  # A deployment without --survive region stays silent.
  - interval: 1m
    input_series:
      - {series: 'lockstep_survives_region', values: 0+0x60}
      - {series: 'lockstep_survival_enabled', values: 0+0x60}
      - {series: 'lockstep_no_current_region', values: 0+0x60}
    alert_rule_test:
      - {alertname: LockstepWouldNotSurviveRegion, eval_time: 50m, exp_alerts: []}
      - {alertname: LockstepNoCurrentRegion, eval_time: 50m, exp_alerts: []}
