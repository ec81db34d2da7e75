package reports;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.standardwebhooks.Webhook;
import com.standardwebhooks.exceptions.EmptyWebhookSecretException;
import com.standardwebhooks.exceptions.WebhookVerificationException;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.http.MediaType;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.json.JsonFactory;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.cfg.JsonNodeFeature;
import tools.jackson.databind.json.JsonMapper;

/** Takes the messages that acemq-relay posts to a controller, and handles each once. */
@Component
public class Endpoint {
    private static final int MAX_BYTES = 32 << 20;
    private static final Logger LOG = LoggerFactory.getLogger(Endpoint.class);
    private static final JsonFactory PARSERS = JsonFactory.builder()
        .streamReadConstraints(StreamReadConstraints.builder().maxStringLength(MAX_BYTES).build()).build();
    // A double would round amounts.
    private static final JsonMapper JSON = JsonMapper.builder(PARSERS)
        .enable(JsonNodeFeature.USE_BIG_DECIMAL_FOR_FLOATS).build();

    private final JdbcClient db;
    private final TransactionTemplate transaction;
    private final Webhook webhook;

    /** The body of a request. */
    public record Message(String consumer, String key, String id, String type, int version,
                          @JsonProperty("correlation_id") String correlationId, JsonNode payload) {}

    /** Makes a dead letter at once. Use it for a bad message, not for a business outcome. */
    public static class Rejected extends RuntimeException {
        private static final long serialVersionUID = 1L;

        public Rejected(String reason) {
            super(reason);
        }
    }

    /** The message comes again after the delay, and loses no attempt. */
    public static sealed class Later extends RuntimeException {
        private static final long serialVersionUID = 1L;

        private final int status;
        private final long seconds;

        private Later(int status, String reason, Duration delay) {
            super(reason);
            this.status = status;
            this.seconds = Math.max(1, Math.ceilDiv(delay.toMillis(), 1000));
        }
    }

    /** A handler throws this when something that all messages need is down or busy. */
    public static final class Unavailable extends Later {
        private static final long serialVersionUID = 1L;

        public Unavailable(String reason, Duration delay) {
            super(503, reason, delay);
        }
    }

    /** A handler throws this when only its own message must wait. */
    public static final class Postponed extends Later {
        private static final long serialVersionUID = 1L;

        public Postponed(String reason, Duration delay) {
            super(409, reason, delay);
        }
    }

    Endpoint(JdbcClient db, TransactionTemplate transaction, @Value("${ACEMQ_ENDPOINT_SECRET}") String secret)
            throws EmptyWebhookSecretException {
        this.db = db;
        this.transaction = transaction;
        this.webhook = new Webhook(secret);
    }

    /** The handler's work in Spring's transaction commits with the message's key. */
    @SuppressWarnings("PMD.AvoidCatchingGenericException")
    public ResponseEntity<String> receive(String consumer, HttpServletRequest request, Consumer<Message> handle)
            throws IOException {
        var bytes = request.getInputStream().readNBytes(MAX_BYTES + 1);
        if (bytes.length > MAX_BYTES) {
            return refusal(413).body("the message is too large");
        }
        var body = new String(bytes, StandardCharsets.UTF_8);
        try {
            // This connects first, so that a refused login fails the relay's probes too, and the messages wait.
            return transaction.execute(status -> isSigned(request, body)
                ? handleOnce(consumer, JSON.readValue(body, Message.class), handle)
                : refusal(401).body("wrong signature"));
        } catch (Rejected error) {
            return refusal(422).body(error.getMessage());
        } catch (Later error) {
            return refusal(error.status).header("Retry-After", Long.toString(error.seconds)).body(error.getMessage());
        } catch (RuntimeException | Error error) {
            // Spring Security or an exception handler could answer 401 or 422, which mean something else to the relay.
            LOG.error("could not handle a message for {}", consumer, error);
            return refusal(500).body("see the log");
        }
    }

    private ResponseEntity<String> handleOnce(String consumer, Message message, Consumer<Message> handle) {
        if (!consumer.equals(message.consumer())) {
            return refusal(401).body("this route is for the consumer " + consumer);
        }
        var claim = db.sql("SELECT acemq.idempotency_claim(?)").param(message.key()).query(String.class).single();
        if ("in_progress".equals(claim)) {
            throw new Postponed("another request holds the key", Duration.ofSeconds(5));
        }
        if ("claimed".equals(claim)) {
            handle.accept(message);
            // This fails if the handler has swallowed an error, after which a commit would silently roll back.
            db.sql("SELECT acemq.idempotency_confirm(?)").param(message.key()).query(Boolean.class).single();
        }
        return ResponseEntity.noContent().build();
    }

    private boolean isSigned(HttpServletRequest request, String body) {
        Map<String, List<String>> headers = Stream.of("webhook-id", "webhook-timestamp", "webhook-signature")
            .collect(Collectors.toMap(name -> name, name -> Collections.list(request.getHeaders(name))));
        try {
            webhook.verify(body, headers);
            return true;
        } catch (WebhookVerificationException error) {
            return false;
        }
    }

    private static ResponseEntity.BodyBuilder refusal(int status) {
        return ResponseEntity.status(status).contentType(MediaType.TEXT_PLAIN);
    }
}
