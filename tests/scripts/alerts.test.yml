# Tests of the alert rules: promtool test rules tests/scripts/alerts.test.yml
# They query the series ALERTS, because `alert_rule_test` would have to repeat each annotation.
evaluation_interval: 15s
rule_files: [../../packaging/alerts.yml]
tests:
  - name: all nodes are down from the start
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="n"}', values: 0x30}
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveClusterDown",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical"}', value: 1}]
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
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveClusterDown",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="down"}', value: 1}, {labels: '{severity="critical",job="waits"}', value: 1}]
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveNodeDown",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",job="down",instance="n"}', value: 1}]
  - name: the keys grow to the capacity
    interval: 1m
    input_series:
      - {series: 'conclave_memory_used_bytes{job="a",instance="n"}', values: 90x10 100x10}
      - {series: 'conclave_memory_capacity_bytes{job="a",instance="n"}', values: 100x21}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="ConclaveMemoryFull",alertstate="firing"}'}
      - eval_time: 9m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveMemoryFullSoon",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",job="a"}', value: 1}]
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveMemoryFull",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="a"}', value: 1}]
  - name: one of two prefixes nears its quota
    interval: 1m
    input_series:
      - {series: 'conclave_quota_used_bytes{job="a",instance="n",prefix="jobs/"}', values: 79x10 80x10}
      - {series: 'conclave_quota_limit_bytes{job="a",instance="n",prefix="jobs/"}', values: 100x21}
      - {series: 'conclave_quota_used_bytes{job="a",instance="n",prefix="closed/"}', values: 0x21}
      - {series: 'conclave_quota_limit_bytes{job="a",instance="n",prefix="closed/"}', values: 0x21}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="ConclaveQuotaFullSoon",alertstate="firing"}'}
      - eval_time: 20m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveQuotaFullSoon",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",job="a",prefix="jobs/"}', value: 1}]
  - name: a disk hangs and recovers
    interval: 1m
    input_series:
      - {series: 'conclave_disk_stalled_seconds{job="a",instance="n"}', values: 0 30 90 0}
    promql_expr_test:
      - eval_time: 2m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveDiskStalled",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="a",instance="n"}', value: 1}]
      - {eval_time: 3m, expr: 'ALERTS{alertname="ConclaveDiskStalled",alertstate="firing"}'}
  - name: a node diverges and is replaced
    interval: 1m
    input_series:
      - {series: 'conclave_state_differing_members{job="a",instance="m"}', values: 0 1 0}
      - {series: 'conclave_state_differing_members{job="a",instance="n"}', values: 0 2 0}
      - {series: 'conclave_state_diverged{job="a",instance="m"}', values: 0 0 0}
      - {series: 'conclave_state_diverged{job="a",instance="n"}', values: 0 1 0}
    promql_expr_test:
      - eval_time: 1m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveReplicasDiffer",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="a"}', value: 1}]
      - eval_time: 1m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveNodeDiverged",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="a",instance="n"}', value: 1}]
      - {eval_time: 2m, expr: 'ALERTS{alertname="ConclaveReplicasDiffer",alertstate="firing"}'}
      - {eval_time: 2m, expr: 'ALERTS{alertname="ConclaveNodeDiverged",alertstate="firing"}'}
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
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertname="ConclaveBackupOverdue",alertstate="firing"}'}
      - {eval_time: 20m, expr: 'ALERTS{alertname="ConclaveBackupFailing",alertstate="firing"}'}
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveBackupFailing",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",instance="stops"}', value: 1}]
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveBackupOverdue",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",instance="never"}', value: 1}]
      - eval_time: 35m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveBackupOverdue",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",instance="never"}', value: 1}, {labels: '{severity="critical",instance="stops"}', value: 1}]
  - name: a node has healed, and its old files are then deleted
    interval: 1m
    input_series:
      - {series: 'conclave_healed{instance="n"}', values: 0 1 1 0 0}
    promql_expr_test:
      - eval_time: 2m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveNodeHealed",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",instance="n"}', value: 1}]
      - {eval_time: 4m, expr: 'ALERTS{alertname="ConclaveNodeHealed",alertstate="firing"}'}
  - name: a stranger calls one node, and is then stopped
    interval: 1m
    input_series:
      - {series: 'conclave_strangers{instance="m"}', values: 0 0 0 0 0}
      - {series: 'conclave_strangers{instance="n"}', values: 0 2 2 0 0}
    promql_expr_test:
      - eval_time: 2m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveStranger",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",instance="n"}', value: 1}]
      - {eval_time: 4m, expr: 'ALERTS{alertname="ConclaveStranger",alertstate="firing"}'}
  - name: multi-master files are closed on one node, and changes stay unsent on another
    interval: 1m
    input_series:
      - {series: 'conclave_multi_closed{instance="closed"}', values: 0 1 1 0}
      - {series: 'conclave_multi_unsent_age_seconds{instance="office"}', values: 240 300 360 0}
    promql_expr_test:
      - {eval_time: 0m, expr: 'ALERTS{alertname=~"ConclaveMulti.*"}'}
      - eval_time: 2m
        expr: sum by (alertname, instance) (ALERTS{alertname=~"ConclaveMulti.*",alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ConclaveMultiClosed",instance="closed"}', value: 1}
          - {labels: '{alertname="ConclaveMultiUnsent",instance="office"}', value: 1}
      - {eval_time: 3m, expr: 'ALERTS{alertname=~"ConclaveMulti.*"}'}
  - name: the only cluster goes down, which fires once
    interval: 1m
    input_series:
      - {series: 'conclave_build_info{job="a"}', values: 1 1 stale}
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveClusterDown",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",job="a"}', value: 1}]
  - name: a node stays not ready
    interval: 1m
    input_series:
      - {series: 'conclave_ready{instance="well"}', values: 0 1x5}
      - {series: 'conclave_ready{instance="cut"}', values: 1 0x5}
    promql_expr_test:
      - eval_time: 3m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveNodeNotReady",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",instance="cut"}', value: 1}]
  - name: writes fail always, half of the time, rarely or once, or their clients give up
    interval: 1m
    input_series:
      - {series: 'up{instance="always"}', values: 1x10}
      - {series: 'conclave_http_requests_total{instance="always",method="write",status="5xx"}', values: 0+5x10}
      - {series: 'conclave_http_requests_total{instance="half",method="write",status="5xx"}', values: 0+5x10}
      - {series: 'conclave_http_requests_total{instance="half",method="write",status="2xx"}', values: 0+5x10}
      - {series: 'conclave_http_requests_total{instance="rarely",method="write",status="5xx"}', values: 0+1x10}
      - {series: 'conclave_http_requests_total{instance="rarely",method="write",status="2xx"}', values: 0+50x10}
      - {series: 'up{instance="once"}', values: 1x10}
      - {series: 'conclave_http_requests_total{instance="once",method="write",status="5xx"}', values: 0x3 9x6}
      - {series: 'conclave_abandoned_writes_total{instance="late"}', values: 0+5x10}
      - {series: 'conclave_http_requests_total{instance="late",method="write",status="4xx"}', values: 0+5x10}
    promql_expr_test:
      - eval_time: 5m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveWritesFailing",alertstate="firing"})
        exp_samples: [{labels: '{severity="critical",instance="always"}', value: 1}, {labels: '{severity="critical",instance="half"}', value: 1}, {labels: '{severity="critical",instance="late"}', value: 1}]
  - name: a member is removed and not replaced, and still counts three voters itself
    interval: 1m
    input_series:
      - {series: 'conclave_raft_members{job="a",instance="m",kind="voter"}', values: 3 2x20}
      - {series: 'conclave_raft_members{job="a",instance="removed",kind="voter"}', values: 3x21}
      - {series: 'conclave_raft_has_leader{job="a",instance="removed"}', values: 1 0x20}
      - {series: 'conclave_raft_members{job="single",instance="m",kind="voter"}', values: 1x21}
      - {series: 'conclave_raft_members{job="replaced",instance="m",kind="voter"}', values: 3 2x5 3x15}
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveTwoVoters",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",job="a"}', value: 1}]
  - name: a token in use comes near its end
    interval: 1m
    input_series:
      - {series: 'conclave_token_expiry_seconds{name="soon"}', values: 200000-60x20}
      - {series: 'conclave_token_expiry_seconds{name="later"}', values: 9000000-60x20}
      - {series: 'conclave_token_expiry_seconds{name="hourly"}', values: 3600-60x20}
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveTokenExpires",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",name="soon"}', value: 1}]
  - name: leaders change without restarts, and with one node that keeps crashing
    interval: 1m
    input_series:
      - {series: 'conclave_raft_leader_changes_total{job="a"}', values: 1x20 2+1x5}
      - {series: 'process_start_time_seconds{job="a"}', values: 0x27}
      - {series: 'conclave_raft_leader_changes_total{job="crash"}', values: 0+1x27}
      - {series: 'process_start_time_seconds{job="crash"}', values: 0+60x27}
    promql_expr_test:
      - eval_time: 26m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveElections",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",job="a"}', value: 1}, {labels: '{severity="warning",job="crash"}', value: 1}]
  - name: three rolling restarts that always stop the leader fire nothing
    interval: 15s
    input_series:
      - {series: 'up{job="a",instance="n0"}', values: 1x79 0 1x7 0 1x7 0 1x80}
      - {series: 'conclave_build_info{job="a",instance="n0"}', values: 1x79 stale 1x7 stale 1x7 stale 1x80}
      - {series: 'conclave_ready{job="a",instance="n0"}', values: 1x79 stale 0 1x6 stale 0 1x6 stale 0 1x79}
      - {series: 'conclave_raft_has_leader{job="a",instance="n0"}', values: 1x79 stale 0 1x6 stale 0 1x6 stale 0 1x79}
      - {series: 'conclave_raft_leader_changes_total{job="a",instance="n0"}', values: 1x79 stale 0 1 2x2 3x2 stale 0 1 2x2 3x2 stale 0 1 2x2 3x75}
      - {series: 'process_start_time_seconds{job="a",instance="n0"}', values: 0x79 stale 1215x7 stale 1350x7 stale 1485x80}
      - {series: 'up{job="a",instance="n1"}', values: 1x82 0 1x7 0 1x7 0 1x77}
      - {series: 'conclave_build_info{job="a",instance="n1"}', values: 1x82 stale 1x7 stale 1x7 stale 1x77}
      - {series: 'conclave_ready{job="a",instance="n1"}', values: 1x82 stale 0 1x6 stale 0 1x6 stale 0 1x76}
      - {series: 'conclave_raft_has_leader{job="a",instance="n1"}', values: 1x82 stale 0 1x6 stale 0 1x6 stale 0 1x76}
      - {series: 'conclave_raft_leader_changes_total{job="a",instance="n1"}', values: 1x79 2x2 stale 0 1 2x2 3x2 stale 0 1 2x2 3x2 stale 0 1 2x75}
      - {series: 'process_start_time_seconds{job="a",instance="n1"}', values: 0x82 stale 1260x7 stale 1395x7 stale 1530x77}
      - {series: 'up{job="a",instance="n2"}', values: 1x85 0 1x7 0 1x7 0 1x74}
      - {series: 'conclave_build_info{job="a",instance="n2"}', values: 1x85 stale 1x7 stale 1x7 stale 1x74}
      - {series: 'conclave_ready{job="a",instance="n2"}', values: 1x85 stale 0 1x6 stale 0 1x6 stale 0 1x73}
      - {series: 'conclave_raft_has_leader{job="a",instance="n2"}', values: 1x85 stale 0 1x6 stale 0 1x6 stale 0 1x73}
      - {series: 'conclave_raft_leader_changes_total{job="a",instance="n2"}', values: 1x79 2x2 3x2 stale 0 1 2x2 3x2 stale 0 1 2x2 3x2 stale 0 1x73}
      - {series: 'process_start_time_seconds{job="a",instance="n2"}', values: 0x85 stale 1305x7 stale 1440x7 stale 1575x74}
      - {series: 'conclave_dead_voters{job="a"}', values: 0x79 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 0x72}
      - {series: 'conclave_http_requests_total{instance="n0",method="write",status="2xx"}', values: 0+15x179}
      - {series: 'conclave_http_requests_total{instance="n0",method="write",status="5xx"}', values: 0x79 1+1x26 27x72}
    promql_expr_test:
      - {eval_time: 44m, expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])'}
