# frozen_string_literal: true

# Takes the messages that acemq-relay posts, and handles each once. A subclass defines consumer and handle.
# As a Metal controller it has no CSRF check and no login, and does not parse or log the body.
class EndpointController < ActionController::Metal
  # Makes a dead letter at once. Use it for a bad message, not for a business outcome.
  class Rejected < StandardError; end

  # The message comes again after the delay, which is a duration or a number of seconds, and loses no attempt.
  class Later < StandardError
    def initialize(reason, delay)
      super(reason)
      @delay = delay
    end

    def retry_after = [@delay.to_f.ceil, 1].max.to_s
  end

  # A handler raises this when something that all messages need is down or busy.
  class Unavailable < Later
    def status = 503
  end

  # A handler raises this when only its own message must wait.
  class Postponed < Later
    def status = 409
  end

  MAX_BYTES = 32.megabytes

  def receive
    verify_and_take
  rescue Rejected => e
    answer(422, e.message)
  rescue Later => e
    answer(e.status, e.message, "Retry-After" => e.retry_after)
  rescue StandardError, ScriptError => e
    # Rails would answer some errors with 404, and others with 422, which makes a dead letter at once.
    Rails.logger.error("could not handle a message for #{consumer}: #{e.full_message(highlight: false)}")
    answer(500, "see the log")
  end

  private

  def verify_and_take
    body = request.body.read(MAX_BYTES + 1).to_s
    return answer(413, "the message is too large") if body.bytesize > MAX_BYTES

    # Connect first, so that a refused login fails the relay's probes too, and the messages wait.
    ApplicationRecord.connection.verify!
    return answer(401, "wrong signature") unless signed?(body)

    take(JSON.parse(body, decimal_class: BigDecimal)) # A Float would round amounts.
  end

  def take(message)
    return answer(401, "this route is for the consumer #{consumer}") if message["consumer"] != consumer

    case handle_once(message)
    when "claimed", "duplicate" then answer(204, "")
    when "in_progress" then raise Postponed.new("another request holds the key", 5.seconds)
    else answer(500, "the handler has raised ActiveRecord::Rollback")
    end
  end

  def handle_once(message)
    ApplicationRecord.transaction do
      claim = query("SELECT acemq.idempotency_claim($1)::text", message["key"]).rows.dig(0, 0)
      if claim == "claimed"
        handle(message)
        # This fails if the handler has swallowed an error, after which a commit would silently roll back.
        query("SELECT acemq.idempotency_confirm($1)", message["key"])
      end
      claim
    end
  end

  # Unlike select_value, this is never answered from the query cache.
  def query(sql, *values) = ApplicationRecord.connection.exec_query(sql, "acemq", values)

  def answer(status, text, more_headers = {})
    self.status = status
    self.content_type = "text/plain"
    headers.merge!(more_headers)
    self.response_body = text
  end

  # As in Standard Webhooks, whose header can list several signatures.
  def signed?(body)
    id, sent, given = %w[id timestamp signature].map { |name| request.headers["webhook-#{name}"].to_s.b }
    expected = "v1,#{OpenSSL::HMAC.base64digest('SHA256', secret, "#{id}.#{sent}.#{body}")}"
    recent?(sent) && given.split.any? { |signature| Rack::Utils.secure_compare(signature, expected) }
  end

  def recent?(timestamp) = (Time.now.to_i - timestamp.to_i).abs <= 300

  def secret
    key = ENV.fetch("ACEMQ_ENDPOINT_SECRET", "").delete_prefix("whsec_").unpack1("m")
    key.bytesize >= 24 ? key : raise("ACEMQ_ENDPOINT_SECRET is missing or too short")
  end
end
