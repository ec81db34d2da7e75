# A stand-in for the official image "postgres", with the interface that its documentation describes.

ARG DEBIAN_IMAGE
FROM ${DEBIAN_IMAGE}
ARG PG_MAJOR
RUN mkdir -p /docker-entrypoint-initdb.d /etc/postgresql-common/createcluster.d \
    && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.d/none.conf \
    && printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql-${PG_MAJOR} \
    && rm -rf /var/lib/apt/lists/*
ENV LANG=C.UTF-8 PG_MAJOR=${PG_MAJOR} PGDATA=/var/lib/postgresql/${PG_MAJOR}/docker \
    PATH=/usr/local/bin:/usr/sbin:/usr/bin:/usr/lib/postgresql/${PG_MAJOR}/bin
COPY entrypoint /usr/local/bin/docker-entrypoint.sh
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["postgres"]
