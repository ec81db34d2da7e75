"""Stops a program at a chosen step, without a hook in its code.

All the connections that it makes pass through here.  A step is one request on any of them: all that the program writes
until the other side answers.  The chosen step takes effect, but from its answer on, nothing is forwarded.
"""

import contextlib
import select
import socket
import socketserver
import threading


class Tripwire(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.stopped_at = None  # the request whose answer was not forwarded
        self._first_step = None
        self._steps_left = 0
        self._is_counting = False
        self._lock = threading.Lock()

    def arm(self, first_step, further_steps=0):
        """Stop so many steps after the request that contains these bytes."""
        self._first_step, self._steps_left = first_step, further_steps

    def port_for(self, target_port):
        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0),
                                                 lambda client, *_: self._forward(client, target_port))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.callback(server.server_close)
        self.callback(server.shutdown)
        return server.server_address[1]

    def _count(self, request):
        with self._lock:
            self._is_counting |= self._first_step is not None and self._first_step in request
            if self._is_counting and self._steps_left == 0:
                self.stopped_at = self.stopped_at or request
            elif self._is_counting:
                self._steps_left -= 1

    def _forward(self, client, target_port):
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", target_port)) as target:
            request = b""
            while True:
                for source in select.select([client, target], [], [])[0]:
                    data = source.recv(65536)
                    if not data:
                        return
                    if source is client:
                        request += data
                    elif request:
                        self._count(request)
                        request = b""
                    if not self.stopped_at:
                        (target if source is client else client).sendall(data)
