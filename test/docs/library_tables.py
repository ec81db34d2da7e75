"""Tables of the AceMQ libraries, each with a message that has been sent, one that is retired, and one that waits."""

HEADERS = ('{"x-acemq-id": "%s", "x-acemq-type": "order.placed", "x-acemq-version": 2, "x-acemq-correlation": "c-1",'
           ' "x-acemq-attempt": 1, "x-acemq-first-seen": 1764468000123, "x-tenant": "acme", "x-items": 3}')
LIBRARY_TABLES = """
    CREATE TABLE ruby_outbox (id varchar(64) PRIMARY KEY, exchange_name varchar(255) NOT NULL, routing_key varchar(255)
        NOT NULL, body text NOT NULL, body_encoding varchar(16) NOT NULL, content_type varchar(255) NOT NULL, headers
        text NOT NULL, created_at timestamptz NOT NULL, published_at timestamptz, attempts integer NOT NULL DEFAULT 0,
        last_error varchar(1000), locked_by varchar(64), locked_until timestamptz);
    CREATE TABLE java_outbox (id varchar(64) PRIMARY KEY, exchange_name varchar(255) NOT NULL, routing_key varchar(255)
        NOT NULL, message_type varchar(255) NOT NULL, payload text NOT NULL, correlation_id varchar(64), causation_id
        varchar(64), created_at timestamptz NOT NULL, published_at timestamptz, attempts integer NOT NULL DEFAULT 0,
        last_error varchar(1000), locked_by varchar(64), locked_until timestamptz, headers text DEFAULT
        '{"x-region": "eu"}');
    CREATE TABLE dotnet_outbox (id varchar(64) PRIMARY KEY, exchange varchar(255) NOT NULL, routing_key varchar(255) NOT
        NULL, type varchar(255) NOT NULL, payload text NOT NULL, correlation_id varchar(64), causation_id varchar(64),
        created_at timestamp NOT NULL, published integer NOT NULL, attempts integer NOT NULL, last_error text,
        leased_until timestamp);
    CREATE TABLE python_outbox (id varchar(64) PRIMARY KEY, exchange_name varchar(255) NOT NULL, routing_key
        varchar(255) NOT NULL, body bytea NOT NULL, content_type varchar(255) NOT NULL, headers text NOT NULL,
        created_at bigint NOT NULL, attempts integer NOT NULL DEFAULT 0, last_error text);
    CREATE TABLE go_outbox (id varchar(255) PRIMARY KEY, exchange varchar(255) NOT NULL, routing_key varchar(255) NOT
        NULL, body bytea NOT NULL, content_type varchar(255) NOT NULL, headers text NOT NULL, created_at timestamp NOT
        NULL, attempts integer NOT NULL DEFAULT 0, last_error text);
    CREATE TABLE acemq_idempotency (message_id varchar(255) PRIMARY KEY, state varchar(16) NOT NULL, claimed_by
        varchar(64), recorded_at timestamptz NOT NULL, expires_at timestamptz NOT NULL);
    CREATE TABLE old_requests (id uuid PRIMARY KEY, received_at timestamptz NOT NULL);
    CREATE TABLE orders (id bigint PRIMARY KEY, state text NOT NULL, pay_by timestamptz NOT NULL);
    INSERT INTO ruby_outbox SELECT 'ruby-' || n, 'orders', 'k', CASE n WHEN 3 THEN 'rAEC' ELSE '{"n": 1}' END, CASE n
        WHEN 3 THEN 'base64' ELSE 'utf-8' END, CASE n WHEN 3 THEN 'application/octet-stream' ELSE 'application/json'
        END, format(HEADERS, 'ruby-' || n), now() + n * interval '1 s', CASE n WHEN 1 THEN now() END, CASE n WHEN 2 THEN
        10 ELSE 0 END, NULL, 'somebody', now() + interval '1 min' FROM generate_series(1, 3) n;
    INSERT INTO java_outbox SELECT 'java-' || n, 'orders', 'k', 'order.placed', '{"n": 1}', 'c-1', 'a-1', now() + n *
        interval '1 s', CASE n WHEN 1 THEN now() END, CASE n WHEN 2 THEN 10 ELSE 0 END FROM generate_series(1, 3) n;
    INSERT INTO dotnet_outbox SELECT 'dotnet-' || n, 'orders', 'k', 'order.placed', '{"n": 1}', 'c-1', NULL, now() + n *
        interval '1 s', CASE n WHEN 1 THEN 1 ELSE 0 END, CASE n WHEN 2 THEN 10 ELSE 0 END FROM generate_series(1, 3) n;
    INSERT INTO python_outbox SELECT 'python-' || n, 'orders', 'k', '{"n": 1}', 'application/json', format(HEADERS,
        'python-' || n), 1764468000000 + n FROM generate_series(2, 3) n;
    INSERT INTO go_outbox SELECT 'go-' || n, 'orders', 'k', '{"n": 1}', 'application/json', format(HEADERS, 'go-' || n),
        now() + n * interval '1 s' FROM generate_series(2, 3) n;
""".replace("HEADERS", "'" + HEADERS + "'")
