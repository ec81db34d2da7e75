"""Leader changes under load, in a Patroni cluster with the manual's configuration."""

import collections
import contextlib
import itertools
import os
import signal
import threading
import time

import psycopg2
import pytest

import managed
import processes
from checks import await_until, same_set
from cluster import fetch
from patroni_cluster import USER, await_member, logs, patroni_cluster
from recipes import recipe

CHANGES = ["switchover", "Patroni killed", "host dies", "shutdown", "switchover"] * 2
STANDBYS = "SELECT FROM pg_stat_replication WHERE state = 'streaming' AND application_name <> 'pg_basebackup'"

# Each key's messages are numbered in the transaction that adds them.
APPLICATION = """
    CREATE TABLE counters AS SELECT generate_series(0, 9) AS k, 0 AS n;
    CREATE TABLE sent (id text);
    CREATE TABLE effects (position serial, source text, k int, n int);
    CREATE FUNCTION record(source text, data jsonb) RETURNS jsonb LANGUAGE sql AS $$
        INSERT INTO effects (source, k, n) VALUES (source, (data ->> 'k')::int, (data ->> 'n')::int) RETURNING data $$;
    CREATE FUNCTION handle(m acemq.message) RETURNS void LANGUAGE plpgsql
    AS 'BEGIN PERFORM record(m.queue, m.payload); END';
    CREATE FUNCTION send(key int, OUT id text) LANGUAGE plpgsql AS $$
    DECLARE
        data jsonb;
    BEGIN
        UPDATE counters SET n = n + 1 WHERE k = key RETURNING to_jsonb(counters) INTO data;
        id := acemq.outbox_add('amq.fanout', 'k', data, ordering_key => key::text);
        INSERT INTO sent VALUES (id);
        PERFORM acemq.saga_start('saga', data) WHERE key = 0 AND EXISTS (TABLE acemq.saga);
    END $$;
    SELECT acemq.declare_queue(q), acemq.bind(q, 'amq.fanout') FROM unnest('{ordered,plain,wire}'::text[]) q;
    SELECT acemq.consumer_create('ordered', 'ordered', 'handle', concurrency => 2, ordered_by => 'payload:k'),
           acemq.consumer_create('plain', 'plain', 'handle');
"""
# With the extension, each message of key 0 also starts a run.
SAGA = """
    CREATE FUNCTION local_step(data jsonb) RETURNS jsonb RETURN record('local', data);
    CREATE FUNCTION remote_step(data jsonb) RETURNS jsonb RETURN record('remote', data);
    SELECT acemq.declare_queue('remote'), acemq.consumer_create('remote', 'remote', 'remote_step', mode => 'serve'),
           acemq.saga_define('saga', '[{"name": "local", "action": "local_step"},
                                       {"name": "remote", "action": {"routing_key": "remote"}, "timeout": "2 min"}]');
"""


def produce(member, committed, stop):
    """Until that server goes away: a deposed primary keeps its client."""
    try:
        with member.connect() as session:
            for key in itertools.cycle(range(10)):
                committed.append(fetch(session, "SELECT send(%s)", (key,))[0][0])
                if stop.wait(0.01):
                    return
    except psycopg2.Error as error:
        print(time.strftime("%X"), "the producer on", member.name, "has ended:", str(error).splitlines()[0])


def await_handled(leader):
    """All that was sent so far takes effect, once, and in order where asked."""
    counters = dict(leader.sql("TABLE counters"))
    expected = {(source, key): counters[key] for source in ("ordered", "plain") for key in counters}
    if managed.install == "extension":
        expected |= {(source, 0): counters[0] for source in ("local", "remote")}

    def missing():
        effects = collections.defaultdict(list)
        rows = leader.sql("SELECT source, k, array_agg(n ORDER BY position) FROM effects GROUP BY 1, 2")
        for source, key, numbers in rows:
            assert len(numbers) == len(set(numbers)), f"doubled: {source}, key {key}"
            assert source != "ordered" or numbers == list(range(1, len(numbers) + 1)), f"out of order: key {key}"
            effects[source, key] = numbers
        return [lane for lane, count in expected.items() if set(range(1, count + 1)).difference(effects[lane])]

    await_until(lambda: not missing(), 90,
                lambda: f"{missing()} are handled; {leader.sql('SELECT name, problem FROM acemq.consumers')}", 0.5)


def change_leader(members, leader, how):
    others = [member for member in members if member is not leader]
    if how == "switchover":
        # Patroni stops waiting for the result after a few seconds, so its answer says little.
        leader.api("/switchover", {"leader": leader.name, "candidate": await_member(others, "sync").name})
    elif how == "host dies":
        leader.crash()
    else:
        leader.end_patroni(signal.SIGTERM if how == "shutdown" else signal.SIGKILL)
    successor = await_member(others, "primary")
    await_until(lambda: successor.sql("SELECT 1 WHERE NOT pg_is_in_recovery()"), 60, "it is promoted", 0.2)
    return successor


