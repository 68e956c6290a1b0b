# Tests of the alert rules that wait for a day. Evaluating a day every 15 s would be slow.
evaluation_interval: 1h
rule_files: [../../packaging/alerts.yml]
tests:
  - name: one node keeps -securing
    interval: 1m
    input_series:
      - {series: 'conclave_securing{instance="done"}', values: 1x60 0x1440}
      - {series: 'conclave_securing{instance="forgotten"}', values: 1x1500}
    promql_expr_test:
      - {eval_time: 23h, expr: 'ALERTS{alertname="ConclaveStillSecuring",alertstate="firing"}'}
      - eval_time: 25h
        expr: sum without (alertname, alertstate) (ALERTS{alertname="ConclaveStillSecuring",alertstate="firing"})
        exp_samples: [{labels: '{severity="warning",instance="forgotten"}', value: 1}]
