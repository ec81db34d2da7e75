"""A throwaway RabbitMQ cluster on the loopback interface."""

import contextlib
import shutil

import processes
from checks import await_until
from rabbit import Broker


class Node(Broker):
    """A node that joins the cluster of `seed`, sharing its port mapper, cookie and user; without one, the first."""

    def __init__(self, seed=None):
        super().__init__()
        self.seed = seed

    @property
    def name(self):
        return self._environment()["RABBITMQ_NODENAME"]

    def create(self):
        if self.seed is None:
            super().create()
            return
        for name in (".erlang.cookie", "enabled_plugins"):
            processes.give(shutil.copy(self.seed._path(name), self.directory), self.user)
        self.password, self.epmd, self.epmd_port = self.seed.password, self.seed.epmd, self.seed.epmd_port
        self.port, self.dist_port = processes.free_ports(2)
        self.start()
        # The port opens earlier, and RabbitMQ 4 exits if it is stopped before its boot has ended.
        await_until(lambda: self.eval("element(1, init:get_status())") == "started", 60, "the node has booted")
        self.stop_app()
        self.ctl("join_cluster", self.seed.name, timeout=180)
        self.start_app()

    @contextlib.contextmanager
    def spreading_queues(self):
        """New queues go to the least loaded node.  RabbitMQ 3 and 4 name the setting differently."""
        self.eval('application:set_env(rabbit, queue_master_locator, <<"min-masters">>), '
                  'application:set_env(rabbit, queue_leader_locator, <<"balanced">>)')
        try:
            yield
        finally:
            self.eval("[application:unset_env(rabbit, K) || K <- [queue_master_locator, queue_leader_locator]]")

    @contextlib.contextmanager
    def killed(self):
        self.kill()
        try:
            yield
        finally:
            self.start()

    @contextlib.contextmanager
    def shut_down(self):
        self.stop(timeout=120)
        try:
            yield
        finally:
            self.start()

    @contextlib.contextmanager
    def stopped(self):
        self.stop_app()
        try:
            yield
        finally:
            self.start_app()

    @contextlib.contextmanager
    def drained(self):
        """Maintenance mode, as `rabbitmq-upgrade drain` enters it."""
        self.eval("ok = rabbit_maintenance:drain()")
        try:
            yield
        finally:
            self.eval("ok = rabbit_maintenance:revive()")

    @contextlib.contextmanager
    def partitioned(self):
        """Clients reach the node and its peers do not, because it expects another cookie of them."""
        self.eval("Peers = nodes(), [erlang:set_cookie(N, cut_off) || N <- Peers], "
                  "[erlang:disconnect_node(N) || N <- Peers]")
        try:
            yield
        finally:
            # The minority rejoins by a restart, as an operator would have it.
            self.kill()
            self.start()


def _with_queue(vhost, queue):
    return f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"{vhost.name}">>, queue, <<"{queue}">>)), '


def leader_of(nodes, vhost, queue):
    """The node that leads a quorum queue or hosts a classic one."""
    name = nodes[0].eval(_with_queue(vhost, queue) + "amqqueue:qnode(Q)").strip("'")
    return next(node for node in nodes if node.name == name)


def replicas_of(vhost, queue):
    members = "{ok, Members, _} = ra:members(amqqueue:get_pid(Q)), length(Members)"
    return int(vhost.broker.eval(_with_queue(vhost, queue) + members))


def new_vhost(nodes):
    """A virtual host that runs on every node."""
    vhost = nodes[0].vhost()
    running = f'rabbit_vhost_sup_sup:is_vhost_alive(<<"{vhost.name}">>)'
    await_until(lambda: all(node.eval(running) == "true" for node in nodes), 60, "every node has the virtual host")
    return vhost
