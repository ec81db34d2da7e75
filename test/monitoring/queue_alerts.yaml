# For `promtool test rules`.  A series has one value a minute; "5x3" is 5, 5, 5, 5 and "1+2x2" is 1, 3, 5.

rule_files: [../../monitoring/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a backlog fires while it stays or grows, and clears when it shrinks
    interval: 1m
    input_series:
      - {series: 'acemq_queue_messages{queue="paused"}', values: 0 504x9 0x10}
      - {series: 'acemq_queue_messages{queue="slow"}', values: 0+20x10 150-10x9}
      - {series: 'acemq_queue_messages{queue="draining"}', values: 9000-100x20}
      - {series: 'acemq_queue_messages{queue="bursts"}', values: 9 9 9 0 9 9 9 0 9 9 9 0 9 9 9 0 9 9 9 0 9}
      - {series: 'acemq_queue_messages{queue="other.dlq"}', values: 4x20}
    promql_expr_test:
      - {expr: &backlog 'count by (queue) (ALERTS{alertname="AcemqBacklogNotShrinking", alertstate="firing"})', eval_time: 4m}
      - expr: *backlog
        eval_time: 8m
        exp_samples: [{labels: '{queue="paused"}', value: 1}, {labels: '{queue="slow"}', value: 1}]
      - {expr: *backlog, eval_time: 14m}

  - name: dead letters fire until they are removed
    interval: 1m
    input_series:
      - {series: 'acemq_queue_messages{queue="q.dlq"}', values: 4x60 0x5}
      - {series: 'acemq_queue_messages{queue="q.parked"}', values: 1x60 0x5}
      - {series: 'acemq_queue_messages{queue="replayed.dlq"}', values: 4x10 0x55}
      - {series: 'acemq_dead_letters{consumer="c", queue="rows", outcome="parked"}', values: 2x60 stale}
      - {series: 'acemq_queue_messages{queue="nodlq"}', values: 4x66}
    promql_expr_test:
      - {expr: &dead 'count by (queue) (ALERTS{alertname="AcemqDeadLettersWaiting", alertstate="firing"})', eval_time: 14m}
      - expr: *dead
        eval_time: 60m
        exp_samples: [{labels: '{queue="q.dlq"}', value: 1}, {labels: '{queue="q.parked"}', value: 1},
                      {labels: '{queue="rows"}', value: 1}]
      - {expr: *dead, eval_time: 62m}

  - name: a dead letter before the first scrape fires, and an outage of the exporter does not repeat it
    interval: 1m
    input_series:
      - {series: 'acemq_messages_dead_lettered_total{consumer="early"}', values: _x5 4x24 _x30 4x10}
      - {series: 'acemq_messages_dead_lettered_total{consumer="clean"}', values: _x5 0x65}
    promql_expr_test:
      - expr: &aside 'count by (consumer) (ALERTS{alertname="AcemqMessagesSetAside", alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{labels: '{consumer="early"}', value: 1}]
      - {expr: *aside, eval_time: 22m}
      - {expr: *aside, eval_time: 62m}

  - name: requests that a responder has refused fire nothing, but its other dead letters do
    interval: 1m
    input_series:
      - {series: 'acemq_dead_letters{consumer="cards", queue="cards", outcome="dead_lettered"}', values: 0+1x30}
      - {series: 'acemq_dead_letters_refused{consumer="cards", queue="cards", outcome="dead_lettered"}', values: 0+1x30}
      - {series: 'acemq_messages_dead_lettered_total{consumer="cards", outcome="dead_lettered"}', values: 0+1x30}
      - {series: 'acemq_messages_dead_lettered_refused_total{consumer="cards", outcome="dead_lettered"}', values: 0+1x30}
      - {series: 'acemq_queue_messages{queue="quotes.dlq"}', values: 5x30}
      - {series: 'acemq_queue_refused_messages{queue="quotes.dlq"}', values: 5x30}
      - {series: 'acemq_dead_letters{consumer="bug", queue="bug", outcome="dead_lettered"}', values: 3x30}
      - {series: 'acemq_dead_letters_refused{consumer="bug", queue="bug", outcome="dead_lettered"}', values: 2x30}
      - {series: 'acemq_messages_dead_lettered_total{consumer="bug", outcome="dead_lettered"}', values: 2x20 3x9}
      - {series: 'acemq_messages_dead_lettered_refused_total{consumer="bug", outcome="dead_lettered"}', values: 2x30}
    promql_expr_test:
      - {expr: *dead, eval_time: 25m, exp_samples: [{labels: '{queue="bug"}', value: 1}]}
      - {expr: *aside, eval_time: 10m}
      - {expr: *aside, eval_time: 25m, exp_samples: [{labels: '{consumer="bug"}', value: 1}]}
