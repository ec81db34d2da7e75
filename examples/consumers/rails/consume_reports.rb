# frozen_string_literal: true

require "bunny"
require "json"
require "pg"
require "timeout"

# Keeps a copy of each sale, with Active Record and Bunny. Change QUEUE and handle for your own work.
class ReportsConsumer
  QUEUE = "reports"
  MAX_ATTEMPTS = 10
  RETRY_SECONDS = 1
  TIMEOUT_SECONDS = 40
  LOST_CONNECTION = [PG::ConnectionBad, PG::UnableToSend, ActiveRecord::ConnectionNotEstablished].freeze
  BAD_DATA = [JSON::ParserError, NoMatchingPatternError, ActiveModel::RangeError, ActiveRecord::RecordInvalid].freeze

  def handle(properties, body)
    headers = properties.headers.to_h
    headers["x-acemq-type"] => "order.placed" | "order.changed" | "order.deleted" => type
    headers["x-acemq-version"] => 1
    JSON.parse(body, symbolize_names: true) => { id: Integer => id, revision: Integer => rev, **values }
    values[:total] => Integer | nil => total
    query(<<~SQL, id, total, rev, type == "order.deleted")
      INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
      ON CONFLICT (id) DO UPDATE
      SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
      WHERE sale_copies.revision < excluded.revision
    SQL
    query("SELECT acemq.outbox_add('', 'receipts', $1, ordering_key => $2, correlation_id => $3)",
          { id:, revision: rev }.to_json, "sale-#{id}", headers["x-acemq-correlation"])
  end

  # Returns after SIGTERM, and raises an error if it loses the broker or its subscription.
  def run
    %w[TERM INT].each { |signal| trap(signal) { @stopping = true } }
    @busy = Mutex.new
    broker = Bunny.new(ENV.fetch("AMQP_URL"), automatically_recover: false, verify_peer: true).start
    subscribe(broker)
    until @stopping
      raise "the subscription has ended" if @cancelled || !@channel.open? || !broker.open?

      sleep 0.2
    end
    @busy.synchronize { broker.close } # waits for the current message
  end

  private

  def subscribe(broker)
    @channel = broker.create_channel(nil, 1, true) # one thread, whose death ends the program
    @channel.on_uncaught_exception { |error| Thread.main.raise(error) }
    @channel.prefetch(1)
    queue = @channel.queue(QUEUE, passive: true)
    queue.subscribe(manual_ack: true, on_cancellation: proc { @cancelled = true }) do |delivery, properties, body|
      @busy.synchronize { settle(delivery.delivery_tag, properties, body) }
    end
  end

  # Retries in place, so that no later message passes. The broker takes back what is left unsettled.
  def settle(tag, properties, body)
    outcomes = []
    until @stopping
      outcomes << (outcome = attempt(properties, body))
      return @channel.ack(tag) if outcome == :done

      attempts = outcomes.count(:failed) + outcomes.grep(:late).drop(1).size # the first may be a failover
      return @channel.reject(tag, false) if outcome == :bad_data || attempts == MAX_ATTEMPTS

      sleep RETRY_SECONDS
    end
  end

  # Runs one transaction. :wait costs no attempt: the key is busy, or the database unreachable or read-only.
  def attempt(properties, body)
    db = Timeout.timeout(TIMEOUT_SECONDS) { ApplicationRecord.connection.tap(&:raw_connection) }
    watchdog = cut_when_late(db)
    db.transaction { handle_once(properties, body) }
  rescue StandardError => e
    warn "could not handle message #{properties.message_id.inspect}: #{e.full_message}"
    db&.throw_away! # after a failover the connection may lead to the old primary
    return :wait unless watchdog

    watchdog[:is_late] ? :late : classify(e)
  ensure
    watchdog&.kill
  end

  # Timeout.timeout would not do for a transaction, because its rollback could wait for ever.
  def cut_when_late(db)
    socket = db.raw_connection.socket_io
    Thread.new do
      sleep TIMEOUT_SECONDS
      Thread.current[:is_late] = true
      warn "the database or the handler has timed out"
      socket.shutdown
    end
  end

  # Records the message's key with its work.
  def handle_once(properties, body)
    unless properties.message_id.to_s.empty? # without an id, a duplicate cannot be recognised
      key = "#{QUEUE}:#{properties.message_id}"
      claim = query("SELECT acemq.idempotency_claim($1)::text", key)
      warn "waiting for another instance, which holds the key #{key}" if claim == "in_progress"
      return claim == "duplicate" ? :done : :wait unless claim == "claimed"

      query("SELECT acemq.idempotency_confirm($1)", key)
    end
    handle(properties, body)
    :done
  end

  def classify(error)
    error = error.cause if error.cause.is_a?(PG::Error)
    sqlstate = error.result&.error_field(PG::PG_DIAG_SQLSTATE) if error.is_a?(PG::Error)
    case sqlstate || error
    when /\A(08|57P|25006)/, *LOST_CONNECTION then :wait # unreachable, shutting down or read-only
    when /\A(22|23|P0)/, *BAD_DATA then :bad_data # an invalid value, a violated constraint or a RAISE
    else :failed
    end
  end

  # Returns the first value. Unlike select_value, this is never answered from the query cache.
  def query(sql, *values)
    ApplicationRecord.connection.exec_query(sql, "acemq", values).rows.dig(0, 0)
  end
end

ReportsConsumer.new.run
