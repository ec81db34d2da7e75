# What is worth waking up for: alerting rules for Prometheus (rule_files), made for
# the metrics of queries.yaml.  `promtool check rules alerts.yaml` reads them.
#
# Times are for a shop that can bear five minutes; change them to yours.
# Route the severity critical to a pager, and warning to tickets.
#
# postgres_exporter names a database's server in the label server, and sql_exporter in host.
# So rules join on both.

groups:
  - name: acemq
    rules:
      # This mutes the consequences of relay_pause(), and of what AcemqNotRelaying reports.  With
      # acemq.relay = off the state is "paused" too, but that may have been forgotten, and mutes nothing.
      - record: acemq:relay_stopped
        expr: >-
          acemq_relay_in_state{state!~"relaying|idle"} == 1
          unless (acemq_relay_in_state{state="paused"}
          and on (instance, server, host, datname) acemq_doctor_failing{check="not paused"} == 0)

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
            acemq.outbox_release(message_id) or acemq.outbox_release_all('EXCHANGE') sends them again.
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
            message is then lost. If it answers false for a message with an ordering key, use acemq.outbox_discard.

      - alert: AcemqSchedulerNotConsuming
        expr: >-
          acemq_scheduler_in_state{state!~"consuming|off"} == 1
          unless on (instance, server, host, datname) acemq_relay_in_state{state!~"relaying|idle|paused"} == 1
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
          unless on (instance, server, host, datname) acemq:relay_stopped
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Consumer {{ $labels.consumer }} of {{ $labels.datname }} is {{ $labels.state }}"
          description: >-
            Its messages wait in queue {{ $labels.queue }}. acemq.doctor() and column problem of acemq.consumers say why.

      # The gauges *_critical are 1 when acemq.checks calls the same finding critical.  A dead letter with nothing
      # behind it raises only AcemqDeadLettersWaiting.
      - alert: AcemqKeysHeld
        expr: acemq_held_keys > 0 and acemq_held_keys_critical == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Dead letters hold {{ $value }} keys of consumer {{ $labels.consumer }} of {{ $labels.datname }}"
          description: >-
            Later messages of those keys are waiting, or the consumer is halfway to its stop. acemq.dead_letter_groups
            and acemq.dead_letters give the errors. Discard what must not take effect, fix the cause, and retry the
            groups that it has caused. acemq.doctor() has the statement.

      - alert: AcemqReleaseAwaited
        expr: acemq_held_awaiting > 0 and acemq_held_awaiting_critical == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages wait for a release of consumer {{ $labels.consumer }} of {{ $labels.datname }}"
          description: &ending_the_wait >-
            The consumer defers their event, or has no schema for their version. acemq.doctor() says which. Deploy a
            release that handles them, and they are delivered. An endpoint then needs acemq.consumer_resume().
            They are in acemq.held_messages, and have not failed, so do not discard them.

      - alert: AcemqKeysAwaitRelease
        expr: acemq_held_awaiting > 0 and acemq_held_awaiting_critical == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $value }} messages wait for a release of consumer {{ $labels.consumer }} of {{ $labels.datname }}, and
            hold up others or will soon stop it
          description: *ending_the_wait

      - alert: AcemqKeysPostponed
        expr: acemq_held_postponed > 0 and acemq_held_postponed_critical == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Consumer {{ $labels.consumer }} of {{ $labels.datname }} keeps postponing {{ $value }} keys"
          description: &ending_postponements >-
            Later messages of those keys wait in acemq.held_messages. If the handler waits for one of them, it waits
            for ever. acemq.doctor() names a message and the cures.

      - alert: AcemqOnlyPostponing
        expr: acemq_held_postponed > 0 and acemq_held_postponed_critical == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Consumer {{ $labels.consumer }} of {{ $labels.datname }} keeps postponing {{ $value }} keys, and accepts
            no message
          description: *ending_postponements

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
            acemq.dead_letter_discard().{{ else }}Fix the cause, and follow the hint of acemq.doctor().
            Read docs/reference/messages.md#what-is-sent-again before you call acemq.replay().{{ end }}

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
            They are in acemq.dead_letters, or in {{ $labels.queue }}.dlq or {{ $labels.queue }}.parked. Fix the cause,
            and read the hint of acemq.doctor() before you send any of them back.

      # A consumer keeps such a queue empty, so AcemqDeadLettersWaiting does not see these.
      - alert: AcemqDeadLettersConsumed
        expr: >-
          increase(acemq_consume_total{queue=~".+[.](dlq|parked)", outcome="acked"}[15m]) > 0
          or (acemq_consume_total{queue=~".+[.](dlq|parked)", outcome="acked"} > 0
          unless last_over_time(acemq_consume_total{queue=~".+[.](dlq|parked)"}[1d] offset 15m))
        labels:
          severity: warning
        annotations:
          summary: "Consumer {{ $labels.consumer }} of {{ $labels.datname }} has taken dead letters from {{ $labels.queue }}"
          description: >-
            Look where its handler keeps them, because acemq.doctor() does not see them there. Fix the cause, and see
            docs/reference/dead-letter-queues.md#keep-an-applications-dead-letters-as-rows.

      - alert: AcemqScheduledMessagesDropped
        expr: >-
          increase(acemq_schedule_malformed_total[15m]) > 0
          or (acemq_schedule_malformed_total > 0 unless last_over_time(acemq_schedule_malformed_total[1d] offset 15m))
        labels:
          severity: warning
        annotations:
          summary: "The scheduler of {{ $labels.datname }} has dropped malformed messages"
          description: >-
            They are lost, and acemq.doctor() does not show them. Search the relay's log for "malformed", which gives
            the reason, and fix the program that puts them on the ladder.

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
            acemq.doctor() names the step and its error, and says how to keep further runs from failing.

      # A series begins with the first run that has its outcome, so a new one counts in full.
      - record: acemq:saga_runs:increase1h
        expr: >-
          (acemq_saga_run_total unless acemq_saga_run_total offset 1h) or increase(acemq_saga_run_total[1h])

      # To leave out a saga whose runs are normally compensated, add saga!="NAME" to the first line.
      - alert: AcemqSagaMostlyCompensated
        expr: >-
          (sum without (outcome) (acemq:saga_runs:increase1h{outcome="compensated"}) >= 20)
          / sum without (outcome) (acemq:saga_runs:increase1h) >= 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the last hour's runs of saga {{ $labels.saga }} in
            {{ $labels.datname }} were compensated
          description: >-
            See failed_at and failure in acemq.sagas. A service may be replying with errors, or have stopped
            signalling. acemq.doctor() takes both for ordinary refusals.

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
            Messages wait for five minutes. Services have missed events, and the copies of published views can be stale.
            acemq.doctor() gives the time and the steps.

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
          unless on (instance, server, host, datname) acemq:relay_stopped
          unless on (instance, server, host, datname) acemq_consumer_in_state{state=~"stopped|waiting"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A consumer of {{ $labels.datname }} keeps failing or postponing, makes no progress, or gets no ordering keys"
          description: >-
            acemq.doctor() and column problem of acemq.consumers name it, and say what to do.

      # Without dead letters, that check fails only for lack of counts.
      - alert: AcemqQueuesNotCounted
        expr: >-
          acemq_doctor_failing{check="dead letters"} == 1
          unless on (instance, server, host, datname) ALERTS{alertname="AcemqDeadLettersWaiting"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Queues of {{ $labels.datname }} cannot be counted, so their backlogs and dead letters raise no alert"
          description: >-
            acemq.doctor() names the cause and the cure.

      # A check needs no alert of its own while another one reports the same trouble.  The schedulers of a
      # virtual host take turns with a message that has no route, so each may fail only now and then.
      - alert: AcemqMessagesHeldUp
        expr: >-
          ((acemq_doctor_failing{check=~"sending|confirms|locks|access to the outbox"} == 1
          unless on (instance, server, host, datname) ALERTS{alertname=~"Acemq(MessageTooOld|LaneHeld)"})
          or (max_over_time(acemq_doctor_failing{check=~"scheduler|ladder"}[5m]) == 1
          unless on (instance, server, host, datname) ALERTS{alertname="AcemqSchedulerNotConsuming"})
          or (acemq_doctor_failing{check="topology"} == 1
          unless on (instance, server, host, datname) ALERTS{alertname="AcemqDeclarationRefused"})
          or (acemq_doctor_failing{check=~"queue backlog|unread queues"} == 1
          unless on (instance, server, host, datname)
          ALERTS{alertname=~"Acemq(ConsumerNotConsuming|BacklogNotShrinking|QueuesNotCounted)"}))
          unless on (instance, server, host, datname) acemq:relay_stopped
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
          or acemq_doctor_failing{check=~"configuration file|setting names|privileges|permanent tables|background jobs"} == 1
          or acemq_doctor_failing{check=~"publication|prepared transactions|unfinished deploys|saga functions"} == 1
          or acemq_doctor_failing{check=~"published views|JSON schemas|stranded messages"} == 1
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
          unless on (instance, server, host, datname) acemq_doctor_failing{check!=""}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The doctor's checks of {{ $labels.datname }} are not exported, so their alerts cannot fire"
          description: >-
            Call acemq.doctor() to see whether it fails or waits for a lock. If it works, update acemq in that
            database, and give the exporter the configuration that came with these rules.
