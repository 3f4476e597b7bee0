# Prometheus alert rules. They expect the job name lockstep and a region label; see docs/monitoring.md.
groups:
  - name: lockstep
    rules:
      # The cause is no label of the alert, because a change of its text would restart the alert.
      - alert: LockstepIncident
        expr: max by (component, runbook) (lockstep_incident{component!=""})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: The first problem of lockstep region status is critical.
          description: >-
            {{ with printf "lockstep_incident{component=%q}" $labels.component | query }}{{ . | first | label "cause" }}{{ end }}.
            {{ $value | humanizePercentage }} of the requests fail. Follow docs/{{ $labels.runbook }}.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#incident
      - alert: LockstepCoordinatorDown
        expr: up{job="lockstep"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A coordinator cannot be scraped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#coordinator-down
      - alert: LockstepNotScraped
        expr: absent(up{job="lockstep"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no target in the job lockstep.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#coordinator-down
      - alert: LockstepStoreDown
        expr: min by (region, dependency) (lockstep_dependency_up{dependency!="kafka"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: etcd or the journal does not accept writes.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#store-down
      - alert: LockstepKafkaDown
        expr: min by (region) (lockstep_dependency_up{dependency="kafka"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The region's Kafka does not accept writes.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#kafka-down
      - alert: LockstepRegionUnreachable
        expr: min by (region, origin) (lockstep_replication_heard_seconds) > 15
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No heartbeat arrives from another region.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/link-down.md
      - alert: LockstepWouldNotSurviveRegion
        expr: max(lockstep_survives_region) == 0 and max(lockstep_survival_enabled) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The deployment would not survive the loss of a region.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#would-not-survive-a-region
      - alert: LockstepNoCurrentRegion
        expr: max(lockstep_no_current_region) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No working region is known to have every commit, so payments have stopped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#no-current-region
      - alert: LockstepReplicationLagging
        expr: max by (region, origin) (lockstep_replication_lag_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The journal is more than a minute behind another region.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/link-down.md
      - alert: LockstepReplicaLagging
        expr: max by (region) (lockstep_replica_lag_events) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The account replicas are far behind the journal.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#replicas-behind
      - alert: LockstepReplicaFailing
        expr: max by (region) (lockstep_replica_failing_accounts) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Replication of some accounts keeps failing.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#replicas-behind
      - alert: LockstepSlotsStopped
        expr: max by (region, origin) (lockstep_replication_stopped_slots) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Replication of some slots has stopped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/slot-stopped.md
      - alert: LockstepSlotsUnpublishable
        expr: max by (region) (lockstep_replication_unpublishable_slots) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Some of the region's slots cannot be published.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/slot-stopped.md
      - alert: LockstepArbiterUnreachable
        expr: max by (region) (lockstep_arbiter_heard_seconds) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A coordinator cannot reach the arbiter.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/arbiter-lost.md
      - alert: LockstepEtcdFilling
        expr: max by (region) (lockstep_store_used_bytes / (lockstep_store_quota_bytes > 0)) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: etcd is more than half full. New transactions are refused from 60%.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/etcd-full.md
      - alert: LockstepArbiterFilling
        expr: max(lockstep_arbiter_used_bytes / (lockstep_arbiter_quota_bytes > 0)) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The arbiter is more than half full. Global transactions are refused from 60%.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/arbiter-full.md
      - alert: LockstepTransactionsStuck
        expr: sum by (region) (lockstep_transactions_stuck) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Branch calls keep failing.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#transactions-stuck
      - alert: LockstepTransactionsInDoubt
        expr: sum by (region) (lockstep_transactions_in_doubt) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The outcome of some transactions is unknown after a failover.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/in-doubt.md
      - alert: LockstepParticipantDown
        expr: min by (region, participant) (lockstep_participant_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A participant does not answer, or cannot write to its database.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#participant-down
      - alert: LockstepAccountsBlocked
        expr: max by (region, participant) (lockstep_accounts_blocked) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Blocked accounts cannot be debited.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/handover-stuck.md
      - alert: LockstepSlotsUnadopted
        expr: sum by (region) (lockstep_slots_unadopted) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Slots have moved without their accounts, so their payments wait.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/handover-stuck.md
      - alert: LockstepDriftFound
        expr: max(lockstep_drift_findings{status="open"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Drift has been found and is not repaired.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-found
      - alert: LockstepDriftQuarantined
        expr: max(lockstep_drift_findings{status="quarantined"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Drift needs manual review.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/drift-quarantined.md
      - alert: LockstepDriftScanStale
        expr: time() - max(lockstep_drift_scan_finished_timestamp_seconds) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No drift scan has finished recently.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-scan-stale
      - alert: LockstepUnverified
        expr: time() - max(lockstep_drift_verified_timestamp_seconds) > 120
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Recent transactions have not been verified.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-scan-stale
      - alert: LockstepDriftLoopSlow
        expr: max by (over) (lockstep_drift_loop_seconds{over=~"balances of .*"}) > 900 or max by (over) (lockstep_drift_loop_seconds{over=~"all accounts of .*"}) > 43200 or max by (over) (lockstep_drift_loop_seconds) > 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A background check of old data is too slow, or has stopped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#drift-loop-slow
      - alert: LockstepPathFailing
        expr: max by (region, kind, home, participant) (lockstep_path_failing) == 1
        labels: {severity: critical}
        annotations:
          summary: Work on this path fails or stalls.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#path-failing
      - alert: LockstepParticipantCertificateExpiring
        expr: min by (region, participant) (lockstep_participant_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A participant's certificate expires within 14 days.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
      - alert: LockstepCertificateExpiring
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 14 days, or cannot be read.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
      - alert: LockstepRegionDown
        expr: max by (region) (up{job="lockstep"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No coordinator of a region can be scraped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/region-lost.md
      - alert: LockstepRegionUnready
        expr: max by (region) (lockstep_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No coordinator of a region is ready.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#requests-failing
      - alert: LockstepRequestsFailing
        expr: sum by (region) (rate(lockstep_requests_total{status=~"5..|Unavailable|Internal|Unknown|DeadlineExceeded"}[5m])) / sum by (region) (rate(lockstep_requests_total[5m])) > 0.25
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than a quarter of the requests fail.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#requests-failing
      - alert: LockstepEtcdClusterDown
        expr: max by (region, etcd_cluster) (lockstep_etcd_cluster_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: One of a region's etcd clusters is unavailable.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#store-down
      - alert: LockstepArbiterMemberDown
        expr: max by (member) (lockstep_arbiter_member_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: No coordinator can use an arbiter member.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#arbiter-member-down
      - alert: LockstepArbiterCertificateExpiring
        expr: max by (member) (lockstep_arbiter_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An arbiter member's certificate expires within 14 days, or cannot be read.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#certificate-expiring
      - alert: LockstepSpendingBlocked
        expr: max by (region) (lockstep_slots_at_risk{policy="block"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The at-risk policy refuses debits of failed-over accounts.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/region-lost.md#the-at-risk-policy
  - name: lockstep-payments
    rules:
      - alert: LockstepPaymentServiceDown
        expr: up{job="lockstep-payments"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A process of the payment service cannot be scraped.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
      # absent() would miss the loss of one region's targets, and would fire where the service is not deployed.
      # If you run the service with another --participant, put that name here.
      - alert: LockstepPaymentServiceNotScraped
        expr: count by (region) (lockstep_participant_up{participant="payments"}) unless on (region) up{job="lockstep-payments"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A region has the payment service, but Prometheus has no target for it.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
      - alert: LockstepPaymentsFailing
        expr: sum by (region, method) (rate(lockstep_payment_requests_total{outcome="unavailable"}[2m])) / sum by (region, method) (rate(lockstep_payment_requests_total[2m])) > 0.1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: More than a tenth of the payments and refunds of a method get no answer.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payments-failing
      - alert: LockstepPaymentStateUnknown
        expr: max by (region, part) (lockstep_payment_state_unknown) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The payment service cannot read its own state, so its other alerts may be silent.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#payment-service-down
      - alert: LockstepPaymentRuleFailing
        expr: max by (region) (lockstep_payment_failing_rules) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A risk rule or route cannot be evaluated, so the payments that reach it get 503.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#rule-failing
      - alert: LockstepBookingBehind
        expr: max by (region) (lockstep_payment_unbooked_age_seconds) > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A payment has waited for its book for more than five minutes.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#booking-behind
      - alert: LockstepMessagesFailing
        expr: max by (region) (lockstep_payment_undelivered_messages{state="retrying"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Messages to a subscriber or a merchant keep failing.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#messages-undelivered
      - alert: LockstepMessagesAbandoned
        expr: max by (region) (lockstep_payment_undelivered_messages{state="abandoned"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Messages were given up after their last retry.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#messages-undelivered
      - alert: LockstepChannelDown
        expr: min by (region, channel) (lockstep_payment_channel_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A payment channel does not answer.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#channel-down
      - alert: LockstepDayEndOverdue
        expr: max(lockstep_payment_overdue_cycles) > 0
        for: 18h
        labels: {severity: critical}
        annotations:
          summary: A business day has not ended, so its merchants are not settled.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#day-end-overdue
      - alert: LockstepReconciliationCasesOpen
        expr: max(lockstep_payment_open_cases) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Reconciliation cases wait for an operator.
          runbook_url: https://github.com/lockstep-tx/lockstep/blob/main/docs/runbooks/alerts.md#day-end-overdue
