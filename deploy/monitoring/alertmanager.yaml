# Add this rule to your Alertmanager's configuration. It mutes only symptoms, never an alert about a server or about money.
# If several deployments share an Alertmanager, list the external label that tells them apart under "equal".
inhibit_rules:
  - source_matchers:
      - alertname = "LockstepIncident"
    target_matchers:
      - alertname =~ "Lockstep(PathFailing|RequestsFailing|PaymentsFailing|RegionUnready|ReplicationLagging|ReplicaLagging|BookingBehind|DriftScanStale|DriftLoopSlow)"
    equal: []
