"""The sender and the subscribers of docs/views/copies.md, each with a database and the page's statements."""

import contextlib
import itertools
import os
import random

import managed
import processes
from checks import await_until
from cluster import fetch
from consuming import WAIT, publish
from manual import code_block, edited
from publishing import settle

_numbers = itertools.count(1)


def printed(text, heading=None):
    return code_block("views/copies.md", "sql", heading, text)


class Service:
    """A database that relays.  In the plain install its owner is no superuser."""

    def __init__(self, stack, cluster, vhost, install):
        self.stack, self.cluster, self.vhost, self.is_plain = stack, cluster, vhost, install == "plain"
        self.owner = managed.OWNER if self.is_plain else "postgres"
        self.db = self._new_database(installed=True)
        self._serve()

    def _serve(self):
        if self.is_plain:
            self.db.serve(self.owner)

    def _new_database(self, installed):
        name = f"service_{os.getpid()}_{next(_numbers)}"
        if self.is_plain:
            database = managed.plain_database(self.cluster, name, installed, managed.ServedDatabase)
        else:
            secret = self.cluster.secret_file("broker-password", self.vhost.broker.password)
            database = self.cluster.database(name, {"acemq.url": self.vhost.url(), "acemq.password_file": secret},
                                             ("acemq",) if installed else ())
        db = self.stack.enter_context(database)
        db.vhost = self.vhost
        db.sql(f"ALTER DATABASE {name} SET deadlock_timeout = '100 ms'")
        return db

    def run(self, script):
        """As the owner.  A CALL must be alone in its query.  Returns the last rows."""
        with contextlib.closing(self.db.connect(True, user=self.owner)) as session:
            before, call, rest = script.partition("CALL ")
            return [fetch(session, part) for part in (before, call + rest) if part.strip()][-1]

    def _conninfo(self):
        return f"host={self.cluster.sockets} port={self.cluster.port} user={self.owner} dbname={self.db.name}"

    def dump(self):
        path = os.path.join(processes.new_dir("dump", self.cluster.user), "dump")
        self.cluster.run("pg_dump", "--format=custom", "--file", path, self._conninfo())
        return path

    def restore(self, dump):
        self.db.drop()
        self.db = self._new_database(installed=False)
        self.cluster.run("pg_restore", "--exit-on-error", "--dbname", self._conninfo(), dump)
        self.run("SELECT acemq.relay_resume()")
        self._serve()

    def fail_over(self, standby):
        self.cluster.crash()
        standby.promote()
        self.cluster = self.db.cluster = standby
        if self.is_plain:
            self.db.environment.update(PGHOST=standby.sockets, PGPORT=str(standby.port))
            self.db.configure()


class Subscriber(Service):
    """The page's receiver, under another queue's name."""

    def subscribe(self, queue):
        self.queue = queue
        self.run(printed("TABLE order_copies (").replace("'finance'", f"'{queue}'"))
        self.run(printed("topology_wait"))

    def catch_up(self):
        """The consumer has one handler, so a last message shows that it has handled the others."""
        marker = next(_numbers)
        publish(self.db, {"id": -marker, "revision": 1, "deleted": True}, self.queue)
        await_until(lambda: self.db.sql("SELECT FROM order_copies WHERE id = %s", (-marker,)), WAIT,
                    lambda: self.db.sql("TABLE acemq.consumers"))
        assert self.db.sql("SELECT error FROM acemq.dead_letters") == []


class ShufflingSubscriber(Subscriber):
    """Reads its queue with a client that is not ours, and calls the handler in random order, often twice."""

    def subscribe(self, queue):
        self.queue, self.draw = queue, random.Random(queue)
        self.run(printed("TABLE order_copies (").partition("SELECT acemq.declare_queue")[0])
        self.vhost.declare(queue, exchange="orders", binding="order.*")

    def catch_up(self):
        bodies = [message.body.decode() for message in self.vhost.drain(self.queue)]
        bodies += self.draw.sample(bodies, len(bodies) // 2)
        self.draw.shuffle(bodies)
        self.db.sql("SELECT count(copy_order(body::jsonb)) FROM unnest(%s::text[]) body", (bodies,))


class WrongCopy(AssertionError):
    pass


def catch_up(sender, subscribers):
    settle(sender.db)
    for subscriber in subscribers:
        subscriber.catch_up()


def compare(sender, subscribers, where="true"):
    catch_up(sender, subscribers)
    view = dict(sender.db.sql(f"SELECT id, to_jsonb(v) FROM order_state v WHERE {where}"))
    for subscriber in subscribers:
        copy = dict(subscriber.db.sql("SELECT id, to_jsonb(c) - 'revision' - 'deleted' FROM order_copies c"
                                      f" WHERE NOT deleted AND {where}"))
        if copy != view:
            wrong = [(view.get(id), copy.get(id)) for id in view | copy if view.get(id) != copy.get(id)]
            raise WrongCopy(f"{len(wrong)} rows of {subscriber.queue} differ, as (view, copy): {wrong[:5]}")


def send_to(sender, queue):
    sender.run(edited(printed("queue => 'finance'"), "finance", queue))


def repair(sender, subscribers, queue=None):
    """The steps after a restore or failover."""
    call = edited(printed("gset"), ") \\gset", f", queue => '{queue}')" if queue else ")")
    ((revision,),) = sender.run(call)
    catch_up(sender, subscribers)
    for subscriber in subscribers:
        subscriber.run(edited(printed("SET deleted = true"), ":revision", str(revision)))
