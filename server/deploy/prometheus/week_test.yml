# promtool test rules week_test.yml
#
# Cases that last a week. At the evaluation interval of alerts_test.yml, each would take 40 s.

rule_files: [../helm/files/alerts.yml]
evaluation_interval: 30m

tests:
  - name: One cluster is finalized a week after its last node was upgraded, and one keeps an old node
    interval: 30m
    input_series:
      - {series: 'lignum_max_feature_level{job="lignum", instance="a"}', values: '2x440'}
      # Upgraded after a day.
      - {series: 'lignum_max_feature_level{job="lignum", instance="b"}', values: '1x47 2x392'}
      # Briefly down on the third day, and finalized after 200 hours.
      - {series: 'lignum_feature_level{job="lignum", instance="a"}', values: '1x99 stale 1x298 2x40'}
      - {series: 'lignum_max_feature_level{job="mixed", instance="c"}', values: '2x440'}
      - {series: 'lignum_max_feature_level{job="mixed", instance="d"}', values: '1x440'}
      - {series: 'lignum_feature_level{job="mixed", instance="c"}', values: '1x440'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 191h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 193h
        exp_samples: [{labels: '{alertname="LignumUpgradeNotFinalized", job="lignum"}', value: 1}]
      - expr: ALERTS
        eval_time: 201h
        exp_samples: []
