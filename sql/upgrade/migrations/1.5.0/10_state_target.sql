CREATE TYPE acemq._state_target AS (
    exchange text COLLATE "C",
    name     text COLLATE "C",
    source   regclass,
    version  integer,
    queue    text COLLATE "C",
    id_type  text COLLATE "C",
    channel  text COLLATE "C"
);
COMMENT ON TYPE acemq._state_target IS
    'internal: the checked arguments of state_add(), which say what is sent and where to';
