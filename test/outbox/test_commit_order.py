"""G5 without any fault: a lane keeps its order wherever a backend is delayed between an add and the end of its commit.

A transaction numbers its messages from the row of its account, which it keeps locked, so each account's messages
must arrive as 1, 2, 3.  After every step of a transaction another message is sent, which takes the relay past its rows.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import socket
import subprocess
import sys

import pytest

import managed
import processes
from checks import await_until
from cluster import bin_dir, fetch
from consuming import WAIT

SETUP = """
CREATE TABLE account (id int PRIMARY KEY, sent int NOT NULL DEFAULT 0);
INSERT INTO account SELECT generate_series(0, 999);
CREATE FUNCTION send(account_id int, has_key boolean, kind text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    key constant text := CASE WHEN has_key THEN account_id END;
    body jsonb;
BEGIN
    UPDATE account SET sent = sent + 1 WHERE id = account_id RETURNING jsonb_build_array(id, sent) INTO body;
    CASE kind
        WHEN 'add' THEN PERFORM acemq.outbox_add('', 'q', body, ordering_key => key);
        WHEN 'many' THEN PERFORM acemq.outbox_add_many('', 'q', ARRAY[body], ordering_keys => ARRAY[key]);
        WHEN 'due' THEN PERFORM acemq.schedule_in('0', '', 'q', body, ordering_key => key);
        WHEN 'savepoint' THEN
            BEGIN
                PERFORM acemq.outbox_add('', 'q', body, ordering_key => key);
            EXCEPTION WHEN division_by_zero THEN
            END;
    END CASE;
END $$;
"""
KINDS = ["add", "many", "due", "savepoint"]
ONE_PHASE = ["COMMIT", "ROLLBACK"]
TWO_PHASES = ["COMMIT PREPARED", "COMMIT PREPARED elsewhere", "ROLLBACK PREPARED"]
HOLDS = 4  # before and after acemq's callbacks for the two events of a commit or prepare

# `first` adds its messages a step apart.  The `next` transaction begins at step `next_at`, and may wait for the row.
Story = collections.namedtuple("Story", "has_key first ending next next_at")


def stories(endings, rng):
    """Every ending, with the next transaction at every step, and without one."""
    for ending in endings:
        for next_at in [None, *range(1 if ending == "ROLLBACK" else HOLDS + 2)]:
            yield Story(rng.random() < 0.7, rng.choices(KINDS, k=2 if next_at is None else rng.randint(1, 2)), ending,
                        rng.choices(KINDS, k=rng.randint(1, 2)), next_at)


@pytest.fixture(scope="module")
def library():
    directory = processes.new_dir("steps")
    os.chmod(directory, 0o755)
    headers = subprocess.check_output([f"{bin_dir()}/pg_config", "--includedir-server"], text=True).strip()
    source = os.path.join(os.path.dirname(__file__), "commit_steps.c")
    subprocess.run(["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-isystem", headers,
                    "-o", f"{directory}/steps.so", source], check=True)
    return f"{directory}/steps.so"


class Stage:
    def __init__(self, db, library, queue, threads):
        self.db, self.queue, self.threads = db, queue, threads
        self.directory = processes.new_dir("holds")
        os.chmod(self.directory, 0o755)
        self.by_account = collections.defaultdict(list)
        self.plays = []
        self.markers = itertools.count(1)
        self.accounts = itertools.count(1)
        db.sql(SETUP + "CREATE FUNCTION hold_at_steps(text) RETURNS void LANGUAGE c AS %s", (library,))

    def arrived(self):
        for message in self.queue.messages[sum(map(len, self.by_account.values())):]:
            account, number = json.loads(message.body)
            self.by_account[account].append(number)
        return self.by_account

    def let_relay_pass(self):
        number = next(self.markers)
        self.db.sql("SELECT acemq.outbox_add('', 'q', %s, ordering_key => 'marker')", (f"[0, {number}]",))
        await_until(lambda: number in self.arrived()[0], WAIT, "a held backend does not hold up the relay", 0.002)

    def first_transaction(self, story, account):
        """Yields at each step from the last add on, and None at those before."""
        path = f"{self.directory}/{account}"
        with contextlib.closing(self.db.connect(True)) as session, socket.socket(socket.AF_UNIX) as listener:
            fetch(session, "BEGIN; SELECT hold_at_steps(%s)", (path,))
            for kind in story.first[:-1]:
                fetch(session, "SELECT send(%s, %s, %s)", (account, story.has_key, kind))
                yield None
            fetch(session, "SELECT send(%s, %s, %s), hold_at_steps(%s)",
                  (account, story.has_key, story.first[-1], path))
            yield 0
            if story.ending == "ROLLBACK":
                fetch(session, "ROLLBACK")
                return
            listener.bind(path)
            os.chmod(path, 0o777)
            listener.listen()
            listener.settimeout(WAIT)
            name = f"'{self.db.name}.{account}'"
            ending = self.threads.submit(fetch, session,
                                         "COMMIT" if story.ending == "COMMIT" else f"PREPARE TRANSACTION {name}")
            for step in range(1, HOLDS + 1):
                with listener.accept()[0]:
                    yield step
            ending.result(WAIT)
            listener.close()
            yield HOLDS + 1
            if story.ending == "COMMIT PREPARED elsewhere":
                self.db.sql(f"COMMIT PREPARED {name}")
            elif story.ending != "COMMIT":
                fetch(session, f"{story.ending} {name}")

    def play(self, story, account):
        """Yields whenever the relay is to pass."""
        session, running = self.db.connect(True), None
        blockers = f"SELECT pg_blocking_pids({session.get_backend_pid()})"
        with contextlib.closing(self.first_transaction(story, account)) as steps:
            for step in steps:
                if step is not None and step == story.next_at:
                    calls = [f"send({account}, {story.has_key}, '{kind}')" for kind in story.next]
                    running = self.threads.submit(fetch, session, "SELECT " + ", ".join(calls))
                if running:
                    await_until(lambda: running.done() or self.db.value(blockers), WAIT, interval=0.002)
                yield
        if running:
            running.result(WAIT)
        session.close()
        yield

    def begin(self, story, account):
        self.plays.append(self.play(story, account))
        return self.plays[-1]

    def close(self):
        """After a failure, no backend may stay held or blocked."""
        for play in self.plays:
            play.close()
        self.db.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity"
                    " WHERE datname = current_database() AND query ~ '^(SELECT send|PREPARE)'")
        for (name,) in self.db.sql("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"):
            self.db.sql("ROLLBACK PREPARED %s", (name,))

    def check(self, cast, together, rng):
        waiting = dict(zip(self.accounts, cast))
        expected = dict(waiting)
        playing = []
        while waiting or playing:
            if waiting and len(playing) < together:
                account, story = waiting.popitem()
                playing.append(self.begin(story, account))
            for play in rng.sample(playing, rng.randint(1, len(playing))):
                if next(play, "ended"):
                    playing.remove(play)
            self.let_relay_pass()
        sent = dict(self.db.sql("SELECT id, sent FROM account WHERE id = ANY (%s)", (list(expected),)))
        self.db.sql("SELECT acemq.outbox_sweep('60 s')")
        self.let_relay_pass()
        arrived = self.arrived()
        assert [(story, arrived[account]) for account, story in expected.items()
                if arrived[account] != list(range(1, sent[account] + 1))] == []


@contextlib.contextmanager
def stage_on(cluster, broker, library):
    # A held commit that notifies would block the others that do.  The worker's poll could hide a missing report.
    settings = {"notify": "off"} if managed.install == "plain" else {"poll_interval": "60 s"}
    vhost = broker.vhost()
    with managed.relaying_database(cluster, "steps", vhost, **settings) as db, \
            vhost.collect(vhost.declare("q")) as queue, concurrent.futures.ThreadPoolExecutor(16) as threads, \
            contextlib.closing(Stage(db, library, queue, threads)) as made:
        yield made
    broker.delete_vhost(vhost)


@pytest.fixture
def stage(install_cluster, broker, library):
    with stage_on(install_cluster, broker, library) as made:
        yield made


def check_stories(stage, endings, rounds):
    """The worker merges the reports of neighbouring ids, which can hide a missing one.  So some stories run alone."""
    for seed in range(rounds):
        rng = random.Random(seed)
        cast = list(stories(endings, rng))
        stage.check(rng.sample(cast, len(cast)), 1 if seed % 2 == 0 and not stage.db.is_plain else 8, rng)


@pytest.mark.both_installs
def test_a_backend_is_held_at_each_step_of_its_commit(stage, by_size):
    check_stories(stage, ONE_PHASE, by_size(gate=2, release=10, long=80))


@pytest.mark.long_only
def test_a_backend_is_held_at_each_step_of_two_phases(two_phase, stage, by_size):
    check_stories(stage, TWO_PHASES, by_size(gate=1, release=6, long=40))


@pytest.mark.long_only
@pytest.mark.parametrize("event", ["none", "the relay restarts", "the server restarts"])
def test_transactions_that_stay_prepared(install, broker, library, event):
    """Each is committed in turn by another session, and followed at once.  The places for them are all used, twice."""
    with managed.new_cluster({"max_prepared_transactions": 10}) as cluster, stage_on(cluster, broker, library) as stage:
        db = stage.db
        for accounts in (range(1, 11), range(11, 21)):
            for account in accounts:
                db.sql(f"BEGIN; SELECT send({account}, true, 'add'); PREPARE TRANSACTION '{account}'")
            if event == "the relay restarts":
                db.restart_worker()
            elif event == "the server restarts":
                cluster.restart()
            for account in accounts:
                stage.let_relay_pass()
                db.sql(f"COMMIT PREPARED '{account}'")
                db.sql("SELECT send(%s, true, 'add')", (account,))
        await_until(lambda: all(len(stage.arrived()[account]) >= 2 for account in range(1, 21)), WAIT)
        assert {tuple(dict.fromkeys(stage.arrived()[account])) for account in range(1, 21)} == {(1, 2)}


def test_a_prepared_transaction_takes_the_place_of_one_that_the_relay_has_not_seen_end(two_phase, stage):
    db = stage.db
    db.sql("BEGIN; SELECT send(1, true, 'add'); PREPARE TRANSACTION 'first'")
    stage.let_relay_pass()
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused", timeout=WAIT)
    db.sql("COMMIT PREPARED 'first'")
    db.sql("BEGIN; SELECT send(1, true, 'add'); PREPARE TRANSACTION 'second'")
    db.sql("COMMIT PREPARED 'second'")
    db.sql("SELECT acemq.relay_resume()")
    assert await_until(lambda: len(stage.arrived()[1]) == 2 and stage.arrived()[1], WAIT) == [1, 2]


@pytest.mark.long_only
def test_a_commit_waits_for_a_standby(install, broker, library):
    """It becomes visible when the wait ends, and the next transaction follows at once."""
    with managed.new_cluster() as cluster, stage_on(cluster, broker, library) as stage:
        db = stage.db
        play = stage.begin(Story(True, ["add", "add"], "COMMIT", ["add"], 3), 1)
        for _ in range(4):  # up to the last step before the commit record
            next(play)
            stage.let_relay_pass()
        cluster.configure(synchronous_standby_names="missing")
        await_until(lambda: cluster.sql("SHOW synchronous_standby_names") == [("missing",)])
        cluster.sql("CHECKPOINT")  # it is the checkpointer that tells backends to wait
        visible = stage.threads.submit(next, play)
        waiting = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query = 'COMMIT'"
        await_until(lambda: db.sql(waiting), WAIT)
        cluster.configure(synchronous_standby_names=None)
        visible.result(WAIT)
        stage.let_relay_pass()
        for _ in play:
            stage.let_relay_pass()
        assert await_until(lambda: len(stage.arrived()[1]) == 3 and stage.arrived()[1], WAIT) == [1, 2, 3]


PAIR = r"""
\set pause random(2, 14)
BEGIN;
SELECT send(:client_id + 1, true, 'add');
\sleep :pause ms
SELECT send(:client_id + 1, true, 'add');
COMMIT;
"""


@pytest.mark.long_only
@pytest.mark.timeout(1800)
def test_pairs_on_an_overloaded_machine(db, by_size):
    clients, pairs = 16, by_size(gate=0, release=8000, long=200_000)
    db.sql(SETUP)
    with db.vhost.collect(db.vhost.declare("q")) as queue, contextlib.ExitStack() as stack:
        for _ in range(os.cpu_count()):
            load = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            stack.callback(load.kill)
        db.cluster.run("pgbench", "-h", db.cluster.sockets, "-p", str(db.cluster.port), "-U", "postgres", "-n",
                       "-M", "prepared", "-c", str(clients), "-t", str(pairs // clients),
                       "-f", db.cluster.secret_file("pair.sql", PAIR), db.name, timeout=1500)
        stack.close()
        last = collections.Counter()
        for message in queue.wait(2 * pairs, 600):
            account, number = json.loads(message.body)
            assert number <= last[account] + 1, f"account {account}: {number} has overtaken {last[account] + 1}"
            last[account] = max(last[account], number)
    assert sum(last.values()) == 2 * pairs
