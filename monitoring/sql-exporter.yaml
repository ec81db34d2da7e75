# acemq.metrics for sql_exporter (Debian's prometheus-sql-exporter).  It exports one metric,
# sql_acemq; the relabelling in README.md gives each row its own name.

jobs:
  - name: acemq
    interval: 15s
    connections:  # one for each database with the extension
      - postgres://prometheus@/shop?host=/run/postgresql&sslmode=disable
    queries:
      - name: acemq
        help: The rows of acemq.metrics
        labels: [metric, datname, check, consumer, exchange, le, message_type, outcome, pipeline, queue, routing_key, saga, state, step, target]
        values: [value]
        allow_zero_rows: true  # a standby has none
        query: >-
          SELECT replace(name, '.', '_') AS metric, current_database()::text AS datname, value,
          concat(labels->>'consumer') AS consumer, concat(labels->>'exchange') AS exchange,
          concat(labels->>'message.type') AS message_type, concat(labels->>'outcome') AS outcome,
          concat(labels->>'pipeline') AS pipeline, concat(labels->>'queue') AS queue,
          concat(labels->>'routing.key') AS routing_key, concat(labels->>'saga') AS saga,
          concat(labels->>'state') AS state, concat(labels->>'le') AS le,
          concat(labels->>'target') AS target, concat(labels->>'check') AS "check",
          concat(labels->>'step') AS step
          FROM acemq.metrics WHERE NOT pg_is_in_recovery()
