package reports;

import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.util.Map;
import java.util.Set;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import tools.jackson.databind.json.JsonMapper;

/** Keeps a copy of each sale. */
@RestController
public class Reports {
    private static final Set<String> TYPES = Set.of("order.placed", "order.changed", "order.deleted");

    private final Endpoint endpoint;
    private final JdbcClient db;
    private final JsonMapper json;

    record Sale(long id, Integer total, long revision) {}

    Reports(Endpoint endpoint, JdbcClient db, JsonMapper json) {
        this.endpoint = endpoint;
        this.db = db;
        this.json = json;
    }

    @PostMapping("/acemq/reports")
    ResponseEntity<String> receive(HttpServletRequest request) throws IOException {
        return endpoint.receive("reports", request, this::handle);
    }

    private void handle(Endpoint.Message message) {
        if (!TYPES.contains(message.type()) || !message.payload().isObject()) {
            throw new Endpoint.Rejected("unknown message: " + message.type());
        }
        var sale = json.treeToValue(message.payload(), Sale.class);
        db.sql("""
            INSERT INTO sale_copies (id, total, revision, deleted) VALUES (?, ?, ?, ?)
            ON CONFLICT (id) DO UPDATE
            SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
            WHERE sale_copies.revision < excluded.revision""")
            .params(sale.id(), sale.total(), sale.revision(), "order.deleted".equals(message.type())).update();
        var receipt = json.writeValueAsString(Map.of("id", sale.id(), "revision", sale.revision()));
        db.sql("SELECT acemq.outbox_add('', 'receipts', ?, message_id => ?, ordering_key => ?, correlation_id => ?)")
            .params(receipt, "receipt-" + sale.id() + "-" + sale.revision(), "sale-" + sale.id(),
                    message.correlationId())
            .query(String.class).single();
    }
}