def configuration(vhost):
    import yaml  # installed for --long only

    result = yaml.safe_load(recipe("Patroni")) | {"ttl": 20, "loop_wait": 1, "retry_timeout": 8}
    secret = processes.write_file(processes.new_dir("secret") + "/password", vhost.broker.password, USER, 0o600)
    result["postgresql"]["parameters"] |= {"acemq.url": vhost.url(), "acemq.password_file": secret}
    return result


@contextlib.contextmanager
def relay_of(members, vhost):
    """acemq-relay, with all members in its list of hosts."""
    environment = {"PGHOST": ",".join(member.directory for member in members), "PGUSER": "postgres",
                   "PGPORT": ",".join(str(member.port) for member in members),
                   "ACEMQ_URL": vhost.url(password=vhost.broker.password)}
    directory = processes.new_dir("relay")
    with processes.spawn([managed.program(), "run"], None, directory, f"{directory}/log",
                         {**environment, "ACEMQ_ALIVE_FILE": f"{directory}/alive"}) as relay:
        try:
            yield
        finally:
            relay.kill()
            print(processes.tail(f"{directory}/log"))


@pytest.mark.long_only
@pytest.mark.both_installs
def test_ten_leader_changes(broker, install):
    vhost = broker.vhost()
    committed, stop = [], threading.Event()
    with patroni_cluster(configuration(vhost)) as members, contextlib.ExitStack() as stack:
        leader = await_member(members, "primary")
        await_member(members, "sync")
        if install == "plain":
            leader.sql(managed.script() + APPLICATION)
            stack.enter_context(relay_of(members, vhost))
        else:
            leader.sql("CREATE EXTENSION acemq;" + APPLICATION + SAGA)
        for how in [*CHANGES, None]:
            producer = threading.Thread(target=produce, args=(leader, committed, stop), daemon=True)
            producer.start()
            goal = len(committed) + 200
            await_until(lambda: len(committed) >= goal, 120,
                        lambda: f"{leader.name} commits {goal - len(committed)} more\n{logs(members)}")
            await_handled(leader)  # a deposed primary still runs meanwhile
            for member in members:
                member.start()
            # A member that is still in pg_rewind would be damaged by the next change, and leave no standby.
            await_until(lambda: len(leader.sql(STANDBYS)) == 2, 120,
                        lambda: f"both standbys follow {leader.name}\n{logs(members)}", 0.3)
            await_member(members, "sync")
            if how:
                print(time.strftime("%X"), how, "after", len(committed), "messages")
                deposed, leader = leader, change_leader(members, leader, how)
                if (install, how) == ("plain", "Patroni killed"):
                    # acemq-relay stays with a writable server, until its Patroni is back and stops it.
                    relay = "SELECT FROM pg_stat_activity WHERE application_name = 'acemq-relay'"
                    assert deposed.sql(relay) and not leader.sql(relay)
                    deposed.start()
        stop.set()
        producer.join(60)

        unfinished = "SELECT 1 FROM acemq.outbox UNION SELECT 1 FROM acemq.sagas WHERE finished_at IS NULL"
        await_until(lambda: not leader.sql(unfinished), 90, "all is sent, and the sagas have finished", 0.5)
        await_handled(leader)
        assert leader.sql("SELECT DISTINCT state FROM acemq.sagas") == ([] if install == "plain" else [("complete",)])
        sent = {message_id for (message_id,) in leader.sql("TABLE sent")}
        assert sent >= set(committed)
        with vhost.collect("wire") as collector:
            await_until(lambda: sent <= set(collector.ids), 90, "every message is in the broker", 0.5)
        same_set(set(collector.ids), sent)
        print(len(sent), "messages;", len(collector.ids) - len(sent), "sent again")
    broker.delete_vhost(vhost)


@pytest.mark.long_only
@pytest.mark.extension_only("only the extension notices a physical backup")
def test_a_standby_that_patroni_has_rebuilt_is_not_fenced(broker):
    vhost = broker.vhost()
    vhost.declare("events")
    with patroni_cluster(configuration(vhost)) as members:
        leader = await_member(members, "primary")
        leader.sql("CREATE EXTENSION acemq")
        await_until(lambda: len(leader.sql(STANDBYS)) == 2, 120, lambda: logs(members), 0.3)
        standbys = [member for member in members if member is not leader]
        old_files = [processes.write_file(f"{member.directory}/data/old", "", USER, 0o600) for member in standbys]
        for member in standbys:
            await_until(lambda: member.api("/reinitialize", {"force": True}), 120, lambda: logs(members), 0.3)
        await_until(lambda: not any(map(os.path.exists, old_files)) and len(leader.sql(STANDBYS)) == 2, 120,
                    lambda: logs(members), 0.3)
        await_member(standbys, "sync")

        successor = change_leader(members, leader, "switchover")
        successor.sql("SELECT acemq.outbox_add('', 'events', '1')")
        assert vhost.get("events", 60).body == b"1"
    broker.delete_vhost(vhost)
