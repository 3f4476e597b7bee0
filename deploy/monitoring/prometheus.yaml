# Scrapes the deployment in deploy/example. The certificate needs OU=viewer.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: lockstep
    scheme: https
    tls_config: {ca_file: /etc/prometheus/lockstep/ca.crt, cert_file: /etc/prometheus/lockstep/tls.crt, key_file: /etc/prometheus/lockstep/tls.key}
    static_configs:
      - targets: ["coordinator-1.east.example:36788", "coordinator-2.east.example:36788"]
        labels: {region: east}
      - targets: ["coordinator-1.west.example:36788", "coordinator-2.west.example:36788"]
        labels: {region: west}
  - job_name: lockstep-payments
    scheme: https
    tls_config: {ca_file: /etc/prometheus/lockstep/ca.crt, cert_file: /etc/prometheus/lockstep/tls.crt, key_file: /etc/prometheus/lockstep/tls.key}
    static_configs:
      - targets: ["payments.east.example:36800"]
        labels: {region: east}
      - targets: ["payments.west.example:36800"]
        labels: {region: west}
