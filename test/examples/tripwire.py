"""Stops a program at a chosen step, without a hook in its code.

All its connections pass through here.  A step is one request on any of them: all that the program writes until the
other side answers.  From the chosen step on, nothing is forwarded.
"""

import contextlib
import math
import re
import select
import socket
import socketserver
import threading

BASIC_ACK = re.compile(rb"\x01..\x00\x00\x00\x0d\x00\x3c\x00\x50", re.S)


class Tripwire(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.steps_left = math.inf
        self.last_step = None  # or the bytes that mark the last step which may pass
        self.stopped_at = None  # the first write that was not forwarded
        self.acknowledged = 0
        self._lock = threading.Lock()

    def port_for(self, target_port):
        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0),
                                                 lambda client, *_: self._forward(client, target_port))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.callback(server.server_close)
        self.callback(server.shutdown)
        return server.server_address[1]

    def _lets_pass(self, data, begins_step):
        with self._lock:
            if begins_step:
                self.steps_left -= 1
            if self.steps_left < 0:
                self.stopped_at = self.stopped_at or data
                return False
            if self.last_step and self.last_step in data:
                self.steps_left = 0
            self.acknowledged += len(BASIC_ACK.findall(data))
            return True

    def _forward(self, client, target_port):
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", target_port)) as target:
            last_source = target
            while True:
                for source in select.select([client, target], [], [])[0]:
                    data = source.recv(65536)
                    if not data:
                        return
                    if source is target:
                        client.sendall(data)
                    elif self._lets_pass(data, begins_step=last_source is target):
                        target.sendall(data)
                    last_source = source
