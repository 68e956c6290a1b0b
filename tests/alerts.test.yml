# Tests of the alert rules: promtool test rules tests/alerts.test.yml
rule_files: [../packaging/alerts.yml]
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
