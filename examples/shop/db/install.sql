-- On a managed server, replace this file with the output of "acemq-relay sql".

CREATE EXTENSION IF NOT EXISTS acemq;
