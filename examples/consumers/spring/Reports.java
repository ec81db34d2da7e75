package reports;

import com.rabbitmq.client.Channel;
import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.amqp.core.AcknowledgeMode;
import org.springframework.amqp.core.Message;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.listener.ListenerContainerConsumerFailedEvent;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.amqp.rabbit.listener.api.ChannelAwareMessageListener;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.json.JsonMapper;

/** Keeps a copy of each sale, with Spring AMQP. Change QUEUE and handle() for your own work. */
@SpringBootApplication
public class Reports {
    private static final String QUEUE = "reports";
    private static final int MAX_ATTEMPTS = 10;
    private static final long RETRY_MS = 1000;

    private static final Logger LOG = LoggerFactory.getLogger(Reports.class);
    private static final JsonMapper JSON =
        JsonMapper.builder().disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT).build();

    private final JdbcClient db;
    private final TransactionTemplate transaction;
    private final HikariDataSource pool;
    private final Duration timeout;
    private final AtomicBoolean stopping = new AtomicBoolean();

    Reports(JdbcClient db, TransactionTemplate transaction, HikariDataSource pool) {
        this.db = db;
        this.transaction = transaction;
        this.pool = pool;
        this.timeout = Duration.ofSeconds(Long.parseLong(pool.getDataSourceProperties().getProperty("socketTimeout")));
    }

    record SaleMessage(long id, Integer total, long revision) {}

    private void handle(Message message) {
        var headers = message.getMessageProperties().getHeaders();
        var type = String.valueOf(headers.get("x-acemq-type"));
        var version = String.valueOf(headers.get("x-acemq-version"));
        if (!Set.of("order.placed", "order.changed", "order.deleted").contains(type) || !"1".equals(version)) {
            throw new IllegalArgumentException("unknown message: " + type + ", version " + version);
        }
        var sale = JSON.readValue(message.getBody(), SaleMessage.class);
        Assert.notNull(sale, "the body is not a sale");
        db.sql("""
            INSERT INTO sale_copies (id, total, revision, deleted) VALUES (?, ?, ?, ?)
            ON CONFLICT (id) DO UPDATE
            SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
            WHERE sale_copies.revision < excluded.revision""")
            .params(sale.id(), sale.total(), sale.revision(), "order.deleted".equals(type)).update();
        var receipt = JSON.writeValueAsString(Map.of("id", sale.id(), "revision", sale.revision()));
        db.sql("SELECT acemq.outbox_add('', 'receipts', ?, message_id => ?, ordering_key => ?, correlation_id => ?)")
            .params(receipt, "receipt-" + sale.id() + "-" + sale.revision(), "sale-" + sale.id(),
                    Objects.toString(headers.get("x-acemq-correlation"), null))
            .query(String.class).single();
    }

    /** Records the message's key with its work. Returns false while another instance holds the key. */
    private boolean handleOnce(Message message) {
        var id = message.getMessageProperties().getMessageId();
        if (StringUtils.hasLength(id)) { // without an id, a duplicate cannot be recognised
            var key = QUEUE + ":" + id;
            var claim = db.sql("SELECT acemq.idempotency_claim(?)").param(key).query(String.class).single();
            if (!"claimed".equals(claim)) {
                return "duplicate".equals(claim);
            }
            db.sql("SELECT acemq.idempotency_confirm(?)").param(key).query(Boolean.class).single();
        }
        handle(message);
        return true;
    }

    /** Retries in place, so that no later message passes. The broker takes back what is left unsettled. */
    private void settle(Message message, Channel channel) throws IOException, InterruptedException {
        var id = message.getMessageProperties().getMessageId();
        var tag = message.getMessageProperties().getDeliveryTag();
        var attempts = 0;
        var timeouts = 0; // the first may be a failover
        while (channel.isOpen() && !stopping.get()) {
            var began = System.nanoTime();
            try {
                if (transaction.execute(status -> handleOnce(message))) {
                    channel.basicAck(tag, false);
                    return;
                }
                LOG.warn("message {} waits for another instance, which holds the key", id);
            } catch (RuntimeException error) {
                LOG.warn("could not handle message {}", id, error);
                var isLate = isLate(error, began);
                timeouts += isLate ? 1 : 0;
                if (!isOutage(error) || isLate && timeouts > 1) {
                    attempts++;
                    if (isBadData(error) || attempts == MAX_ATTEMPTS) {
                        channel.basicReject(tag, false);
                        return;
                    }
                } else if (pool.isRunning()) {
                    // After a failover the connections may lead to the old primary.
                    pool.getHikariPoolMXBean().softEvictConnections();
                }
            }
            Thread.sleep(RETRY_MS);
        }
    }

    /** The database is unreachable, shutting down or read-only. */
    private static boolean isOutage(Exception error) {
        return error instanceof CannotCreateTransactionException || sqlState(error).matches("(08|57P|25006).*");
    }

    /** The transaction had a connection, and has run out of time. */
    private boolean isLate(Exception error, long began) {
        return !(error instanceof CannotCreateTransactionException) && System.nanoTime() - began >= timeout.toNanos();
    }

    /** Waiting does not cure an invalid value, a violated constraint or a RAISE. */
    private static boolean isBadData(Exception error) {
        return error instanceof JacksonException || error instanceof IllegalArgumentException
            || sqlState(error).matches("(22|23|P0).*");
    }

    private static String sqlState(Throwable error) {
        if (error instanceof SQLException refusal) {
            // Hikari names no state when Spring rolls back on a connection that is lost.
            var isClosed = "Connection is closed".equals(refusal.getMessage());
            return isClosed ? "08003" : String.valueOf(refusal.getSQLState());
        }
        return error == null ? "" : sqlState(error.getCause());
    }

    /** The container reconnects by itself. The converter and retries of your other listeners do not apply to it. */
    @Bean
    SimpleMessageListenerContainer reportsContainer(ConnectionFactory broker) {
        var container = new SimpleMessageListenerContainer(broker);
        container.setQueueNames(QUEUE);
        container.setMessageListener((ChannelAwareMessageListener) this::settle);
        container.setAcknowledgeMode(AcknowledgeMode.MANUAL);
        container.setPrefetchCount(1);
        container.setMissingQueuesFatal(false);
        container.setForceStop(true); // stops after the current message
        container.setShutdownTimeout(25_000);
        return container;
    }

    @EventListener(ContextClosedEvent.class)
    void stop() {
        stopping.set(true);
    }

    /** After a fatal error, such as a refused login, Spring would run on without a subscription. */
    @EventListener
    void exitIfFatal(ListenerContainerConsumerFailedEvent event) {
        if (event.isFatal() && !stopping.get()) {
            new Thread(() -> System.exit(1)).start(); // the shutdown waits for the calling thread
        }
    }

    public static void main(String[] args) {
        SpringApplication.run(Reports.class, args);
    }
}
