# What is worth waking up for: alerting rules for Prometheus (rule_files), made for
# the metrics of queries.yaml.  `promtool check rules alerts.yaml` reads them.
#
# Times are for a shop that can bear five minutes; change them to yours.
# Route the severity critical to a pager, and warning to tickets.

groups:
  - name: acemq
    rules:
      # Fires when no database has metrics.  To miss a single one: absent(acemq_relay_in_state{datname="shop"})
      - alert: AcemqNotWatched
        expr: absent(acemq_relay_in_state) or sql_exporter_last_scrape_failed{sql_job="acemq"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Nothing is known of acemq: no alert about it can fire"
          description: >-
            Prometheus has no acemq metrics of any primary. Does PostgreSQL run, does the exporter
            (see its log), and may its role read acemq.metrics?

      - alert: AcemqNotRelaying
        expr: acemq_relay_in_state{state!~"relaying|idle|paused"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Database {{ $labels.datname }} sends no messages: its relay is {{ $labels.state }}"
          description: >-
            Committed messages wait in the outbox and nothing is lost. In {{ $labels.datname }},
            SELECT * FROM acemq.doctor() WHERE NOT ok says why and what to do about it.

      - alert: AcemqMessageTooOld
        expr: acemq_outbox_oldest_age > 300
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A message of {{ $labels.datname }} has been waiting for {{ $value | humanizeDuration }}"
          description: >-
            Relaying may be paused, a lane held, or the relay slower than the application. In {{ $labels.datname }},
            SELECT * FROM acemq.doctor() WHERE NOT ok and SELECT * FROM acemq.status say which;
            SELECT * FROM acemq.outbox_pending ORDER BY created_at LIMIT 10 shows the messages.

      - alert: AcemqMessagesRetired
        expr: acemq_outbox_retired > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages of {{ $labels.datname }} failed too often and are sent no more"
          description: >-
            SELECT * FROM acemq.outbox_retired says why each one failed. When that is mended,
            acemq.outbox_release(message_id) or acemq.outbox_release_all(exchange) sends them again.
            Later messages of their lanes have been sent, so first drop any that is out of date with
            acemq.outbox_discard(message_id, reason). acemq.doctor() counts them too.

      - alert: AcemqLaneHeld
        expr: acemq_outbox_held_age > 120
        labels:
          severity: warning
        annotations:
          summary: "A failed message of {{ $labels.datname }} holds up its lane, where the oldest has waited for {{ $value | humanizeDuration }}"
          description: >-
            SELECT held_by FROM acemq.status names lane and message, its error is in acemq.outbox_pending, and
            acemq.doctor() says what to do. Fix the cause. acemq.outbox_cancel(message_id) lets the others go, but that
            message is then lost. It answers false if a queue may have the message already.

      - alert: AcemqSchedulerNotConsuming
        expr: >-
          acemq_scheduler_in_state{state!~"consuming|off"} == 1
          unless on (instance, server, datname) acemq_relay_in_state{state!~"relaying|idle|paused"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Messages scheduled with the ladder are late: the scheduler of {{ $labels.datname }} is {{ $labels.state }}"
          description: >-
            They wait in the broker. SELECT scheduler_problem FROM acemq.status and, for what to do about it,
            SELECT * FROM acemq.doctor() WHERE NOT ok. Databases whose relay has stopped too are left out here.

      - alert: AcemqConsumerNotConsuming
        expr: >-
          acemq_consumer_in_state{state=~"stopped|waiting"} == 1
          unless on (instance, server, datname) acemq_relay_in_state{state!~"relaying|idle"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Consumer {{ $labels.consumer }} of {{ $labels.datname }} is {{ $labels.state }}"
          description: >-
            Its messages wait in queue {{ $labels.queue }}. acemq.doctor() and column problem of acemq.consumers say why.

      - alert: AcemqBacklogNotShrinking
        expr: >-
          acemq_queue_messages{queue!~".+[.](dlq|parked)"} >= acemq_queue_messages offset 5m
          and min_over_time(acemq_queue_messages[5m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages wait in queue {{ $labels.queue }} of {{ $labels.datname }}, no fewer than five minutes ago"
          description: >-
            Its consumers are paused, absent, stuck or too slow. acemq.queues shows whether it has any, and
            acemq.doctor() says what to do. If an application consumes the queue, look at its log.

      # This alert and the next leave out the requests that a responder has refused: their callers have had an answer.
      - alert: AcemqDeadLettersWaiting
        expr: >-
          (acemq_queue_messages{queue=~".+[.](dlq|parked)"} > 0 unless acemq_queue_refused_messages)
          or (acemq_dead_letters - acemq_dead_letters_refused or acemq_dead_letters) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value }} messages {{ if $labels.consumer }}of consumer {{ $labels.consumer }} have been left in
            acemq.dead_letters{{ else }}have been left in queue {{ $labels.queue }}{{ end }} of {{ $labels.datname }}
          description: >-
            {{ if $labels.consumer }}That view shows them with their errors. Fix the cause, and follow the hint of
            acemq.doctor(), which says when to call acemq.dead_letter_retry() and when
            acemq.dead_letter_discard().{{ else }}acemq.peek() shows them with their
            errors. Never send back a saga's request, whose reply_to begins with "acemq.saga.", because its run may have
            been compensated. Remove those with acemq.discard(), as docs/reference/sagas.md shows. For the others, fix the
            cause and check acemq.doctor(). Then send them back with acemq.replay() or acemq.resend(), or discard them.
            For the plain SQL install, see docs/how-to/dead-letters.md.{{ end }}

      - record: acemq:messages_set_aside:total
        expr: >-
          acemq_messages_dead_lettered_total - acemq_messages_dead_lettered_refused_total
          or acemq_messages_dead_lettered_total

      # increase() misses what a counter had counted before its first scrape; the second line covers that.
      - alert: AcemqMessagesSetAside
        expr: >-
          increase(acemq:messages_set_aside:total[15m]) > 0
          or (acemq:messages_set_aside:total > 0 unless last_over_time(acemq:messages_set_aside:total[1d] offset 15m))
        labels:
          severity: warning
        annotations:
          summary: "Consumer {{ $labels.consumer }} of {{ $labels.datname }} has set messages aside: {{ $labels.outcome }}"
          description: >-
            They are in acemq.dead_letters, or in {{ $labels.queue }}.dlq or {{ $labels.queue }}.parked, which
            acemq.peek() shows. Never send back a saga's request, whose reply_to begins with "acemq.saga.". For the
            others, fix the cause, and read the hint of acemq.doctor() before you call acemq.dead_letter_retry() or
            acemq.replay().

      - alert: AcemqDeclarationRefused
        expr: acemq_topology_refused > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The broker refused {{ $value }} declarations of {{ $labels.datname }}"
          description: acemq.doctor() and acemq.topology give the broker's reason.

      - alert: AcemqSagaStalled
        expr: acemq_saga_stalled > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} saga runs of {{ $labels.datname }} are stalled by a fault in the code"
          description: acemq.doctor() and column problem of acemq.sagas give the error. Fix it, and the runs go on by themselves.

      - alert: AcemqSagaFailing
        expr: acemq_saga_failing > 0
        labels:
          severity: critical
        annotations:
          summary: "Run after run fails at {{ $value }} saga steps of {{ $labels.datname }}, and is compensated"
          description: >-
            acemq.doctor() names the step and its error. acemq.consumer_pause('saga:NAME') holds the runs before a local
            step, but stops no timeout of a remote one. If a service is down, start no more runs.

      - alert: AcemqSagaUnresolved
        expr: acemq_saga_unresolved > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} saga runs of {{ $labels.datname }} could not be compensated"
          description: >-
            acemq.sagas has the runs and their errors. A compensation that timed out may have taken effect, so read the
            hint of acemq.doctor() before you call acemq.saga_retry().

      # ---- the doctor's checks that the rules above do not cover: see docs/reference/doctor.md ----

      - alert: AcemqBrokerReplaced
        expr: >-
          acemq_doctor_failing{check="replaced broker"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The broker of {{ $labels.datname }} has lost its queues, and the messages in them"
          description: >-
            Sending goes on, but services have missed events. acemq.doctor() gives the time and the steps.

      - alert: AcemqMessagesAstray
        expr: >-
          acemq_doctor_failing{check=~"shared queues|competing consumers|duplicate consumers"} == 1
          or acemq_doctor_failing{check=~"shared scopes|virtual hosts|subscription"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Messages of {{ $labels.datname }} miss their handler or take effect twice: '{{ $labels.check }}' fails"
          description: >-
            The damage grows with each message. acemq.doctor() names the cause and the cure.

      # AcemqNotRelaying and AcemqConsumerNotConsuming report what this leaves out.
      - alert: AcemqConsumerFailing
        expr: >-
          acemq_doctor_failing{check="consumers"} == 1
          unless on (instance, server, datname) acemq_relay_in_state{state!~"relaying|idle"} == 1
          unless on (instance, server, datname) acemq_consumer_in_state{state=~"stopped|waiting"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A consumer of {{ $labels.datname }} keeps failing, makes no progress, or gets no ordering keys"
          description: >-
            acemq.doctor() and column problem of acemq.consumers name it, and say what to do.

      # These checks mostly explain another alert, and then need none of their own.
      - alert: AcemqMessagesHeldUp
        expr: >-
          (acemq_doctor_failing{check=~"sending|confirms|locks|access to the outbox"} == 1
          or acemq_doctor_failing{check=~"scheduler|ladder|queue backlog|unread queues"} == 1)
          unless on (instance, server, datname) acemq_relay_in_state{state!~"relaying|idle"} == 1
          unless on (instance, server, datname) ALERTS{alertname=~"Acemq(MessageTooOld|LaneHeld|.+NotConsuming|BacklogNotShrinking)"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.datname }} are held up: '{{ $labels.check }}' fails"
          description: >-
            acemq.doctor() names the cause and the cure.

      - alert: AcemqCheckFailing
        expr: >-
          acemq_doctor_failing{check=~"launcher|background worker slots|versions|not paused|span export"} == 1
          or acemq_doctor_failing{check=~"configuration file|setting names|privileges|permanent tables"} == 1
          or acemq_doctor_failing{check=~"publication|prepared transactions|unfinished deploys|saga functions"} == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The check '{{ $labels.check }}' of {{ $labels.datname }} has failed for an hour"
          description: >-
            acemq.doctor() names the cause and the cure.

      # Make this longer than your longest dump.
      - alert: AcemqVacuumHeldBack
        expr: >-
          acemq_doctor_failing{check="old snapshots"} == 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "Vacuum has been held back in {{ $labels.datname }} for six hours"
          description: >-
            The outbox grows, and sending gets slower. acemq.doctor() names the transaction or replication slot.

      # Each state has a series, whatever its value, so this is one for each database.
      - alert: AcemqDoctorSilent
        expr: >-
          acemq_relay_in_state{state="idle"}
          unless on (instance, server, datname) acemq_doctor_failing{check!=""}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The doctor's checks of {{ $labels.datname }} are not exported, so their alerts cannot fire"
          description: >-
            Call acemq.doctor() to see whether it fails or waits for a lock. If it works, update acemq in that
            database, and give the exporter the configuration that came with these rules.
