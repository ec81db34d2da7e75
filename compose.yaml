# PostgreSQL with acemq, and RabbitMQ, for trying things out.  See docs/operating/containers.md.
#
#   docker compose up --wait
#   docker compose exec postgres psql -U postgres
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
    healthcheck:
      # Over TCP, because the server that initializes the database answers on the socket and is then stopped.
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      retries: 60

  rabbitmq:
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
