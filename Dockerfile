# Three images, described in docs/operating/containers.md:
#
#   docker build --target postgres -t acemq-postgres .    PostgreSQL with acemq preloaded (the default)
#   docker build --target relay -t acemq-relay .          acemq-relay, for the plain SQL install
#   docker build --target cnpg -t acemq-cnpg .            an extension image for CloudNativePG

ARG PG_MAJOR=18
ARG DEBIAN_RELEASE=trixie
# Both must be of the same Debian release, because the relay is built on the first and runs on the second.
ARG POSTGRES_IMAGE=postgres:${PG_MAJOR}-${DEBIAN_RELEASE}
ARG DEBIAN_IMAGE=debian:${DEBIAN_RELEASE}-slim


FROM ${POSTGRES_IMAGE} AS build
ARG PG_MAJOR
RUN apt-get update \
    && apt-get install -y --no-install-recommends gcc make libc6-dev postgresql-server-dev-${PG_MAJOR} \
        libcurl4-openssl-dev libmicrohttpd-dev libpq-dev librabbitmq-dev libssl-dev zlib1g-dev \
    && rm -rf /var/lib/apt/lists/*
COPY . /src
RUN cd /src \
    && make -s -j"$(nproc)" install PG_CONFIG=/usr/lib/postgresql/${PG_MAJOR}/bin/pg_config \
        DESTDIR=/out RELAY_BINDIR=/relay \
    && strip /out/relay/acemq-relay \
    && docker/cnpg-layout ${PG_MAJOR} /out /out/cnpg


FROM ${DEBIAN_IMAGE} AS relay
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libcurl4 libmicrohttpd12 libpq5 librabbitmq4 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --create-home acemq
COPY --from=build /out/relay/acemq-relay /usr/local/bin/
# A number, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
HEALTHCHECK --interval=10s --timeout=10s CMD ["acemq-relay", "alive"]
ENTRYPOINT ["acemq-relay"]
CMD ["run"]


FROM scratch AS cnpg
COPY --from=build /out/cnpg /
USER 65532:65532


FROM ${POSTGRES_IMAGE} AS postgres
ARG PG_MAJOR
# initdb copies the sample configuration, so the library stays preloaded when a user replaces the command.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libcurl4 librabbitmq4 \
    && rm -rf /var/lib/apt/lists/* \
    && printf '%s\n' "shared_preload_libraries = 'acemq'" "max_worker_processes = 16" \
        >> /usr/share/postgresql/${PG_MAJOR}/postgresql.conf.sample
COPY --from=build /out/usr /usr
COPY docker/connect-database /docker-entrypoint-initdb.d/000-acemq.sh
