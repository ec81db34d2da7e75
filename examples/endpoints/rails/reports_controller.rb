# frozen_string_literal: true

# Keeps a copy of each sale. Add this to config/routes.rb: post "/acemq/reports", to: "reports#receive"
class ReportsController < EndpointController
  TYPES = %w[order.placed order.changed order.deleted].freeze

  private

  def consumer = "reports"

  def handle(message)
    type, sale = message.values_at("type", "payload")
    raise Rejected, "unknown message: #{type}" unless TYPES.include?(type) && sale

    query(<<~SQL, *sale.values_at("id", "total", "revision"), type == "order.deleted")
      INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
      ON CONFLICT (id) DO UPDATE
      SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
      WHERE sale_copies.revision < excluded.revision
    SQL
    query("SELECT acemq.outbox_add('', 'receipts', $1, message_id => $2, ordering_key => $3, correlation_id => $4)",
          sale.slice("id", "revision").to_json, "receipt-#{sale['id']}-#{sale['revision']}",
          "sale-#{sale['id']}", message["correlation_id"])
  end
end
