"""Helpers for tests of deploys."""

import contextlib
import json
import re
import threading

import pytest

import managed
from checks import await_until
from cluster import fetch
from consuming import WAIT, await_lock_wait, consumer
from failures import error_of

STRICT = "SET LOCAL acemq.deploy_strict = on;"
LENIENT = "SET LOCAL acemq.deploy_strict = off;"

# The reasons for which a file can omit an event, as the deploy's error introduces the lines for each.
ROLLBACK, MEANT = "If this is a rollback", "If the removal is intended"
TAKEN_OVER = "If another service takes"


def script(*calls, name="shop"):
    """A definitions file with these calls of acemq's functions."""
    return (f"SELECT acemq.deploy_begin('{name}');" + "".join(f"SELECT acemq.{call};" for call in calls)
            + "SELECT * FROM acemq.deploy_end()")


def deploy(db, *calls, name="shop"):
    """Run that file in one transaction; its rows."""
    return db.sql(script(*calls, name=name))


def calls_in(text, reason):
    """The calls that an error or warning offers for that reason, each once."""
    blocks = re.findall(re.escape(reason) + r".*:((?:\n    .*)+)", text)
    return list(dict.fromkeys(re.findall(r"^    SELECT acemq\.(.*);$", "".join(blocks), re.M)))


def lines_for(db, reason, *calls, name="shop"):
    """The file must fail as it is.  Returns the calls that its error offers for that reason."""
    error = error_of(db.sql, STRICT + script(*calls, name=name))
    assert error.pgcode == "55000", error.pgerror
    return calls_in(error.diag.message_primary, reason)


def deploy_pasted(db, reason, *calls, name="shop"):
    """The file must fail as it is, and pass with the lines of its error.  Returns the rows of that run."""
    return db.sql(STRICT + script(*calls, *lines_for(db, reason, *calls, name=name), name=name))


def unbind(queue, key="placed"):
    return f"unbind('{queue}', 'orders', '{key}')"


def versioned(version, *calls, name="shop"):
    """The file of an application whose instances all run it when they start."""
    return (f"DO $$ BEGIN IF NOT acemq.deploy_try_begin('{name}', {version}) THEN RETURN; END IF;"
            + "".join(f"PERFORM acemq.{call};" for call in calls) + "PERFORM acemq.deploy_end(); END $$")


def warnings_of(db, statements):
    """Run the statements in one transaction; the warnings and notices, each with its detail and hint."""
    connection = db.connect(True)
    fetch(connection, statements)
    connection.close()
    return [notice for notice in connection.notices if notice.startswith("WARNING") or "HINT:" in notice]


def without_end(file):
    return file.removesuffix("SELECT * FROM acemq.deploy_end()")


def changes(rows):
    return [row[:3] for row in rows]


def declared(db):
    """The names of the declarations, without unbinds."""
    return {name for (name,) in db.sql("""SELECT name FROM acemq.topology WHERE NOT definition @> '{"bound":false}'""")}


def service(queue, name="billing", keys=("placed",), handler="handle", type="classic", **options):
    """The calls for a consumer and its queue, which is bound to the exchange orders."""
    return ["declare_exchange('orders')", f"declare_queue('{queue}', '{type}')",
            *(f"bind('{queue}', 'orders', '{key}')" for key in keys),
            f"consumer_define('{name}', '{queue}', '{handler}', '{json.dumps(options)}')"]


def unordered(*arguments, **options):
    """The same for a consumer that keeps no order, and so can split, merge and move without a warning."""
    return service(*arguments, **{"ordered_by": "none", **options})


def application(queue):
    """The same without the consumer, for a queue that an application reads."""
    return service(queue)[:-1]


def send(db, numbers):
    """For each number N, a message {"n": N} with the id mN.  Waits until the broker has them."""
    db.sql("SELECT acemq.outbox_add('orders', 'placed', jsonb_build_object('n', n), message_id => 'm' || n)"
           " FROM unnest(%s) n", (list(numbers),))
    db.sql("SELECT acemq.outbox_sweep('60 s')")


def await_moved(db, name="billing"):
    await_until(lambda: consumer(db, name)["moving_from"] is None, WAIT,
                lambda: f"the end of the move: {consumer(db, name)}, {db.sql('TABLE acemq.topology')}", 0.05)


@contextlib.contextmanager
def second_database(db, relay_settings):
    """Another database of the same install that uses the same virtual host."""
    name = db.name + "_second"
    with (managed.served_database(db.cluster, name, db.vhost) if db.is_plain
          else db.cluster.database(name, relay_settings(db.vhost))) as database:
        database.vhost = db.vhost
        yield database


def broker_bindings(db):
    """The queue and the routing key of each binding that the exchange orders has in the broker."""
    listing = db.vhost.broker.ctl("list_bindings", "-q", "-p", db.vhost.name,
                                  "source_name", "destination_name", "routing_key")
    return sorted(tuple(line.split()[1:]) for line in listing.splitlines() if line.startswith("orders"))


def behind(db, first, second):
    """Run `second` while the transaction of `first` is open, and return its rows once that has committed."""
    connection, rows = db.connect(), []
    fetch(connection, first)
    thread = threading.Thread(target=lambda: rows.extend(fetch(db.connect(True), second)))
    thread.start()
    await_lock_wait(db, "client backend")
    connection.commit()
    thread.join()
    return changes(rows)


SAGA = """saga_define('s', '[{"name": "a", "action": {"routing_key": "k"}}]')"""


def reader(name="r", stream="s", handler="handle", **options):
    options = json.dumps({"stream_offset": "first", **options})
    return [f"declare_stream('{stream}')", f"consumer_define('{name}', '{stream}', '{handler}', '{options}')"]


def advance(db, name, offset):
    """As if the reader had handled the messages up to this one."""
    db.sql("INSERT INTO acemq.consumer_position (consumer, start, handled) SELECT id, 'first', %s FROM acemq.consumer"
           " WHERE name = %s ON CONFLICT (consumer) DO UPDATE SET handled = excluded.handled", (offset, name))


def positions(db):
    return dict(db.sql("SELECT name, stream_position FROM acemq.consumers"))


def former(db):
    return db.sql("SELECT name, queue, paused, stream_position FROM acemq.former_consumers ORDER BY 1, 2")


def assert_warns(db, file, *texts):
    """The file gives one warning for each text."""
    warnings = warnings_of(db, file)
    assert len(warnings) == len(texts) and all(text in "".join(warnings) for text in texts), warnings


def add_dead_letter(db, name, key):
    return db.value("SELECT acemq._dead_letter_add(id, 'dead_lettered', acemq.make_message('{}'), 'e', NULL, NULL,"
                    " '\\x0000', 'body', %s, NULL::jsonb) FROM acemq.consumer WHERE name = %s", (key, name))


def try_out(db, statements, query="SELECT"):
    """The warnings of the statements and the rows of the query, in a transaction that is rolled back."""
    connection = db.connect()
    with connection.cursor() as cursor:
        cursor.execute(f"{statements}; {query}")
        rows = cursor.fetchall()
    connection.close()
    return connection.notices, rows


@pytest.fixture
def db_without_broker(new_db):
    """A file whose tests need no broker assigns this to `db`."""
    return new_db()
