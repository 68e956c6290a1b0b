# Tests of the alert rules: promtool test rules tests/scripts/alerts.test.yml
rule_files: [../../packaging/alerts.yml]
tests:
  - name: all nodes are down from the start
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="n"}', values: 0x30}
    alert_rule_test:
      - eval_time: 10m
        alertname: ConclaveClusterDown
        exp_alerts: [{exp_labels: {severity: critical}}]
  - name: one cluster is well, one goes down, and one never forms
    interval: 1m
    input_series:
      - {series: 'up{job="well",instance="n"}', values: 1x30}
      - {series: 'conclave_build_info{job="well",instance="n"}', values: 1x30}
      - {series: 'conclave_raft_has_leader{job="well",instance="n"}', values: 1x30}
      - {series: 'up{job="down",instance="n"}', values: 1 1 0x28}
      - {series: 'conclave_build_info{job="down",instance="n"}', values: 1 1 stale}
      - {series: 'conclave_raft_has_leader{job="down",instance="n"}', values: 1 1 stale}
      - {series: 'conclave_build_info{job="waits",instance="n"}', values: 1x30}
      - {series: 'up{job="another program",instance="n"}', values: 0x30}
    alert_rule_test:
      - eval_time: 10m
        alertname: ConclaveClusterDown
        exp_alerts: [{exp_labels: {severity: critical, job: down}}, {exp_labels: {severity: critical, job: waits}}]
      - eval_time: 10m
        alertname: ConclaveNodeDown
        exp_alerts: [{exp_labels: {severity: warning, job: down, instance: n}}]
  - name: the keys grow to the capacity
    interval: 1m
    input_series:
      - {series: 'conclave_memory_used_bytes{job="a",instance="n"}', values: 90x10 100x10}
      - {series: 'conclave_memory_capacity_bytes{job="a",instance="n"}', values: 100x21}
    alert_rule_test:
      - {eval_time: 9m, alertname: ConclaveMemoryFull, exp_alerts: []}
      - {eval_time: 9m, alertname: ConclaveMemoryFullSoon, exp_alerts: [{exp_labels: {severity: warning, job: a}}]}
      - {eval_time: 15m, alertname: ConclaveMemoryFull, exp_alerts: [{exp_labels: {severity: critical, job: a}}]}
  - name: a disk hangs and recovers
    interval: 1m
    input_series:
      - {series: 'conclave_disk_stalled_seconds{job="a",instance="n"}', values: 0 30 90 0}
    alert_rule_test:
      - {eval_time: 2m, alertname: ConclaveDiskStalled, exp_alerts: [{exp_labels: {severity: critical, job: a, instance: n}}]}
      - {eval_time: 3m, alertname: ConclaveDiskStalled, exp_alerts: []}
  - name: a node diverges and is replaced
    interval: 1m
    input_series:
      - {series: 'conclave_state_differing_members{job="a",instance="m"}', values: 0 1 0}
      - {series: 'conclave_state_differing_members{job="a",instance="n"}', values: 0 2 0}
      - {series: 'conclave_state_diverged{job="a",instance="m"}', values: 0 0 0}
      - {series: 'conclave_state_diverged{job="a",instance="n"}', values: 0 1 0}
    alert_rule_test:
      - {eval_time: 1m, alertname: ConclaveReplicasDiffer, exp_alerts: [{exp_labels: {severity: critical, job: a}}]}
      - {eval_time: 1m, alertname: ConclaveNodeDiverged, exp_alerts: [{exp_labels: {severity: critical, job: a, instance: n}}]}
      - {eval_time: 2m, alertname: ConclaveReplicasDiffer, exp_alerts: []}
      - {eval_time: 2m, alertname: ConclaveNodeDiverged, exp_alerts: []}
  - name: one node makes backups, one stops making them, and one never makes any
    interval: 1m
    input_series:
      - {series: 'conclave_backup_interval_seconds{instance="well"}', values: 600x40}
      - {series: 'conclave_backup_age_seconds{instance="well"}', values: _ 0+60x9 0+60x9 0+60x9 0+60x9}
      - {series: 'conclave_backup_failing{instance="well"}', values: 1 0x39}
      - {series: 'conclave_backup_interval_seconds{instance="stops"}', values: 600x40}
      - {series: 'conclave_backup_age_seconds{instance="stops"}', values: 0+60x40}
      - {series: 'conclave_backup_failing{instance="stops"}', values: 0x9 1x30}
      - {series: 'conclave_backup_interval_seconds{instance="never"}', values: 600x40}
    alert_rule_test:
      - {eval_time: 5m, alertname: ConclaveBackupOverdue, exp_alerts: []}
      - {eval_time: 20m, alertname: ConclaveBackupFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: ConclaveBackupFailing, exp_alerts: [{exp_labels: {severity: warning, instance: stops}}]}
      - {eval_time: 30m, alertname: ConclaveBackupOverdue, exp_alerts: [{exp_labels: {severity: critical, instance: never}}]}
      - eval_time: 35m
        alertname: ConclaveBackupOverdue
        exp_alerts: [{exp_labels: {severity: critical, instance: never}}, {exp_labels: {severity: critical, instance: stops}}]
  - name: one node keeps -securing
    interval: 1m
    input_series:
      - {series: 'conclave_securing{instance="done"}', values: 1x60 0x1440}
      - {series: 'conclave_securing{instance="forgotten"}', values: 1x1500}
    alert_rule_test:
      - {eval_time: 23h, alertname: ConclaveStillSecuring, exp_alerts: []}
      - {eval_time: 25h, alertname: ConclaveStillSecuring, exp_alerts: [{exp_labels: {severity: warning, instance: forgotten}}]}
  - name: one node runs with its stored secret until a restart
    interval: 1m
    input_series:
      - {series: 'conclave_secret_fallback{instance="well"}', values: 0x5}
      - {series: 'conclave_secret_fallback{instance="stored"}', values: 1 1 1 0 0 0}
    alert_rule_test:
      - {eval_time: 1m, alertname: ConclaveSecretFallback, exp_alerts: [{exp_labels: {severity: critical, instance: stored}}]}
      - {eval_time: 4m, alertname: ConclaveSecretFallback, exp_alerts: []}
  - name: a node has healed, and its old files are then deleted
    interval: 1m
    input_series:
      - {series: 'conclave_healed{instance="n"}', values: 0 1 1 0 0}
    alert_rule_test:
      - {eval_time: 2m, alertname: ConclaveNodeHealed, exp_alerts: [{exp_labels: {severity: warning, instance: "n"}}]}
      - {eval_time: 4m, alertname: ConclaveNodeHealed, exp_alerts: []}
