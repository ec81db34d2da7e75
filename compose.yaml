# PostgreSQL with acemq, and RabbitMQ, for trying things out.  See docs/operating/containers.md.
#
#   docker compose up --wait
#   docker compose exec postgres psql -U postgres
#
# The profile "plain" has a stock PostgreSQL with the plain SQL install and acemq-relay instead:
#
#   docker compose up --wait relay
#   docker compose exec plain-postgres psql -U postgres
#
# The passwords are no secret, so the ports are open to this machine only.

services:
  postgres:
    build:
      context: .
      target: postgres
    environment:
      POSTGRES_PASSWORD: acemq
      ACEMQ_URL: amqp://acemq:acemq@rabbitmq
    ports:
      - "127.0.0.1:${POSTGRES_PORT:-5432}:5432"
    depends_on:
      rabbitmq:
        condition: service_healthy
    healthcheck: &postgres-is-ready
      # Over TCP, because the server that initializes the database answers on the socket and is then stopped.
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      retries: 60

  rabbitmq: &rabbitmq
    image: rabbitmq:4-management
    # RabbitMQ finds its data by the host name.
    hostname: rabbitmq
    environment:
      RABBITMQ_DEFAULT_USER: acemq
      RABBITMQ_DEFAULT_PASS: acemq
    ports:
      - "127.0.0.1:${AMQP_PORT:-5672}:5672"
      - "127.0.0.1:${MANAGEMENT_PORT:-15672}:15672"
    healthcheck:
      # The broker opens this port as the last step of starting.
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/5672"]
      interval: 2s
      retries: 60

  relay:
    profiles: [plain]
    build: &relay-image
      context: .
      target: relay
    environment:
      ACEMQ_DATABASE_URL: postgresql://postgres:acemq@plain-postgres/postgres
      ACEMQ_URL: amqp://acemq:acemq@plain-rabbitmq
    depends_on:
      plain-postgres:
        condition: service_healthy
      plain-rabbitmq:
        condition: service_healthy

  plain-postgres:
    profiles: [plain]
    image: postgres:18
    environment:
      POSTGRES_PASSWORD: acemq
    volumes:
      - plain-script:/docker-entrypoint-initdb.d:ro
    ports:
      - "127.0.0.1:${PLAIN_POSTGRES_PORT:-5433}:5432"
    depends_on:
      plain-script:
        condition: service_completed_successfully
    healthcheck: *postgres-is-ready

  # Writes the install script, which the server runs when it makes its data directory.
  plain-script:
    profiles: [plain]
    build: *relay-image
    user: root  # who owns a new volume
    entrypoint: [sh, -c, "acemq-relay sql >/script/acemq.sql"]
    volumes:
      - plain-script:/script

  # On one broker, the two databases would take each other's messages.
  plain-rabbitmq:
    <<: *rabbitmq
    profiles: [plain]
    hostname: plain-rabbitmq
    ports:
      - "127.0.0.1:${PLAIN_AMQP_PORT:-5673}:5672"
      - "127.0.0.1:${PLAIN_MANAGEMENT_PORT:-15673}:15672"

volumes:
  plain-script:
